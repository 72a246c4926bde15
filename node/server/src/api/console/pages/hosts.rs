//! The list of hosts, and the page of one host.

use std::collections::BTreeMap;

use quorumfence_machine::protection::Code;
use quorumfence_machine::{ControllerId, Host, HostState, Reason, RelocationEnd, Reserve, Stage, WallMillis};
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::drain::plan::Row;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::view::dash;
use quorumfence_node_client::view::device::{self, DeviceView};
use quorumfence_node_client::view::event_filter::hosts_of;
use quorumfence_node_client::view::fence::FenceView;
use quorumfence_node_client::view::host::{HostView, threshold};
use quorumfence_node_client::view::problem::{named, span};
use tokio::time::timeout;

use super::instances::Entry;
use super::{PageRequest, ROWS_MAX, events, findings, instances};
use crate::api::console::page::{
    Action, ActionKind, Block, Body, Cell, Note, Page, Tone, age, link, sentence, text, time,
};
use crate::api::web::LEADER_TIMEOUT;
use crate::service::snapshot::Snapshot;
use quorumfence_node_client::view::protection::ForecastView;

const EVENTS_SHOWN: usize = 15;

/// Returns a host's state in a word or two.
pub(super) fn condition(snapshot: &Snapshot, host: &Host) -> Cell {
    let worst = snapshot.protection.problems_of(&host.id).first();
    let tone = |otherwise| if worst.is_some_and(|problem| problem.needs_person()) { Tone::Bad } else { otherwise };
    match (host.state, worst) {
        _ if host.enrolment.is_none() => Tone::Idle.cell("not enrolled"),
        (HostState::Fencing { .. }, _) => Tone::Bad.cell("fencing"),
        (HostState::Fenced { .. }, _) => tone(Tone::Warn).cell("fenced"),
        _ if host.maintenance.is_some() => tone(Tone::Idle).cell("maintenance"),
        (HostState::Lost { .. }, _) => Tone::Bad.cell("lost"),
        (HostState::New, _) => Tone::Idle.cell("new"),
        (HostState::Up { .. }, Some(problem)) => tone(Tone::Warn).cell(problem.code.name().replace('_', " ")),
        (HostState::Up { .. }, None) => Tone::Ok.cell("up"),
    }
}

/// Returns a bar of the memory that a host's running guests have, out of its own.
pub(super) fn memory(host: &Host, guests: &[Entry<'_>]) -> Cell {
    let Some(whole) = host.agent.as_ref().map(|agent| agent.memory_mib) else { return text("-") };
    let used: u64 = guests.iter().filter(|guest| guest.is_running()).map(Entry::memory_mib).sum();
    let cell = text(format!("{} of {}", size(used), size(whole)));
    Cell { meter: Some((used, whole)), ..cell.sorted_by(used.saturating_mul(1000) / whole.max(1)) }
}

fn size(mib: u64) -> String {
    if mib < 10 * 1024 { format!("{mib} MiB") } else { format!("{} GiB", mib.saturating_add(512) / 1024) }
}

fn guest_names(host: &Host, guests: &[Entry<'_>]) -> Cell {
    if guests.is_empty() {
        return text("-").sorted_by(0);
    }
    let mut names = Vec::from_iter(guests.iter().map(|guest| guest.name().to_string()));
    names.sort_unstable();
    text(named(&names)).to(format!("/instances?host={}", host.id)).sorted_by(guests.len() as u64)
}

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let snapshot = &*request.snapshot;
    let (name, segment, state) =
        (request.query("name").to_lowercase(), request.query("segment"), request.query("state"));
    let is_wanted = |host: &&Host| {
        host.id.as_str().contains(&name)
            && (segment.is_empty() || host.segment().is_some_and(|id| id.as_str() == segment))
            && (state.is_empty() || (condition(snapshot, host).tone == Tone::Ok) == (state == "up"))
    };
    let mut by_host = BTreeMap::<_, Vec<_>>::new();
    for guest in Entry::unsorted(snapshot) {
        by_host.entry(guest.host()).or_default().push(guest);
    }
    let row = |host: &&Host| {
        let guests = by_host.get(&host.id).map_or(&[][..], Vec::as_slice);
        let health = snapshot.health.get(&host.id);
        let fencing = match health.and_then(|health| health.readiness.as_ref()) {
            _ if host.devices().next().is_none() => Tone::Warn.cell("no device"),
            None => Tone::Idle.cell("not checked yet"),
            Some(readiness) if readiness.is_fenceable() => Tone::Ok.cell("answers"),
            Some(_) => Tone::Bad.cell("does not answer"),
        };
        let silence = health.and_then(|health| health.heartbeat_age).map(|age| age.0);
        vec![
            link("hosts", &host.id),
            condition(snapshot, host),
            text(dash(host.segment())),
            text(age(silence)).sorted_by(silence.unwrap_or(u64::MAX)),
            fencing,
            memory(host, guests),
            guest_names(host, guests),
        ]
    };
    let columns = ["Host", "State", "Segment", "Last heartbeat", "Fencing", "Memory", "Guests"];
    let empty = "No host matches. A new host joins with a token from 'quorumfence token create --role agent'.";
    let hosts = Vec::from_iter(snapshot.state.hosts().filter(is_wanted));
    let filter = vec![
        request.search_text("name", "Name"),
        request.search_choice("segment", "Segment", snapshot.state.segments().map(|segment| &segment.id)),
        request.search_choice("state", "State", ["up", "troubled"]),
    ];
    let actions = vec![ActionKind::Post.to("Add host", "/new-host")];
    Ok(Page { filter, actions, ..Page::new("Hosts", vec![request.sortable("", &columns, hosts, row, empty)]) })
}

pub(in crate::api::console) async fn show(request: &PageRequest) -> Result<Page, Failure> {
    let (snapshot, host) = (&*request.snapshot, request.host()?);
    let (state, mut report) = (&*snapshot.state, snapshot.host(host));
    // Only the leader knows what it waits for.
    if host.up_boot().is_none() && snapshot.leader.is_some_and(|leader| leader != snapshot.controller) {
        let mut client = request.web.client(&request.session.user);
        let shown = timeout(LEADER_TIMEOUT, read::host(&mut client, &host.id)).await;
        report.reasons = shown.ok().and_then(|shown| shown.ok()?.host).map(|host| host.reasons).unwrap_or_default();
    }
    let devices = DeviceView::all(host, report.readiness.as_ref(), request.cluster()?)?;
    let paused = report.paused_fence.clone();
    let view = HostView::of(report)?;
    let guests = Entry::all(snapshot, |entry| *entry.host() == host.id);
    let mut blocks = vec![
        Block::new("Why it is or is not fenced", Body::Notes(verdict(request, host, &view))).half(),
        facts(host, &view, &guests).half(),
        votes(snapshot, &view),
        device_table(snapshot, &devices, false),
    ];
    if host.enrolment.is_some() {
        blocks[3].actions = vec![
            ActionKind::Post.to("Test", format!("/hosts/{}/test", host.id)),
            ActionKind::Form.to("Add device", format!("/hosts/{}/add-device", host.id)),
        ];
    }
    if let Some(fence) = host.fence().and_then(|token| state.fence(&token)) {
        blocks.insert(2, Block::listing("Fence", &[FenceView::of(fence.clone(), paused.as_slice())]));
    }
    blocks.extend(drain(request, host));
    let protect = instances::protect_button(snapshot, &guests, &format!("host={}", host.id));
    blocks.push(protect.into_iter().fold(instances::table(request, "Guests", guests, "It has no guest."), Block::with));
    let own = Vec::from_iter(state.events_from(0).filter(|record| hosts_of(&record.event).contains(&Some(&host.id))));
    let all = ActionKind::Look.to("All", format!("/events?host={}", host.id));
    blocks.push(events::table("Latest events", own.into_iter().rev().take(EVENTS_SHOWN)).with(all));
    Ok(Page { badges: vec![condition(snapshot, host)], actions: actions(request, host), ..Page::new(&host.id, blocks) })
}

/// Returns whether a host that is not fenced misses heartbeats, so that it may be dead.
pub(super) fn is_unheard(snapshot: &Snapshot, host: &Host) -> bool {
    let mut problems = snapshot.protection.problems_of(&host.id).iter();
    problems.any(|problem| matches!(problem.code, Code::Silent | Code::Off | Code::Rebooting))
}

fn actions(request: &PageRequest, host: &Host) -> Vec<Action> {
    use ActionKind::{Danger, Form, Post};
    let (is_enrolled, is_up, rests) = (host.enrolment.is_some(), host.up_boot().is_some(), host.maintenance.is_some());
    let is_open = matches!(host.state, HostState::Lost { .. } | HostState::Fencing { .. });
    let has_device = host.devices().next().is_some();
    let has_watchdog = host.feeder().is_some_and(|feeder| !feeder.driver.is_empty());
    let can_migrate = request.web.playground.is_none();
    let has_guests_away =
        request.snapshot.state.instances_away().any(|row| row.tracking.home.as_ref() == Some(&host.id));
    let offers = [
        (!is_enrolled, Form, "Enrol", "enrol"),
        (is_enrolled, Form, "Edit", "enrol"),
        (is_enrolled && !rests, Form, "Maintenance", "maintenance"),
        (rests, Form, "End maintenance", "end-maintenance"),
        (is_enrolled && is_up && can_migrate, Form, "Drain", "drain"),
        (is_up && !rests && has_guests_away && host.open_relocation().is_none(), Form, "Restore", "restore"),
        (host.open_relocation().is_some(), Form, "Stop moving guests", "cancel-moves"),
        (is_enrolled, Form, "Labels", "labels"),
        (host.life.quarantined_until.is_some(), Form, "End quarantine", "end-quarantine"),
        (host.reaction().is_some_and(|reaction| !reaction.is_acting()), Danger, "Recover now", "recover-now"),
        (has_device && !is_up, Form, "Power on", "power-on"),
        (has_device && is_up && rests, Danger, "Drill", "drill"),
        (has_device && is_up && rests, Danger, "Recovery drill", "recovery-drill"),
        (has_watchdog && is_up && rests, Danger, "Watchdog drill", "watchdog-drill"),
        (has_device && is_up, Danger, "Power off", "power-off"),
        ((has_device || host.lease().is_some()) && host.fence().is_none(), Danger, "Fence", "fence"),
        (
            is_open
                || host.life.drill.is_some()
                || host.watchdog_drill().is_some()
                || host.open_recovery_drill().is_some(),
            Danger,
            "Cancel fence",
            "cancel",
        ),
        (
            host.is_only_blocklisted() || is_open || is_unheard(&request.snapshot, host),
            Danger,
            "Confirm dead",
            "confirm-dead",
        ),
        (is_enrolled && rests, Danger, "Release", "release"),
    ];
    let offered = offers.into_iter().filter(|(applies, ..)| *applies);
    let mut actions =
        Vec::from_iter(offered.map(|(_, kind, text, path)| kind.to(text, format!("/hosts/{}/{path}", host.id))));
    for (text, fault) in [("Demo: cut power", "cut-power"), ("Demo: isolate", "isolate")] {
        actions.extend(
            request
                .web
                .playground
                .as_ref()
                .filter(|_| is_up)
                .map(|_| Post.to(text, format!("/demo/{fault}/{}", host.id))),
        );
    }
    actions
}

fn verdict(request: &PageRequest, host: &Host, view: &HostView) -> Vec<Note> {
    let state = &request.snapshot.state;
    let fence = host.fence().and_then(|token| state.fence(&token));
    let is_unheard = is_unheard(&request.snapshot, host);
    let first = match (host.state, fence.map(|fence| &fence.stage)) {
        _ if host.enrolment.is_none() => Tone::Idle.cell("It is not enrolled, so it is never fenced."),
        _ if state.fenced_but_alive(host).is_some() => Tone::Bad.cell("It was declared fenced, but is still running."),
        (_, Some(Stage::Proven { proof, .. })) => Tone::Warn.cell(format!("It is fenced: {proof}.")),
        (_, Some(Stage::NeedsHuman)) => Tone::Bad.cell("No fencing level has proven it off, so its guests wait."),
        (_, Some(Stage::Working)) => Tone::Bad.cell("A quorum found it dead, and it is being fenced."),
        (HostState::Lost { .. }, None) => Tone::Bad.cell("A quorum finds it lost, but it is not fenced."),
        (HostState::New, None) => Tone::Idle.cell("It has not been admitted yet, so it is not fenced."),
        (_, None) if is_unheard => {
            Tone::Warn.cell("It is not heard, but no majority of the controllers votes it dead.")
        }
        (_, None) => Tone::Ok.cell("No majority of the controllers votes it dead, so it is not fenced."),
    };
    let mut notes = vec![first.advise("")];
    // The advice for a fenced host, or for a fence that needs a person, says the same with the host's name.
    let needs_person = fence.is_some_and(|fence| fence.stage == Stage::NeedsHuman);
    if !needs_person {
        let reasons = view.reasons.iter().filter(|reason| **reason != Reason::WaitsForNewBoot.to_string());
        notes.extend(reasons.map(|reason| Tone::Warn.cell(sentence(reason)).advise("")));
    }
    notes.extend(view.problems.iter().map(|problem| {
        if problem.needs_person { Tone::Bad } else { Tone::Idle }
            .cell(problem.sentence(host.id.as_str()))
            .advise(findings::help(&request.snapshot, String::new(), &problem.advice))
    }));
    if host.up_boot().is_some()
        && !is_unheard
        && let Some(bounds) = &view.bounds
    {
        let (off, silent) = (threshold(bounds.suspect_after_ms), threshold(bounds.lost_after_ms));
        let times = format!("It counts as lost after {off} of silence if it reads off, and after {silent} otherwise.");
        let forecast = request.snapshot.protection.health.assessment.hosts.get(&host.id);
        notes.extend(forecast.map(|forecast| {
            let overall = ForecastView::from(quorumfence_proto::pb::Forecast::from(forecast)).overall;
            let why = overall.why.as_deref().unwrap_or_default();
            let what = match overall.result {
                "ok" => "If it died now, it would be fenced.".into(),
                "blocked" => format!("If it died now, it would not be fenced: {why}."),
                _ => format!("Whether it would be fenced if it died now is unknown: {why}."),
            };
            findings::outlook_tone(&overall)
                .cell(what)
                .to(format!("/whatif?hosts={}", host.id))
                .advise(findings::help_for(&request.snapshot, forecast.overall()).unwrap_or(times.into()))
        }));
    }
    notes.extend(view.recovery_drill.iter().map(|drill| {
        match drill.result {
            "passed" => Tone::Ok,
            "failed" => Tone::Bad,
            _ => Tone::Warn,
        }
        .cell(format!("It {}.", drill.message))
        .advise(format!("It began at {}.", drill.date))
    }));
    notes.extend(view.watchdog.iter().map(|watchdog| {
        let tone = if watchdog.problem.is_none() && watchdog.drilled.is_some() { Tone::Ok } else { Tone::Warn };
        tone.cell(format!("Watchdog: {}.", watchdog.description()))
            .advise("It counts once it has passed a drill, and is armed while the host has a protected guest.")
    }));
    notes.extend(view.blocklist.iter().map(|entries| {
        Tone::Warn
            .cell(format!("Ceph blocklist: {}.", entries.description()))
            .advise("The cluster removes the entries once the host has rebooted or is proven off.")
    }));
    notes
}

fn facts(host: &Host, view: &HostView, guests: &[Entry<'_>]) -> Block {
    let mut facts = vec![
        ("Segment", host.segment().map_or_else(|| text("-"), |id| text(id).to(format!("/hosts?segment={id}")))),
        ("Last heartbeat here", text(age(view.heartbeat_age_ms))),
        ("Memory", memory(host, guests)),
        ("Machine", text(dash(view.system_uuid))),
        ("Boot", text(dash(host.agent.as_ref().map(|agent| agent.boot)))),
    ];
    facts.extend((!view.labels.is_empty()).then(|| ("Labels", text(view.labels.join(", ")))));
    facts.extend(view.maintenance.iter().map(|reason| ("Maintenance", text(reason))));
    facts.extend(
        (host.service.reserve == Reserve::Reserved).then(|| ("Reserved", text("for the guests of a dead host"))),
    );
    facts.extend(view.probes.iter().map(|probe| {
        let (tone, result) = match probe.answers {
            Some(true) => (Tone::Ok, "answers"),
            Some(false) => (Tone::Warn, "does not answer"),
            None => (Tone::Idle, "was not tried yet"),
        };
        (if probe.kind == "ping" { "Ping" } else { "Health" }, tone.cell(format!("{} {result}", probe.address)))
    }));
    Block::facts("Details", facts)
}

fn votes(snapshot: &Snapshot, view: &HostView) -> Block {
    let rows = view.votes.iter().map(|vote| {
        let is_voter = snapshot.state.cluster().is_some_and(|row| row.voters.contains(&ControllerId(vote.controller)));
        let tone = if vote.verdict == "alive" { Tone::Ok } else { Tone::Warn };
        let ages = [vote.heartbeat_age_ms, vote.ping_age_ms, vote.health_age_ms].map(|one| text(age(one)));
        let voter = [text(ControllerId(vote.controller)), if is_voter { tone } else { Tone::Idle }.cell(&vote.verdict)];
        voter.into_iter().chain(ages).chain([text(dash(vote.power)), text(format!("#{}", vote.log_index))]).collect()
    });
    let columns = ["Controller", "Vote", "Heartbeat age", "Ping age", "Health age", "Power", "Log"];
    Block::table("Votes and evidence", &columns, rows, "No controller has voted on it.")
        .footer("The evidence is from the time of each vote.")
}

/// Returns a table of fencing devices: of many hosts, or of one with its buttons.
pub(super) fn device_table(snapshot: &Snapshot, devices: &[DeviceView], names_hosts: bool) -> Block {
    let rows = devices.iter().take(ROWS_MAX).map(|row| {
        let checked = snapshot.health.get(&row.host).and_then(|health| Some(health.readiness.as_ref()?.at.0));
        let ago = span(snapshot.taken.0.saturating_sub(checked.unwrap_or_default()));
        let check = match row.last_check.as_deref() {
            None => Tone::Idle.cell("not checked yet"),
            Some(answer) => {
                if answer.starts_with("power is") { Tone::Ok } else { Tone::Bad }.cell(format!("{answer} ({ago} ago)"))
            }
        };
        let path = format!("/hosts/{}/devices/{}", row.host, row.device);
        let mut buttons = vec![
            ActionKind::Form.to("Edit", format!("{path}/edit")),
            ActionKind::Danger.to("Remove", format!("{path}/remove")),
        ];
        let needs_word = ["unconfirmed", "assumed"].contains(&row.wiring);
        if needs_word {
            buttons.push(ActionKind::Danger.to("Vouch", format!("/hosts/{}/levels/{}/vouch", row.host, row.level)));
        }
        let mut cells = vec![
            text(&row.device),
            text(row.options.get("agent").unwrap_or(&row.driver)),
            text(device::name(&row.address, &row.target)),
            text(&row.user),
            if row.trust == "trusted" { Tone::Ok } else { Tone::Warn }.cell(&row.trust),
            if needs_word { Tone::Warn } else { Tone::Ok }.cell(row.wiring),
            check,
            row.drill.as_ref().map_or_else(|| Tone::Idle.cell("never"), |drill| text(time(WallMillis(drill.at_ms)))),
        ];
        if names_hosts {
            cells.insert(0, link("hosts", &row.host))
        } else {
            cells.push(Cell::buttons(buttons))
        }
        cells
    });
    let columns =
        ["Host", "Device", "Driver", "Address", "User", "Trust", "Wiring", "Last check", "Last drill", "Actions"];
    let columns = if names_hosts { &columns[..9] } else { &columns[1..] };
    Block::table("Fencing devices", columns, rows, "There is no fencing device.")
}

fn relocation(host: &Host) -> Option<Block> {
    let last = host.life.relocation.as_ref()?;
    let tone = match last.end {
        None | Some(RelocationEnd::Cancelled) => Tone::Idle,
        Some(RelocationEnd::Done) => Tone::Ok,
        Some(RelocationEnd::Incomplete(_) | RelocationEnd::Interrupted) => Tone::Warn,
    };
    let steps = last.guests.iter().map(|guest| text(Row::from(guest).line().trim_end()).advise(""));
    let notes = std::iter::once(tone.cell(sentence(&last.describe())).advise("")).chain(steps);
    Some(Block::new("Last drain or restore", Body::Notes(notes.collect())))
}

fn drain(request: &PageRequest, host: &Host) -> Option<Block> {
    let is_restore = host.life.relocation.as_ref().is_some_and(|last| !last.kind.is_drain());
    let Some(job) = request.web.jobs.drain(&host.id).filter(|_| !is_restore) else { return relocation(host) };
    let first = match job.result {
        None => Tone::Idle.cell("The drain is under way."),
        Some(Ok(())) if host.maintenance.is_none() => return None,
        Some(Ok(())) => Tone::Ok.cell("It is drained and in maintenance."),
        Some(Err(why)) => Tone::Bad.cell(sentence(&why)),
    };
    let steps = job.steps.iter().map(|step| text(step.line().trim_end()).advise(""));
    Some(Block::new("Last drain", Body::Notes(std::iter::once(first.advise("")).chain(steps).collect())))
}
