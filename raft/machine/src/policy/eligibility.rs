//! Target eligibility: whether a host has what a guest needs. The planner, `doctor` and `instance show` share these
//! checks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::room::{Demand, Room};
use crate::{
    GuestFile, Host, Instance, Need, Placement, Reserve, Resource, Segment, State, StateKind, Store, StoreNeed,
};

/// Why a guest cannot be recovered on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// These files are not on shared storage, and the guest's tag does not give them up.
    LocalState(Vec<GuestFile>),
    /// The cluster has no current copy of this state, for this reason.
    NoStateCopy(StateKind, String),
    /// The log lacks the guest's present definition.
    DefinitionOutdated,
    /// The host does not offer this.
    Lacks(Need),
    /// The host cannot use one of the guest's stores, or has other storage in its place.
    Storage(String),
    /// The host has another guest of the same name.
    NameConflict,
    /// The host takes no guests, for this reason.
    Unavailable(&'static str),
    /// The host has too little memory left.
    NoRoom,
}

/// Returns what keeps a guest on its owner, whatever other hosts offer.
pub fn pinned(guest: &Instance, placement: &Placement) -> Option<Obstacle> {
    let local = needed_files(guest, placement).filter(|file| !placement.is_shared(file));
    let local: Vec<GuestFile> = local.cloned().collect();
    if !local.is_empty() {
        return Some(Obstacle::LocalState(local));
    }
    let missing = needed_copies(guest, placement).find_map(|kind| Some((kind, guest.missing_copy(kind)?)));
    let missing = missing.map(|(kind, why)| Obstacle::NoStateCopy(kind, why.into()));
    missing.or(guest.tracking.definition_outdated.then_some(Obstacle::DefinitionOutdated))
}

fn may_lose(guest: &Instance, kind: StateKind) -> bool {
    guest.details.as_ref().is_some_and(|details| details.may_lose.contains(&kind))
}

/// Returns the files that a guest must find on its next host.
fn needed_files<'a>(guest: &'a Instance, placement: &'a Placement) -> impl Iterator<Item = &'a GuestFile> {
    let files = guest.details.iter().flat_map(|details| &details.files);
    files.filter(|file| !may_lose(guest, file.kind) && guest.copied_state(placement).all(|kind| kind != file.kind))
}

/// Returns the state that the cluster must bring to a guest's next host.
fn needed_copies<'a>(guest: &'a Instance, placement: &'a Placement) -> impl Iterator<Item = StateKind> {
    guest.copied_state(placement).filter(|kind| !may_lose(guest, *kind))
}

pub(super) const CANNOT_RESTORE: &str =
    "cannot restore TPM state or UEFI variables, because quorumfence-state.service does not run there";

fn restore_obstacle(guest: &Instance, placement: &Placement, host: &Host) -> Option<Obstacle> {
    let is_needed = needed_copies(guest, placement).next().is_some();
    (is_needed && !host.restores_state()).then_some(Obstacle::Unavailable(CANNOT_RESTORE))
}

/// Returns the stores that a guest needs wherever it starts, each with the identity that it had when the guest last
/// ran. For a guest that has not run there, its owner's reading counts.
///
/// Local folders are left out: no other host is taken to have them, and their mounts are compared by name.
pub fn store_needs(guest: &Instance, placement: &Placement, owner: Option<&Host>) -> Vec<StoreNeed> {
    let mut written: BTreeMap<Store, bool> = BTreeMap::new();
    for file in needed_files(guest, placement) {
        if let Some(store) = file.store().filter(|store| matches!(store, Store::Device(_)) || placement.is_shared(file))
        {
            *written.entry(store).or_default() |= file.kind != StateKind::Media;
        }
    }
    for disk in guest.details.iter().flat_map(|details| details.network_disks.iter()) {
        *written.entry(disk.store.clone()).or_default() |= disk.is_written;
    }
    let needs = written.into_iter().map(|(store, is_written)| {
        let identity =
            guest.tracking.stores.of(&store).or_else(|| Some(&owner?.storage()?.stores.get(&store)?.identity));
        StoreNeed { identity: identity.cloned().unwrap_or_default(), store, is_written }
    });
    needs.collect()
}

/// Returns why a host cannot serve these needs. A store without a reading passes: the agent checks it before a start.
pub fn storage_obstacle(needs: &[StoreNeed], host: &Host) -> Option<Obstacle> {
    let readings = &host.storage()?.stores;
    needs.iter().find_map(|need| need.objection(readings.get(&need.store)?)).map(Obstacle::Storage)
}

/// Like [`storage_obstacle`] for all that a guest needs. It applies to the guest's own host too.
fn storage_mismatch(state: &State, guest: &Instance, host: &Host) -> Option<Obstacle> {
    host.storage()?;
    let placement = &state.segment_of(&guest.owner)?.placement;
    storage_obstacle(&store_needs(guest, placement, state.host(&guest.owner)), host)
}

/// Returns why a host cannot run a guest that is not pinned. Agents of release 0.1.0 report nothing to check.
fn mismatch(state: &State, guest: &Instance, placement: &Placement, host: &Host) -> Option<Obstacle> {
    mismatch_with(state, guest, host, needed_files(guest, placement))
        .or_else(|| restore_obstacle(guest, placement, host))
}

fn mismatch_with<'a>(
    state: &State,
    guest: &'a Instance,
    host: &Host,
    files: impl Iterator<Item = &'a GuestFile>,
) -> Option<Obstacle> {
    let details = guest.details.as_ref()?;
    let offered = host.agent.as_ref()?.details.as_ref()?;
    let mounts = files.filter(|file| !file.mount.is_empty()).map(|file| (Resource::Mount, &file.mount));
    let mut needs = mounts.chain(details.needs.iter().map(|need| (need.resource, &need.name)));
    if let Some((resource, name)) = needs.find(|(resource, name)| !offered.has(*resource, name)) {
        return Some(Obstacle::Lacks(Need { resource, name: name.clone() }));
    }
    if let Some(obstacle) = storage_mismatch(state, guest, host) {
        return Some(obstacle);
    }
    let has_same_name =
        |other: &Instance| other.name == guest.name && other.id != guest.id && !other.tracking.undefined;
    state.instances_of(&host.id).any(has_same_name).then_some(Obstacle::NameConflict)
}

/// Returns why a host of a segment could not take a guest that is not pinned, if that guest alone had to move now.
pub fn obstacle(state: &State, segment: &Segment, guest: &Instance, host: &Host) -> Option<Obstacle> {
    obstacle_with(state, segment, guest, host, needed_files(guest, &segment.placement), false)
        .or_else(|| restore_obstacle(guest, &segment.placement, host))
}

/// Like [`obstacle`], for a guest that needs the mounts of these files. A guest that goes home may leave the hosts
/// that the recovery method uses, but takes no reserved host.
pub(super) fn obstacle_with<'a>(
    state: &State,
    segment: &Segment,
    guest: &'a Instance,
    host: &Host,
    files: impl Iterator<Item = &'a GuestFile>,
    goes_home: bool,
) -> Option<Obstacle> {
    let reserve = &host.service.reserve;
    let is_in_pool = segment.method.rank(reserve, &guest.owner).is_some() || (goes_home && *reserve == Reserve::No);
    if let Some(why) = unavailable(host).or((!is_in_pool).then(|| outside_pool(reserve))) {
        return Some(Obstacle::Unavailable(why));
    }
    mismatch_with(state, guest, host, files)
        .or_else(|| Room::of(state, segment, host, Some(guest.id)).lack(Demand::of(guest, segment)))
}

/// Returns why a host takes no guests.
pub(super) fn unavailable(host: &Host) -> Option<&'static str> {
    let Some(agent) = host.agent.as_ref().filter(|agent| host.up_boot() == Some(agent.boot)) else {
        return Some("is not up");
    };
    let reasons = [
        (host.maintenance.is_some(), "is in maintenance"),
        (host.life.monitors.degraded, "is degraded by a failed service or lost storage"),
        (agent.cannot_refuse, "has an agent that cannot write to its disk"),
    ];
    reasons.into_iter().find(|(holds, _)| *holds).map(|(_, why)| why)
}

/// Says why the recovery method does not use a host.
pub(super) fn outside_pool(reserve: &Reserve) -> &'static str {
    if *reserve == Reserve::No { "is not a reserved host" } else { "is reserved" }
}

/// Returns why a recovery cannot start a guest on a host, whatever room that has.
pub(super) fn recovery_obstacle(state: &State, segment: &Segment, guest: &Instance, host: &Host) -> Option<Obstacle> {
    if host.id == guest.owner {
        return storage_mismatch(state, guest, host);
    }
    // A reserved host is kept for the guests of a dead host.
    if guest.is_relocated() && host.service.reserve == Reserve::Reserved {
        return Some(Obstacle::Unavailable(outside_pool(&Reserve::Reserved)));
    }
    pinned(guest, &segment.placement).or_else(|| mismatch(state, guest, &segment.placement, host))
}

/// All that [`mismatch`] asks of a host for a guest, apart from a free name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Requirements<'a> {
    needs: Option<&'a [Need]>,
    mounts: BTreeSet<&'a str>,
    stores: Vec<StoreNeed>,
    needs_copies: bool,
}

impl<'a> Requirements<'a> {
    pub(super) fn of(state: &State, guest: &'a Instance, placement: &'a Placement) -> Self {
        Self {
            needs: guest.details.as_ref().map(|details| &details.needs[..]),
            mounts: needed_files(guest, placement).map(|file| file.mount.as_str()).collect(),
            stores: store_needs(guest, placement, state.host(&guest.owner)),
            needs_copies: needed_copies(guest, placement).next().is_some(),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LocalState(files) => {
                write!(f, "not on shared storage: {}", Vec::from_iter(files.iter().map(ToString::to_string)).join(", "))
            }
            Self::NoStateCopy(kind, why) => write!(f, "the cluster has no current copy of its {}: {why}", kind.noun()),
            Self::DefinitionOutdated => f.write_str("its present definition has not reached the cluster"),
            Self::Lacks(need) => write!(f, "lacks the {need}"),
            Self::Storage(why) => f.write_str(why),
            Self::NameConflict => f.write_str("has another guest of the same name"),
            Self::Unavailable(why) => f.write_str(why),
            Self::NoRoom => f.write_str("has too little free memory"),
        }
    }
}
