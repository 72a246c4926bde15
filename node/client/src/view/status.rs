//! The cluster's status as the command line shows it.

mod earlier;

use quorumfence_machine::protection::Code;
use quorumfence_machine::text::one_line;
use quorumfence_machine::{Cluster, ControllerId, Fence, GuestProblem, InstanceId, Version};
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

pub use self::earlier::earlier_findings;
use super::dash;
use super::fence::FenceView;
use super::finding::{AcceptanceView, FindingGroupView, grouped};
use super::member::MemberView;
use super::present::{OutageView, PresentView};
use super::problem::HostProblemGroupView;
use super::protection::ProtectionView;
use super::server::ServersView;
use super::settings::SettingsView;
use crate::client::from_proto;
use crate::output::columns::listing;
use crate::output::{Format, Printed, facts};
use crate::{Exit, Failure};

/// Fences that the table names; `-o wide` names all.
const FENCES_SHOWN: usize = 10;

/// The cluster's status.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatusView {
    /// Null from a controller of release 0.3.0 or earlier.
    pub present: Option<PresentView>,
    /// Null from a controller of release 0.2.0.
    pub protection: Option<ProtectionView>,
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
    /// Worst first, and like ones as one.
    pub findings: Vec<FindingGroupView>,
    /// The findings that are left out of those.
    pub more_findings: u32,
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
        let groups = match &reply.protection {
            Some(summary) => summary.findings.clone(),
            None => grouped(&earlier_findings(&reply)?),
        };
        let findings = Vec::from_iter(groups.into_iter().map(FindingGroupView::from));
        let cluster = record(reply.cluster)?;
        let fences: Vec<Fence> =
            convert::list(reply.fences, "fences").map_err(|error| Failure::of(Exit::Failed, &error))?;
        let hosts = reply.hosts.unwrap_or_default();
        Ok(StatusView {
            present: reply.protection.as_ref().and_then(|summary| summary.present.clone()).map(Into::into),
            protection: reply.protection.as_ref().map(Into::into),
            more_findings: reply.protection.map_or(0, |summary| summary.more),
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
            needs_person: findings
                .iter()
                .filter(|group| group.needs_person())
                .map(|group| group.message.clone())
                .collect(),
            findings,
            fences: fences.into_iter().map(|fence| FenceView::of(fence, &reply.paused_fences)).collect(),
            settings: cluster.settings.into(),
        })
    }
}

/// Converts the cluster's record, which is absent until the first controller has started.
pub fn record(cluster: Option<pb::ClusterRecord>) -> Result<Cluster, Failure> {
    let none = "the cluster does not exist yet: its first controller has not finished its first start; try again";
    from_proto(cluster.ok_or_else(|| Failure::new(Exit::Failed, none))?)
}

/// Returns the lines about findings. Their number does not depend on the size of the cluster.
fn finding_lines(status: &StatusView) -> Vec<(&'static str, String)> {
    // The line about fencing says so.
    let is_said = |group: &FindingGroupView| {
        group.state == "note" && matches!(Code::named(&group.code), Some(Code::NeverArmed | Code::Disarmed))
    };
    let mut lines = Vec::new();
    let mut heading = None;
    for group in status.findings.iter().filter(|group| !is_said(group)) {
        if let Some(cause) = &group.cause
            && heading == Some((&cause.code, group.state))
        {
            lines.push(("", format!("Because of this: {} [{}]", group.message, group.code)));
            continue;
        }
        heading = Some((&group.code, group.state));
        let label = if group.needs_person() { "attention" } else { group.state };
        let advice = group.accepted.as_ref().map_or_else(|| group.advice.clone(), AcceptanceView::description);
        lines.extend([(label, group.message.clone()), ("", format!("{advice} [{}]", group.code).trim_start().into())]);
    }
    if status.more_findings > 0 {
        lines.push((
            "note",
            format!("there are {} more findings; 'quorumfence finding list' lists them", status.more_findings),
        ));
    } else if !status.findings.iter().all(FindingGroupView::names_all) {
        lines.push(("note", "'quorumfence finding list' names every host and guest".into()));
    }
    lines
}

fn server_line(ServersView { count, unprotected, in_error, set_aside, .. }: &ServersView) -> (&'static str, String) {
    let hint = if unprotected + in_error > 0 { "; 'quorumfence instance list' says why" } else { "" };
    let apart = if *set_aside > 0 { format!(", {set_aside} paused, in rescue or busy") } else { String::new() };
    ("servers", format!("{count} in Nova, {unprotected} unprotected, {in_error} in ERROR{apart}{hint}"))
}

fn present_lines(status: &StatusView) -> String {
    let Some(present) = &status.present else { return String::new() };
    let mut details = String::from_iter(present.outages.iter().map(OutageView::text));
    if details.is_empty() && !status.needs_person.is_empty() {
        details = "  Something needs a person; see below.\n".into();
    }
    format!("{}\n{details}\n", present.headline)
}

fn leader(status: &StatusView) -> String {
    match status.members.iter().find(|member| Some(member.id) == status.leader) {
        Some(member) => member.name_with_host(),
        None => dash(status.leader.map(ControllerId)),
    }
}

/// Returns the status for people.
pub fn text(status: &StatusView, format: Format) -> String {
    let armed = if status.armed { "armed" } else { "DISARMED: it monitors hosts but fences nothing" };
    let reason =
        if status.armed_reason.is_empty() { String::new() } else { format!(" ({})", one_line(&status.armed_reason)) };
    let rearm =
        status.rearm_in_ms.map_or_else(String::new, |left| format!("; it arms itself in {}", super::age(Some(left))));
    let hosts = &status.hosts;
    let mut lines = vec![
        ("cluster", status.cluster.clone()),
        ("fencing", format!("{armed}{reason}{rearm}")),
        ("leader", leader(status)),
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
    lines.extend(status.servers.iter().map(server_line));
    lines.extend(finding_lines(status));
    let shown = if format == Format::Wide { usize::MAX } else { FENCES_SHOWN };
    if status.storm_brake_closed {
        lines.insert(2, ("storm limit", "TRIPPED: too many fences; 'quorumfence arm --reason TEXT' resets it".into()));
    }
    if status.members_changing {
        let what = "CHANGING: until that ends, decisions need a majority of both the old and the new voters";
        lines.push(("members", what.into()));
    }
    let unassessed = || "unknown: the controller that answered is of an earlier release".into();
    lines.insert(0, ("protection", status.protection.as_ref().map_or_else(unassessed, ProtectionView::headline)));
    if status.laboratory {
        lines.insert(
            0,
            ("laboratory", "YES: controllers can be paused by tests, and simulated hosts are accepted".into()),
        );
    }
    let mut text = present_lines(status) + &facts(&lines) + "\n" + &listing(format, &status.members);
    if !status.fences.is_empty() {
        text += &("\n".to_string() + &listing(format, &status.fences[..shown.min(status.fences.len())]));
    }
    if let more @ 1.. = status.fences.len().saturating_sub(shown) {
        text += &format!("{more} more; 'quorumfence fence status' lists them\n");
    }
    text
}
