//! File access: atomic writes, bounded reads and permission checks for small files.

use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use quorumfence_drivers::input;
use quorumfence_drivers::secret::Secret;
use rustix::fs::{CWD, RenameFlags, renameat_with};

/// Size limit of a certificate, key, context or identity file.
pub(super) const FILE_BYTES_MAX: u64 = 256 * 1024;

/// Why a file was not read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file is there already and may not be replaced.
    #[error("{} exists already, so nothing was written; choose another place, or move it away if it is not needed", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// A secret file can be read by others than its owner.
    #[error("{} holds a secret and has mode {mode:04o}: others can read it; run 'chmod 600 {}', and replace the key if somebody may have seen it", path.display(), path.display())]
    NotPrivate {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file is far too large for what it should be.
    #[error("{} is larger than {FILE_BYTES_MAX} bytes, which is the limit; check that it is the right file", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
    },
    /// The operating system refused.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// With which file.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
}

/// Who may read a file besides root.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readers {
    Owner,
    Everyone,
}

/// Writes a file that MUST NOT exist; after a crash it is there whole or not at all.
pub fn create(path: &Path, contents: &[u8], readers: Readers) -> Result<(), Error> {
    let temporary = write_temporary(path, contents, readers)?;
    match renameat_with(CWD, &temporary, CWD, path, RenameFlags::NOREPLACE) {
        Ok(()) => sync_parent(path),
        Err(error) => {
            std::fs::remove_file(&temporary).map_err(|source| Error::Io {
                action: "remove",
                path: temporary,
                source,
            })?;
            if error == rustix::io::Errno::EXIST {
                return Err(Error::Exists { path: path.into() });
            }
            Err(Error::Io { action: "create", path: path.into(), source: error.into() })
        }
    }
}

/// Writes a file over the one that may exist; after a crash the old or the whole new one is there.
pub fn replace(path: &Path, contents: &[u8], readers: Readers) -> Result<(), Error> {
    rename(&write_temporary(path, contents, readers)?, path)
}

/// Gives a file the name of another, which it replaces; after a crash the old or the new one is there.
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    std::fs::rename(from, to).map_err(|source| Error::Io { action: "replace", path: to.into(), source })?;
    sync_parent(to)
}

/// Removes a file for good; one that is gone already is fine.
pub(super) fn remove(path: &Path) -> Result<(), Error> {
    match std::fs::remove_file(path) {
        Ok(()) => sync_parent(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(Error::Io { action: "remove", path: path.into(), source }),
    }
}

/// Returns the text of a file that anybody may read.
pub fn read(path: &Path) -> Result<String, Error> {
    read_open(path, &open(path)?)
}

/// Returns the text of a secret file; refuses one that others than its owner can read.
pub fn read_private(path: &Path) -> Result<String, Error> {
    read_secret(path, |_| 0o077)
}

/// Reads a PEM file, ignoring blank lines and blanks around each line.
pub fn read_pem(path: &Path) -> Result<String, Error> {
    read(path).map(normalise_pem)
}

/// Like [`read_pem`], but refuses a file that others than its owner can read.
pub fn read_private_pem(path: &Path) -> Result<String, Error> {
    read_private(path).map(normalise_pem)
}

/// Returns a file's exact bytes.
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, Error> {
    input::bytes(open(path)?, FILE_BYTES_MAX).map_err(|source| read_error(path, source))
}

/// Returns PEM text as this program writes it, which [`super::authority::certificates`] needs to split a bundle.
pub(super) fn normalise_pem(text: String) -> String {
    // It may be a key: never reallocate the result, and wipe the original.
    let mut pem = String::with_capacity(text.len() + 1);
    pem.extend(text.lines().map(str::trim).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]));
    drop(Secret::new(text));
    pem
}

/// Returns where systemd has put a credential of this name for this process, if it has. See systemd.exec(5).
pub(super) fn credential(name: &str) -> Option<PathBuf> {
    let folder = std::env::var_os("CREDENTIALS_DIRECTORY").filter(|folder| !folder.is_empty())?;
    Some(Path::new(&folder).join(name)).filter(|path| !is_absent(path))
}

/// Returns the text of a credential; refuses one that others can read.
///
/// It is owned by root, with an ACL for the service's user whose mask appears as group read permission.
pub(super) fn read_credential(path: &Path) -> Result<String, Error> {
    read_secret(path, |metadata| if (metadata.uid(), metadata.gid()) == (0, 0) { 0o037 } else { 0o077 })
}

/// Returns whether the path is known not to exist. Any other error counts as present.
pub(super) fn is_absent(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

fn read_secret(path: &Path, forbidden: fn(&Metadata) -> u32) -> Result<String, Error> {
    let file = open(path)?;
    let metadata = file.metadata().map_err(|source| Error::Io { action: "inspect", path: path.into(), source })?;
    let mode = metadata.permissions().mode() & 0o7777;
    if mode & forbidden(&metadata) != 0 {
        return Err(Error::NotPrivate { path: path.into(), mode });
    }
    read_open(path, &file)
}

/// Makes a directory, and its parents, that only the owner can enter; one that is there already stays as it is.
pub fn create_directory(path: &Path) -> Result<(), Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(|source| Error::Io {
        action: "create the directory",
        path: path.into(),
        source,
    })
}

fn open(path: &Path) -> Result<File, Error> {
    input::open_promptly(path).map_err(|source| Error::Io { action: "open", path: path.into(), source })
}

fn read_open(path: &Path, file: &File) -> Result<String, Error> {
    input::text(file, FILE_BYTES_MAX).map_err(|source| read_error(path, source))
}

fn read_error(path: &Path, source: io::Error) -> Error {
    if source.kind() == io::ErrorKind::FileTooLarge {
        return Error::TooLarge { path: path.into() };
    }
    Error::Io { action: "read", path: path.into(), source }
}

fn write_temporary(path: &Path, contents: &[u8], readers: Readers) -> Result<PathBuf, Error> {
    let mut name = path.file_name().expect("every path here ends in a file name").to_os_string();
    name.push(format!(".{}.aside", std::process::id()));
    let temporary = path.with_file_name(name);
    let mode = match readers {
        Readers::Owner => 0o600,
        Readers::Everyone => 0o644,
    };
    let write = || -> io::Result<()> {
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&temporary)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(contents)?;
        file.sync_all()
    };
    if let Err(source) = write() {
        // A partial file would waste space on a full disk. Removing it is best effort.
        drop(std::fs::remove_file(&temporary));
        return Err(Error::Io { action: "write", path: temporary, source });
    }
    Ok(temporary)
}

/// Makes the file's name durable: a rename lives in the directory, which has its own fsync.
fn sync_parent(path: &Path) -> Result<(), Error> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    let sync = File::open(parent).and_then(|directory| directory.sync_all());
    sync.map_err(|source| Error::Io { action: "sync the directory", path: parent.into(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_exists_is_not_created_over() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let path = place.path().join("ca.pem");
        create(&path, b"first", Readers::Everyone).expect("nothing is there yet");
        let error = create(&path, b"second", Readers::Everyone).expect_err("the file is there");
        assert!(matches!(error, Error::Exists { path: named } if named == path));
        assert_eq!(read(&path).expect("it can be read"), "first");
        assert_eq!(std::fs::read_dir(place.path()).expect("a directory").count(), 1, "nothing is left aside");
    }

    #[test]
    fn a_replaced_file_has_the_later_text_and_mode() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let path = place.path().join("node.key");
        create(&path, b"first", Readers::Everyone).expect("nothing is there yet");
        replace(&path, b"second", Readers::Owner).expect("it can be replaced");
        assert_eq!(read_private(&path).expect("only its owner reads it"), "second");
    }

    #[test]
    fn a_secret_that_others_can_read_is_refused() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let path = place.path().join("node.key");
        for mode in [0o640, 0o604, 0o644, 0o620] {
            std::fs::write(&path, "secret").expect("it can be written");
            std::fs::set_permissions(&path, Permissions::from_mode(mode)).expect("the mode can be set");
            let error = read_private(&path).expect_err("others can read it");
            assert!(matches!(error, Error::NotPrivate { mode: found, .. } if found == mode), "{error}");
            assert!(error.to_string().contains("chmod 600"), "{error}");
        }
    }

    #[test]
    fn an_oversized_or_endless_file_is_refused() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let path = place.path().join("ca.pem");
        let size = usize::try_from(FILE_BYTES_MAX).expect("it is small") + 1;
        std::fs::write(&path, vec![b'x'; size]).expect("it can be written");
        assert!(matches!(read(&path).expect_err("it is too large"), Error::TooLarge { .. }));
        assert!(matches!(read(Path::new("/dev/zero")), Err(Error::TooLarge { .. })));
        assert!(matches!(read_bytes(Path::new("/dev/zero")), Err(Error::TooLarge { .. })));
        std::fs::write(&path, vec![b'x'; size - 1]).expect("it can be written");
        assert_eq!(read(&path).expect("it is at the limit").len(), size - 1);
    }

    #[test]
    fn text_is_decoded_and_bytes_are_not() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("file");
        let saved = "\u{feff}a \r\n\r\nb\t".as_bytes();
        create(&path, saved, Readers::Owner).expect("it can be written");
        assert_eq!(read_private(&path).expect("it is text"), "a \n\nb\t");
        assert_eq!(read_private_pem(&path).expect("it is text"), "a\nb\n");
        assert_eq!(read_bytes(&path).expect("it can be read"), saved);
        replace(&path, b"\xff\xfea\0", Readers::Owner).expect("it can be written");
        assert!(matches!(read(&path), Err(Error::Io { source, .. }) if source.to_string().contains("UTF-16")));
    }
}
