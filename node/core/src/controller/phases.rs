//! Recovery phase durations, from a host's last heartbeat until its instances run again.

use std::collections::BTreeMap;

use quorumfence_machine::{ClusterTime, Destination, Event, EventRecord, HostId, InstanceId, LogIndex, State};

use super::DurationHistogram;

/// How long each phase of recoveries took since this controller's start.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Phases {
    /// From the last heartbeat until the host was lost. Measured only while this controller leads.
    pub detect: DurationHistogram,
    /// From there until its fence was decided, which a safety limit may delay.
    pub decide: DurationHistogram,
    /// From its proof until an instance was ordered elsewhere.
    pub place: DurationHistogram,
    /// From that order until the instance ran.
    pub boot: DurationHistogram,
    lost: BTreeMap<HostId, (LogIndex, ClusterTime)>,
    proven: BTreeMap<HostId, ClusterTime>,
    ordered: BTreeMap<InstanceId, ClusterTime>,
}

impl Phases {
    /// Counts one event. `state` is at least as new.
    pub(super) fn count(&mut self, record: &EventRecord, state: &State) {
        let EventRecord { at, clock, event, .. } = record;
        if let Event::HostLost { host, .. } = event {
            self.lost.insert(host.clone(), (*at, *clock));
        } else if let Event::FenceDecided { host, token } = event {
            let rests_on = state.fence(token).map(|fence| fence.lost_at);
            if let Some((_, lost)) = self.lost.remove(host).filter(|(at, _)| Some(*at) == rests_on) {
                self.decide.add(clock.since(lost));
            }
        } else if let Event::HostFenced { host, .. } = event {
            self.proven.insert(host.clone(), *clock);
        } else if let Event::RecoveryPlanned { instance, from, to: Destination::Host { .. }, .. }
        | Event::EvacuationBegun { instance, host: from, .. } = event
        {
            self.ordered.insert(*instance, *clock);
            if let Some(proven) = self.proven.get(from) {
                self.place.add(clock.since(*proven));
            }
        } else if let Event::InstanceStarted { instance, .. } | Event::InstanceEvacuated { instance, .. } = event {
            if let Some(ordered) = self.ordered.remove(instance) {
                self.boot.add(clock.since(ordered));
            }
        } else if let Event::RecoveryPlanned { instance, to: Destination::Parked(_), .. }
        | Event::InstanceStays { instance, .. } = event
        {
            self.ordered.remove(instance);
        }
    }
}
