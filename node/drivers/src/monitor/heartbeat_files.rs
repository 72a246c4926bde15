//! Storage heartbeat files: one block for each host, named after it, that holds `BOOT_ID COUNTER` padded with spaces.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use quorumfence_machine::{HostId, Stamp};
use rustix::fs::OFlags;

use super::stamps::{self, PeerReads};
use crate::direct_io;
use crate::hypervisor::mounts::Mounts;
use crate::order::HeartbeatDirectory;
use crate::route::{self, LinkFinder};
use crate::single_flight::lock;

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
        let exchange = move || {
            direct_io::write(&own_file, &stamps::format(own), OFlags::CREATE)?;
            Ok(lock(&reads).round(peers, move |peer| read(&directory.join(peer.as_str()))))
        };
        direct_io::on_own_thread("storage-beat", exchange).await.map_err(|error| direct_io::explain(&error, "agent"))
    }

    async fn shared_link(&self, controllers: Vec<String>) -> Option<String> {
        let server = Mounts::read().ok()?.file_system(Path::new(&self.directory))?.server?;
        self.links.shared(route::source_address(server)?, controllers).await
    }
}

fn read(path: &Path) -> Option<Stamp> {
    stamps::parse(&direct_io::read(path).ok()?)
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::BootId;
    use rustix::fs::Mode;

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
