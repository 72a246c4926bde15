//! Sessions with CephFS: reads a mount's own, and evicts that of a dead host.
//!
//! librados cannot talk to metadata servers, so this runs the program `ceph`.

use std::num::NonZeroU64;
use std::path::Path;
use std::process::Stdio;

use futures_util::future::try_join_all;
use quorumfence_machine::file_locks::FileClient;
use rustix::io::Errno;
use serde::Deserialize;
use tokio::process::Command;

use super::Error;
use crate::hypervisor::describe::one_line;

/// The Ceph user that may evict sessions.
const USER: &str = "quorumfence-agent";

/// A row of `fs ls`.
#[derive(Deserialize)]
struct FileSystem {
    name: String,
}

/// Returns the client of a mount. It blocks while that hangs.
pub(super) fn client_at(point: &Path) -> Result<FileClient, Error> {
    let name = attribute(point, "ceph.client_id")?;
    let session = name.strip_prefix("client").and_then(|number| number.parse().ok());
    let session = session.ok_or_else(|| Error::Refused(format!("its client calls itself '{name}'")))?;
    Ok(FileClient::CephFs { fsid: attribute(point, "ceph.cluster_fsid")?, session })
}

fn attribute(point: &Path, name: &str) -> Result<String, Error> {
    let mut value = [0_u8; 64];
    match rustix::fs::getxattr(point, name, &mut value) {
        Ok(length) => Ok(one_line(&String::from_utf8_lossy(&value[..length]))),
        Err(Errno::NODATA | Errno::OPNOTSUPP) => {
            Err(Error::Refused("its client does not name its session; use Linux 5.12 or ceph-fuse 16, or later".into()))
        }
        Err(Errno::ACCESS) => Err(Error::Refused("the agent's user may not read its mount point".into())),
        Err(error) => Err(Error::Unanswered(format!("its session cannot be read: {error}"))),
    }
}

/// Checks that this host may give orders to the metadata servers of a cluster.
pub(super) async fn verify(fsid: &str) -> Result<(), Error> {
    tell_each_file_system(fsid, &["version"]).await
}

pub(super) async fn evict(fsid: &str, session: NonZeroU64) -> Result<(), Error> {
    tell_each_file_system(fsid, &["client", "evict", &format!("id={session}")]).await
}

/// A mount does not say which file system it has. A session's number is unique in the whole cluster, so all are told.
async fn tell_each_file_system(fsid: &str, words: &[&str]) -> Result<(), Error> {
    let (own, listed) = tokio::try_join!(ceph(&["fsid"]), ceph(&["fs", "ls", "--format=json"]))?;
    let own = own.trim();
    // In another cluster, the same number is another client's.
    if own != fsid {
        return Err(Error::Refused(format!("its ceph.conf leads to cluster {own}, and the mount is of {fsid}")));
    }
    let listed: Vec<FileSystem> = serde_json::from_str(&listed)
        .map_err(|error| Error::Refused(format!("the output of 'ceph fs ls' is unfamiliar: {error}")))?;
    let orders = listed.iter().map(|FileSystem { name }| async move {
        // Every client has a session with rank 0, and the other ranks follow its eviction.
        let server = format!("mds.{name}:0");
        ceph(&[&["tell", server.as_str()], words].concat()).await
    });
    try_join_all(orders).await.map(drop)
}

/// Runs Ceph's program, and returns its output. Dropping the call ends the program.
async fn ceph(words: &[&str]) -> Result<String, Error> {
    let mut command = Command::new("ceph");
    command.args(["--id", USER, "--connect-timeout=10"]).args(words).stdin(Stdio::null()).kill_on_drop(true);
    let ended = command.output().await;
    let ended =
        ended.map_err(|error| Error::Refused(format!("'ceph' cannot be run ({error}); install ceph-common")))?;
    if ended.status.success() {
        return Ok(String::from_utf8_lossy(&ended.stdout).into());
    }
    // Only the last line is kept, because Ceph quotes a malformed key before it.
    let errors = String::from_utf8_lossy(&ended.stderr);
    let why = one_line(errors.lines().next_back().unwrap_or_default());
    let is_denied = ["EACCES", "EPERM", "[errno 1]", "[errno 2]", "[errno 13]"].iter().any(|code| why.contains(code));
    Err(if is_denied {
        Error::Refused(format!(
            "Ceph refuses client.{USER} ({why}); let the agent read /etc/ceph/ceph.client.{USER}.keyring, and give that \
             user the capabilities mon 'allow r' mds 'allow *' with 'ceph auth caps'"
        ))
    } else {
        Error::Unanswered(format!("'ceph' fails: {why}"))
    })
}
