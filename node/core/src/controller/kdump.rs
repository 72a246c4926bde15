//! kdump notices: finds the host that a message comes from. They delay a power-off, and prove nothing.

use std::net::IpAddr;

use quorumfence_machine::{Host, HostId};
use quorumfence_raft::Clock;

use super::Controller;
use crate::environment::Environment;

impl<E: Environment> Controller<E> {
    /// Records the address from which a host's agent has connected.
    pub fn note_address(&self, host: &HostId, address: IpAddr) {
        self.shared.local().addresses.insert(host.clone(), address.to_canonical());
    }

    /// Says that kdump messages are received, so that a crash kernel gets the time to send its first.
    pub fn expect_dumps(&self) {
        self.shared.local().view.hears_dumps = true;
    }

    /// Takes a kdump message from the address of a host's agent or of one of its ping probes.
    pub fn note_dump(&self, from: IpAddr) {
        let (from, now) = (from.to_canonical(), self.shared.clock.now());
        let is_probed = |host: &Host| {
            host.enrolment.iter().flat_map(|enrolment| enrolment.pings()).any(|address| address.parse() == Ok(from))
        };
        self.shared.replica.read(|state| {
            let local = &mut *self.shared.local();
            let suspect_after = state.settings().suspect_after;
            let silent = local
                .view
                .hosts
                .iter_mut()
                .filter(|(_, seen)| seen.heartbeat.is_some_and(|beat| now - beat.at > suspect_after));
            for (host, seen) in silent {
                if local.addresses.get(host) == Some(&from) || state.host(host).is_some_and(is_probed) {
                    seen.dumping = Some(now);
                }
            }
        });
    }
}
