//! Targets of a recovery: the hosts that the planner may choose for a guest, whatever room they have.

use std::collections::BTreeSet;

use crate::guest::{Need, Placement};
use crate::openstack::service::Reserve;
use crate::segment::Segment;
use crate::state::placement::eligibility::{
    answer_obstacle, needed_copies, needed_files, outside_pool, restore_obstacle, storage_mismatch, unmet_need,
};
use crate::state::{Host, Instance, Obstacle, State, pinned, store_needs};
use crate::store::StoreNeed;

/// Returns why a recovery cannot start a guest on a host, whatever room that has.
pub(crate) fn recovery_obstacle(state: &State, segment: &Segment, guest: &Instance, host: &Host) -> Option<Obstacle> {
    // The guest's own host has its local state, but other storage may have taken the place of a store (rule 52 in
    // deploy/docs/safety.md).
    if host.id == guest.owner {
        return storage_mismatch(state, guest, host);
    }
    // A reserved host is kept for the guests of a dead host. A relocated guest was stopped by an owner that is alive.
    if guest.is_relocated() && host.service.reserve == Reserve::Reserved {
        return Some(Obstacle::Unavailable(outside_pool(&Reserve::Reserved)));
    }
    let placement = &segment.placement;
    if let Some(obstacle) = pinned(guest, placement) {
        return Some(obstacle);
    }
    if let Some(obstacle) = unmet_need(state, guest, host, needed_files(guest, placement)) {
        return Some(obstacle);
    }
    if let Some(obstacle) = restore_obstacle(guest, placement, host) {
        return Some(obstacle);
    }
    match guest.recovery {
        None => answer_obstacle(guest, host),
        Some(_) if *guest.tracking.tries_every_host => None,
        // A guest that is down loses nothing by another attempt. The planner takes a host that has refused it last.
        Some(_) => host.objection(guest),
    }
}

/// All that [`unmet_need`] and [`restore_obstacle`] ask of a host for a guest, apart from a free name. Guests with
/// equal requirements need to be checked against a host only once.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requirements<'a> {
    needs: Option<&'a [Need]>,
    mounts: BTreeSet<&'a str>,
    stores: Vec<StoreNeed>,
    needs_copies: bool,
}

impl<'a> Requirements<'a> {
    pub(crate) fn of(state: &State, guest: &'a Instance, placement: &'a Placement) -> Self {
        Self {
            needs: guest.details.as_ref().map(|details| &details.needs[..]),
            mounts: needed_files(guest, placement).map(|file| file.mount.as_str()).collect(),
            stores: store_needs(guest, placement, state.host(&guest.owner)),
            needs_copies: needed_copies(guest, placement).next().is_some(),
        }
    }
}
