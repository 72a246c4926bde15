//! What the log knows about a partial failure: which host has one, which guests it hits, and where they could run.

use std::collections::BTreeSet;

use super::REST;
use crate::command::{Uncertainty, Verdict};
use crate::guest::GuestFile;
use crate::guest::{CanStart, StateKind, Uplink};
use crate::id::{HostId, InstanceId};
use crate::openstack::service::Reserve;
use crate::outcome::InstanceState;
use crate::reaction::{FailureSigns, PartialFailure, Reaction};
use crate::state::fence::access::VoteCount;
use crate::state::{Host, Instance, State, obstacle, pinned, store_needs, vote};
use crate::store::{Store, StoreStatus};
use crate::time::ClusterTime;
use crate::version::Version;

/// What the witnesses and its own host say about a guest's disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskUse {
    /// One of them sees the guest use a disk.
    Active,
    /// One has read the disks, and none sees that.
    Still,
    /// None has read them.
    Unknown,
}

impl Host {
    fn failure_signs(&self) -> Option<&FailureSigns> {
        Some(&self.agent.as_ref()?.details.as_ref()?.failure_signs)
    }

    /// Returns the networks of its guests whose uplink has no carrier.
    pub(crate) fn lost_uplinks(&self) -> impl Iterator<Item = &String> {
        self.failure_signs().into_iter().flat_map(|signs| &signs.lost_uplinks)
    }

    /// Returns whether it reports that the uplink of a network has no carrier.
    pub(crate) fn has_lost_uplink(&self, network: &str) -> bool {
        self.lost_uplinks().any(|lost| lost == network)
    }

    fn lost_stores(&self) -> impl Iterator<Item = &Store> {
        self.storage().into_iter().flat_map(|report| report.failed()).map(|(store, _)| store)
    }

    fn has_lost_store(&self, store: &Store) -> bool {
        self.status_of(store) == Some(StoreStatus::Failed)
    }

    pub(in crate::state) fn status_of(&self, store: &Store) -> Option<StoreStatus> {
        Some(self.storage()?.stores.get(store)?.status)
    }

    /// Returns whether it has a reaction, or shows a sign that may call for one.
    pub(in crate::state) fn may_have_partial_failure(&self) -> bool {
        self.reaction().is_some()
            || self.lost_uplinks().next().is_some()
            || self.lost_stores().next().is_some()
            || self.votes.values().any(|vote| vote.verdict == Verdict::CannotTell(Uncertainty::Frozen))
    }
}

impl Instance {
    /// Returns its networks that lead to other hosts.
    pub(crate) fn uplinked_networks(&self) -> impl Iterator<Item = &String> {
        let networks = self.record().into_iter().flat_map(|record| &record.uplinks);
        networks.filter(|(_, uplink)| **uplink != Uplink::Absent).map(|(name, _)| name)
    }
}

/// Returns the partial failure that a host's segment recovers from, and that keeps a protected guest from working.
pub(super) fn failure_of(state: &State, host: &Host) -> Option<PartialFailure> {
    let options = &state.segment_of(&host.id)?.policy.reactions;
    // The stronger reaction comes first, because it takes the guests away from the other failures too.
    PartialFailure::ALL.into_iter().rev().find(|failure| {
        options.covers(*failure)
            && is_evidence_current(state, host, *failure)
            && !affected_guests(state, host, *failure).is_empty()
    })
}

fn is_evidence_current(state: &State, host: &Host, failure: PartialFailure) -> bool {
    let Some(agent) = &host.agent else { return false };
    if host.up_boot() != Some(agent.boot) && !state.is_lost_in(host, agent.boot) {
        return false;
    }
    match failure {
        PartialFailure::Frozen => is_frozen(state, host),
        // Its fence is about to silence it.
        PartialFailure::Storage if host.to_be_fenced_for(failure).is_some() => true,
        // The record of a cancelled fence must last until the host is up again, or the reaction would begin anew.
        PartialFailure::Storage if host.life.cancelled => host.reaction().is_some(),
        PartialFailure::Storage | PartialFailure::Uplink => is_reporting(state, host),
    }
}

/// Returns whether a host is up and heard, so that its last report still holds.
fn is_reporting(state: &State, host: &Host) -> bool {
    host.up_boot().is_some() && VoteCount::of(state, host, state.clock()).is_heard()
}

/// Returns whether a majority finds a host frozen. Those voters vote it dead once the reaction wants its fence.
fn is_frozen(state: &State, host: &Host) -> bool {
    let Some(cluster) = state.cluster() else { return false };
    let counts_dead_votes = host.reaction().is_some_and(|reaction| reaction.failure == PartialFailure::Frozen);
    let votes = vote::count_votes(state, host, |vote| {
        vote.verdict == Verdict::CannotTell(Uncertainty::Frozen) || (counts_dead_votes && vote.verdict.is_dead())
    });
    votes >= cluster.majority()
}

/// Returns the protected guests and the servers of a host that a failure keeps from working.
pub(crate) fn affected_guests(state: &State, host: &Host, failure: PartialFailure) -> Vec<InstanceId> {
    if state.platform(&host.id).is_nova() {
        return if failure == PartialFailure::Frozen { guests_with_process(host).collect() } else { Vec::new() };
    }
    let mut affected = Vec::new();
    for guest in state.instances_of(&host.id) {
        if !guest.ha_enabled || guest.recovery.is_some() || guest.state != InstanceState::Running {
            continue;
        }
        let is_paused = guest.details.as_ref().is_some_and(|details| details.notes.is_paused);
        let is_hit = match failure {
            PartialFailure::Uplink => guest.uplinked_networks().any(|network| host.has_lost_uplink(network)),
            // Somebody wants a paused guest to keep its memory.
            PartialFailure::Storage => !is_paused && !lost_stores_of(state, host, guest).is_empty(),
            PartialFailure::Frozen => true,
        };
        if is_hit {
            affected.push(guest.id);
        }
    }
    affected
}

/// Returns the stores that a guest writes to, and that its host cannot use.
fn lost_stores_of(state: &State, host: &Host, guest: &Instance) -> Vec<Store> {
    let Some(segment) = state.segment_of(&host.id) else { return Vec::new() };
    let needs = store_needs(guest, &segment.placement, Some(host)).into_iter();
    needs.filter(|need| need.is_written && host.has_lost_store(&need.store)).map(|need| need.store).collect()
}

/// Returns all guests and servers that a fence of this host would end.
pub(super) fn guests_with_process(host: &Host) -> impl Iterator<Item = InstanceId> {
    let guests = host.agent.iter().flat_map(|agent| &agent.running);
    let servers = host.agent.iter().filter_map(|agent| agent.servers()).flat_map(|list| &list.running);
    guests.chain(servers).copied()
}

/// Returns whether only a fence can prove that a stalled guest will write no more.
///
/// The kernel keeps the writes to a file or a device after QEMU has ended, and sends them when the storage is back. They
/// would then overwrite what the guest has written on its next host.
pub(crate) fn needs_fence(guest: &Instance, host: &Host) -> bool {
    // Without the start guard, nothing keeps the host from starting the guest again.
    writes_through_kernel(guest) || !host.runs_start_guard()
}

/// Returns whether a guest writes to a file or a device that its next host would use too.
pub(crate) fn writes_through_kernel(guest: &Instance) -> bool {
    let Some(details) = guest.details.as_ref() else { return true };
    details.files.iter().any(|file| match file.kind {
        StateKind::Disk => true,
        // The next host gets a copy of local state, so the old file does not matter.
        StateKind::Tpm | StateKind::Nvram => !details.copied_state.contains_key(&file.kind),
        StateKind::Media | StateKind::Device => false,
    })
}

/// Returns another host that has the same failure at the same time.
pub(super) fn other_host_with<'a>(state: &'a State, host: &Host, failure: PartialFailure) -> Option<&'a HostId> {
    for other in state.hosts_with_partial_failures() {
        if other.id == host.id || other.maintenance.is_some() {
            continue;
        }
        // A host may stay broken or off for long after its guests have been taken away.
        let is_dealt_with = other.life.past_reaction.is_some() || other.up_boot().is_none();
        if is_dealt_with && other.reaction().is_none() {
            continue;
        }
        let has_it_too = match failure {
            PartialFailure::Uplink => host.lost_uplinks().any(|network| other.has_lost_uplink(network)),
            PartialFailure::Storage => host.lost_stores().any(|store| other.has_lost_store(store)),
            PartialFailure::Frozen => is_frozen(state, other),
        };
        if has_it_too {
            return Some(&other.id);
        }
    }
    None
}

/// Returns whether a guest may be taken from its host at all.
pub(super) fn may_leave(state: &State, guest: &Instance, reaction: &Reaction, clock: ClusterTime) -> bool {
    let Some(segment) = state.segment_of(&guest.owner) else { return false };
    // A live migration copies what a restart would lose.
    let is_pinned = reaction.failure != PartialFailure::Uplink && pinned(guest, &segment.placement).is_some();
    let must_rest = !reaction.is_hurried && is_resting(state, guest, reaction.failure, clock);
    !is_pinned && !must_rest && !guest.is_requested_to_stop()
}

/// Returns whether the reaction on another host has recently moved a guest, so that this failure does not.
pub(crate) fn is_resting(state: &State, guest: &Instance, failure: PartialFailure, clock: ClusterTime) -> bool {
    // The rest keeps a guest from carrying its own trouble from host to host. A frozen host is the host's trouble.
    if failure == PartialFailure::Frozen && state.version() >= Version::DOUBTS_UNSEEN_DISKS {
        return false;
    }
    let others = state.hosts_that_have_reacted().filter(|host| host.id != guest.owner);
    let mut reactions = others.filter_map(|host| host.life.past_reaction.as_deref());
    reactions.any(|past| clock.since(past.at) < REST && past.guests.contains(&guest.id))
}

/// Returns those of some hosts that say yes to a guest.
pub(super) fn targets_among<'a>(
    state: &State,
    guest: &Instance,
    hosts: impl Iterator<Item = &'a Host>,
) -> BTreeSet<HostId> {
    hosts.filter(|target| says_yes(state, target, guest)).map(|target| target.id.clone()).collect()
}

/// Returns whether a host says that it could run a guest now. Unlike the planner, this takes no silence for a yes.
pub(crate) fn says_yes(state: &State, target: &Host, guest: &Instance) -> bool {
    if target.can_start(guest) != Some(&CanStart::Yes) || target.id == guest.owner {
        return false;
    }
    let Some(owner) = state.host(&guest.owner) else { return false };
    let Some(segment) = state.segment_of(&owner.id) else { return false };
    if target.segment() != owner.segment() || target.service.reserve == Reserve::Reserved {
        return false;
    }
    // Its answer may be some minutes old, so its own fresher reports count too.
    if guest.uplinked_networks().any(|network| target.has_lost_uplink(network)) {
        return false;
    }
    if lost_stores_of(state, owner, guest).iter().any(|store| target.status_of(store) != Some(StoreStatus::Reached)) {
        return false;
    }
    is_reporting(state, target) && obstacle(state, segment, guest, target).is_none()
}

/// Returns whether a host could watch the disks of another's guests.
pub(super) fn can_witness(state: &State, witness: &Host, host: &Host) -> bool {
    witness.id != host.id
        && witness.segment() == host.segment()
        && witness.storage().is_some()
        && is_reporting(state, witness)
}

pub(super) fn disk_use(state: &State, reaction: &Reaction, guest: InstanceId) -> DiskUse {
    // A guest's own host sees its writes to any kind of disk. The last report of a frozen host is too old for that.
    if reaction.failure == PartialFailure::Storage
        && let Some(owner) = state.instance(&guest).and_then(|guest| state.host(&guest.owner))
        && owner.failure_signs().is_some_and(|signs| signs.active_guests.contains(&guest))
    {
        return DiskUse::Active;
    }
    let mut found = DiskUse::Unknown;
    for signs in reaction.witnesses.iter().filter_map(|id| state.host(id)?.failure_signs()) {
        if signs.active_guests.contains(&guest) {
            return DiskUse::Active;
        }
        if signs.still_guests.contains(&guest) {
            found = DiskUse::Still;
        }
    }
    if reaction.failure == PartialFailure::Frozen && has_unseen_disks(state, guest) { DiskUse::Unknown } else { found }
}

/// Returns whether a guest writes to a disk whose use no other host can see. Those are all but RBD images and shared files.
pub(crate) fn has_unseen_disks(state: &State, id: InstanceId) -> bool {
    if state.version() < Version::DOUBTS_UNSEEN_DISKS {
        return false;
    }
    let Some(guest) = state.instance(&id) else {
        // Of a server, only the RBD images are known.
        let mut lists = state.hosts_with_partial_failures().filter_map(|host| host.agent.as_ref()?.servers());
        return lists.any(|list| list.has(&id) && list.disks_of(id).is_empty());
    };
    let Some((details, segment)) = guest.details.as_ref().zip(state.segment_of(&guest.owner)) else { return true };
    let is_shared_file =
        |file: &GuestFile| matches!(file.store(), Some(Store::Folder { .. })) && segment.placement.is_shared(file);
    details.network_disks.iter().any(|disk| disk.is_written && !matches!(disk.store, Store::Ceph(_)))
        || details.files.iter().any(|file| file.kind == StateKind::Disk && !is_shared_file(file))
}

/// Returns a guest of a frozen host whose disks no witness has read. It may still work, and a fence would end it.
pub(super) fn unwatched_guest(state: &State, host: &Host, reaction: &Reaction) -> Option<InstanceId> {
    if reaction.failure != PartialFailure::Frozen {
        return None;
    }
    guests_with_process(host).find(|guest| disk_use(state, reaction, *guest) == DiskUse::Unknown)
}

/// Returns a sign that more than the kernel of a frozen host runs.
pub(super) fn sign_of_life(state: &State, host: &Host, reaction: &Reaction) -> Option<String> {
    for (voter, vote) in &host.votes {
        if vote.verdict == Verdict::CannotTell(Uncertainty::RunsThere) {
            return Some(format!("{voter} runs on it, and outlived its agent"));
        }
        if vote.verdict == Verdict::CannotTell(Uncertainty::Writing) {
            return Some("it still writes storage heartbeats".into());
        }
    }
    let active = guests_with_process(host).find(|guest| disk_use(state, reaction, *guest) == DiskUse::Active)?;
    Some(format!("{} still uses its disks", state.guest_name(&active)))
}
