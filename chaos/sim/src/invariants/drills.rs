//! The hosts that are in a drill, whose power an operator has asked to be cut without a fence.

use std::collections::BTreeSet;

use quorumfence_machine::{Event, HostEvent, HostId};

#[derive(Debug, Default)]
pub(super) struct Drills(BTreeSet<HostId>);

impl Drills {
    pub(super) fn take(&mut self, event: &Event) {
        let Event::HostChanged { host, what } = event else { return };
        if matches!(what, HostEvent::DrillStarted { .. }) {
            self.0.insert(host.clone());
        } else if matches!(what, HostEvent::DrillPassed { .. } | HostEvent::DrillFailed { .. }) {
            self.0.remove(host);
        }
    }

    pub(super) fn has(&self, host: &HostId) -> bool {
        self.0.contains(host)
    }
}
