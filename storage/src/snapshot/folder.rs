//! Snapshot files in a folder of the file system.

use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};

use tokio::sync::oneshot;

use super::{Content, SnapshotFiles};

/// The suffix of a file whose publication has not finished.
const TEMPORARY_SUFFIX: &str = ".aside";

/// Written at once; a record has some kilobytes.
const BUFFER_BYTES: usize = 256 << 10;

/// A folder that holds nothing but snapshots.
#[derive(Debug, Clone)]
pub struct Folder {
    path: PathBuf,
}

impl Folder {
    /// Opens the folder, creates it when absent, and removes what interrupted publications left.
    pub fn open(path: &Path) -> io::Result<Folder> {
        fs::create_dir_all(path)?;
        let folder = Folder { path: path.to_owned() };
        for name in folder.all_names()?.into_iter().filter(|name| name.ends_with(TEMPORARY_SUFFIX)) {
            fs::remove_file(path.join(name))?;
        }
        Ok(folder)
    }

    /// Returns the folder as it is: nothing is created or removed. An absent one holds no names.
    pub fn untouched(path: &Path) -> Folder {
        Folder { path: path.to_owned() }
    }

    fn all_names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        if !self.path.try_exists()? {
            return Ok(names);
        }
        for entry in fs::read_dir(&self.path)? {
            // Names that are not text are not ours.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }
}

impl SnapshotFiles for Folder {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = self.all_names()?;
        names.retain(|name| !name.ends_with(TEMPORARY_SUFFIX));
        Ok(names)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path.join(name))
    }

    async fn publish(&self, name: &str, content: impl Content) -> io::Result<()> {
        let (path, name) = (self.path.clone(), name.to_owned());
        let (done, answer) = oneshot::channel();
        std::thread::Builder::new().name("storage-snapshot".to_owned()).spawn(move || {
            // The receiver is gone after a shutdown; the file is valid regardless.
            drop(done.send(write_aside_and_rename(&path, &name, content)));
        })?;
        answer.await.map_err(io::Error::other)?
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.path.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Err(_) | Ok(()) => Ok(()),
        }
    }
}

fn write_aside_and_rename(folder: &Path, name: &str, content: impl Content) -> io::Result<()> {
    let aside = folder.join(format!("{name}{TEMPORARY_SUFFIX}"));
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, File::create(&aside)?);
    content.write_to(&mut file)?;
    file.into_inner()?.sync_all()?;
    fs::rename(&aside, folder.join(name))?;
    File::open(folder)?.sync_all()
}
