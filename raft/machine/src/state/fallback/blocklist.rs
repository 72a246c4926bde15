//! A host's entries in Ceph's blocklist (rule 56 in deploy/docs/safety.md).
//!
//! | stage | while | the executor's goal | next |
//! | --- | --- | --- | --- |
//! | `Untouched` | the fence may act | `Add` | `Ordered`, with the permit |
//! | `Ordered` | the fence may act | `Add` | `Proof`, once all entries are read back |
//! | `Ordered` | the fence is held back | `Resolve` | `Proof` if all entries exist, and no record otherwise |
//! | `Ordered` | the fence has ended otherwise | `Remove` | no record |
//! | `Proof` | the boot may still run | `Keep` | `Vanished` if an entry is missing, `Obsolete` when the boot ends |
//! | `Vanished` | the boot may still run | `Keep` | `Proof`, once the entries are back |
//! | `Obsolete` | | `Remove` | no record |
//!
//! Invariant: an order can reach Ceph late. So entries are removed only once no earlier order can arrive, and a host is
//! admitted only once they are gone.

use std::collections::BTreeSet;

use super::{coverage, event, may_act, open_fence, update};
use crate::event::Event;
use crate::fallback::{BlocklistGoal, BlocklistReading, BlocklistStage, BlocklistWork, Blocklisting, FallbackEvent};
use crate::id::HostId;
use crate::outcome::Power;
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::lifecycle::power::{self, RequestedBy};
use crate::state::openstack::evacuation;
use crate::state::{AgentFacts, Host, Proof, State, fence};
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;
use crate::work::Work;

impl Host {
    /// Returns its entries in Ceph's blocklist.
    pub fn blocklisting(&self) -> Option<&Blocklisting> {
        self.fallbacks()?.blocklisting.as_ref()
    }
}

/// Returns whether Ceph may have entries for a host.
pub(crate) fn may_be_listed(host: &Host) -> bool {
    host.blocklisting().is_some_and(|stored| stored.stage != BlocklistStage::Untouched)
}

/// Returns a host's record, or the one with which its fence would begin.
fn record(state: &State, host: &Host) -> Option<Blocklisting> {
    if may_be_listed(host) {
        return host.blocklisting().cloned();
    }
    // Until the first permit, the cluster and the addresses follow the segment and the agent's reports.
    let fence = open_fence(state, host)?;
    let boot = fence.boot?;
    let access = state.ceph_access(host)?.clone();
    let addresses = state.blockable_addresses(host).ok()?;
    if let Some(stored) = host.blocklisting()
        && stored.as_of > fence.token.0
    {
        // It has the failed attempts of this fence.
        return Some(Blocklisting { access, addresses, ..stored.clone() });
    }
    Some(Blocklisting {
        access,
        addresses,
        boot,
        stage: BlocklistStage::Untouched,
        as_of: fence.token.0,
        round: fence.token.0,
        quiet_from: ClusterTime::default(),
        quiet_without_permit: None,
        failed: 0,
        not_before: ClusterTime::default(),
        trouble: String::new(),
    })
}

/// Returns a host's record, unless it has changed since the entry that an executor went by.
fn record_as_of(state: &State, host: &Host, as_of: LogIndex) -> Result<Blocklisting, Rejected> {
    match record(state, host) {
        Some(record) if record.as_of == as_of => Ok(record),
        Some(_) | None => Err(Rejected::NoParent(as_of)),
    }
}

fn store_record(state: &mut State, name: &HostId, record: Blocklisting) {
    update(state, name, |fallbacks| fallbacks.blocklisting = Some(record));
}

pub(super) fn drop_record(state: &mut State, name: &HostId) {
    update(state, name, |fallbacks| {
        fallbacks.blocklisting = None;
        fallbacks.evidence.blocked_guests = None;
    });
}

fn goal(state: &State, host: &Host, record: &Blocklisting) -> Option<BlocklistGoal> {
    let is_fence_open = open_fence(state, host).is_some_and(|fence| fence.boot == Some(record.boot));
    match record.stage {
        BlocklistStage::Untouched | BlocklistStage::Ordered if is_fence_open && may_act(state, host) => {
            Some(BlocklistGoal::Add)
        }
        BlocklistStage::Untouched => None,
        BlocklistStage::Ordered if is_fence_open => Some(BlocklistGoal::Resolve),
        BlocklistStage::Proof | BlocklistStage::Vanished => Some(BlocklistGoal::Keep),
        BlocklistStage::Ordered | BlocklistStage::Obsolete => Some(BlocklistGoal::Remove),
    }
}

/// Returns whether Ceph fencing has attempts left before a person is called.
pub(super) fn has_attempts_left(state: &State, host: &Host) -> bool {
    record(state, host).is_some_and(|record| record.failed < state.settings().attempts_per_level)
}

/// Returns whether a host has a record of attempts that sent nothing, and whose fence is over.
pub(super) fn has_unused_record(state: &State, host: &Host) -> bool {
    host.blocklisting().is_some() && record(state, host).is_none()
}

pub(in crate::state) fn work(state: &State) -> impl Iterator<Item = Work> {
    state.hosts_to_decide_on().filter_map(|host| work_for(state, host)).map(Work::Blocklist)
}

fn work_for(state: &State, host: &Host) -> Option<BlocklistWork> {
    host.fence()?;
    let record = record(state, host)?;
    let goal = goal(state, host, &record)?;
    let not_before = match goal {
        BlocklistGoal::Add | BlocklistGoal::Keep => record.not_before,
        BlocklistGoal::Resolve | BlocklistGoal::Remove => record.not_before.max(record.quiet_from),
    };
    Some(BlocklistWork {
        host: host.id.clone(),
        goal,
        round: record.round,
        as_of: record.as_of,
        is_intact: record.stage == BlocklistStage::Proof && record.trouble.is_empty(),
        access: record.access,
        addresses: record.addresses,
        not_before,
    })
}

/// Lets an executor send orders to Ceph for the time `life`.
pub(super) fn grant(
    state: &mut State,
    at: LogIndex,
    host: &Host,
    as_of: LogIndex,
    wanted: BlocklistGoal,
    life: Millis,
) -> Effect {
    let mut record = record_as_of(state, host, as_of)?;
    if goal(state, host, &record) != Some(wanted) {
        return Err(Rejected::NoParent(as_of));
    }
    let clock = state.clock();
    let must_wait = match wanted {
        // An earlier order to add could arrive after the removal.
        BlocklistGoal::Resolve | BlocklistGoal::Remove => clock < record.quiet_from,
        // The removal of a fence that was held back could arrive after the proof.
        BlocklistGoal::Add => clock < record.not_before,
        BlocklistGoal::Keep => false,
    };
    if must_wait {
        return Err(Rejected::Held(Reason::WaitsForPermits));
    }

    record.as_of = at;
    record.quiet_without_permit = Some(record.quiet_from);
    record.quiet_from = record.quiet_from.max(clock.after(life + state.settings().late_delivery));
    let mut events = Vec::new();
    match wanted {
        BlocklistGoal::Add => {
            if record.stage == BlocklistStage::Untouched && state.knows_ceph_clients() {
                // The proof fills this in. An entry that an older version ordered keeps that version's rule.
                update(state, &host.id, |fallbacks| fallbacks.evidence.blocked_guests = Some(BTreeSet::new()));
            }
            record.stage = BlocklistStage::Ordered;
            let addresses = Vec::from_iter(record.addresses.iter().cloned()).join(" and ");
            events.push(event(&host.id, FallbackEvent::BlocklistOrdered(addresses)));
        }
        // An executor asks for this permit only when it misses an entry.
        BlocklistGoal::Keep if record.stage == BlocklistStage::Proof => {
            record.stage = BlocklistStage::Vanished;
            events.push(event(&host.id, FallbackEvent::BlocklistVanished));
        }
        BlocklistGoal::Resolve => record.not_before = record.quiet_from,
        BlocklistGoal::Keep | BlocklistGoal::Remove => {}
    }
    store_record(state, &host.id, record);
    Ok((Reply::Permit(at), events))
}

/// Takes what an executor has read in the blocklist since the entry `as_of`.
pub(super) fn take_reading(
    state: &mut State,
    at: LogIndex,
    host: &Host,
    as_of: LogIndex,
    reading: &BlocklistReading,
) -> Result<Vec<Event>, Rejected> {
    let mut record = record_as_of(state, host, as_of)?;
    let goal = goal(state, host, &record);
    let quiet_without_permit = record.quiet_without_permit.take();
    record.as_of = at;
    record.round = at;
    if let BlocklistReading::Failed(why) = reading {
        return Ok(back_off(state, host, record, why));
    }
    // The executor has its answers, so no order of its own permit is on the way.
    record.quiet_from = quiet_without_permit.unwrap_or(record.quiet_from);
    record.reset_backoff();

    let mut events = Vec::new();
    match (reading, record.stage, goal) {
        // A fence that is held back is proven too: the guests have lost their disks already.
        (BlocklistReading::Listed, BlocklistStage::Ordered, Some(BlocklistGoal::Add | BlocklistGoal::Resolve)) => {
            return Ok(prove(state, at, host, record));
        }
        (BlocklistReading::Listed, BlocklistStage::Vanished, _) => {
            record.stage = BlocklistStage::Proof;
            events.push(event(&host.id, FallbackEvent::BlocklistRestored));
        }
        (BlocklistReading::Absent, _, Some(BlocklistGoal::Resolve | BlocklistGoal::Remove))
            if state.clock() >= record.quiet_from =>
        {
            drop_record(state, &host.id);
            return Ok(vec![event(&host.id, FallbackEvent::BlocklistCleared)]);
        }
        _ => {}
    }
    store_record(state, &host.id, record);
    Ok(events)
}

/// Counts a failed attempt, and doubles the pause before the next.
fn back_off(state: &mut State, host: &Host, mut record: Blocklisting, why: &str) -> Vec<Event> {
    let settings = state.settings();
    let pause = settings.retry_pause.times(1 << record.failed.min(10)).min(settings.human_retry_pause);
    record.failed = record.failed.saturating_add(1);
    record.not_before = record.not_before.max(state.clock().after(pause));
    let mut events = Vec::new();
    if record.trouble != why {
        record.trouble = why.into();
        events.push(event(&host.id, FallbackEvent::BlocklistFailed(why.into())));
    }
    store_record(state, &host.id, record);
    events
}

fn prove(state: &mut State, at: LogIndex, host: &Host, record: Blocklisting) -> Vec<Event> {
    let Some(token) = host.fence() else { return Vec::new() };
    // This is settled now, because a host that is heard again stops those guests and no longer reports their clients.
    if host.fallback_evidence().blocked_guests.is_some() {
        let blocked = coverage::guests_without_unlisted_clients(state, host, &record.addresses);
        update(state, &host.id, |fallbacks| fallbacks.evidence.blocked_guests = Some(blocked));
    }
    let proof = Proof::StorageBlocked { cluster: record.access.fsid.clone() };
    store_record(state, &host.id, Blocklisting { stage: BlocklistStage::Proof, ..record });
    let mut events = fence::prove(state, at, token, proof, LogIndex::default());
    // The host may be running, so its levels keep trying.
    events.extend(power::start_job(state, at, &host.id, Power::Off, RequestedBy::Cluster));
    events
}

/// Takes in a host's new report. `before` is from its previous one.
pub(super) fn reported(state: &mut State, name: &HostId, before: Option<&AgentFacts>) -> Vec<Event> {
    let Some(host) = state.host(name) else { return Vec::new() };
    let is_listed_boot_over = host.blocklisting().is_some_and(|record| host.reports_another_boot_than(record.boot));
    let lost_mounts = lost_mounts(host, before);
    if lost_mounts != host.fallback_evidence().lost_mounts {
        update(state, name, |fallbacks| fallbacks.evidence.lost_mounts = lost_mounts);
    }
    if is_listed_boot_over { boot_ended(state, name) } else { Vec::new() }
}

/// Returns the Ceph mounts that a host has lacked since it booted with its entries still in place.
fn lost_mounts(host: &Host, before: Option<&AgentFacts>) -> BTreeSet<String> {
    let mut lost = host.fallback_evidence().lost_mounts.clone();
    if let Some(before) = before
        && host.reports_another_boot_than(before.boot)
    {
        if !may_be_listed(host) {
            return BTreeSet::new();
        }
        if let Some(storage) = before.storage() {
            lost.extend(storage.ceph.mounts.iter().cloned());
        }
    }
    match host.ceph_usage() {
        Some(usage) => &lost - &usage.mounts,
        None => lost,
    }
}

/// Records that the boot of a host which was only blocklisted is over. Its other guests may start elsewhere now.
pub(in crate::state) fn boot_ended(state: &mut State, name: &HostId) -> Vec<Event> {
    let Some(record) = state.host(name).and_then(Host::blocklisting).cloned() else { return Vec::new() };
    if !record.is_only_proof() {
        return Vec::new();
    }
    let obsolete = Blocklisting { stage: BlocklistStage::Obsolete, not_before: ClusterTime::default(), ..record };
    store_record(state, name, obsolete);
    if let Some(host) = state.hosts.get_mut(name) {
        // The cluster's power-off was meant for the old boot.
        host.life.power.take_if(|job| job.power == Power::Off && !job.by_operator);
    }
    let mut events = vec![event(name, FallbackEvent::BootEnded)];
    events.extend(evacuation::retry_stranded(state));
    events
}
