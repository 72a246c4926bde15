//! Samples of what cluster version 5 adds to the settings of monitors.

use quorumfence_machine::{Added, Change, GuestAction, TagChange};

use super::INSTANCE;

pub(super) fn changes() -> Vec<Change> {
    let unset = TagChange { unset_max_restarts: Added(true), ..TagChange::default() };
    vec![Change::InstanceRequest { instance: INSTANCE, action: GuestAction::Tag(unset) }]
}
