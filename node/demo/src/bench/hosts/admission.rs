//! Admission of simulated hosts: each joins with a token, gets a certificate, and is enrolled.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use quorumfence_machine::{HostId, Millis, Segment};
use quorumfence_node_client::client::mutation;
use quorumfence_node_client::dial::connect;
use quorumfence_node_client::{Exit, Failure, join};
use quorumfence_node_pki::identity::{Identity, Peer, PendingIdentity};
use quorumfence_node_pki::operator::Context;
use quorumfence_node_pki::pin::fetch_authority;
use quorumfence_node_pki::token::JoinToken;
use quorumfence_node_server::net::connection_limiter::UNAUTHENTICATED_REQUESTS_MAX;
use quorumfence_proto::pb;
use quorumfence_proto::pb::cluster_client::ClusterClient;
use quorumfence_proto::pb::join_client::JoinClient;
use tonic::transport::Channel;

use super::Size;
use super::bmcs::Bmcs;
use super::endpoint::Endpoints;
use super::worker::JoinedHost;
use crate::controllers::Controllers;

/// Longest wait for a connection on the same machine.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);

/// Hosts that are enrolled at once. As many join at once as one connection may ask for.
const ENROLMENTS_MAX: usize = 64;

/// Uses of one join token, as many as the command line gives.
const TOKEN_USES: u32 = 1000;

/// Connects to a controller as an operator does, and returns its address too.
pub(super) async fn connect_as_operator(context: &Context) -> Result<(String, Channel), Failure> {
    let first = context.controllers.iter().next();
    let (id, address) =
        first.ok_or_else(|| Failure::new(Exit::Failed, "the operator's context names no controller"))?;
    let tls = context.identity.client_tls(&Peer::Controller(*id));
    Ok((address.clone(), connect(address, tls, CONNECT_LIMIT).await?))
}

/// Returns the segment of all hosts. Its threshold is the shortest possible, at which a late controller shows most.
pub(super) fn segment() -> Segment {
    Segment { check_interval: Millis(1000), ..Segment::default() }
}

/// What the controllers probe.
#[derive(Clone, Copy)]
pub(super) struct Devices<'a> {
    pub(super) endpoints: &'a Endpoints,
    pub(super) bmcs: Option<&'a Bmcs>,
}

/// Lets all hosts join through one controller, and enrols them in one segment.
pub(super) async fn join_all(
    controllers: &Controllers,
    size: Size,
    devices: Devices<'_>,
    address: &str,
    operator: Channel,
    bar: &ProgressBar,
) -> Result<Vec<JoinedHost>, Failure> {
    let segment = segment();
    let create = pb::SegmentCreateRequest { mutation: Some(mutation("")), segment: Some(segment.clone().into()) };
    let operator = ClusterClient::new(operator);
    operator.clone().segment_create(create).await?;
    let mut hosts = Vec::new();
    for first in (0..size.hosts).step_by(TOKEN_USES as usize) {
        let uses = TOKEN_USES.min(size.hosts - first).to_string();
        let token = controllers.operate(&["token", "create", "--role", "agent", "--uses", &uses]).await?;
        let token: Arc<JoinToken> = Arc::new(token.parse().map_err(|error| Failure::of(Exit::Failed, &error))?);
        let pinned = fetch_authority(address, token.authority, CONNECT_LIMIT).await;
        let pinned = pinned.map_err(|error| Failure::of(Exit::Failed, &error))?;
        let joining = JoinClient::new(connect(address, pinned.client_tls(), CONNECT_LIMIT).await?);
        let numbers = first..size.hosts.min(first + TOKEN_USES);
        let joined = stream::iter(numbers).map(|number| {
            let (joining, token) = (joining.clone(), Arc::clone(&token));
            async move {
                let id = name(number);
                let identity = join_one(joining, &token, &id).await?;
                Ok::<JoinedHost, Failure>(JoinedHost::new(
                    id,
                    &identity,
                    instances_of(number, size),
                    devices.endpoints.address(number),
                ))
            }
        });
        let enrolled = joined.buffered(UNAUTHENTICATED_REQUESTS_MAX).map(|joined| {
            let (operator, segment) = (operator.clone(), segment.id.to_string());
            async move {
                let host = joined?;
                match devices.bmcs {
                    Some(bmcs) => {
                        bmcs.add(&host.id, async |device| enrol(operator, &host, segment, Some(device)).await).await?
                    }
                    None => enrol(operator, &host, segment, None).await?,
                }
                bar.inc(1);
                Ok::<JoinedHost, Failure>(host)
            }
        });
        hosts.extend(enrolled.buffered(ENROLMENTS_MAX).try_collect::<Vec<JoinedHost>>().await?);
    }
    Ok(hosts)
}

/// Arms the cluster. Skips `doctor`, which would wait for each BMC.
pub(super) async fn arm(operator: Channel) -> Result<(), Failure> {
    ClusterClient::new(operator).arm(mutation("bench hosts")).await?;
    Ok(())
}

/// Returns the Raft term, which grows with each election.
pub(super) async fn term(operator: Channel) -> Result<u64, Failure> {
    Ok(ClusterClient::new(operator).status(pb::ReadRequest { local: true }).await?.into_inner().term)
}

fn name(number: u32) -> HostId {
    format!("host{:05}", number + 1).parse().expect("letters and digits are a name")
}

async fn join_one(mut joining: JoinClient<Channel>, token: &JoinToken, host: &HostId) -> Result<Identity, Failure> {
    let pending = PendingIdentity::generate().map_err(|error| Failure::of(Exit::Failed, &error))?;
    let joiner = pb::Joiner { kind: Some(pb::joiner::Kind::Agent(host.to_string())) };
    let reply = joining.join(join::request(token, &pending, joiner)).await?.into_inner();
    join::complete(token, pending, &reply, &Peer::Agent(host.clone()))
}

async fn enrol(
    mut operator: ClusterClient<Channel>,
    host: &JoinedHost,
    segment: String,
    device: Option<pb::ClearDevice>,
) -> Result<(), Failure> {
    let request = pb::HostEnrolRequest {
        mutation: Some(mutation("")),
        host: host.id.to_string(),
        segment,
        // Every loopback address would answer a ping, also that of a silent host.
        health: Some(format!("tcp://{}", host.endpoint)),
        levels: device.into_iter().map(|device| pb::ClearLevel { devices: vec![device] }).collect(),
        ..Default::default()
    };
    operator.host_enrol(request).await?;
    Ok(())
}

/// Returns how many instances a host has, so that all hosts have as many as there are.
fn instances_of(number: u32, size: Size) -> u32 {
    size.instances / size.hosts + u32::from(number < size.instances % size.hosts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_are_spread_over_all_hosts() {
        let spread = |hosts, instances| -> Vec<u32> {
            (0..hosts).map(|number| instances_of(number, Size { hosts, instances })).collect()
        };
        assert_eq!(spread(4, 10), [3, 3, 2, 2]);
        assert_eq!(spread(3, 2), [1, 1, 0]);
    }
}
