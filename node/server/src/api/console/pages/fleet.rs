//! The picture of the fleet. In a small one each host is a card with its guests. In a large one each is a square, and
//! only troubled hosts also have a card.

use std::collections::BTreeMap;

use quorumfence_machine::health::present::{Impact, Outage, Party};
use quorumfence_machine::{Host, HostId, InstanceId, InstanceState};

use super::hosts;
use super::instances::Entry;
use crate::api::console::page::{ActionKind, Block, Body, Cell, Fleet, HostCard, HostSquare, Tone, text};
use crate::service::snapshot::Snapshot;

/// A fleet of up to this many hosts fits a screen as cards.
const SMALL_FLEET: usize = 24;

/// Cards of troubled hosts in a larger one.
const TROUBLED_MAX: usize = 8;

/// Squares, troubled hosts first. A browser redraws them every two seconds.
const SQUARES_MAX: usize = 2500;

/// Guests on one card, troubled ones first.
const GUESTS_MAX: usize = 16;

const LEGEND: &str = "A guest with a grey circle might not be recovered if its host died.";
const SQUARES_LEGEND: &str = "Each square is a host; a stronger colour means fuller memory.";

pub(super) fn block(snapshot: &Snapshot) -> Block {
    let mut outages = BTreeMap::new();
    for outage in &snapshot.protection.health.present.outages {
        outages.extend(outage.guests.keys().map(|id| (*id, outage)));
    }
    let mut guests: BTreeMap<&HostId, Vec<Entry<'_>>> = BTreeMap::new();
    for guest in Entry::unsorted(snapshot).filter(|guest| guest.is_running() || outages.contains_key(&guest.id())) {
        guests.entry(guest.host()).or_default().push(guest);
    }

    let mut all = Vec::new();
    for host in snapshot.state.hosts() {
        let own = guests.remove(&host.id).unwrap_or_default();
        let mut title = hosts::condition(snapshot, host).to(format!("/hosts/{}", host.id));
        title.text = if title.tone == Tone::Ok { host.id.to_string() } else { format!("{}: {}", host.id, title.text) };
        if own.iter().any(|guest| outages.contains_key(&guest.id())) {
            title.tone = title.tone.min(Tone::Warn);
        }
        all.push((host, title, own));
    }
    let count = all.len();
    let is_large = count > SMALL_FLEET;
    if is_large {
        all.sort_by_key(|(_, title, _)| title.tone);
        all.truncate(SQUARES_MAX);
    }
    let mut fleet = Fleet::default();
    for (host, title, own) in &all {
        if !is_large || (title.tone <= Tone::Warn && fleet.cards.len() < TROUBLED_MAX) {
            fleet.cards.push(card(snapshot, host, title.clone(), own, &outages));
        }
    }
    if is_large {
        // A host keeps its place when it fails, so that the hosts of a rack stay together.
        all.sort_by_key(|(host, ..)| &host.id);
        for (host, title, own) in all {
            let (used, whole) = hosts::memory(host, &own).meter.unwrap_or_default();
            let quarter = (used.saturating_mul(4) / whole.max(1)).min(3);
            fleet.squares.entry(segment(host)).or_default().push(HostSquare { title, quarter });
        }
    }
    let footer = match count {
        0 => "No host has joined.".into(),
        _ if !is_large => LEGEND.into(),
        _ if count <= SQUARES_MAX => SQUARES_LEGEND.into(),
        _ => format!("{SQUARES_LEGEND} These are {SQUARES_MAX} of {count}, troubled ones first."),
    };
    Block::new("Hosts and guests", Body::Fleet(fleet)).footer(footer).with(ActionKind::Look.to("All", "/hosts"))
}

fn segment(host: &Host) -> String {
    host.segment().map_or_else(|| "not enrolled".into(), ToString::to_string)
}

fn card(
    snapshot: &Snapshot,
    host: &Host,
    title: Cell,
    own: &[Entry<'_>],
    outages: &BTreeMap<InstanceId, &Outage>,
) -> HostCard {
    let mut guests = Vec::from_iter(own.iter().map(|guest| chip(snapshot, guest, outages.get(&guest.id()).copied())));
    guests.sort_by(|left, right| (left.tone, &left.text).cmp(&(right.tone, &right.text)));
    if guests.len() > GUESTS_MAX {
        guests.truncate(GUESTS_MAX);
        guests.push(text(format!("{} more", own.len() - GUESTS_MAX)).to(format!("/instances?host={}", host.id)));
    }
    HostCard { title, segment: segment(host), memory: hosts::memory(host, own), guests }
}

fn chip(snapshot: &Snapshot, guest: &Entry<'_>, outage: Option<&Outage>) -> Cell {
    let name = guest.name();
    let (target, is_migrating) = match guest {
        Entry::Guest(row) => (
            row.assignment().map(|order| &order.host).or(row.migration().map(|migration| &migration.to)),
            row.state == InstanceState::Migrated,
        ),
        Entry::Server(_) => (None, false),
    };
    let cell = match (target, outage.map(|outage| (outage.impact, outage.waits_for))) {
        (_, Some((Impact::RunsTwice, _))) => Tone::Bad.cell(format!("{name}: runs twice")),
        (Some(target), None | Some((_, Party::Cluster))) => Tone::Warn.cell(format!("{name} → {target}")),
        (_, Some((Impact::Down, _))) => Tone::Bad.cell(format!("{name}: down")),
        (_, Some((Impact::Unknown, _))) => Tone::Warn.cell(format!("{name}: unknown")),
        (None, None) if is_migrating => Tone::Warn.cell(format!("{name}: moving")),
        (None, None) if guest.is_protected(snapshot) => Tone::Ok.cell(name),
        (None, None) => Tone::Idle.cell(name),
    };
    cell.to(format!("/instances/{}", guest.id()))
}
