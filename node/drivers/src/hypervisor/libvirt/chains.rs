//! Reads the backing chains of stopped guests. libvirt shows a chain only while its guest runs.
//!
//! A chain that cannot be read counts as an image that only this host has, so the guest stays here until it has run.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorumfence_machine::{GuestFile, StateKind};

use super::{lock, pools, session};
use crate::hypervisor::definition::{child, devices, document_of_any_length};
use crate::hypervisor::describe::one_line;
use crate::hypervisor::needs::{self, HostView};
use crate::input;
use crate::order::Domain;
use crate::single_flight::SingleFlight;

/// libvirt's own limit.
const DEPTH_MAX: usize = 200;

/// The formats whose images can have a backing file.
const LAYERED: [&str; 4] = ["qcow2", "qcow", "qed", "vmdk"];

/// QEMU writes the extensions of a qcow2 header and the backing file's name right behind it.
const HEADER_BYTES: u64 = 16 << 10;
const EXTENSION_BACKING_FORMAT: usize = 0xe279_2aca;
const EXTENSION_DATA_FILE: usize = 0x4441_5441;

/// The files below an image, or why they are unknown.
type Chain = Result<Vec<(StateKind, String)>, String>;

/// A header is read again when this changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stamp {
    /// The file's inode, and the time of its last change.
    Seen(u64, i64, i64),
    /// The file's folder is closed to the agent, so only the minutes count.
    Minute(u64),
}

/// What one image says about the files below it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Header {
    backing: Option<String>,
    is_backing_layered: bool,
    data_file: Option<String>,
}

#[derive(Debug)]
pub(super) struct ChainReader {
    images: Arc<Images>,
    /// One for each mount, so that a dead one holds up no other.
    readings: SingleFlight<String, ()>,
}

#[derive(Debug)]
struct Images {
    uri: String,
    began: Instant,
    /// By the path of the top image, each with the headers that were read on the way.
    chains: Mutex<BTreeMap<String, (Chain, Headers)>>,
}

type Headers = BTreeMap<String, (Stamp, Header)>;

impl ChainReader {
    pub(super) fn new(uri: &str) -> Self {
        Self {
            images: Arc::new(Images { uri: uri.into(), began: Instant::now(), chains: Mutex::default() }),
            readings: SingleFlight::default(),
        }
    }

    /// Adds their chains to the files of these stopped guests, and forgets those of all others.
    pub(super) async fn add_to(&self, guests: Vec<&mut Domain>, host: &HostView, wait: Duration) {
        let tops = Vec::from_iter(guests.iter().map(|guest| open_ends(&guest.definition, host)));
        let mut by_mount: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for top in tops.iter().flatten() {
            by_mount.entry(top.mount.clone()).or_default().insert(top.path.clone());
        }
        lock(&self.images.chains).retain(|path, _| by_mount.values().any(|paths| paths.contains(path)));
        let mut readings = Vec::new();
        for (mount, paths) in &by_mount {
            let images = Arc::clone(&self.images);
            let paths = paths.clone();
            readings.push(self.readings.run(mount, wait, move || images.update(paths)));
        }
        join_all(readings).await;

        let chains = lock(&self.images.chains);
        for (guest, tops) in guests.into_iter().zip(tops) {
            let files = &mut guest.details.files;
            for top in tops {
                match chains.get(&top.path) {
                    Some((Ok(chain), _)) => {
                        files.extend(chain.iter().map(|(kind, path)| host.mounts.locate(*kind, path)))
                    }
                    Some((Err(why), _)) => files.push(unknown_below(&top.path, why)),
                    None => files.push(unknown_below(&top.path, "its storage has not answered yet")),
                }
            }
            files.sort();
            files.dedup();
        }
    }
}

fn unknown_below(top: &str, why: &str) -> GuestFile {
    described(one_line(&format!("that may lie below {top} (its backing chain cannot be read: {why})")))
}

fn described(path: String) -> GuestFile {
    GuestFile { kind: StateKind::Media, path, mount: String::new(), is_remote: false }
}

/// Returns the images of a definition below which libvirt would follow the headers.
fn open_ends(definition: &str, host: &HostView) -> Vec<GuestFile> {
    let Ok(document) = document_of_any_length(definition) else { return Vec::new() };
    let mut ends = Vec::new();
    for disk in devices(document.root_element()).filter(|device| device.has_tag_name("disk")) {
        let lowest = std::iter::successors(Some(disk), |layer| child(*layer, "backingStore")).last().unwrap_or(disk);
        if let Some(source) = child(lowest, "source")
            && let Some(format) = child(lowest, "driver").or(child(lowest, "format"))
            && LAYERED.contains(&format.attribute("type").unwrap_or_default())
        {
            ends.push(needs::file_of(source, host).unwrap_or_else(|| described("its network disk".into())));
        }
    }
    ends
}

impl Images {
    fn update(&self, tops: BTreeSet<String>) {
        for top in tops {
            let mut headers = lock(&self.chains).get(&top).map(|(_, known)| known.clone()).unwrap_or_default();
            let chain = self.follow(&top, &mut headers);
            lock(&self.chains).insert(top, (chain, headers));
        }
    }

    fn follow(&self, top: &str, headers: &mut Headers) -> Chain {
        let mut chain = Vec::new();
        let mut image = top.to_string();
        for depth in 0..DEPTH_MAX {
            let header = self.header(&image, headers)?;
            if let Some(data) = &header.data_file {
                chain.push((if depth == 0 { StateKind::Disk } else { StateKind::Media }, beside(&image, data)?));
            }
            let Some(backing) = &header.backing else { return Ok(chain) };
            image = beside(&image, backing)?;
            chain.push((StateKind::Media, image.clone()));
            // A guest can write any header into a raw image.
            if !header.is_backing_layered {
                return Ok(chain);
            }
        }
        Err(format!("it has more than {DEPTH_MAX} layers"))
    }

    fn header(&self, path: &str, headers: &mut Headers) -> Result<Header, String> {
        if !path.starts_with('/') || path.starts_with("/dev/") {
            return Err("the agent reads only files".into());
        }
        let stamp = match std::fs::metadata(path) {
            Ok(file) => Stamp::Seen(file.ino(), file.ctime(), file.ctime_nsec()),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                Stamp::Minute(self.began.elapsed().as_secs() / 60)
            }
            Err(error) => return Err(format!("{path}: {}", error.kind())),
        };
        if let Some((then, header)) = headers.get(path)
            && *then == stamp
        {
            return Ok(header.clone());
        }
        let mut bytes = Vec::new();
        let read = input::open_promptly(path.as_ref()).and_then(|file| file.take(HEADER_BYTES).read_to_end(&mut bytes));
        let header = match (read, Header::of_qcow2(&bytes)) {
            (Ok(_), Some(header)) => header,
            // Most images are closed to the agent. libvirt reads them, but only together with their whole folder.
            (Err(_), _) | (_, None) => self.ask_libvirt(path)?,
        };
        headers.insert(path.into(), (stamp, header.clone()));
        Ok(header)
    }

    fn ask_libvirt(&self, path: &str) -> Result<Header, String> {
        let volume = session::connect(&self.uri).and_then(|connect| pools::volume_at(&connect, path));
        let volume = volume.map_err(|error| error.message().to_string())?.ok_or("libvirt cannot read it")?;
        let document = roxmltree::Document::parse(&volume).map_err(|error| error.to_string())?;
        let Some(backing) = child(document.root_element(), "backingStore") else { return Ok(Header::default()) };
        let format = child(backing, "format").and_then(|format| format.attribute("type"));
        Ok(Header {
            backing: child(backing, "path").and_then(|path| path.text()).map(String::from),
            is_backing_layered: LAYERED.contains(&format.unwrap_or_default()),
            data_file: None,
        })
    }
}

/// Resolves a name in an image's header.
fn beside(image: &str, name: &str) -> Result<String, String> {
    if !name.starts_with('/') && name.contains(':') {
        return Err("it leads to a server".into());
    }
    Ok(Path::new(image).with_file_name(name).to_string_lossy().into())
}

impl Header {
    /// Returns `None` for another format, and for a header that is damaged or unusually long.
    fn of_qcow2(bytes: &[u8]) -> Option<Self> {
        let number = |at: usize| Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?) as usize);
        let text = |at: usize, length: usize| String::from_utf8(bytes.get(at..)?.get(..length)?.into()).ok();
        if !bytes.starts_with(b"QFI\xfb") || number(8)? != 0 {
            return None;
        }
        let mut header = Self::default();
        let mut at = match number(4)? {
            2 => 72,
            3 => number(100)?,
            _ => return None,
        };
        if number(12)? != 0 {
            header.backing = Some(text(number(12)?, number(16)?)?);
        }
        loop {
            let length = number(at + 4)?;
            match number(at)? {
                0 => return Some(header),
                EXTENSION_BACKING_FORMAT => header.is_backing_layered = LAYERED.contains(&&*text(at + 8, length)?),
                EXTENSION_DATA_FILE => header.data_file = Some(text(at + 8, length)?),
                _ => {}
            }
            at += 8 + length.next_multiple_of(8);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_is_followed_through_qemu_s_headers_and_a_missing_layer_makes_it_unknown() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| folder.path().join(name).display().to_string();
        for options in ["base 1M", "-o compat=0.10 -F raw -b base middle", "-o data_file=data -F qcow2 -b middle top"] {
            let mut create = std::process::Command::new("qemu-img");
            create.current_dir(&folder).args(["create", "-q", "-f", "qcow2"]).args(options.split(' '));
            assert!(create.status().unwrap().success());
        }
        let chain = || ChainReader::new("test:///default").images.follow(&path("top"), &mut Headers::new());
        let files = [(StateKind::Disk, "data"), (StateKind::Media, "middle"), (StateKind::Media, "base")];
        assert_eq!(chain(), Ok(files.map(|(kind, name)| (kind, path(name))).into()));
        std::fs::remove_file(path("middle")).unwrap();
        assert_eq!(chain(), Err(format!("{}: entity not found", path("middle"))));
    }
}
