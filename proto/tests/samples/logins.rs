//! Samples of what cluster version 5 adds about console logins.

use quorumfence_machine::{Actor, Change, EndedLogins, IntegrationChange, LoginEnd, Record, WallMillis};

const TICKET: [u8; 16] = *b"ticket-aaaaaaaaa";

fn user() -> Actor {
    Actor::Operator("sso:anna".into())
}

pub(super) fn changes() -> Vec<Change> {
    let end = LoginEnd { user: user(), ticket: TICKET, expires: WallMillis(1_700_000_000_000) };
    vec![Change::Integration(IntegrationChange::LoginEnd(end))]
}

pub(super) fn records() -> Vec<Record> {
    let tickets = [(TICKET, WallMillis(1_700_000_000_000))].into();
    vec![Record::EndedLogins(EndedLogins { user: user(), tickets, all_until: WallMillis(9) })]
}
