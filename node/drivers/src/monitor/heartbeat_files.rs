//! Storage heartbeat files: one block for each host, named after it, that holds `BOOT_ID COUNTER` padded with spaces.
//!
//! Direct I/O keeps the page cache from hiding a write or a stall. Each exchange has a thread of its own, which is
//! abandoned if the mount hangs: the runtime would wait for one of its blocking threads at shutdown.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread;

use async_trait::async_trait;
use quorumfence_machine::{HostId, Stamp};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tokio::sync::oneshot;

use super::stamps::{self, PeerReads};
use crate::hypervisor::mounts::Mounts;
use crate::order::HeartbeatDirectory;
use crate::route::{self, LinkFinder};
use crate::single_flight::lock;

const BLOCK_BYTES: usize = 4096;

/// A buffer that is aligned for direct I/O.
#[repr(align(4096))]
struct Block([u8; BLOCK_BYTES]);

/// The heartbeat files in one directory.
#[derive(Debug)]
pub struct HeartbeatFiles {
    directory: String,
    host: HostId,
    reads: Arc<Mutex<PeerReads>>,
    links: LinkFinder,
}

impl HeartbeatFiles {
    /// Does not touch the directory.
    pub fn new(directory: String, host: HostId) -> Self {
        Self { directory, host, reads: Arc::default(), links: LinkFinder::default() }
    }
}

#[async_trait]
impl HeartbeatDirectory for HeartbeatFiles {
    fn path(&self) -> &str {
        &self.directory
    }

    async fn exchange(&self, own: Stamp, peers: Vec<HostId>) -> Result<BTreeMap<HostId, Stamp>, String> {
        let directory = PathBuf::from(&self.directory);
        let own_file = directory.join(self.host.as_str());
        let reads = Arc::clone(&self.reads);
        let (sender, receiver) = oneshot::channel();
        let exchange = move || {
            let written = write(&own_file, own);
            let stamps = written.map(|()| lock(&reads).round(peers, move |peer| read(&directory.join(peer.as_str()))));
            drop(sender.send(stamps));
        };
        thread::Builder::new().name("storage-beat".into()).spawn(exchange).map_err(|error| error.to_string())?;
        receiver.await.map_err(|error| error.to_string())?.map_err(|error| explain(&error))
    }

    async fn shared_link(&self, controllers: Vec<String>) -> Option<String> {
        let server = Mounts::read().ok()?.file_system(Path::new(&self.directory))?.server?;
        self.links.shared(route::source_address(server)?, controllers).await
    }
}

/// Other hosts can write to the directory, so links are not followed and a named pipe does not block.
fn open(path: &Path, access: OFlags) -> io::Result<File> {
    let open = |flags| {
        rustix::fs::open(path, flags | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK, Mode::RUSR | Mode::WUSR)
    };
    match open(access | OFlags::DIRECT) {
        Err(Errno::INVAL) => Ok(open(access)?.into()),
        opened => Ok(opened?.into()),
    }
}

fn write(path: &Path, stamp: Stamp) -> io::Result<()> {
    let mut block = Block([b' '; BLOCK_BYTES]);
    let line = stamps::format(stamp);
    block.0[..line.len()].copy_from_slice(line.as_bytes());
    let file = open(path, OFlags::WRONLY | OFlags::CREATE)?;
    // The agent's user may have another id on its peers.
    let readable = Mode::RUSR | Mode::WUSR | Mode::RGRP | Mode::ROTH;
    if !Mode::from_raw_mode(rustix::fs::fstat(&file)?.st_mode).contains(readable) {
        rustix::fs::fchmod(&file, readable)?;
    }
    file.write_all_at(&block.0, 0)?;
    file.sync_data()
}

fn read(path: &Path) -> Option<Stamp> {
    let mut block = Block([0; BLOCK_BYTES]);
    let length = open(path, OFlags::RDONLY).ok()?.read_at(&mut block.0, 0).ok()?;
    stamps::parse(&block.0[..length])
}

fn explain(error: &io::Error) -> String {
    match Errno::from_io_error(error) {
        Some(Errno::NOENT | Errno::NOTDIR) => "it does not exist; mount its storage, or create it".into(),
        Some(Errno::ROFS) => {
            "it is read-only; check its mount, and add it to ReadWritePaths of the agent's unit".into()
        }
        Some(Errno::NOSPC | Errno::DQUOT) => "its file system is full; free some space".into(),
        Some(Errno::ACCESS | Errno::PERM) => {
            "permission denied; let the agent's user write to it, and check which users the server squashes".into()
        }
        Some(_) | None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::BootId;

    use super::*;

    fn host(name: &str) -> HostId {
        name.parse().unwrap()
    }

    fn stamp(counter: u64) -> Stamp {
        Stamp { boot: BootId([7; 16]), counter }
    }

    #[tokio::test]
    async fn a_peer_reads_the_last_stamp_and_nothing_from_other_files() {
        let directory = tempfile::tempdir().unwrap();
        let files = |name| HeartbeatFiles::new(directory.path().display().to_string(), host(name));
        std::fs::write(directory.path().join("garbage"), [0xff; 9000]).unwrap();
        std::os::unix::fs::symlink("a", directory.path().join("link")).unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, directory.path().join("pipe"), Mode::RWXU).unwrap();
        for counter in [u64::MAX, 3] {
            files("a").exchange(stamp(counter), Vec::new()).await.unwrap();
            let peers = ["a", "absent", "garbage", "link", "pipe"].map(host).into();
            assert_eq!(files("b").exchange(stamp(1), peers).await.unwrap(), [(host("a"), stamp(counter))].into());
        }
    }

    #[tokio::test]
    async fn a_missing_directory_is_named_and_not_created() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("beats");
        let failed = HeartbeatFiles::new(path.display().to_string(), host("a")).exchange(stamp(1), Vec::new()).await;
        assert_eq!(failed.unwrap_err(), "it does not exist; mount its storage, or create it");
        assert!(!path.exists());
    }
}
