//! Finds out how NFS 4 and CephFS know this boot, and has them drop the clients of a boot that has ended.

mod cephfs;
mod nfs;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_machine::BootId;
use quorumfence_machine::file_locks::FileClient;
use tokio::sync::Mutex;

use crate::hypervisor::mounts::{Mount, Mounts};
use crate::order::ClientCheck;
use crate::single_flight::SingleFlight;

/// Time for one check or release. Ceph's program alone takes a second on a busy host.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Most mounts that are reported. A guest on a further one waits for its locks, and `doctor` says so.
const MOUNTS_MAX: usize = 64;

/// Why a server has not done what it was asked.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Error {
    /// It may next time.
    Unanswered(String),
    /// It will not, until an operator acts.
    Refused(String),
}

/// This host's clients of file servers.
#[derive(Debug, Default)]
pub(super) struct FileServers {
    sessions: SingleFlight<String, Result<FileClient, Error>>,
    /// Held during an eviction. Each takes several processes, and many at once would all run out of time on a busy host.
    evicting: Mutex<()>,
}

impl FileServers {
    /// Checks the client of each mount. Returns `None` if the mount table cannot be read.
    pub(super) async fn check(&self, boot: BootId) -> Option<BTreeMap<String, ClientCheck>> {
        let mounts = Mounts::read().ok()?;
        let shared = mounts.of_file_servers().take(MOUNTS_MAX);
        let found = join_all(shared.map(|mount| async move { (mount.name(), self.client_of(mount).await) })).await;

        // Mounts of one server share their client, which is checked once.
        let clients = BTreeSet::from_iter(found.iter().filter_map(|(_, client)| client.as_ref().ok()));
        let checks = clients.into_iter().map(|client| async move { (client, verify(boot, client).await) });
        let verified = BTreeMap::from_iter(join_all(checks).await);

        let mut checks = BTreeMap::new();
        for (mount, client) in &found {
            let result =
                client.as_ref().map_err(Error::clone).and_then(|client| verified[client].clone().map(|()| client));
            let check = match result {
                Ok(client) => ClientCheck::Releasable(client.clone()),
                Err(Error::Refused(why)) => ClientCheck::Unusable(why),
                Err(Error::Unanswered(why)) => ClientCheck::Unanswered(why),
            };
            checks.insert(mount.to_string(), check);
        }
        Some(checks)
    }

    /// Has a server drop a client of a boot that has ended. One that it does not know any more counts as dropped.
    pub(super) async fn release(&self, boot: BootId, client: &FileClient) -> Result<(), String> {
        let released = match client {
            FileClient::Nfs { server, minor_version, node_name } => {
                let identity = nfs::Identity { boot, minor_version: *minor_version, node_name };
                in_time(async { nfs::release(address(server)?, &identity).await }).await
            }
            FileClient::CephFs { fsid, session } => {
                let _turn = self.evicting.lock().await;
                in_time(cephfs::evict(fsid, *session)).await
            }
        };
        released.map_err(|(Error::Unanswered(why) | Error::Refused(why))| why)
    }

    async fn client_of(&self, mount: &Mount) -> Result<FileClient, Error> {
        if mount.kind.starts_with("nfs") {
            return nfs::client_of(mount);
        }
        let point = mount.point().to_owned();
        let session = self.sessions.run(&mount.name().into(), TIMEOUT, move || cephfs::client_at(&point)).await;
        session.unwrap_or_else(|| Err(Error::Unanswered("the mount does not answer".into())))
    }
}

/// Checks that a host which is set up like this one could release this client. It changes nothing.
async fn verify(boot: BootId, client: &FileClient) -> Result<(), Error> {
    in_time(async {
        match client {
            FileClient::Nfs { server, minor_version, node_name } => {
                nfs::verify(address(server)?, &nfs::Identity { boot, minor_version: *minor_version, node_name }).await
            }
            FileClient::CephFs { fsid, .. } => cephfs::verify(fsid).await,
        }
    })
    .await
}

async fn in_time(call: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    let answer = tokio::time::timeout(TIMEOUT, call).await;
    answer.unwrap_or_else(|_| Err(Error::Unanswered("its server does not answer".into())))
}

fn address(server: &str) -> Result<SocketAddr, Error> {
    server.parse().map_err(|_| Error::Refused(format!("'{server}' is no address of a server")))
}
