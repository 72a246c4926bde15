//! The overview: which guests are down, the fleet, and then whether the cluster protects it.

use std::collections::BTreeSet;

use quorumfence_machine::health::present::Outage;
use quorumfence_machine::protection::{Code, Outlook};
use quorumfence_machine::{Cluster, Destination, Event, Host, State, health};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::protection::{ProtectionView, TallyView};
use quorumfence_proto::pb;

use super::{PageRequest, events, findings, fleet, hosts, incidents, present, servers};
use crate::api::console::page::{ActionKind, Block, Body, Cell, Note, Page, Stat, Tone, link, text};
use crate::notify::channel::shortened;
use crate::service::protection::first_groups;
use crate::service::snapshot::Snapshot;

/// Rows of each of the short lists.
const SHOWN: usize = 8;

/// The longest reason for arming or disarming that fits into a tile.
const REASON_CHARS_MAX: usize = 60;

pub(in crate::api::console) fn show(request: &PageRequest) -> Result<Page, Failure> {
    let (snapshot, cluster) = (&*request.snapshot, request.cluster()?);
    let state = &*snapshot.state;
    let outages = Vec::from_iter(&snapshot.protection.health.present.outages);
    let (consequences, others) = findings_beside(snapshot, &outages);
    let stats = vec![
        protection(snapshot),
        Stat { label: "Fencing", value: armed(snapshot), detail: shortened(&cluster.armed_reason, REASON_CHARS_MAX) },
        quorum(snapshot),
        hosts_up(snapshot),
        tolerance(snapshot, cluster),
    ];
    let recent = Vec::from_iter(state.events_from(0).filter(|record| !is_step(&record.event)));
    let mut blocks = vec![
        present::block(present::headline(snapshot), &outages, notes(snapshot, &consequences)),
        fleet::block(snapshot),
        Block::new("", Body::Stats(stats)),
        Block::new("Needs a person", Body::Notes(attention(snapshot, &others)))
            .with(ActionKind::Look.to("All", "/findings")),
    ];
    blocks.extend(request.web.playground.as_ref().map(|_| playground(state)));
    blocks.extend([
        incidents::table(snapshot, SHOWN).half().with(ActionKind::Look.to("All", "/incidents")),
        unprotected(snapshot, &outages).half().with(ActionKind::Look.to("All", "/instances?protection=unprotected")),
        events::table("What happened", recent.into_iter().rev().take(SHOWN))
            .with(ActionKind::Look.to("All", "/events")),
    ]);
    let mut actions =
        Vec::from_iter((!cluster.armed || cluster.storm.is_some()).then(|| ActionKind::Form.to("Arm", "/cluster/arm")));
    actions.extend(cluster.armed.then(|| ActionKind::Form.to("Disarm", "/cluster/disarm")));
    Ok(Page { actions, ..Page::new("Overview", blocks) })
}

/// Returns the findings that follow from the hosts of these outages, and those that are about something else. The
/// outages' own reasons are in neither list.
fn findings_beside(
    snapshot: &Snapshot,
    outages: &[&Outage],
) -> (Vec<pb::ProtectionFinding>, Vec<pb::ProtectionFinding>) {
    let told =
        BTreeSet::from_iter(outages.iter().map(|outage| (outage.reason.code.name(), outage.reason.subject.id())));
    let is_told = |code: &str, subject: &str| told.contains(&(code, subject.to_string()));
    let all = snapshot.protection.without_hints().iter();
    let untold = all.filter(|finding| !is_told(&finding.code, &finding.subject)).cloned();
    untold.partition(|finding| finding.cause.as_ref().is_some_and(|cause| is_told(&cause.code, &cause.subject)))
}

/// Returns the guests that would not be recovered, without those that the outages name already.
fn unprotected(snapshot: &Snapshot, outages: &[&Outage]) -> Block {
    let named = BTreeSet::from_iter(outages.iter().flat_map(|outage| outage.guests.keys()));
    let guests = snapshot.state.instances().filter(|guest| !named.contains(&guest.id)).filter_map(|guest| {
        let why = snapshot.why_unprotected(guest)?;
        Some(vec![text(&guest.name).to(format!("/instances/{}", guest.id)), link("hosts", &guest.owner), text(why)])
    });
    let all_servers = snapshot.servers();
    let live_servers = all_servers.iter().filter(|server| !named.contains(&server.id)).filter_map(|server| {
        let why = snapshot.protection.why_server_stays(server)?;
        Some(vec![servers::name(server), servers::host(snapshot, server), text(why)])
    });
    let none = if named.is_empty() { "No running guest is unprotected." } else { "No other guest is unprotected." };
    Block::table("Unprotected guests", &["Guest", "Host", "Reason"], guests.chain(live_servers).take(SHOWN), none)
}

fn hosts_up(snapshot: &Snapshot) -> Stat {
    let up = snapshot.state.hosts().filter(|host| is_up_and_heard(snapshot, host)).count();
    let all = snapshot.state.hosts().count();
    let value = if up == all { Tone::Plain } else { Tone::Warn }.cell(format!("{up} of {all}")).to("/hosts");
    let detail = match snapshot.protection.health.present.running {
        1 => "1 guest runs".into(),
        running => format!("{running} guests run"),
    };
    Stat { label: "Hosts up", value, detail }
}

/// The log has a silent host as up until the wait for it is over.
fn is_up_and_heard(snapshot: &Snapshot, host: &Host) -> bool {
    host.up_boot().is_some() && !hosts::is_unheard(snapshot, host)
}

/// Returns whether an event is one of many steps towards another, which says what has happened.
fn is_step(event: &Event) -> bool {
    matches!(
        event,
        Event::VoteCast { .. }
            | Event::HostBooted { .. }
            | Event::HostReported { .. }
            | Event::FenceDecided { .. }
            | Event::PermitGranted { .. }
            | Event::RecoveryPlanned { to: Destination::Host { .. }, .. }
            | Event::InstanceStarted { .. }
            | Event::EvacuationPlanned { .. }
            | Event::EvacuationBegun { .. }
            | Event::InstanceEvacuated { .. }
            | Event::ReasonGiven { .. }
    )
}

pub(super) fn armed(snapshot: &Snapshot) -> Cell {
    match snapshot.state.cluster() {
        Some(cluster) if cluster.armed && snapshot.is_stale => Tone::Bad.cell("Cannot fence"),
        Some(cluster) if cluster.armed && cluster.storm.is_some() => Tone::Bad.cell("Storm limit tripped"),
        Some(cluster) if cluster.armed => Tone::Ok.cell("Armed"),
        Some(_) | None => Tone::Warn.cell("Disarmed"),
    }
}

fn voters(snapshot: &Snapshot) -> impl Iterator<Item = &pb::Member> {
    snapshot.members.iter().filter(|member| member.role() == pb::MemberRole::Voter)
}

fn quorum(snapshot: &Snapshot) -> Stat {
    let (all, silent) =
        (voters(snapshot).count(), voters(snapshot).filter(|voter| voter.answers == Some(false)).count());
    let value = match snapshot.leader {
        None => Tone::Bad.cell("Lost"),
        Some(_) if voters(snapshot).any(|voter| voter.answers.is_none()) => Tone::Ok.cell("Held"),
        Some(_) => if silent == 0 { Tone::Ok } else { Tone::Warn }.cell(format!("{} of {all}", all - silent)),
    };
    let detail = snapshot.leader.map_or_else(|| "no leader is confirmed".into(), |leader| format!("{leader} leads"));
    Stat { label: "Quorum", value: value.to("/controllers"), detail }
}

/// Returns the hosts of an armed cluster that must not fail, because one of their guests would not be recovered.
pub(super) fn indispensable_hosts(snapshot: &Snapshot) -> impl Iterator<Item = &Host> {
    let is_armed = snapshot.state.cluster().is_some_and(|cluster| cluster.armed);
    let guests = snapshot.protection.health.assessment.guests.values();
    let blocked = guests.filter(move |guest| is_armed && matches!(guest.forecast.overall(), Outlook::Blocked(_)));
    blocked.filter_map(|guest| snapshot.state.host(&guest.host)).filter(|host| host.up_boot().is_some())
}

fn tolerance(snapshot: &Snapshot, cluster: &Cluster) -> Stat {
    let blocked = indispensable_hosts(snapshot).next();
    let (value, detail) = match health::losses(&snapshot.state, &snapshot.tolerances)
        .into_iter()
        .min_by_key(|(_, losses)| losses.count)
    {
        _ if snapshot.is_stale => (Tone::Bad.cell(0), "until the quorum is back".into()),
        _ if let Some(host) = blocked => (Tone::Warn.cell(0), format!("because of {}", host.id)),
        None if snapshot.state.hosts().any(|host| host.enrolment.is_some()) => {
            (Tone::Idle.cell("-"), "it is being computed".into())
        }
        None => (Tone::Idle.cell("-"), "no host is enrolled".into()),
        Some((segment, losses)) => {
            let tone = if losses.count == 0 || !cluster.armed { Tone::Warn } else { Tone::Ok };
            let once = if cluster.armed { "" } else { ", once armed" };
            (tone.cell(losses.figure()), format!("in segment {}{once}", segment.id))
        }
    };
    Stat { label: "Hosts that may be lost", value: value.to("/whatif"), detail }
}

fn protection(snapshot: &Snapshot) -> Stat {
    let mut view = ProtectionView::from(&snapshot.protection.summary());
    let tone = match view.overall {
        _ if view.guests() == 0 => Tone::Idle,
        TallyView { blocked: 0, unknown: 0, .. } => Tone::Ok,
        _ if snapshot.protection.health.needs_person() => Tone::Bad,
        _ => Tone::Warn,
    };
    let value = tone.cell(format!("{} of {}", view.overall.recovered, view.guests())).to("/findings");
    // The forecast counts a guest that is down as blocked, even while it is being recovered.
    let forecasts = snapshot.protection.health.assessment.guests.values();
    let is_down = |outlook: &Outlook| matches!(outlook, Outlook::Blocked(why) if why.code == Code::Down);
    let down: u32 = forecasts.map(|guest| u32::from(is_down(guest.forecast.overall()))).sum();
    view.overall.blocked -= down;
    let details = Vec::from_iter((down > 0).then(|| format!("{down} down now")).into_iter().chain(view.details()));
    Stat { label: "Guests that would be recovered", value, detail: details.join("; ") }
}

fn notes(snapshot: &Snapshot, shown: &[pb::ProtectionFinding]) -> Vec<Note> {
    let (groups, more) = first_groups(shown);
    let mut notes = Vec::from_iter(groups.into_iter().map(|group| findings::note(snapshot, group)));
    notes.extend((more > 0).then(|| Tone::Idle.cell(format!("{more} more findings")).to("/findings").advise("")));
    notes
}

fn attention(snapshot: &Snapshot, shown: &[pb::ProtectionFinding]) -> Vec<Note> {
    let mut notes = notes(snapshot, shown);
    if notes.iter().all(|note| note.what.tone == Tone::Idle) {
        let verdict = if snapshot.protection.health.needs_person() {
            Tone::Idle.cell("Only what the top of this page names")
        } else {
            Tone::Ok.cell("Nothing needs a person now")
        };
        let rest = if notes.is_empty() { "" } else { "The following are only notes." };
        notes.insert(0, verdict.advise(rest));
    }
    notes
}

fn playground(state: &State) -> Block {
    let busiest =
        state.hosts().filter(|host| host.up_boot().is_some()).max_by_key(|host| state.instances_of(&host.id).count());
    let mut buttons = Vec::new();
    if let Some(host) = busiest.map(|host| &host.id) {
        buttons.push(ActionKind::Post.to(format!("Cut the power of {host}"), format!("/demo/cut-power/{host}")));
        buttons.push(ActionKind::Post.to(format!("Isolate {host}"), format!("/demo/isolate/{host}")));
        let guest = state.instances_of(host).find(|row| row.state.dies_with_its_owner());
        buttons.extend(
            guest.map(|row| ActionKind::Post.to(format!("Kill {}", row.name), format!("/demo/kill-guest/{}", row.id))),
        );
    }
    buttons.push(ActionKind::Post.to("Kill the leader", "/demo/kill-leader/now"));
    buttons.push(ActionKind::Post.to("Repair everything", "/demo/repair/now"));
    let note = Cell::buttons(buttons)
        .advise("These buttons exist only in the demo. The pages of hosts and guests have them too.");
    Block::new("Break the simulated fleet", Body::Notes(vec![note]))
}
