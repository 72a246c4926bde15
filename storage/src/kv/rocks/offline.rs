//! Read-only access to a database: locks replicas out and changes none of its files.
//!
//! A replica cuts a torn end off the write-ahead log before it starts (see [`super::torn`]), because RocksDB takes one for
//! damage. To see what that replica would see, the cut is made in an image of the folder: links to all files but the one
//! that is torn.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::{tail, torn};
use crate::error::Error;

/// The file that RocksDB locks while it has the database open.
const LOCK: &str = "LOCK";

/// A killed process leaves its image behind; more than a few in a row indicate a fault.
const IMAGES_MAX: u32 = 100;

/// Keeps replicas out of a database until it is dropped.
#[derive(Debug)]
pub(super) struct ReadOnlyGuard {
    folder: PathBuf,
    image: Option<Image>,
    _lock: Option<File>,
}

impl ReadOnlyGuard {
    /// Refuses a folder without a database, one that a replica has open, and a damaged end.
    pub(super) fn hold(folder: &Path) -> Result<ReadOnlyGuard, Error> {
        let failed = |source: io::Error| Error::Database { doing: "look at its files", source: Box::new(source) };
        if !has_data(folder).map_err(failed)? {
            return Err(Error::Absent);
        }
        let lock = lock(folder)?;
        tail::check(folder)?;
        let image = match torn::find(folder).map_err(failed)? {
            Some((log, _)) => Some(Image::of(folder, &log).map_err(failed)?),
            None => None,
        };
        if let Some(image) = &image {
            torn::cut(&image.path)?;
        }
        Ok(ReadOnlyGuard { folder: folder.to_owned(), image, _lock: lock })
    }

    /// Returns where the database can be read.
    pub(super) fn folder(&self) -> &Path {
        self.image.as_ref().map_or(&self.folder, |image| &image.path)
    }
}

fn has_data(folder: &Path) -> io::Result<bool> {
    if !folder.try_exists()? {
        return Ok(false);
    }
    for file in fs::read_dir(folder)? {
        let name = file?.file_name().to_string_lossy().into_owned();
        if name.starts_with("MANIFEST-") || name.ends_with(".sst") || name.ends_with(".log") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Takes RocksDB's own lock in shared mode. A copied database may lack the file, and is then not open.
fn lock(folder: &Path) -> Result<Option<File>, Error> {
    let failed = |source: io::Error| Error::Database { doing: "look at its lock", source: Box::new(source) };
    let file = match File::open(folder.join(LOCK)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(Some(file)),
        Err(error) if error == Errno::AGAIN || error == Errno::ACCESS => Err(Error::InUse),
        Err(error) => Err(failed(error.into())),
    }
}

/// A folder of links to a database's files, and a copy of one write-ahead log.
#[derive(Debug)]
struct Image {
    path: PathBuf,
}

impl Image {
    fn of(folder: &Path, log: &Path) -> io::Result<Image> {
        let image = Image { path: fresh_folder()? };
        let folder = folder.canonicalize()?;
        for file in fs::read_dir(&folder)? {
            let file = file?;
            let place = image.path.join(file.file_name());
            if Some(file.file_name().as_os_str()) == log.file_name() {
                fs::copy(file.path(), place)?;
            } else {
                symlink(file.path(), place)?;
            }
        }
        Ok(image)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(folder = %self.path.display(), %error, "a copy of a write-ahead log stays behind; remove it");
        }
    }
}

/// Makes a folder that only its owner can enter: the log holds what the cluster knows.
fn fresh_folder() -> io::Result<PathBuf> {
    let mut number = 0;
    loop {
        let path = std::env::temp_dir().join(format!("quorumfence-store-{}-{number}", std::process::id()));
        match DirBuilder::new().mode(0o700).create(&path) {
            Ok(()) => return Ok(path),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && number < IMAGES_MAX => number += 1,
            Err(error) => return Err(error),
        }
    }
}
