//! `quorumfence status`

use std::cell::Cell;

use quorumfence_machine::Cluster;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::status::{StatusView, record, text};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;

use super::super::Globals;
use super::super::listing::WatchArgs;
use super::member::listed;

/// Arguments of `status`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    /// Exit with code 4 if something needs a person. Planned stops, maintenance, a disarmed cluster and segments that
    /// are off do not count by themselves.
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    #[command(flatten)]
    display: WatchArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let causes = Cell::new(Vec::new());
    let fetch = async |client: &mut Client| {
        let mut reply = read_with_members(client, args.local).await?;
        if !args.local && reply.leader.as_ref().is_none_or(|leader| leader.id != reply.controller) {
            // A follower's cluster clock stands still between entries. By now the client has found the leader.
            reply.host_problems = read_any(client, false).await?.host_problems;
        }
        let status = StatusView::of(reply)?;
        causes.set(status.needs_person.clone());
        Ok(vec![status])
    };
    args.display
        .print(globals, fetch, |status| status.iter().map(|status| text(status, globals.output)).collect())
        .await?;
    let causes = causes.take();
    if args.check && !causes.is_empty() {
        return Err(Failure { causes, ..Failure::new(Exit::Held, "the cluster needs a person") });
    }
    Ok(())
}

/// Returns the status from any controller that answers.
pub(super) async fn read_any(client: &mut Client, local: bool) -> Result<pb::StatusReply, Failure> {
    let request = pb::ReadRequest { local };
    client.read(request, |mut client, request| async move { client.status(request).await }).await
}

/// Returns the cluster's own record.
pub(super) async fn cluster(client: &mut Client) -> Result<Cluster, Failure> {
    record(read_any(client, false).await?.cluster)
}

/// As [`read_any`], with what the leader knows of the other controllers. Remembers where they are.
pub(super) async fn read_with_members(client: &mut Client, local: bool) -> Result<pb::StatusReply, Failure> {
    let mut reply = read_any(client, local).await?;
    if !local {
        // Only the leader knows the replication progress of the others.
        reply.members = listed(client, false).await?;
    }
    let peers: Vec<pb::Peer> = reply.members.iter().filter_map(|member| member.peer.clone()).collect();
    client.learn(&peers);
    Ok(reply)
}
