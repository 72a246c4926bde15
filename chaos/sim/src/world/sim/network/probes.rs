//! Pings over the simulated management and storage networks.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{ControllerId, Doubt, HostId, Outcome, Refusal};

use super::{Arrives, Errand, Place, SimNetwork};

/// A host's management address is its name. Its storage address has this suffix.
pub(in crate::world::sim) const STORAGE: &str = ".storage";

/// The IP address of a host ends in its number.
const NETWORK: &str = "192.0.2.";

/// Returns the address from which the agent of host `number` connects.
pub(in crate::world::sim) fn host_address(number: u8) -> std::net::IpAddr {
    [192, 0, 2, number].into()
}

impl SimNetwork {
    /// Pings an address. A host's kernel answers once it has booted, whatever its agent does.
    pub(in crate::world::sim) async fn ping(
        self: &Arc<Self>,
        from: ControllerId,
        address: &str,
        deadline: Duration,
    ) -> Outcome<bool> {
        let to = match address.strip_suffix(STORAGE) {
            Some(name) => name.parse().map(Place::Storage),
            None => match address.strip_prefix(NETWORK) {
                Some(number) => format!("host{number}").parse().map(Place::Host),
                None => address.parse().map(Place::Host),
            },
        };
        let can_send = self.lock().unsendable.iter().all(|of| of.is_some_and(|id| id != from));
        let (Ok(to), true) = (to, can_send) else { return Outcome::Refused(Refusal::Unsupported) };
        let errand = Errand { from: Place::Controller(from), to, what: "ping".into(), arrives: Arrives::Once };
        self.ask(errand, deadline, || async { Some(true) })
            .await
            .map_or(Outcome::Unknown(Doubt::Timeout), Outcome::Observed)
    }

    /// Sets whether one controller, or all, can send probes. A fault of all ends only for all.
    pub fn set_probes(&self, of: Option<ControllerId>, sendable: bool) {
        let unsendable = &mut self.lock().unsendable;
        if sendable {
            unsendable.retain(|other| of.is_some() && *other != of);
        } else {
            unsendable.insert(of);
        }
    }

    /// Connects a host to the storage network, or disconnects it.
    pub fn set_storage_link(&self, host: &HostId, is_up: bool) {
        let place = Place::Storage(host.clone());
        if is_up { self.heal_place(&place) } else { self.cut_all(place) }
    }
}
