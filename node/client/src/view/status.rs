//! The cluster's status as the command line shows it.

use quorumfence_machine::{Cluster, ControllerId, Fence, GuestProblem, InstanceId, ProblemKind, Version};
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

use super::dash;
use super::fence::FenceView;
use super::member::MemberView;
use super::problem::{HostProblemGroupView, named};
use super::server::{ServersView, stale_list};
use super::settings::SettingsView;
use crate::client::from_proto;
use crate::output::columns::listing;
use crate::output::{Format, Printed, facts};
use crate::{Exit, Failure};

/// Guests and fences that the table names; `-o wide` names all.
const PROBLEMS_SHOWN: usize = 10;

/// The cluster's status.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatusView {
    pub cluster: String,
    pub cluster_id: String,
    pub armed: bool,
    pub armed_reason: String,
    /// Nobody has armed or disarmed it yet.
    pub never_armed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rearm_in_ms: Option<u64>,
    pub storm_brake_closed: bool,
    pub laboratory: bool,
    pub answered_by: u64,
    pub leader: Option<u64>,
    pub term: u64,
    pub applied: u64,
    pub digest: String,
    pub version: String,
    pub cluster_version: u32,
    pub members: Vec<MemberView>,
    pub members_changing: bool,
    pub hosts: HostsView,
    pub instances: u32,
    pub parked: u32,
    /// Present if a segment is Nova's. `instances` and `parked` count the servers too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub servers: Option<ServersView>,
    /// Why a service behind Nova would make evacuations fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cloud_refusal: Option<String>,
    pub guest_problems: Vec<ProblemView>,
    pub hypervisors_down: Vec<String>,
    pub host_problems: Vec<HostProblemGroupView>,
    pub segments_off: Vec<String>,
    /// Broken rules, segments that tolerate fewer losses than they should, and open drains and restores.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub placement: Vec<PlacementFindingView>,
    /// What `--check` fails for.
    pub needs_person: Vec<String>,
    pub fences: Vec<FenceView>,
    pub settings: SettingsView,
}

#[derive(Debug, Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct HostsView {
    pub new: u32,
    pub up: u32,
    pub lost: u32,
    pub fencing: u32,
    pub fenced: u32,
    pub maintenance: u32,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ProblemView {
    #[schema(value_type = String)]
    pub instance: InstanceId,
    pub name: String,
    pub problem: &'static str,
    pub message: String,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PlacementFindingView {
    /// broken_rule, low_tolerance or relocation.
    pub kind: String,
    pub message: String,
    pub needs_person: bool,
}

impl From<pb::PlacementFinding> for PlacementFindingView {
    fn from(pb::PlacementFinding { kind, text, needs_person }: pb::PlacementFinding) -> Self {
        Self { kind, message: text, needs_person }
    }
}

impl From<GuestProblem> for ProblemView {
    fn from(GuestProblem { instance, name, kind, text }: GuestProblem) -> Self {
        Self { instance, message: format!("{name} {text}"), name, problem: kind.name() }
    }
}

impl Printed for StatusView {
    const KIND: &'static str = "Status";
}

impl StatusView {
    /// Converts a controller's reply.
    pub fn of(reply: pb::StatusReply) -> Result<StatusView, Failure> {
        let cluster = record(reply.cluster)?;
        let fences: Vec<Fence> =
            convert::list(reply.fences, "fences").map_err(|error| Failure::of(Exit::Failed, &error))?;
        let hosts = reply.hosts.unwrap_or_default();
        let absent = reply
            .members
            .iter()
            .filter(|member| member.role() == pb::MemberRole::Voter && member.answers == Some(false));
        let absent: Vec<ControllerId> =
            absent.filter_map(|member| Some(ControllerId(member.peer.as_ref()?.id))).collect();
        let status = StatusView {
            cluster: cluster.name,
            cluster_id: cluster.id.to_string(),
            armed: cluster.armed,
            armed_reason: cluster.armed_reason,
            never_armed: reply.never_armed,
            rearm_in_ms: reply.rearm_in_ms,
            storm_brake_closed: cluster.storm.is_some(),
            laboratory: reply.laboratory,
            answered_by: reply.controller,
            leader: reply.leader.map(|leader| leader.id),
            term: reply.term,
            applied: reply.applied,
            digest: reply.digest,
            version: reply.version,
            cluster_version: cluster.version.0,
            members: reply.members.into_iter().map(MemberView::from).collect(),
            members_changing: reply.members_changing,
            hosts: HostsView {
                new: hosts.new,
                up: hosts.up,
                lost: hosts.lost,
                fencing: hosts.fencing,
                fenced: hosts.fenced,
                maintenance: hosts.maintenance,
            },
            instances: reply.instances,
            parked: reply.parked,
            cloud_refusal: reply.cloud_refusal,
            servers: reply.servers.map(Into::into),
            guest_problems: reply
                .guest_problems
                .into_iter()
                .map(|row| from_proto::<_, GuestProblem>(row).map(Into::into))
                .collect::<Result<_, _>>()?,
            hypervisors_down: reply.hypervisors_down,
            host_problems: reply.host_problems.into_iter().map(Into::into).collect(),
            segments_off: reply.segments_off,
            placement: reply.placement_findings.into_iter().map(Into::into).collect(),
            needs_person: Vec::new(),
            fences: fences.into_iter().map(|fence| FenceView::of(fence, &reply.paused_fences)).collect(),
            settings: cluster.settings.into(),
        };
        Ok(StatusView { needs_person: needs_person(&status, &absent), ..status })
    }
}

/// Converts the cluster's record, which is absent until the first controller has started.
pub fn record(cluster: Option<pb::ClusterRecord>) -> Result<Cluster, Failure> {
    let none = "the cluster does not exist yet: its first controller has not finished its first start; try again";
    from_proto(cluster.ok_or_else(|| Failure::new(Exit::Failed, none))?)
}

fn needs_person(status: &StatusView, absent_voters: &[ControllerId]) -> Vec<String> {
    let hosts = status.host_problems.iter().filter(|group| group.first.needs_person);
    let mut causes: Vec<String> = hosts.map(HostProblemGroupView::sentence).collect();
    // A controller of release 0.1.0 reports no problems, only counts.
    let lost = status.hosts.lost + status.hosts.fencing;
    causes.extend((lost > 0 && status.host_problems.is_empty()).then(|| format!("{lost} host(s) are lost")));
    for (kind, what) in [(ProblemKind::RunsTwice, "are running twice"), (ProblemKind::Down, "are down")] {
        let guests = status.guest_problems.iter().filter(|guest| guest.problem == kind.name());
        let guests: Vec<String> = guests.map(|guest| guest.name.clone()).collect();
        causes.extend((!guests.is_empty()).then(|| format!("{} guest(s) {what}: {}", guests.len(), named(&guests))));
    }
    let failing = status.servers.as_ref().filter(|servers| servers.failing).and_then(|servers| servers.stale.as_ref());
    causes.extend(failing.map(|why| stale_list(why)));
    causes.extend(status.cloud_refusal.clone());
    causes
        .extend(status.placement.iter().filter(|finding| finding.needs_person).map(|finding| finding.message.clone()));
    causes.extend(status.storm_brake_closed.then(|| "the storm limit has tripped".into()));
    causes.extend(status.leader.is_none().then(|| "no controller leads".into()));
    causes.extend(absent_voters.iter().map(|voter| format!("{voter} does not answer the leader")));
    causes
}

/// Returns the lines about hosts and segments. Their number does not depend on the size of the cluster.
fn host_lines(status: &StatusView) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    for group in &status.host_problems {
        lines.extend([(group.first.label(), group.sentence()), ("", group.advice())]);
    }
    if !status.host_problems.iter().all(HostProblemGroupView::names_all) {
        lines.push(("note", "'quorumfence host list --columns host,problems' lists every host".into()));
    }
    if let Some(first) = status.segments_off.first() {
        lines.push(("note", format!("HA is OFF for segment {}: no host is fenced there", named(&status.segments_off))));
        lines.push(("", format!("'quorumfence segment set {first} --ha on --evacuation on' switches it on.")));
    }
    lines
}

fn server_lines(servers: &ServersView) -> Vec<(&'static str, String)> {
    let ServersView { count, unprotected, in_error, stale, .. } = servers;
    let hint = if unprotected + in_error > 0 { "; 'quorumfence instance list' says why" } else { "" };
    let mut lines = vec![("servers", format!("{count} in Nova, {unprotected} unprotected, {in_error} in ERROR{hint}"))];
    lines.extend(stale.as_ref().map(|why| ("attention", stale_list(why))));
    lines
}

/// Returns the status for people.
pub fn text(status: &StatusView, format: Format) -> String {
    let armed = if status.armed { "armed" } else { "DISARMED: it monitors hosts but fences nothing" };
    let reason = if status.armed_reason.is_empty() { String::new() } else { format!(" ({})", status.armed_reason) };
    let rearm =
        status.rearm_in_ms.map_or_else(String::new, |left| format!("; it arms itself in {}", super::age(Some(left))));
    let hosts = &status.hosts;
    let mut lines = vec![
        ("cluster", status.cluster.clone()),
        ("fencing", format!("{armed}{reason}{rearm}")),
        ("leader", dash(status.leader.map(ControllerId))),
        ("log", format!("#{} applied at {}, term {}", status.applied, ControllerId(status.answered_by), status.term)),
        (
            "hosts",
            format!(
                "{} up, {} new, {} lost, {} fencing, {} fenced; {} in maintenance",
                hosts.up, hosts.new, hosts.lost, hosts.fencing, hosts.fenced, hosts.maintenance
            ),
        ),
        ("instances", format!("{}, {} parked", status.instances, status.parked)),
        ("version", format!("{}, cluster version {}", status.version, status.cluster_version)),
    ];
    if status.cluster_version < Version::NEWEST.0 {
        let what = "pending: run 'quorumfence cluster upgrade' once every controller runs this release";
        lines.push(("upgrade", what.into()));
    }
    lines.extend(status.servers.iter().flat_map(server_lines));
    lines.extend(status.cloud_refusal.clone().map(|why| ("attention", why)));
    lines.extend(host_lines(status));
    let shown = if format == Format::Wide { usize::MAX } else { PROBLEMS_SHOWN };
    let guests = status.guest_problems.iter().map(|problem| ("attention", problem.message.clone()));
    let placement = status
        .placement
        .iter()
        .map(|finding| (if finding.kind == "relocation" { "note" } else { "attention" }, finding.message.clone()));
    lines.extend(guests.chain(placement).take(shown));
    if let more @ 1.. = (status.guest_problems.len() + status.placement.len()).saturating_sub(shown) {
        lines.push(("attention", format!("{more} more; '-o wide' lists them")));
    }
    if status.storm_brake_closed {
        lines.insert(2, ("storm limit", "TRIPPED: too many fences; 'quorumfence arm --reason TEXT' resets it".into()));
    }
    if status.members_changing {
        let what = "CHANGING: until that ends, decisions need a majority of both the old and the new voters";
        lines.push(("members", what.into()));
    }
    if status.laboratory {
        lines.insert(
            0,
            ("laboratory", "YES: controllers can be paused by tests, and simulated hosts are accepted".into()),
        );
    }
    let mut text = facts(&lines) + "\n" + &listing(format, &status.members);
    if !status.fences.is_empty() {
        text += &("\n".to_string() + &listing(format, &status.fences[..shown.min(status.fences.len())]));
    }
    if let more @ 1.. = status.fences.len().saturating_sub(shown) {
        text += &format!("{more} more; 'quorumfence fence status' lists them\n");
    }
    text
}
