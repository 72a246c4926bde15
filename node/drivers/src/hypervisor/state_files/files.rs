//! Reads and replaces state files, as root.
//!
//! QEMU's and swtpm's users can write to these directories. So each step is relative to an open directory, and no link
//! is followed.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, SystemTime};

use quorumfence_machine::InstanceId;
use rustix::fs::{AtFlags, Mode, OFlags, Stat, XattrFlags};
use rustix::io::Errno;

use super::{FILE_BYTES_MAX, NVRAM_DIRECTORY, Place, SET_ASIDE, TPM_DIRECTORY};
use crate::secret::Secret;

/// How often a file is read until two readings agree, and the pause before each further pair.
const TRIES_MAX: u32 = 10;
const TRY_PAUSE: Duration = Duration::from_millis(10);

/// A write may leave a file's times as they are if it follows the last one within a tick of the kernel's clock.
const TIMESTAMP_STEP: Duration = Duration::from_millis(100);

/// The extended attribute that names the copy from which state was restored. It ends with the file or the directory.
const ORIGIN: &str = "user.quorumfence.copy";

/// Room for the value of [`ORIGIN`].
const ORIGIN_BYTES_MAX: usize = 256;

/// One guest's state of one kind.
#[derive(Debug)]
pub(super) struct StateFile<'a> {
    pub(super) root: &'a Path,
    pub(super) instance: InstanceId,
    pub(super) place: Place,
}

/// The content of a state file.
#[derive(Debug)]
pub(super) struct Reading {
    /// `None` if a further write might not change the stamp.
    pub(super) stamp: Option<u64>,
    pub(super) content: Secret,
}

/// Returns a number that changes when a file does.
pub(super) fn stamp(status: &Stat) -> u64 {
    let mut hasher = DefaultHasher::new();
    (status.st_ino, status.st_size, status.st_ctime, status.st_ctime_nsec).hash(&mut hasher);
    hasher.finish()
}

impl StateFile<'_> {
    /// Returns the file's stamp; `None` if it is missing.
    pub(super) fn stamp(&self) -> Option<u64> {
        let (directory, name) = self.directory().ok()?;
        rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW).ok().as_ref().map(stamp)
    }

    /// Reads the file until two readings agree; `None` if it is missing.
    pub(super) fn read(&self) -> io::Result<Option<Reading>> {
        for _ in 0..TRIES_MAX {
            let Some((first, _)) = unless_missing(self.read_once())? else { return Ok(None) };
            let Some((second, file)) = unless_missing(self.read_once())? else { return Ok(None) };
            if first.content == second.content {
                self.check(second.content.expose())?;
                // After a power cut this host must not have an older state than the cluster.
                file.sync_all()?;
                rustix::fs::fsync(self.directory()?.0)?;
                return Ok(Some(Reading { stamp: first.stamp, ..second }));
            }
            thread::sleep(TRY_PAUSE);
        }
        Err(io::Error::other("it is rewritten so often that no two readings agree"))
    }

    /// Puts content in place, and sets aside what was there. Returns whether it did; what is at least as new stays.
    pub(super) fn restore(&self, content: &[u8], origin: &str, only_if_missing: bool) -> io::Result<bool> {
        self.check(content)?;
        let (parent, name) = self.parent(true)?;
        let present = unless_missing(open(&parent, name, OFlags::empty()))?;
        if let Some(present) = &present {
            // An empty file is what a power cut can leave of one that was being written.
            let file = unless_missing(self.read_once())?.filter(|(file, _)| !file.content.expose().is_empty());
            // State that came from this very copy has only been advanced by the guest since.
            if file.is_some() && (only_if_missing || has_origin(present, origin)) {
                return Ok(false);
            }
            if file.is_some_and(|(file, _)| file.content.expose() == content) {
                set_origin(present, origin);
                return Ok(false);
            }
        }
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
        let draft = format!(".{name}.{now}");
        // libvirt gives UEFI variables the owner of their directory, and a TPM's files to swtpm's user at each start.
        let owner = rustix::fs::fstat(present.as_ref().filter(|_| self.is_tpm()).unwrap_or(&parent))?;
        let new = self.write_draft(&parent, &draft, content, &owner)?;
        set_origin(&new, origin);
        rustix::fs::fsync(&new)?;
        if present.is_some() {
            rustix::fs::renameat(&parent, name, &parent, format!("{name}{SET_ASIDE}{now}"))?;
        }
        rustix::fs::renameat(&parent, draft, &parent, name)?;
        rustix::fs::fsync(&parent)?;
        Ok(true)
    }

    fn is_tpm(&self) -> bool {
        matches!(self.place, Place::Tpm { .. })
    }

    /// Refuses what cannot be a whole state file.
    fn check(&self, content: &[u8]) -> io::Result<()> {
        // swtpm's header ends with the length of the file.
        let stated = content.get(6..).and_then(<[u8]>::first_chunk).map(|bytes| u32::from_be_bytes(*bytes));
        if content.is_empty() || (self.is_tpm() && stated != u32::try_from(content.len()).ok()) {
            return Err(io::Error::other("its file is empty or cut short"));
        }
        Ok(())
    }

    fn read_once(&self) -> io::Result<(Reading, File)> {
        let (directory, name) = self.directory()?;
        let file = File::from(open(directory, name, OFlags::empty())?);
        let metadata = file.metadata()?;
        // A second name could be that of any file on this file system.
        if !metadata.is_file() || metadata.nlink() > 1 {
            return Err(io::Error::other(format!("{name} is not a plain file with one name")));
        }
        let is_settled = metadata.modified()?.elapsed().is_ok_and(|age| age > TIMESTAMP_STEP);
        let stamp = is_settled.then_some(stamp(&rustix::fs::fstat(&file)?));
        if metadata.len() > FILE_BYTES_MAX as u64 {
            return Err(io::Error::other(format!("it has more than {} MiB, which is the limit", FILE_BYTES_MAX >> 20)));
        }
        let mut content = Vec::new();
        (&file).take(metadata.len()).read_to_end(&mut content)?;
        Ok((Reading { stamp, content: Secret::new(content) }, file))
    }

    /// Opens the directory that holds the file, and returns it with the file's name.
    fn directory(&self) -> io::Result<(OwnedFd, &str)> {
        let (parent, name) = self.parent(false)?;
        match &self.place {
            Place::Tpm { file, .. } => Ok((open(parent, name, OFlags::DIRECTORY)?, file)),
            Place::Nvram(_) => Ok((parent, name)),
        }
    }

    /// Opens the directory that holds what is replaced as a whole: a TPM's directory, or the file of variables.
    fn parent(&self, creates: bool) -> io::Result<(OwnedFd, &str)> {
        match &self.place {
            Place::Tpm { directory, .. } => {
                let all = self.root.join(&TPM_DIRECTORY[1..]);
                let own = self.instance.to_string();
                if creates {
                    create_passable(&all)?;
                    create_passable(&all.join(&own))?;
                }
                Ok((open(File::open(all)?, &own, OFlags::DIRECTORY)?, directory))
            }
            Place::Nvram(name) => {
                let (above, nvram) = NVRAM_DIRECTORY[1..].rsplit_once('/').expect("the path has several parts");
                Ok((open(File::open(self.root.join(above))?, nvram, OFlags::DIRECTORY)?, name))
            }
        }
    }

    fn write_draft(&self, parent: &OwnedFd, draft: &str, content: &[u8], owner: &Stat) -> io::Result<OwnedFd> {
        let Place::Tpm { file, .. } = self.place else { return create(parent, draft, content, owner) };
        rustix::fs::mkdirat(parent, draft, Mode::RWXU)?;
        let directory = open(parent, draft, OFlags::DIRECTORY)?;
        create(&directory, file, content, owner)?;
        std::os::unix::fs::fchown(&directory, Some(owner.st_uid), Some(owner.st_gid))?;
        Ok(directory)
    }
}

/// Opens without following a link, and without waiting for the writer of a pipe.
fn open(directory: impl AsFd, name: &str, flags: OFlags) -> io::Result<OwnedFd> {
    let flags = flags | OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    rustix::fs::openat(directory, name, flags, Mode::empty()).map_err(|error| match error {
        Errno::LOOP | Errno::NOTDIR => io::Error::other(format!("{name} is a link, or of the wrong type")),
        other => other.into(),
    })
}

fn create(directory: &OwnedFd, name: &str, content: &[u8], owner: &Stat) -> io::Result<OwnedFd> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = File::from(rustix::fs::openat(directory, name, flags, Mode::RUSR | Mode::WUSR)?);
    file.write_all(content)?;
    std::os::unix::fs::fchown(&file, Some(owner.st_uid), Some(owner.st_gid))?;
    file.sync_all()?;
    Ok(file.into())
}

/// Creates a directory as libvirt does: swtpm's user may pass through it, whatever this process's mask is.
fn create_passable(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
        Ok(()) => {
            let above = fs::metadata(path.parent().unwrap_or(path))?;
            std::os::unix::fs::chown(path, Some(above.uid()), Some(above.gid()))?;
            fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o711))
        }
    }
}

fn has_origin(state: &OwnedFd, origin: &str) -> bool {
    let mut value = [0; ORIGIN_BYTES_MAX];
    rustix::fs::fgetxattr(state, ORIGIN, &mut value[..]).is_ok_and(|length| &value[..length] == origin.as_bytes())
}

/// On a file system without extended attributes, a second restore of one copy sets the guest's changes aside.
fn set_origin(state: &OwnedFd, origin: &str) {
    if let Err(error) = rustix::fs::fsetxattr(state, ORIGIN, origin.as_bytes(), XattrFlags::empty()) {
        tracing::warn!(%error, "cannot note which copy a guest's state came from");
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
