//! Reads that several operations need.

use quorumfence_machine::{Cluster, Host, HostId, LocationPolicy, Rejected, Segment, SegmentId, Version};
use quorumfence_proto::pb::explain_request::Subject;
use quorumfence_proto::pb::foresee_request::Wish;
use quorumfence_proto::{convert, pb};

use super::guest::Guest;
use crate::client::{Client, from_proto};
use crate::view::device::DeviceView;
use crate::view::dry_run::DryRunReport;
use crate::view::explanation::Explained;
use crate::view::fence::FenceView;
use crate::view::instance::InstanceView;
use crate::view::required_field;
use crate::view::rule::RuleView;
use crate::view::status::StatusView;
use crate::view::targets::TargetsView;
use crate::{Exit, Failure, rpc, view};

/// Returns the status from any controller that answers.
pub async fn status(client: &mut Client, local: bool) -> Result<pb::StatusReply, Failure> {
    rpc!(client.read, status, pb::ReadRequest { local })
}

/// Returns the cluster's own record.
pub async fn cluster(client: &mut Client) -> Result<Cluster, Failure> {
    view::status::record(status(client, false).await?.cluster)
}

/// As [`status`], with what the leader knows of the other controllers. Remembers where they are.
pub async fn status_with_members(client: &mut Client, local: bool) -> Result<pb::StatusReply, Failure> {
    let mut reply = status(client, local).await?;
    if !local {
        // Only the leader knows the replication progress of the others.
        reply.members = members(client, false).await?;
    }
    let peers: Vec<pb::Peer> = reply.members.iter().filter_map(|member| member.peer.clone()).collect();
    client.learn(&peers);
    Ok(reply)
}

/// Returns every controller that joined, as the leader sees it or, with `local`, as the answering controller does.
pub async fn members(client: &mut Client, local: bool) -> Result<Vec<pb::Member>, Failure> {
    let reply = rpc!(client.read, member_list, pb::ReadRequest { local })?;
    Ok(reply.members)
}

/// Returns every segment.
pub async fn segments(client: &mut Client, local: bool) -> Result<Vec<Segment>, Failure> {
    let reply = rpc!(client.read, segment_list, pb::ReadRequest { local })?;
    convert::list(reply.segments, "segments").map_err(|error| Failure::of(Exit::Failed, &error))
}

/// Returns a segment, or that it is not found.
pub async fn segment(client: &mut Client, id: &SegmentId) -> Result<Segment, Failure> {
    let found = segments(client, false).await?.into_iter().find(|segment| segment.id == *id);
    found.ok_or_else(|| Rejected::UnknownSegment(id.clone()).into())
}

/// Returns every location.
pub async fn locations(client: &mut Client, local: bool) -> Result<Vec<LocationPolicy>, Failure> {
    rpc!(client.read, location_list, pb::ReadRequest { local })?.locations.into_iter().map(from_proto).collect()
}

/// Returns every rule. A controller of release 0.2.0 has none.
pub async fn rules(client: &mut Client, local: bool) -> Result<Vec<RuleView>, Failure> {
    let asked = client.read(pb::ReadRequest { local }, |mut client, request| async move {
        match client.rule_list(request).await {
            Err(status) if status.code() == tonic::Code::Unimplemented => Ok(tonic::Response::new(None)),
            answered => answered.map(|rows| rows.map(Some)),
        }
    });
    let mut rules = Vec::new();
    let Some(mut rows) = asked.await? else { return Ok(rules) };
    while let Some(row) = rows.message().await? {
        rules.push(RuleView::of(row)?);
    }
    Ok(rules)
}

/// Returns every host's record.
pub async fn hosts(client: &mut Client) -> Result<Vec<Host>, Failure> {
    let reports = rpc!(client.read, host_list, pb::ReadRequest { local: false })?.hosts;
    reports.into_iter().map(|report| from_proto(required_field(report.host)?)).collect()
}

/// Returns what the leader knows of a host.
pub async fn host(client: &mut Client, host: &HostId) -> Result<pb::HostShowReply, Failure> {
    let request = pb::HostRequest { host: host.to_string(), local: false };
    rpc!(client.read, host_show, request)
}

/// Returns the host's record from such an answer.
pub fn host_record(shown: &pb::HostShowReply) -> Result<Host, Failure> {
    from_proto(required_field(shown.host.as_ref().and_then(|report| report.host.clone()))?)
}

/// Returns every instance, converted by `read`.
pub async fn instances<T>(
    client: &mut Client,
    local: bool,
    read: fn(pb::Instance) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    let mut rows = rpc!(client.read, instance_list, pb::ReadRequest { local })?;
    let mut instances = Vec::new();
    while let Some(row) = rows.message().await? {
        instances.push(read(row)?);
    }
    Ok(instances)
}

/// Returns the server of Nova with an id or a name, if there is one.
async fn server(client: &mut Client, guest: &Guest, local: bool) -> Result<Option<InstanceView>, Failure> {
    let pb::InstanceRequest { instance, name, local } = guest.request(local);
    let mut found = view::server::read(client, pb::ServersRequest { local, instance, name }).await?;
    if let [first, second, ..] = &found[..] {
        let (count, first, second) = (found.len(), first.id, second.id);
        let message = format!("{count} servers have that name, such as {first} and {second}; give the UUID");
        return Err(Failure::new(Exit::Conflict, message));
    }
    Ok(found.pop())
}

/// Returns a server of Nova, or a libvirt guest with the hosts that could run it.
pub async fn instance_view(client: &mut Client, guest: &Guest, local: bool) -> Result<InstanceView, Failure> {
    let row = match guest.row(client, local).await {
        Err(failure) if failure.exit == Exit::NotFound => return server(client, guest, local).await?.ok_or(failure),
        row => row?,
    };
    let mut view = InstanceView::of(row)?;
    view.targets = TargetsView::read(client, Some(view.id), local).await?.pop();
    Ok(view)
}

/// Returns the status as `quorumfence status` shows it.
pub async fn status_view(client: &mut Client, local: bool) -> Result<StatusView, Failure> {
    let mut reply = status_with_members(client, local).await?;
    if !local && reply.leader.as_ref().is_none_or(|leader| leader.id != reply.controller) {
        // A follower's cluster clock stands still between entries. By now the client has found the leader.
        reply.host_problems = status(client, false).await?.host_problems;
    }
    StatusView::of(reply)
}

/// Returns the fencing devices of one host or of all.
pub async fn devices(client: &mut Client, of: Option<&HostId>) -> Result<Vec<DeviceView>, Failure> {
    let cluster = cluster(client).await?;
    let reports = match of {
        Some(name) => vec![required_field(host(client, name).await?.host)?],
        None => rpc!(client.read, host_list, pb::ReadRequest { local: false })?.hosts,
    };
    let mut devices = Vec::new();
    for report in reports {
        let host: Host = from_proto(required_field(report.host)?)?;
        devices.extend(DeviceView::all(&host, report.readiness.as_ref(), &cluster)?);
    }
    Ok(devices)
}

/// Returns the kept fences of one host or of all.
pub async fn fences(client: &mut Client, request: pb::FenceStatusRequest) -> Result<Vec<FenceView>, Failure> {
    let reply = rpc!(client.read, fence_status, request)?;
    reply.fences.into_iter().map(|fence| Ok(FenceView::of(from_proto(fence)?, &reply.paused_fences))).collect()
}

/// Returns what a request would do at this moment, or fails as it would. For arming, also what it would set off.
pub async fn dry_run(client: &mut Client, wish: Wish) -> Result<(DryRunReport, Vec<pb::ArmEffect>), Failure> {
    let request = pb::ForeseeRequest { wish: Some(wish), known_version: Version::NEWEST.0, after: Vec::new() };
    DryRunReport::of(rpc!(client.read, foresee, request)?)
}

/// Returns the state, votes and events behind a host or an instance.
pub async fn explanation(client: &mut Client, subject: Subject) -> Result<Vec<Explained>, Failure> {
    let request = pb::ExplainRequest { subject: Some(subject), known_version: Version::NEWEST.0 };
    Ok(vec![Explained::of(rpc!(client.read, explain, request)?)?])
}
