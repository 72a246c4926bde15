//! The search for instances, and the page of one instance.

use std::collections::BTreeSet;

use quorumfence_machine::{HostId, Instance, InstanceId, ProblemKind};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::dash;
use quorumfence_node_client::view::desired::{DesiredStateView, describe_leftovers};
use quorumfence_node_client::view::event_filter::instance_of;
use quorumfence_node_client::view::instance::{InstanceView, RecoveryView};

use super::{PageRequest, ROWS_MAX, events, findings, hosts, servers};
use crate::api::console::page::{Action, ActionKind, Block, Body, Cell, Page, Tone, link, sentence, text};
use crate::service::desired;
use crate::service::servers::Server;
use crate::service::snapshot::Snapshot;

const EVENTS_SHOWN: usize = 15;

fn condition(snapshot: &Snapshot, row: &Instance) -> Cell {
    if let Some(recovery) = row.recovery.clone().map(RecoveryView::from) {
        return if recovery.stage == "parked" { Tone::Bad } else { Tone::Warn }.cell(recovery.description());
    }
    let state = snapshot.instance_state(row);
    let tone = match state {
        // The log has a guest as running until the wait for its silent host is over.
        "running" if snapshot.state.host(&row.owner).is_some_and(|host| hosts::is_unheard(snapshot, host)) => {
            return Tone::Warn.cell("unknown");
        }
        "running" => Tone::Ok,
        "down" | "crashed" | "stalled" => Tone::Bad,
        "stopped" if snapshot.state.desired_state(&row.id).is_some_and(|desired| desired.outage.is_some()) => {
            return Tone::Bad.cell("down");
        }
        "stopped" | "paused" => Tone::Idle,
        _ => Tone::Warn,
    };
    tone.cell(state)
}

fn protection(snapshot: &Snapshot, row: &Instance) -> Cell {
    match snapshot.why_unprotected(row) {
        Some(why) => Tone::Warn.cell(why),
        None if row.ha_enabled => Tone::Ok.cell("protected"),
        None => Tone::Idle.cell("off"),
    }
}

/// Returns what a guest or a server should do, and its next step if it is down.
pub(super) fn desired_facts(snapshot: &Snapshot, id: InstanceId) -> Vec<(&'static str, Cell)> {
    let Some(report) = desired::report(&snapshot.protection, id) else { return Vec::new() };
    let leftovers = describe_leftovers(&report.leftovers_on);
    let desired = DesiredStateView::from(report);
    let mut facts = vec![("Should be", text(desired.description()))];
    facts.extend(desired.down_since.as_ref().map(|since| ("Down since", Tone::Bad.cell(since))));
    facts.extend(desired.down_because.clone().map(|cause| ("Down because", text(cause))));
    facts.extend(desired.next_step_text().map(|step| ("Next step", text(step))));
    facts.extend(leftovers.map(|hosts| ("Also defined on", text(hosts))));
    facts
}

/// A row of a list of instances.
pub(super) enum Entry<'a> {
    Guest(&'a Instance),
    Server(Server<'a>),
}

impl<'a> Entry<'a> {
    /// Returns the guests and the servers, sorted by name.
    pub(super) fn all(snapshot: &'a Snapshot, is_wanted: impl Fn(&Self) -> bool) -> Vec<Self> {
        let mut wanted = Vec::from_iter(Self::unsorted(snapshot).filter(is_wanted));
        wanted.sort_by_cached_key(|entry| (entry.name(), entry.id()));
        wanted
    }

    pub(super) fn unsorted(snapshot: &'a Snapshot) -> impl Iterator<Item = Self> {
        snapshot.state.instances().map(Self::Guest).chain(snapshot.servers().into_iter().map(Self::Server))
    }

    pub(super) fn id(&self) -> InstanceId {
        match self {
            Self::Guest(row) => row.id,
            Self::Server(server) => server.id,
        }
    }

    pub(super) fn name(&self) -> &'a str {
        match self {
            Self::Guest(row) => &row.name,
            Self::Server(server) => server.name,
        }
    }

    pub(super) fn host(&self) -> &'a HostId {
        match self {
            Self::Guest(row) => &row.owner,
            Self::Server(server) => server.host,
        }
    }

    /// Returns whether it takes memory on its host.
    pub(super) fn is_running(&self) -> bool {
        match self {
            Self::Guest(row) => row.recovery.is_none() && row.state.dies_with_its_owner(),
            Self::Server(server) => server.is_live(),
        }
    }

    pub(super) fn memory_mib(&self) -> u64 {
        match self {
            Self::Guest(row) => row.memory_mib,
            Self::Server(server) => server.memory_mib(),
        }
    }

    /// Returns a guest whose protection is off. That of a server is set in Nova.
    fn protectable(&self, snapshot: &Snapshot) -> Option<&'a Instance> {
        match self {
            Self::Guest(row) => (!row.ha_enabled && !snapshot.state.platform(&row.owner).is_nova()).then_some(*row),
            Self::Server(_) => None,
        }
    }

    pub(super) fn is_protected(&self, snapshot: &Snapshot) -> bool {
        match self {
            Self::Guest(row) => row.ha_enabled && snapshot.why_unprotected(row).is_none(),
            Self::Server(server) => server.stays.is_none() && !self.is_unprotected(snapshot),
        }
    }

    fn is_unprotected(&self, snapshot: &Snapshot) -> bool {
        match self {
            Self::Guest(row) => snapshot.why_unprotected(row).is_some(),
            Self::Server(server) => snapshot.protection.why_server_stays(server).is_some(),
        }
    }
}

pub(super) fn table(request: &PageRequest, title: &str, entries: Vec<Entry<'_>>, empty: &str) -> Block {
    let columns = ["Name", "State", "Host", "Protection", "Priority", "Memory"];
    request.sortable(title, &columns, entries, |entry| cells(&request.snapshot, entry), empty)
}

fn cells(snapshot: &Snapshot, entry: &Entry<'_>) -> Vec<Cell> {
    match entry {
        Entry::Guest(row) => vec![
            text(&row.name).to(format!("/instances/{}", row.id)),
            condition(snapshot, row),
            link("hosts", &row.owner),
            protection(snapshot, row),
            text(row.priority),
            text(format!("{} MiB", row.memory_mib)),
        ],
        Entry::Server(server) => servers::row(snapshot, server),
    }
}

/// Returns the instances that the query asks for.
fn search(request: &PageRequest) -> Vec<Entry<'_>> {
    let snapshot = &*request.snapshot;
    let name = request.query("name").to_lowercase();
    let id = name.parse().ok();
    let host = request.query("host").to_lowercase();
    let troubled = snapshot.protection.health.guest_problems.iter().filter(|guest| guest.kind <= ProblemKind::Down);
    let troubled = BTreeSet::from_iter(troubled.map(|guest| guest.instance));
    Entry::all(snapshot, |entry| {
        (name.is_empty() || Some(entry.id()) == id || entry.name().to_lowercase().contains(&name))
            && (host.is_empty() || entry.host().as_str() == host)
            && match request.query("protection") {
                "protected" => entry.is_protected(snapshot),
                "unprotected" => entry.is_unprotected(snapshot),
                "troubled" => troubled.contains(&entry.id()),
                _ => true,
            }
    })
}

/// Returns those of the guests that the query asks for whose protection can be switched on here.
pub(in crate::api::console) fn without_protection(request: &PageRequest) -> Vec<&Instance> {
    search(request).iter().filter_map(|entry| entry.protectable(&request.snapshot)).collect()
}

/// Returns the button that protects several of these guests, if one needs it. `query` is the search that found them.
pub(super) fn protect_button(snapshot: &Snapshot, entries: &[Entry<'_>], query: &str) -> Option<Action> {
    let is_needed = entries.iter().any(|entry| entry.protectable(snapshot).is_some());
    is_needed.then(|| ActionKind::Form.to("Protect guests", format!("/cluster/protect?{query}")))
}

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let snapshot = &*request.snapshot;
    let rows = search(request);
    let actions = Vec::from_iter(protect_button(snapshot, &rows, request.uri.query().unwrap_or_default()));
    let filter = vec![
        request.search_text("name", "Name or UUID"),
        request.search_text("host", "Host"),
        request.search_choice("protection", "Show", ["protected", "unprotected", "troubled"]),
    ];
    let mut blocks = Vec::from_iter(servers::stale_note(snapshot).map(|note| Block::new("", Body::Notes(vec![note]))));
    blocks.push(table(request, "", rows, "No guest matches."));
    Ok(Page { filter, actions, ..Page::new("Guests", blocks) })
}

pub(in crate::api::console) fn show(request: &PageRequest) -> Result<Page, Failure> {
    let id = request.parameter("instance").parse().ok();
    match request.snapshot.servers().iter().find(|server| Some(server.id) == id) {
        Some(server) => servers::show(&request.snapshot, server),
        None => show_guest(request),
    }
}

fn show_guest(request: &PageRequest) -> Result<Page, Failure> {
    let (snapshot, row) = (&*request.snapshot, request.instance()?);
    let view = InstanceView::of(snapshot.instance(row))?;
    let switch = |is_on| text(if is_on { "on" } else { "off" });
    let restarts = view.max_restart_attempts.map_or_else(
        || format!("{} (the cluster's setting)", snapshot.state.settings().max_restart_attempts),
        |most| most.to_string(),
    );
    let mut facts = vec![
        ("Host", link("hosts", &row.owner)),
        ("Protection", protection(snapshot, row)),
        ("Priority", text(row.priority)),
        ("Restart attempts", text(restarts)),
        ("Heartbeat", switch(view.heartbeat)),
        ("Autostart", switch(view.cluster_autostart)),
        ("Memory", text(format!("{} MiB", row.memory_mib))),
        ("Disk lock", text(dash(view.disk_lock))),
        ("UUID", text(row.id)),
    ];
    facts.splice(1..1, desired_facts(snapshot, row.id));
    facts.extend(view.state_copies.iter().map(|copy| {
        (
            copy.title(),
            if copy.problem.is_some() { Tone::Warn.cell(copy.description()) } else { text(copy.description()) },
        )
    }));
    facts.extend(view.pending_edits.iter().map(|parts| ("Changes after a clean stop", text(parts))));
    facts.extend(view.pending.iter().map(|request| ("Pending", Tone::Idle.cell(request))));
    facts.extend(view.last_failure.iter().map(|failure| ("Last failure", Tone::Warn.cell(failure))));
    let targets = snapshot.targets(row, ROWS_MAX / 2);
    facts.extend((!targets.waits.is_empty()).then(|| ("Start order", Tone::Idle.cell(&targets.waits))));
    let places = target_table(&targets);
    let own = Vec::from_iter(snapshot.state.events_from(0).filter(|record| instance_of(&record.event) == Some(row.id)));
    let problems = snapshot.protection.health.guest_problems.iter().filter(|guest| guest.instance == row.id);
    let notes =
        Vec::from_iter(problems.map(|guest| Tone::Bad.cell(sentence(&format!("it {}", guest.text))).advise("")));
    let mut blocks = Vec::from_iter((!notes.is_empty()).then(|| Block::new("Problems", Body::Notes(notes))));
    blocks.extend(findings::forecast(snapshot, row.id));
    blocks.extend([
        Block::facts("Policy and details", facts).half(),
        places.half().footer(if targets.has_more { "Its segment has further hosts." } else { "" }),
        events::table("Latest events", own.into_iter().rev().take(EVENTS_SHOWN))
            .with(ActionKind::Look.to("All", format!("/events?instance={}", row.id))),
    ]);
    let path = format!("/instances/{}", row.id);
    let power = if matches!(view.state, "running" | "paused" | "stalled") {
        ActionKind::Danger.to("Stop", format!("{path}/stop"))
    } else {
        ActionKind::Form.to("Start", format!("{path}/start"))
    };
    let mut actions = vec![ActionKind::Form.to("Edit", format!("{path}/edit"))];
    actions.extend(row.ha_enabled.then(|| ActionKind::Form.to("Move", format!("{path}/move"))));
    if row.recovery.is_some() {
        actions.push(ActionKind::Form.to("Correct definition", format!("{path}/define")));
    }
    actions.push(power);
    let should_run = snapshot.state.desired_state(&row.id).is_some_and(|desired| desired.should_run());
    if view.state == "down" || (should_run && matches!(view.state, "stopped" | "crashed" | "migrated")) {
        actions.push(ActionKind::Danger.to("Leave down", format!("{path}/stop")));
    }
    actions.extend(
        request
            .web
            .playground
            .as_ref()
            .map(|_| ActionKind::Post.to("Demo: kill", format!("/demo/kill-guest/{}", row.id))),
    );
    Ok(Page { badges: vec![condition(snapshot, row)], actions, ..Page::new(&row.name, blocks) })
}

fn target_table(targets: &quorumfence_proto::pb::InstanceTargetsReply) -> Block {
    let places = targets.targets.iter().map(|host| match targets.unknown.iter().find(|doubt| doubt.host == *host) {
        Some(doubt) => vec![link("hosts", host), Tone::Idle.cell(&doubt.why)],
        None => vec![link("hosts", host), Tone::Ok.cell("can take it")],
    });
    let places =
        places.chain(targets.obstacles.iter().map(|no| vec![link("hosts", &no.host), Tone::Warn.cell(&no.why)]));
    let nowhere = format!(
        "On no other host: {}.",
        if targets.pinned.is_empty() { "its segment has none" } else { &targets.pinned }
    );
    Block::table("Where it could run", &["Host", "Result"], places, &nowhere)
}
