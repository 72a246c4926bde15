//! Ceph fencing in the state. [`crate::Blocklisting`] has the stages.
//!
//! An order can reach Ceph late. So entries are removed only once no earlier order can arrive, and a host is admitted
//! only once they are gone.

use std::collections::BTreeSet;

use super::{event, is_due, open_fence, update};
use crate::state::apply::Effect;
use crate::state::lifecycle::power::{self, RequestedBy};
use crate::state::{AgentFacts, Host, Proof, State, fence};
use crate::{
    BlocklistGoal, BlocklistReading, BlocklistStage, BlocklistWork, Blocklisting, CephClient, ClusterTime, Event,
    FallbackEvent, HostId, LogIndex, Power, Rejected, Reply, Work, ceph_identity,
};

/// Pools and addresses that are remembered for one boot. A host with more is not blocklisted.
const CLIENTS_MAX: usize = 128;

impl Host {
    /// Returns its entries in Ceph's blocklist.
    pub fn blocklisting(&self) -> Option<&Blocklisting> {
        self.fallbacks()?.blocklisting.as_ref()
    }

    /// Returns every address by which Ceph has known its present boot. A guest's client keeps the address that it began
    /// with, and a pool that has stopped answering reports none.
    pub(crate) fn ceph_clients(&self) -> BTreeSet<CephClient> {
        let remembered = self.fallbacks().into_iter().flat_map(|fallbacks| &fallbacks.ceph_clients).cloned();
        remembered.chain(self.agent.iter().flat_map(reported_clients)).collect()
    }

    /// Returns the addresses among [`Self::ceph_clients`] that are in one cluster.
    fn ceph_addresses_in(&self, fsid: &str) -> BTreeSet<String> {
        let identity = ceph_identity(fsid);
        let clients = self.ceph_clients().into_iter().filter(|client| client.identity == identity);
        clients.map(|client| client.address).collect()
    }

    fn uses_ceph_address(&self, address: &str) -> bool {
        let mut remembered = self.fallbacks().into_iter().flat_map(|fallbacks| &fallbacks.ceph_clients);
        let mut readings = self.storage().into_iter().flat_map(|report| report.stores.values());
        remembered.any(|client| client.address == address) || readings.any(|reading| reading.client_address == address)
    }
}

fn reported_clients(agent: &AgentFacts) -> impl Iterator<Item = CephClient> {
    let stores = agent.details.iter().flat_map(|details| details.storage.iter()).flat_map(|report| &report.stores);
    stores.filter(|(_, reading)| !reading.client_address.is_empty()).map(|(store, reading)| CephClient {
        store: store.clone(),
        identity: reading.identity.clone(),
        address: reading.client_address.clone(),
    })
}

impl State {
    /// Returns the addresses at which a host would be blocklisted, or why it cannot be.
    pub fn blockable_addresses(&self, host: &Host) -> Result<BTreeSet<String>, String> {
        self.blockable_unless_shared(host, |address| {
            self.hosts().find(|other| other.id != host.id && other.uses_ceph_address(address)).map(|other| &other.id)
        })
    }

    /// The same, where `sharer` finds another host that has an address.
    pub(crate) fn blockable_unless_shared<'a>(
        &self,
        host: &Host,
        sharer: impl Fn(&str) -> Option<&'a HostId>,
    ) -> Result<BTreeSet<String>, String> {
        let access = self.fencing_options(host).and_then(|options| options.ceph.0.as_ref());
        let fsid = &access.ok_or("its segment has no Ceph fencing")?.fsid;
        let clients = host.ceph_clients();
        if clients.len() > CLIENTS_MAX {
            return Err(format!("it has used more than {CLIENTS_MAX} pools and addresses since its boot"));
        }
        let addresses = host.ceph_addresses_in(fsid);
        if addresses.is_empty() {
            return Err(match clients.first() {
                Some(other) => format!("it uses {}, and its segment names {fsid}", other.identity),
                None => "its agent has reported no address by which Ceph knows it".into(),
            });
        }
        match addresses.iter().find_map(|address| Some((address, sharer(address)?))) {
            Some((address, other)) => Err(format!("Ceph knows host {other} by the same address, {address}")),
            None => Ok(addresses),
        }
    }
}

pub(super) fn remember_clients(state: &mut State, name: &HostId, before: Option<&AgentFacts>) {
    let Some((host, agent)) = state.host(name).and_then(|host| Some((host, host.agent.as_ref()?))) else { return };
    let is_wanted = state.fencing_options(host).is_some_and(|options| options.ceph.0.is_some());
    let clients = match before.filter(|before| before.boot == agent.boot) {
        Some(before) if is_wanted => host.ceph_clients().into_iter().chain(reported_clients(before)).collect(),
        None if is_wanted => reported_clients(agent).collect(),
        // A proof may rest on what is remembered.
        Some(_) => return,
        None => BTreeSet::new(),
    };
    if host.fallbacks().map_or(!clients.is_empty(), |fallbacks| fallbacks.ceph_clients != clients) {
        update(state, name, |fallbacks| fallbacks.ceph_clients = clients.into_iter().take(CLIENTS_MAX + 1).collect());
    }
}

/// Returns a host's record, or the one with which its fence would begin.
fn record(state: &State, host: &Host) -> Option<Blocklisting> {
    if let Some(known) = host.blocklisting().filter(|known| known.stage != BlocklistStage::Untouched) {
        return Some(known.clone());
    }
    let fence = open_fence(state, host)?;
    let access = state.fencing_options(host)?.ceph.0.clone()?;
    let addresses = state.blockable_addresses(host).ok()?;
    let fresh = Blocklisting {
        access: access.clone(),
        addresses: addresses.clone(),
        boot: fence.boot?,
        stage: BlocklistStage::Untouched,
        as_of: fence.token.0,
        round: fence.token.0,
        quiet_from: ClusterTime::default(),
        quiet_without_permit: None,
        failed: 0,
        not_before: ClusterTime::default(),
        trouble: String::new(),
    };
    let known = host.blocklisting().filter(|known| known.as_of > fence.token.0);
    Some(known.map_or(fresh, |known| Blocklisting { access, addresses, ..known.clone() }))
}

fn goal(state: &State, host: &Host, record: &Blocklisting) -> Option<BlocklistGoal> {
    let is_open = open_fence(state, host).is_some_and(|fence| fence.boot == Some(record.boot));
    match record.stage {
        BlocklistStage::Untouched | BlocklistStage::Ordered if is_open && is_due(state, host) => {
            Some(BlocklistGoal::Add)
        }
        BlocklistStage::Untouched => None,
        BlocklistStage::Ordered if is_open => Some(BlocklistGoal::Resolve),
        BlocklistStage::Proof | BlocklistStage::Vanished => Some(BlocklistGoal::Keep),
        BlocklistStage::Ordered | BlocklistStage::Obsolete => Some(BlocklistGoal::Remove),
    }
}

/// Returns whether Ceph fencing has attempts left before a person is called.
pub(super) fn is_pending(state: &State, host: &Host) -> bool {
    record(state, host).is_some_and(|record| record.failed < state.settings().attempts_per_level)
}

/// Returns whether a host has a record of attempts that sent nothing, and whose fence is over.
pub(super) fn is_moot(state: &State, host: &Host) -> bool {
    host.blocklisting().is_some_and(|known| known.stage == BlocklistStage::Untouched) && record(state, host).is_none()
}

/// Returns whether Ceph may have entries for a host.
pub(crate) fn may_be_listed(host: &Host) -> bool {
    host.blocklisting().is_some_and(|known| known.stage != BlocklistStage::Untouched)
}

pub(in crate::state) fn work(state: &State) -> impl Iterator<Item = Work> {
    state.hosts_in_question().filter(|host| host.fence().is_some()).filter_map(|host| {
        let record = record(state, host)?;
        let goal = goal(state, host, &record)?;
        let not_before = match goal {
            BlocklistGoal::Add | BlocklistGoal::Keep => record.not_before,
            BlocklistGoal::Resolve | BlocklistGoal::Remove => record.not_before.max(record.quiet_from),
        };
        Some(Work::Blocklist(BlocklistWork {
            host: host.id.clone(),
            goal,
            round: record.round,
            as_of: record.as_of,
            is_intact: record.stage == BlocklistStage::Proof && record.trouble.is_empty(),
            access: record.access,
            addresses: record.addresses,
            not_before,
        }))
    })
}

pub(super) fn grant(
    state: &mut State,
    at: LogIndex,
    host: &Host,
    (as_of, wanted): (LogIndex, BlocklistGoal),
    request: &fence::Request,
) -> Effect {
    request.check(state)?;
    let record =
        record(state, host).filter(|record| record.as_of == as_of && goal(state, host, record) == Some(wanted));
    let mut record = record.ok_or(Rejected::NoParent(as_of))?;
    let clock = state.clock();
    let mut what = None;
    match wanted {
        BlocklistGoal::Resolve | BlocklistGoal::Remove if clock < record.quiet_from => {
            return Err(Rejected::Held(crate::Reason::WaitsForPermits));
        }
        // A removal of a paused fence may be on its way, and would undo the proof.
        BlocklistGoal::Add if clock < record.not_before => return Err(Rejected::Held(crate::Reason::WaitsForPermits)),
        BlocklistGoal::Add => {
            record.stage = BlocklistStage::Ordered;
            what =
                Some(FallbackEvent::BlocklistOrdered(Vec::from_iter(record.addresses.iter().cloned()).join(" and ")));
        }
        BlocklistGoal::Keep => {
            what = (record.stage == BlocklistStage::Proof).then_some(FallbackEvent::BlocklistVanished);
            record.stage = BlocklistStage::Vanished;
        }
        BlocklistGoal::Resolve | BlocklistGoal::Remove => {}
    }
    record.as_of = at;
    record.quiet_without_permit = Some(record.quiet_from);
    record.quiet_from = record.quiet_from.max(clock.after(request.life + state.settings().late_delivery));
    if wanted == BlocklistGoal::Resolve {
        record.not_before = record.quiet_from;
    }
    update(state, &host.id, |fallbacks| fallbacks.blocklisting = Some(record));
    Ok((Reply::Permit(at), Vec::from_iter(what.map(|what| host.fallback_event(what)))))
}

pub(super) fn read(
    state: &mut State,
    at: LogIndex,
    host: &Host,
    as_of: LogIndex,
    reading: &BlocklistReading,
) -> Result<Vec<Event>, Rejected> {
    let mut record = record(state, host).filter(|record| record.as_of == as_of).ok_or(Rejected::NoParent(as_of))?;
    let goal = goal(state, host, &record);
    let quiet_without_permit = record.quiet_without_permit.take();
    (record.as_of, record.round) = (at, at);
    if let BlocklistReading::Failed(why) = reading {
        return Ok(failed(state, host, record, why));
    }
    // The executor has its answers, so nothing of its permit is on the way.
    record.quiet_from = quiet_without_permit.unwrap_or(record.quiet_from);
    (record.failed, record.trouble, record.not_before) = (0, String::new(), ClusterTime::default());
    let is_listed = *reading == BlocklistReading::Listed;
    let is_quiet = state.clock() >= record.quiet_from;
    let what = match (record.stage, goal) {
        (BlocklistStage::Ordered, Some(BlocklistGoal::Add | BlocklistGoal::Resolve)) if is_listed => {
            return Ok(prove(state, at, host, record));
        }
        (BlocklistStage::Vanished, _) if is_listed => {
            record.stage = BlocklistStage::Proof;
            Some(FallbackEvent::BlocklistRestored)
        }
        (_, Some(BlocklistGoal::Resolve | BlocklistGoal::Remove)) if !is_listed && is_quiet => {
            update(state, &host.id, |fallbacks| fallbacks.blocklisting = None);
            return Ok(event(state, &host.id, FallbackEvent::BlocklistCleared));
        }
        _ => None,
    };
    update(state, &host.id, |fallbacks| fallbacks.blocklisting = Some(record));
    Ok(Vec::from_iter(what.map(|what| host.fallback_event(what))))
}

fn failed(state: &mut State, host: &Host, mut record: Blocklisting, why: &str) -> Vec<Event> {
    let settings = state.settings();
    let pause = settings.retry_pause.times(1 << record.failed.min(10)).min(settings.human_retry_pause);
    let is_news = record.trouble != why;
    record.failed = record.failed.saturating_add(1);
    record.not_before = record.not_before.max(state.clock().after(pause));
    record.trouble = why.into();
    update(state, &host.id, |fallbacks| fallbacks.blocklisting = Some(record));
    Vec::from_iter(is_news.then(|| host.fallback_event(FallbackEvent::BlocklistFailed(why.into()))))
}

fn prove(state: &mut State, at: LogIndex, host: &Host, record: Blocklisting) -> Vec<Event> {
    let Some(token) = host.fence() else { return Vec::new() };
    let proof = Proof::StorageBlocked { cluster: record.access.fsid.clone() };
    let record = Blocklisting { stage: BlocklistStage::Proof, ..record };
    update(state, &host.id, |fallbacks| fallbacks.blocklisting = Some(record));
    let mut events = fence::prove(state, at, token, proof, LogIndex::default());
    // The host may be running, so its levels keep trying.
    events.extend(power::start_job(state, at, &host.id, Power::Off, RequestedBy::Cluster));
    events
}
