//! Snapshots of the state machine, one file each.
//!
//! ```text
//!   "QFENCE-SNAPSHOT\n" (16) | version (4) | index (8) | meta length (4) | data length (8) | meta | data | CRC32C (4)
//! ```
//!
//! Numbers are big-endian; the checksum covers everything before it. A snapshot can always be built or fetched again,
//! so a damaged file is skipped with a reason and never stops a replica.

use std::future::Future;
use std::io::{self, Write};

use crate::error::Error;

pub(crate) mod folder;

const MAGIC: &[u8; 16] = b"QFENCE-SNAPSHOT\n";
const VERSION: u32 = 1;
const SUFFIX: &str = ".snapshot";
/// The newest, and one to fall back on when the disk damages it.
pub const SNAPSHOTS_KEPT_MIN: usize = 2;

/// Where snapshots are kept: a folder in production, a simulated disk in the simulator.
pub trait SnapshotFiles: Clone + Send + Sync + 'static {
    /// Returns the names of all published files. MUST NOT return a file whose publication was interrupted.
    fn names(&self) -> io::Result<Vec<String>>;

    /// Returns the bytes of a published file.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Publishes a file under `name`, replacing one of that name.
    ///
    /// MUST write it aside, make it durable, and only then give it its name, durably: after a crash `name` holds the
    /// old bytes or the given ones. MUST NOT publish anything when the content fails.
    fn publish(&self, name: &str, content: impl Content) -> impl Future<Output = io::Result<()>> + Send;

    /// Removes a published file. MUST succeed when it is already gone.
    fn remove(&self, name: &str) -> io::Result<()>;
}

/// What a file is made of.
pub trait Content: Send + 'static {
    /// Writes all of it. May take long, and wait for the disk.
    fn write_to(self, file: &mut impl Write) -> io::Result<()>;
}

impl Content for Vec<u8> {
    fn write_to(self, file: &mut impl Write) -> io::Result<()> {
        file.write_all(&self)
    }
}

/// A snapshot whose data is read while it is written.
#[derive(Debug)]
pub struct Parts<D> {
    pub meta: Vec<u8>,
    /// The bytes of all pieces together.
    pub length: u64,
    /// The data, in pieces.
    pub data: D,
}

/// A snapshot that was read back whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The index of the last entry whose effects it holds.
    pub index: u64,
    pub meta: Vec<u8>,
    pub data: Vec<u8>,
}

/// A file that is not a good snapshot, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Skipped {
    pub name: String,
    pub reason: String,
}

/// The newest good snapshot, and the newer files that had to be skipped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    pub snapshot: Option<Snapshot>,
    pub skipped: Vec<Skipped>,
}

/// The snapshots of one replica.
#[derive(Debug, Clone)]
pub struct Snapshots<F> {
    files: F,
    kept: usize,
}

impl<F: SnapshotFiles> Snapshots<F> {
    /// Returns the snapshots kept in `files`.
    pub fn new(files: F) -> Snapshots<F> {
        Snapshots::keeping(files, SNAPSHOTS_KEPT_MIN)
    }

    /// The same, where the newest `kept` stay, and never fewer than [`SNAPSHOTS_KEPT_MIN`].
    pub fn keeping(files: F, kept: usize) -> Snapshots<F> {
        Snapshots { files, kept: kept.max(SNAPSHOTS_KEPT_MIN) }
    }

    /// Publishes a snapshot, durably, and removes those that are too old to be kept.
    pub async fn publish(&self, index: u64, meta: &[u8], data: &[u8]) -> Result<(), Error> {
        let parts = whole(meta, data);
        self.publish_parts(index, || Ok(parts)).await
    }

    /// The same without buffering the data. `parts` is called on a thread that may block.
    pub async fn publish_parts<D: Iterator<Item = Result<Vec<u8>, Error>>>(
        &self,
        index: u64,
        parts: impl FnOnce() -> Result<Parts<D>, Error> + Send + 'static,
    ) -> Result<(), Error> {
        let name = format!("{index:020}{SUFFIX}");
        let published = self.files.publish(&name, Encoded { index, parts }).await;
        // What is wrong with the data is not the folder's fault.
        published.map_err(|error| error.downcast().unwrap_or_else(|source| failed("publish", &name, source)))?;
        for old in self.newest_first()?.into_iter().skip(self.kept) {
            self.files.remove(&old).map_err(|source| failed("remove", &old, source))?;
        }
        Ok(())
    }

    /// Returns the newest snapshot that reads back whole.
    pub fn current(&self) -> Result<Current, Error> {
        let mut current = Current::default();
        for name in self.newest_first()? {
            match self.read(&name) {
                Ok(snapshot) => {
                    current.snapshot = Some(snapshot);
                    break;
                }
                Err(reason) => current.skipped.push(Skipped { name, reason }),
            }
        }
        Ok(current)
    }

    /// Returns the snapshot in a file, or why it is invalid.
    pub fn read(&self, name: &str) -> Result<Snapshot, String> {
        decode(self.files.read(name).map_err(|error| format!("it does not read: {error}"))?)
    }

    /// Returns the names of the snapshots' files.
    pub fn newest_first(&self) -> Result<Vec<String>, Error> {
        let mut names = self.files.names().map_err(|source| failed("list", "its files", source))?;
        names.retain(|name| name.ends_with(SUFFIX));
        names.sort_unstable_by(|a, b| b.cmp(a));
        Ok(names)
    }
}

fn whole(meta: &[u8], data: &[u8]) -> Parts<std::iter::Once<Result<Vec<u8>, Error>>> {
    Parts { meta: meta.to_vec(), length: data.len() as u64, data: std::iter::once(Ok(data.to_vec())) }
}

struct Encoded<P> {
    index: u64,
    parts: P,
}

impl<P, D> Content for Encoded<P>
where
    P: FnOnce() -> Result<Parts<D>, Error> + Send + 'static,
    D: Iterator<Item = Result<Vec<u8>, Error>>,
{
    fn write_to(self, file: &mut impl Write) -> io::Result<()> {
        let Parts { meta, length, data } = (self.parts)().map_err(io::Error::other)?;
        let meta_length = u32::try_from(meta.len()).expect("meta is a log id and a membership");
        let numbers = [&VERSION.to_be_bytes()[..], &self.index.to_be_bytes(), &meta_length.to_be_bytes()].concat();
        let head = [&MAGIC[..], &numbers, &length.to_be_bytes(), &meta].concat();
        file.write_all(&head)?;
        let (mut sum, mut written) = (crc32c::crc32c(&head), 0);
        for piece in data {
            let piece = piece.map_err(io::Error::other)?;
            file.write_all(&piece)?;
            sum = crc32c::crc32c_append(sum, &piece);
            written += piece.len() as u64;
        }
        // The log is purged behind it, so one that would not read back must not get its name.
        if written != length {
            return Err(io::Error::other(format!("its data has {written} bytes, and {length} were announced")));
        }
        file.write_all(&sum.to_be_bytes())
    }
}

fn decode(mut bytes: Vec<u8>) -> Result<Snapshot, String> {
    let short = || format!("{} bytes are too few, it is torn", bytes.len());
    let (covered, sum) = bytes.split_last_chunk::<4>().ok_or_else(short)?;
    let rest = covered.strip_prefix(MAGIC).ok_or("it does not start like a snapshot")?;
    if crc32c::crc32c(covered) != u32::from_be_bytes(*sum) {
        return Err("its checksum does not match, it is torn or damaged".to_owned());
    }
    let (version, rest) = rest.split_first_chunk::<4>().ok_or_else(short)?;
    let version = u32::from_be_bytes(*version);
    if version != VERSION {
        return Err(format!("its version is {version}, this release reads {VERSION}"));
    }
    let (index, rest) = rest.split_first_chunk::<8>().ok_or_else(short)?;
    let (meta_length, rest) = rest.split_first_chunk::<4>().ok_or_else(short)?;
    let (data_length, rest) = rest.split_first_chunk::<8>().ok_or_else(short)?;
    let meta_length = usize::try_from(u32::from_be_bytes(*meta_length)).map_err(|error| error.to_string())?;
    let (meta, data) = rest.split_at_checked(meta_length).ok_or_else(short)?;
    if data.len() as u64 != u64::from_be_bytes(*data_length) {
        return Err(short());
    }
    let (index, meta, end) = (u64::from_be_bytes(*index), meta.to_vec(), covered.len());
    let begin = end - data.len();
    // In place: it is as large as the state.
    bytes.truncate(end);
    bytes.drain(..begin);
    Ok(Snapshot { index, meta, data: bytes })
}

fn failed(doing: &'static str, name: &str, source: io::Error) -> Error {
    Error::Snapshot { doing, name: name.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(index: u64, meta: &[u8], data: &[u8]) -> Vec<u8> {
        let (parts, mut file) = (whole(meta, data), Vec::new());
        Encoded { index, parts: || Ok(parts) }.write_to(&mut file).unwrap();
        file
    }

    #[test]
    fn snapshot_bytes_are_frozen() {
        let expected = "5146454e43452d534e415053484f540a\
                        00000001000000000000010200000001\
                        00000000000000046d6461746148b77cae";
        assert_eq!(hex::encode(encode(258, b"m", b"data")), expected);
    }

    #[test]
    fn every_prefix_of_a_snapshot_is_refused() {
        let whole = encode(258, b"meta", b"data");
        for length in 0..whole.len() {
            assert!(decode(whole[..length].to_vec()).is_err(), "{length} bytes");
        }
        assert_eq!(decode(whole), Ok(Snapshot { index: 258, meta: b"meta".to_vec(), data: b"data".to_vec() }));
    }

    #[test]
    fn every_flipped_bit_of_a_snapshot_is_refused() {
        let whole = encode(258, b"meta", b"data");
        for bit in 0..whole.len() * 8 {
            let mut changed = whole.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(changed).is_err(), "bit {bit}");
        }
    }
}
