//! Room: an instance is ordered only to a host that has memory for it, and is parked for want of room only while none has.
//!
//! A plan is held against what its planner knew for certain, which may be old by the time that the plan is committed. It rests
//! on the proof that a host is off, so whoever planned knew the log up to there. What the log gave to a host before that proof,
//! and the hardware has run there ever since, takes room that no planner may give away. What came later, by a live migration, a
//! late report or another plan that was under way, may have been unknown: people may fill a host beyond its memory.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Destination, Event, HostId, InstanceId, LogIndex, Millis};

use crate::invariants::committed::{Committed, Entry};
use crate::observation::{Observation, Seen};

/// What hosts have memory for, and what takes it. Where the world does not tell, nothing is judged.
#[derive(Debug, Default)]
pub(super) struct Room {
    committed: Committed,
    hosts: BTreeMap<HostId, Memory>,
    /// What each instance needs, in MiB.
    needs: BTreeMap<InstanceId, u64>,
    overcommit_percent: Option<u32>,
    places: BTreeMap<InstanceId, Place>,
    /// When something was committed, started or ended last.
    changed_at: Millis,
    judged: u64,
}

/// A host's memory.
#[derive(Debug, Default)]
struct Memory {
    /// For instances, in MiB.
    mib: u64,
    runs: BTreeSet<InstanceId>,
    /// What has run there in its present boot. An instance that its agent lists goes there whether or not there is room: it is
    /// there already.
    has_run: BTreeSet<InstanceId>,
    /// The same of earlier boots, until the next one is admitted.
    ran_before: BTreeSet<InstanceId>,
}

/// Where the log has an instance.
#[derive(Debug, Default)]
struct Place {
    /// The host that it is given or ordered to, and the entry that did; none while it has to find one.
    host: Option<(HostId, LogIndex)>,
    /// Whether it has surely taken that host's memory ever since.
    is_there: bool,
    /// The entry that proved its last host off: whoever plans for it knows that one.
    proven_at: LogIndex,
}

impl Room {
    /// Takes in one observation.
    ///
    /// # Errors
    /// An instance is ordered to a host that has no room for it.
    pub(super) fn see(&mut self, observation: &Observation) -> Result<(), String> {
        if let Seen::Memory { host, mib, needs } = &observation.seen {
            self.hosts.entry(host.clone()).or_default().mib = *mib;
            self.needs.extend(needs);
        } else if let Seen::Started { instance, host, .. } = &observation.seen {
            self.changed_at = observation.at;
            let row = self.hosts.entry(host.clone()).or_default();
            row.runs.insert(*instance);
            row.has_run.insert(*instance);
        } else if let Seen::Ended { instance, host } = &observation.seen {
            self.changed_at = observation.at;
            self.hosts.entry(host.clone()).or_default().runs.remove(instance);
            if let Some(place) = self.places.get_mut(instance).filter(|place| place.is_on(host)) {
                place.is_there = false;
            }
        } else if let Seen::PowerOff { host, .. } = &observation.seen {
            let row = self.hosts.entry(host.clone()).or_default();
            row.runs.clear();
            row.ran_before.append(&mut row.has_run);
            self.places.values_mut().filter(|place| place.is_on(host)).for_each(|place| place.is_there = false);
        } else if let Some(entry) = self.committed.entry(observation) {
            self.plan(&entry)?;
            if !entry.events.is_empty() {
                self.changed_at = entry.at;
            }
            entry.events.iter().for_each(|event| self.take(entry.index, event));
        }
        Ok(())
    }

    /// Returns the hosts that have memory left for an instance, by the hardware's word.
    pub(super) fn hosts_for(&self, instance: InstanceId) -> impl Iterator<Item = &HostId> {
        let need = self.needs.get(&instance);
        let has_room =
            move |row: &Memory| need.is_some_and(|need| self.sum(row.runs.iter()) + need <= self.usable(row));
        self.hosts.iter().filter(move |(_, row)| has_room(row)).map(|(host, _)| host)
    }

    /// Returns when something was committed, started or ended last.
    pub(super) fn changed_at(&self) -> Millis {
        self.changed_at
    }

    /// Returns how many hosts' plans were held against their memory.
    pub(super) fn judged(&self) -> u64 {
        self.judged
    }

    /// Holds the orders of one entry against what their planner knew. They were decided together.
    fn plan(&mut self, entry: &Entry<'_>) -> Result<(), String> {
        let mut coming: BTreeMap<&HostId, BTreeSet<InstanceId>> = BTreeMap::new();
        let mut known = LogIndex::default();
        for event in entry.events {
            let Event::RecoveryPlanned { instance, to, .. } = event else { continue };
            known = known.max(self.places.get(instance).map_or(LogIndex::default(), |place| place.proven_at));
            if let Destination::Host { host, .. } = to
                && self.hosts.get(host).is_some_and(|row| row.mib > 0 && !row.may_list(instance))
            {
                coming.entry(host).or_default().insert(*instance);
            }
        }
        for (host, coming) in coming {
            self.judged += 1;
            let is_known = |place: &Place| place.is_there && place.is_given(host, known);
            let there = self.places.iter().filter(|(id, place)| !coming.contains(id) && is_known(place));
            let (there, more) = (self.sum(there.map(|(id, _)| id)), self.sum(coming.iter()));
            let mib = self.hosts.get(host).map_or(0, |row| self.usable(row));
            if there + more > mib {
                let index = entry.index;
                return Err(format!(
                    "{index} orders instances of {more} MiB to {host}, which has {mib} MiB for them, and {there} MiB are taken"
                ));
            }
        }
        Ok(())
    }

    fn take(&mut self, at: LogIndex, event: &Event) {
        if let Event::InstanceRegistered { instance, host, .. } | Event::InstanceMoved { instance, to: host, .. } =
            event
        {
            let is_there = self.hosts.get(host).is_some_and(|row| row.runs.contains(instance));
            self.places
                .insert(*instance, Place { host: Some((host.clone(), at)), is_there, proven_at: LogIndex::default() });
        } else if let Event::RecoveryPlanned { instance, to, .. } = event {
            let place = self.places.entry(*instance).or_default();
            place.host = match to {
                Destination::Host { host, .. } => Some((host.clone(), at)),
                Destination::Parked(_) => None,
            };
            place.is_there = true;
        } else if let Event::StartRefused { instance, .. } = event {
            self.places.entry(*instance).or_default().host = None;
        } else if let Event::HostFenced { host, .. } = event {
            for place in self.places.values_mut().filter(|place| place.is_on(host)) {
                (place.host, place.proven_at) = (None, at);
            }
        } else if let Event::PlacementChanged { placement, .. } = event {
            self.overcommit_percent = Some(placement.overcommit_percent);
        } else if let Event::HostAdmitted { host, .. } = event {
            self.hosts.entry(host.clone()).or_default().ran_before.clear();
        }
    }

    fn usable(&self, host: &Memory) -> u64 {
        host.mib * u64::from(self.overcommit_percent.unwrap_or(100)) / 100
    }

    fn sum<'a>(&self, instances: impl Iterator<Item = &'a InstanceId>) -> u64 {
        instances.filter_map(|id| self.needs.get(id)).sum()
    }
}

impl Memory {
    /// Returns whether the log may have heard that an instance runs there.
    fn may_list(&self, instance: &InstanceId) -> bool {
        self.has_run.contains(instance) || self.ran_before.contains(instance)
    }
}

impl Place {
    fn is_on(&self, host: &HostId) -> bool {
        self.host.as_ref().is_some_and(|(on, _)| on == host)
    }

    /// Returns whether the log had it on a host by then.
    fn is_given(&self, host: &HostId, by: LogIndex) -> bool {
        self.host.as_ref().is_some_and(|(on, since)| on == host && *since <= by)
    }
}
