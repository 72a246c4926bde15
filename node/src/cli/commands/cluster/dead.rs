//! The `--dead` option: checks that the old controllers are gone before a restore or recovery.

use std::time::Duration;

use quorumfence_machine::ControllerId;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_raft::Peer;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// A running controller accepts a connection in this time, even on a busy network.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Which of the old controllers are gone.
#[derive(Debug, clap::Args)]
pub(super) struct DeadArgs {
    /// An old controller that is permanently gone, such as controller-2 or 2. Repeat it for each.
    ///
    /// A controller that does not answer may only be cut off. Check the machine of every other member, and name each
    /// one here.
    #[arg(long = "dead", value_name = "CONTROLLER")]
    named: Vec<ControllerId>,
}

impl DeadArgs {
    /// Fails if an old controller may still be running, which would split the cluster.
    ///
    /// An accepted connection proves that it runs. A timeout or a refusal proves nothing, since a firewall causes both.
    /// Only `own` can be ruled out from here: when its address is local and not in use.
    pub(super) async fn require(&self, own: ControllerId, members: &[Peer]) -> Result<(), Failure> {
        if let Some(id) = self.named.iter().find(|id| members.iter().all(|peer| peer.id != **id)) {
            let members = listed(members.iter().map(ToString::to_string), ", ");
            return Err(Failure::new(
                Exit::Usage,
                format!("{id} was not a member, so nothing was written; the members were: {members}"),
            ));
        }
        let mut unclear = Vec::new();
        for peer in members {
            if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(&peer.address)).await {
                let message = format!(
                    "something answers where {peer} was, so nothing was written; a running cluster must not be \
                     restored. Stop every old controller permanently first"
                );
                return Err(Failure::new(Exit::Held, message));
            }
            let is_here = peer.id == own && TcpListener::bind(&peer.address).await.is_ok();
            if !is_here && !self.named.contains(&peer.id) {
                unclear.push(peer);
            }
        }
        if unclear.is_empty() {
            return Ok(());
        }
        let message = format!(
            "cannot tell whether {} is still running, so nothing was written; it may only be cut off, and would then \
             act as a second cluster. Check its machine; if it is permanently gone, add {}",
            listed(unclear.iter().map(ToString::to_string), " or "),
            listed(unclear.iter().map(|peer| format!("--dead {}", peer.id)), " ")
        );
        Err(Failure::new(Exit::Held, message))
    }
}

fn listed(items: impl Iterator<Item = String>, between: &str) -> String {
    items.collect::<Vec<_>>().join(between)
}
