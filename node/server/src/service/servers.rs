//! Nova's servers: a controller's copy of Nova's list, corrected by what the log knows. No read waits for Nova.

mod copy;
pub(crate) mod drain;
mod inquiry;

use futures_util::stream;
use futures_util::stream::BoxStream;
pub(crate) use quorumfence_node_core::controller::listed_servers::{Server, all};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};

pub use self::copy::ServerCopy;
pub(crate) use self::copy::{Listing, follow, has_nova, wait_for_nova_segment};
pub use self::drain::migrate;
use super::protection::Protection;
use super::{Caller, Error, Node};

/// Servers in one part of the list.
const PART: usize = 500;

pub(crate) fn summary(servers: &[Server<'_>], listing: &Listing, protection: &Protection) -> pb::ServerSummary {
    let count =
        |is_meant: &dyn Fn(&Server<'_>) -> bool| super::status::count(servers.iter().filter(|row| is_meant(row)));
    pb::ServerSummary {
        count: count(&|_| true),
        unprotected: count(&|server| protection.why_server_stays(server).is_some()),
        in_error: count(&|server| server.is_in_error()),
        set_aside: count(&|server| server.is_set_aside()),
        stale: listing.stale.clone(),
        has_failed: listing.has_failed,
    }
}

/// Lists all servers, or those with an id or a name.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ServersRequest,
) -> Result<BoxStream<'static, pb::ServersReply>, Error> {
    caller.authorize_read()?;
    let pb::ServersRequest { local, instance, name } = request;
    let only = Some(instance).filter(|id| !id.is_empty()).map(|id| convert::uuid(id, "instance")).transpose()?;
    node.read_barrier(local).await?;
    let listing = Listing::of(node);
    let parts = node.controller.replica().read(|state| {
        let mut servers = all(state, &listing.servers);
        let summary = summary(&servers, &listing, &node.assessor.latest());
        servers.retain(|server| only.is_none_or(|id| server.id.0 == id) && (name.is_empty() || server.name == name));
        let part = |servers: &[Server<'_>]| pb::ServersReply {
            summary: Some(summary.clone()),
            servers: servers.iter().map(|server| server.message(state, listing.stale.is_some())).collect(),
        };
        if servers.is_empty() { vec![part(&[])] } else { servers.chunks(PART).map(part).collect() }
    });
    Ok(Box::pin(stream::iter(parts)))
}
