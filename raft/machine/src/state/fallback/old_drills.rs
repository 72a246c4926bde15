//! Drills that were judged before cluster version 6, when any reboot passed one.
//!
//! They keep counting, and a finding asks for a new one. The exception is a watchdog with a pretimeout: that panicked
//! its host a second after it was armed, so its drill has shown nothing.

use std::collections::BTreeSet;

use super::{event, update};
use crate::device::Level;
use crate::event::Event;
use crate::fallback::{FallbackEvent, FeederReport};
use crate::id::HostId;
use crate::state::{Host, State};
use crate::time::WallMillis;

/// Linux's `hpwdt` has a pretimeout by default. A feeder of 0.3.0 reports only this name.
const HPE_DRIVER: &str = "HPE iLO";

impl Host {
    /// Returns whether the watchdog that passed its drill has a pretimeout, by what its feeder reports.
    pub fn was_drilled_with_pretimeout(&self, feeder: Option<&FeederReport>) -> bool {
        let Some(drilled) = self.drilled_watchdog() else { return false };
        let is_reported = feeder.is_some_and(|feeder| feeder.driver == drilled.driver && feeder.notes.has_pretimeout);
        is_reported || drilled.driver.starts_with(HPE_DRIVER)
    }

    pub(crate) fn has_old_watchdog_drill(&self) -> bool {
        self.drilled_watchdog().is_some_and(|drilled| self.fallback_evidence().old_drills.contains(&drilled.date))
    }

    pub(crate) fn has_old_outlet_drill(&self, level: &Level) -> bool {
        outlet_drill_date(level).is_some_and(|date| self.fallback_evidence().old_drills.contains(&date))
    }
}

/// A BMC that names its machine needs no drill to be trusted, so its drill is of no concern here.
fn outlet_drill_date(level: &Level) -> Option<WallMillis> {
    if level.names_its_machine() {
        return None;
    }
    Some(level.devices.first()?.details.status.drill?.at)
}

/// Marks every drill so far as old. The cluster is being raised to version 6.
pub(in crate::state) fn mark_all(state: &mut State) {
    let mut drilled_hosts = Vec::new();
    for host in state.hosts() {
        let mut dates: BTreeSet<WallMillis> = host.levels().iter().filter_map(outlet_drill_date).collect();
        dates.extend(host.drilled_watchdog().map(|drilled| drilled.date));
        if !dates.is_empty() {
            drilled_hosts.push((host.id.clone(), dates));
        }
    }
    for (name, dates) in drilled_hosts {
        update(state, &name, |fallbacks| fallbacks.evidence.old_drills = dates);
    }
}

pub(super) fn must_void(host: &Host) -> bool {
    // A fence or a drill that is under way is seen through first.
    let is_idle = host.up_boot().is_some() && host.watchdog_drill().is_none();
    is_idle && host.has_old_watchdog_drill() && host.was_drilled_with_pretimeout(host.feeder())
}

/// Forgets a watchdog's drill. The next transition releases its lease.
pub(super) fn void(state: &mut State, name: &HostId) -> Vec<Event> {
    update(state, name, |fallbacks| fallbacks.drilled = None);
    let why = "its last drill took the device's pretimeout for the end of the lease; drill it again";
    vec![event(name, FallbackEvent::DrillFailed(why.into()))]
}
