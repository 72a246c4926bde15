//! Target eligibility: whether a host has what a guest needs. `apply`, the planner, `doctor` and `instance show`
//! share these checks.
//!
//! Each check returns the first obstacle that it finds, or `None` if there is none.
//!
//! | check | question |
//! | --- | --- |
//! | [`pinned`] | Is the guest tied to its owner, which is the host that it belongs to now? |
//! | [`unavailable`] | Does the host take no guests at all? |
//! | [`obstacle`] | Could this host take this guest now, counting its availability and its room? |

use std::collections::BTreeMap;
use std::fmt;

use super::room::{Demand, Room};
use crate::guest::{GuestFile, Need, Placement, Resource, StateKind};
use crate::openstack::service::Reserve;
use crate::segment::Segment;
use crate::state::{Host, Instance, State};
use crate::store::{Store, StoreNeed};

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
    /// The host has checked the guest's record, and could not start it for this reason.
    SaysNo(String),
    /// A start has really failed there, for this reason.
    HasRefused(String),
}

/// Returns what keeps a guest on its owner, whatever other hosts offer.
pub fn pinned(guest: &Instance, placement: &Placement) -> Option<Obstacle> {
    let local: Vec<GuestFile> =
        needed_files(guest, placement).filter(|file| !placement.is_shared(file)).cloned().collect();
    if !local.is_empty() {
        return Some(Obstacle::LocalState(local));
    }
    // A guest never starts from older state or an older definition (rule 53 in deploy/docs/safety.md).
    for kind in needed_copies(guest, placement) {
        if let Some(why) = guest.missing_copy(kind) {
            return Some(Obstacle::NoStateCopy(kind, why.into()));
        }
    }
    if guest.tracking.definition_outdated {
        return Some(Obstacle::DefinitionOutdated);
    }
    None
}

/// Returns whether an operator has accepted that a recovery leaves this kind of the guest's state behind.
fn may_lose(guest: &Instance, kind: StateKind) -> bool {
    guest.details.as_ref().is_some_and(|details| details.may_lose.contains(&kind))
}

/// Returns the files that a guest must find on its next host: all but those that it may lose, and those that the
/// cluster copies there.
pub(crate) fn needed_files<'a>(guest: &'a Instance, placement: &'a Placement) -> impl Iterator<Item = &'a GuestFile> {
    let files = guest.details.iter().flat_map(|details| &details.files);
    files.filter(|file| !may_lose(guest, file.kind) && guest.copied_state(placement).all(|kind| kind != file.kind))
}

/// Returns the kinds of state, such as that of a TPM, that the cluster must copy to a guest's next host.
pub(crate) fn needed_copies<'a>(guest: &'a Instance, placement: &'a Placement) -> impl Iterator<Item = StateKind> {
    guest.copied_state(placement).filter(|kind| !may_lose(guest, *kind))
}

pub(crate) const CANNOT_RESTORE: &str =
    "cannot restore TPM state or UEFI variables, because quorumfence-state.service does not run there";

/// Returns an obstacle if the guest needs copies of its state, and the host cannot put them in place.
pub(crate) fn restore_obstacle(guest: &Instance, placement: &Placement, host: &Host) -> Option<Obstacle> {
    let needs_copies = needed_copies(guest, placement).next().is_some();
    if needs_copies && !host.restores_state() {
        return Some(Obstacle::Unavailable(CANNOT_RESTORE));
    }
    None
}

/// Returns the stores (folders, block devices and network storage) that a guest needs wherever it starts.
///
/// Each comes with the identity that it had when the guest last ran, because one path can lead to different storage on
/// different hosts (rule 52 in deploy/docs/safety.md). Local folders are left out: no other host is taken to have them,
/// and their mounts are compared by name.
pub fn store_needs(guest: &Instance, placement: &Placement, owner: Option<&Host>) -> Vec<StoreNeed> {
    // Several disks can share a store. It counts as written if any of them is.
    let mut is_written_by_store: BTreeMap<Store, bool> = BTreeMap::new();
    for file in needed_files(guest, placement) {
        let Some(store) = file.store() else { continue };
        if matches!(store, Store::Device(_)) || placement.is_shared(file) {
            *is_written_by_store.entry(store).or_default() |= file.kind != StateKind::Media;
        }
    }
    for disk in guest.details.iter().flat_map(|details| details.network_disks.iter()) {
        *is_written_by_store.entry(disk.store.clone()).or_default() |= disk.is_written;
    }
    let mut needs = Vec::new();
    for (store, is_written) in is_written_by_store {
        let mut identity = guest.tracking.stores.of(&store);
        // If the guest has not run on this store yet, the identity that its owner reads counts.
        if identity.is_none()
            && let Some(storage) = owner.and_then(Host::storage)
            && let Some(reading) = storage.stores.get(&store)
        {
            identity = Some(&reading.identity);
        }
        needs.push(StoreNeed { identity: identity.cloned().unwrap_or_default(), store, is_written });
    }
    needs
}

/// Returns why a host cannot serve these needs. A store without a reading passes: the agent checks it before a start.
pub fn storage_obstacle(needs: &[StoreNeed], host: &Host) -> Option<Obstacle> {
    let readings = &host.storage()?.stores;
    for need in needs {
        if let Some(reading) = readings.get(&need.store)
            && let Some(why) = need.objection(reading)
        {
            return Some(Obstacle::Storage(why));
        }
    }
    None
}

/// Returns why a host cannot serve the stores that a guest needs.
pub(crate) fn storage_mismatch(state: &State, guest: &Instance, host: &Host) -> Option<Obstacle> {
    // A host that reports no storage passes, so the guest's needs are not worked out for it.
    host.storage()?;
    let placement = &state.segment_of(&guest.owner)?.placement;
    let needs = store_needs(guest, placement, state.host(&guest.owner));
    storage_obstacle(&needs, host)
}

/// Returns the first thing that a host lacks for a guest: the mount of one of `files`, another resource such as a
/// network, a store, or a free name.
pub(crate) fn unmet_need<'a>(
    state: &State,
    guest: &'a Instance,
    host: &Host,
    files: impl Iterator<Item = &'a GuestFile>,
) -> Option<Obstacle> {
    // Agents of release 0.1.0 report no details, so their guests and hosts pass.
    let details = guest.details.as_ref()?;
    let offered = host.agent.as_ref()?.details.as_ref()?;
    for file in files {
        if !file.mount.is_empty() && !offered.has(Resource::Mount, &file.mount) {
            return Some(Obstacle::Lacks(Need { resource: Resource::Mount, name: file.mount.clone() }));
        }
    }
    for need in &details.needs {
        if !offered.has(need.resource, &need.name) {
            return Some(Obstacle::Lacks(need.clone()));
        }
    }
    if let Some(obstacle) = storage_mismatch(state, guest, host) {
        return Some(obstacle);
    }
    for other in state.instances_of(&host.id) {
        if other.name == guest.name && other.id != guest.id && !other.tracking.undefined {
            return Some(Obstacle::NameConflict);
        }
    }
    None
}

/// Returns why a host of a segment could not take a guest that is not pinned, if that guest alone had to move now.
pub fn obstacle(state: &State, segment: &Segment, guest: &Instance, host: &Host) -> Option<Obstacle> {
    let files = needed_files(guest, &segment.placement);
    let goes_home = false;
    if let Some(obstacle) = obstacle_for_files(state, segment, guest, host, files, goes_home) {
        return Some(obstacle);
    }
    restore_obstacle(guest, &segment.placement, host).or_else(|| answer_obstacle(guest, host))
}

/// Returns why a host could not take a guest that needs the mounts of `files`. Copies of its state are not checked.
///
/// `goes_home` says that the guest returns to the host from which a drain or a recovery took it.
pub(crate) fn obstacle_for_files<'a>(
    state: &State,
    segment: &Segment,
    guest: &'a Instance,
    host: &Host,
    files: impl Iterator<Item = &'a GuestFile>,
    goes_home: bool,
) -> Option<Obstacle> {
    if let Some(why) = unavailable(host) {
        return Some(Obstacle::Unavailable(why));
    }
    // The pool is the hosts that the segment's recovery method uses. A guest may go home to a host outside the pool,
    // unless that host is reserved.
    let reserve = &host.service.reserve;
    let is_in_pool = segment.method.rank(reserve, &guest.owner).is_some();
    let may_leave_pool = goes_home && *reserve == Reserve::No;
    if !is_in_pool && !may_leave_pool {
        return Some(Obstacle::Unavailable(outside_pool(reserve)));
    }
    if let Some(obstacle) = unmet_need(state, guest, host, files) {
        return Some(obstacle);
    }
    Room::of(state, segment, host, Some(guest.id)).lack(Demand::of(guest, segment))
}

/// Returns why a host takes no guests, as the rest of a sentence that begins with its name.
pub(crate) fn unavailable(host: &Host) -> Option<&'static str> {
    let agent = match &host.agent {
        Some(agent) if host.up_boot() == Some(agent.boot) => agent,
        Some(_) | None => return Some("is not up"),
    };
    if host.maintenance.is_some() {
        return Some("is in maintenance");
    }
    if host.life.monitors.degraded {
        return Some("is degraded by a failed service or lost storage");
    }
    // An agent that cannot store a refusal could not safely refuse a start.
    if agent.cannot_refuse {
        return Some("has an agent that cannot write to its disk");
    }
    None
}

/// Says why the recovery method does not use a host.
pub(crate) fn outside_pool(reserve: &Reserve) -> &'static str {
    if *reserve == Reserve::No { "is not a reserved host" } else { "is reserved" }
}

/// Returns what the host itself has said against a guest, in a check or at a real start.
pub(crate) fn answer_obstacle(guest: &Instance, host: &Host) -> Option<Obstacle> {
    host.objection(guest).or_else(|| host.refusal(guest))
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
            Self::SaysNo(why) => write!(f, "cannot start it: {why}"),
            Self::HasRefused(why) => write!(f, "has refused to start it: {why}"),
            Self::NoRoom => f.write_str("has too little free memory"),
        }
    }
}
