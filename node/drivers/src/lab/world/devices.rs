//! The fencing devices of a simulated host: its BMC, and the outlets of its two power supplies.

use quorumfence_machine::{HostId, Millis, Power};

use super::{Due, Machine, World};
use crate::lab::{BmcMode, Cause, FactKind, Feed, millis};

impl Machine {
    /// Returns whether some outlet is on. Without one, the BMC is dark too.
    fn has_mains(&self) -> bool {
        [Feed::A, Feed::B].iter().any(|feed| !self.dead_feeds.contains(feed))
    }
}

impl World {
    pub(in crate::lab) fn bmc_mode(&self, host: &HostId) -> BmcMode {
        let machine = self.hosts.get(host).filter(|machine| machine.bmc_away_until <= self.now && machine.has_mains());
        machine.map_or(BmcMode::Silent, |machine| machine.bmc)
    }

    pub(in crate::lab) fn set_bmc(&mut self, host: &HostId, mode: BmcMode) {
        if let Some(machine) = self.hosts.get_mut(host) {
            machine.power_then = machine.power();
            machine.bmc = mode;
            machine.bmc_away_until = Millis::ZERO;
        }
    }

    /// Returns the power state that the host's BMC reports.
    pub(in crate::lab) fn reading(&self, host: &HostId) -> Power {
        let Some(machine) = self.hosts.get(host) else { return Power::Off };
        match machine.bmc {
            BmcMode::Stale => machine.power_then,
            BmcMode::SaysOff => Power::Off,
            BmcMode::Works
            | BmcMode::Silent
            | BmcMode::Ignores
            | BmcMode::RefusesLogin
            | BmcMode::Late(_)
            | BmcMode::Busy
            | BmcMode::PowersBackOn(_)
            | BmcMode::LosesAnswer
            | BmcMode::Restarts(_)
            | BmcMode::Slow(_)
            | BmcMode::Falters => machine.power(),
        }
    }

    /// Counts a request to an overloaded BMC, and returns whether it is rejected.
    pub(in crate::lab) fn falters(&mut self, host: &HostId) -> bool {
        self.hosts.get_mut(host).is_some_and(|machine| {
            machine.bmc_asked += 1;
            machine.bmc_asked.is_multiple_of(4)
        })
    }

    /// Takes an off order; the power goes that long after, or never when the BMC does not obey.
    pub(in crate::lab) fn order_off(&mut self, host: &HostId, after: Option<Millis>) {
        self.note(FactKind::OffOrdered { host: host.clone() });
        if let Some(machine) = self.hosts.get_mut(host)
            && let BmcMode::Restarts(time) = machine.bmc
        {
            (machine.bmc, machine.bmc_away_until) = (BmcMode::Works, self.now + millis(time));
        }
        if let Some(after) = after {
            self.schedule(after, Due::Off(host.clone()));
        }
    }

    pub(in crate::lab) fn outlet(&self, host: &HostId, feed: Feed) -> Power {
        let is_dead = self.hosts.get(host).is_none_or(|machine| machine.dead_feeds.contains(&feed));
        if is_dead { Power::Off } else { Power::On }
    }

    /// Switches an outlet. The host goes off with its last feed, and boots when the first returns.
    pub(in crate::lab) fn switch_outlet(&mut self, host: &HostId, feed: Feed, power: Power) {
        let Some(machine) = self.hosts.get_mut(host) else { return };
        let had_mains = machine.has_mains();
        match power {
            Power::On => machine.dead_feeds.remove(&feed),
            Power::Off => machine.dead_feeds.insert(feed),
        };
        match (had_mains, machine.has_mains()) {
            (true, false) => self.power_off(host, Cause::Outside),
            (false, true) => self.power_back_on(host),
            (true, true) | (false, false) => {}
        }
    }

    /// Switches both outlets on, as an operator does before powering a dark host on.
    pub(super) fn ensure_mains(&mut self, host: &HostId) {
        self.hosts
            .get_mut(host)
            .filter(|machine| !machine.has_mains())
            .into_iter()
            .for_each(|dark| dark.dead_feeds.clear());
    }
}
