//! The present on the console's pages: which guests are down, why, and what to do.

use quorumfence_machine::health::AdvicePart;
use quorumfence_machine::health::present::{Impact, Outage, Party, paragraphs};

use crate::api::console::advice::Help;
use crate::api::console::page::{Block, Body, Cell, Note, Tone};
use crate::service::snapshot::Snapshot;

/// Returns the words before the title of a browser's tab; empty if all is well.
pub(super) fn alarm(snapshot: &Snapshot) -> String {
    let health = &snapshot.protection.health;
    match health.present.count(Impact::Down) {
        _ if snapshot.is_stale => "(NO QUORUM) ".into(),
        0 if health.needs_person() => "(NEEDS A PERSON) ".into(),
        0 => String::new(),
        down => format!("({down} DOWN) "),
    }
}

pub(super) fn headline(snapshot: &Snapshot) -> Cell {
    let health = &snapshot.protection.health;
    let present = &health.present;
    if snapshot.is_stale {
        return Tone::Warn.cell(format!("When the quorum was lost: {}", health.headline()));
    }
    let tone = if present.count(Impact::Down) + present.count(Impact::RunsTwice) > 0 {
        Tone::Bad
    } else if health.needs_person() || !present.outages.is_empty() {
        Tone::Warn
    } else if health.assessment.tally(None).recovered == 0 {
        Tone::Idle
    } else {
        Tone::Ok
    };
    tone.cell(health.headline())
}

/// Returns a headline with the explanations of some outages. The findings that follow from them are folded below.
pub(super) fn block(headline: Cell, outages: &[&Outage], consequences: Vec<Note>) -> Block {
    let mut notes: Vec<Note> = Vec::new();
    for paragraph in paragraphs(outages) {
        let tone = if paragraph.waits_for == Party::Person { Tone::Bad } else { Tone::Warn };
        let href = paragraph.incident.map(|number| format!("/incidents/{number}"));
        let mut advice = paragraph.next_step.parts;
        if !paragraph.consequences.is_empty() {
            advice.push(AdvicePart::Words(format!(" {}", paragraph.consequences)));
        }
        notes.push(Cell { href, ..tone.cell(paragraph.why) }.advise(Help::Advice(advice)));
    }
    Block::new("", Body::Present(headline, notes, consequences))
}
