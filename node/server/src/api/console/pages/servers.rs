//! Nova's servers: their rows in lists of instances, and the page of one.

use quorumfence_node_client::Failure;
use quorumfence_node_client::view::event_filter::instance_of;
use quorumfence_node_client::view::instance::InstanceView;
use quorumfence_node_client::view::server::{stale_list, state_name};
use quorumfence_proto::pb::ServerState;

use super::{events, findings, hosts};
use crate::api::console::page::{ActionKind, Block, Body, Cell, Note, Page, Tone, link, sentence, text};
use crate::service::servers::Server;
use crate::service::snapshot::Snapshot;

const EVENTS_SHOWN: usize = 15;

fn condition(snapshot: &Snapshot, server: &Server<'_>) -> Cell {
    let name = state_name(server.state);
    match server.state {
        ServerState::Down | ServerState::Error => Tone::Bad.cell(name),
        _ if snapshot.listing.stale.is_some() => Tone::Warn.cell(format!("{name} (stale)")),
        // Nova has a server as running until its silent host is fenced.
        ServerState::Running
            if snapshot.state.host(server.host).is_some_and(|host| hosts::is_unheard(snapshot, host)) =>
        {
            Tone::Warn.cell(state_name(ServerState::Unknown))
        }
        ServerState::Running => Tone::Ok.cell(name),
        ServerState::Stopped | ServerState::Paused => Tone::Idle.cell(name),
        ServerState::Moving | ServerState::Unknown | ServerState::Unspecified => Tone::Warn.cell(name),
    }
}

fn protection(snapshot: &Snapshot, server: &Server<'_>) -> Cell {
    let why = server.stays.map(|why| why.text()).or_else(|| snapshot.protection.why_server_stays(server));
    why.map_or_else(|| Tone::Ok.cell("protected"), |why| Tone::Warn.cell(why))
}

pub(super) fn name(server: &Server<'_>) -> Cell {
    let name = if server.name.is_empty() { text(server.id) } else { text(server.name) };
    name.to(format!("/instances/{}", server.id))
}

/// A compute host that has not joined has no page.
pub(super) fn host(snapshot: &Snapshot, server: &Server<'_>) -> Cell {
    if snapshot.state.host(server.host).is_some() { link("hosts", server.host) } else { text(server.host) }
}

pub(super) fn row(snapshot: &Snapshot, server: &Server<'_>) -> Vec<Cell> {
    let message = server.message(&snapshot.state, snapshot.listing.stale.is_some());
    vec![
        name(server),
        condition(snapshot, server),
        host(snapshot, server),
        protection(snapshot, server),
        text(message.priority),
        text(format!("{} MiB", message.memory_mib)),
    ]
}

/// Returns the warning about a list of servers that is out of date.
pub(super) fn stale_note(snapshot: &Snapshot) -> Option<Note> {
    let tone = if snapshot.listing.has_failed { Tone::Bad } else { Tone::Warn };
    let cell = tone.cell(sentence(&stale_list(snapshot.listing.stale.as_ref()?)));
    Some(cell.advise("While Nova does not answer, dead hosts are fenced and their servers wait."))
}

pub(super) fn show(snapshot: &Snapshot, server: &Server<'_>) -> Result<Page, Failure> {
    let view = InstanceView::of_server(server.message(&snapshot.state, snapshot.listing.stale.is_some()))?;
    let mut facts = vec![
        ("Host", host(snapshot, server)),
        ("Protection", protection(snapshot, server)),
        ("Priority", text(view.priority)),
        ("Memory", text(format!("{} MiB", view.memory_mib))),
        ("UUID", text(server.id)),
    ];
    facts.splice(1..1, super::instances::desired_facts(snapshot, server.id));
    let fault = view.server.as_ref().and_then(|server| server.fault.as_ref());
    facts.extend(fault.map(|fault| ("Nova's fault", Tone::Bad.cell(fault))));
    let problem = view.problem.as_ref().map(|problem| {
        let advice = format!("Start it with Nova, or dismiss it with 'quorumfence instance forget {}'.", server.id);
        Tone::Bad.cell(sentence(&format!("it {problem}"))).advise(advice)
    });
    let notes = Vec::from_iter(problem.into_iter().chain(stale_note(snapshot)));
    let own =
        Vec::from_iter(snapshot.state.events_from(0).filter(|record| instance_of(&record.event) == Some(server.id)));
    let mut blocks = Vec::from_iter((!notes.is_empty()).then(|| Block::new("Problems", Body::Notes(notes))));
    blocks.extend(findings::forecast(snapshot, server.id));
    blocks.extend([
        Block::facts("Server of Nova", facts),
        events::table("Latest events", own.into_iter().rev().take(EVENTS_SHOWN))
            .with(ActionKind::Look.to("All", format!("/events?instance={}", server.id))),
    ]);
    Ok(Page { badges: vec![condition(snapshot, server)], ..Page::new(&view.name, blocks) })
}
