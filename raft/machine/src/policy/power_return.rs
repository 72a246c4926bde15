//! Recognises hosts whose power has just returned, so that they get time to boot (rule 87 in deploy/docs/safety.md).
//!
//! A BMC that had no power never reads Off. It is silent, and then reads On while its host is still in its firmware.
//! The BMC of a hung host looks the same after a network failure, so one host alone shows nothing.
//!
//! | another host fell silent at the same time, with its BMC, and | conclusion |
//! | --- | --- |
//! | is still silent, or is back in a new boot | Their power had failed. |
//! | is back in its old boot | Only the network had failed. |
//!
//! A controller that has started since then has seen none of this. It goes by what the log knows.
//!
//! Invariant: a controller gives a host the stop grace once for each silence, counted from the first answer of its BMC.

use std::collections::BTreeMap;

use crate::id::HostId;
use crate::policy::{Heartbeat, HostObservation, View};
use crate::state::{Host, RECONNECT_TIME, State};
use crate::time::Millis;

/// A BMC whose first answer comes this long after its host's last heartbeat was silent. It has been asked several times.
const DARK_MIN: Millis = Millis(20_000);

/// The hosts of one power cut fall silent within this time. It is well below [`DARK_MIN`], so a host that still sends
/// heartbeats is never one of them.
const SPREAD: Millis = Millis(10_000);

/// The last return of each BMC, as one controller has seen it.
#[derive(Debug, Clone, Default)]
pub(super) struct PowerReturns {
    seen: BTreeMap<HostId, Return>,
    /// When a BMC first answered whose host this controller had never heard.
    first_answers: BTreeMap<HostId, Millis>,
}

#[derive(Debug, Clone, Copy)]
struct Return {
    at: Millis,
    /// The host's last heartbeat before it went dark.
    last: Heartbeat,
}

impl PowerReturns {
    /// Returns whether an answer of a host's BMC is its first after a long silence. The view must not have it yet.
    pub(super) fn is_return(&self, view: &View, host: &HostId, at: Millis) -> bool {
        let observed = view.observation_of(host);
        if observed.heartbeat.is_none() {
            return !self.first_answers.contains_key(host);
        }
        let Some(last) = heartbeat_before_darkness(observed) else { return false };
        at - last.at >= DARK_MIN && self.seen.get(host).is_none_or(|known| known.last.at != last.at)
    }

    pub(super) fn note(&mut self, view: &View, host: &HostId, at: Millis) {
        if let Some(last) = view.observation_of(host).heartbeat {
            self.seen.insert(host.clone(), Return { at, last });
        } else {
            self.first_answers.insert(host.clone(), at);
        }
    }

    /// Returns whether a host is silent because its power has just returned.
    pub(super) fn is_booting(&self, state: &State, view: &View, host: &Host, now: Millis) -> bool {
        if view.observation_of(&host.id).heartbeat.is_none() {
            let Some(answered) = self.first_answers.get(&host.id) else { return false };
            return now - *answered <= state.stop_grace(host) && state.went_dark_with_others(host);
        }
        let Some(own) = self.seen.get(&host.id) else { return false };
        let is_still_silent = view.observation_of(&host.id).last_heartbeat_at() == Some(own.last.at);
        if !is_still_silent || now - own.at > state.stop_grace(host) || !state.protects_hosts() {
            return false;
        }
        let mut others = view.hosts.iter().filter(|(other, _)| **other != host.id);
        others.any(|(other, observed)| self.lost_power_at(other, observed, own.last.at))
    }

    /// Returns whether a host's BMC has ever come back after a silence.
    pub(super) fn has_returned(&self, host: &HostId) -> bool {
        self.seen.contains_key(host)
    }

    /// Returns whether a host's BMC has been back for so long that its agent would have reconnected after a network failure.
    pub(super) fn has_had_time_to_reconnect(&self, host: &HostId, now: Millis) -> bool {
        self.seen.get(host).is_some_and(|own| now - own.at > RECONNECT_TIME)
    }

    /// Returns whether a host went dark at about this time, and has not been heard in the same boot since.
    fn lost_power_at(&self, host: &HostId, observed: &HostObservation, at: Millis) -> bool {
        let Some(latest) = observed.heartbeat else { return false };
        let is_then = |last: &Heartbeat| (last.at - at).max(at - last.at) <= SPREAD;
        match self.seen.get(host).map(|known| known.last).filter(is_then) {
            Some(last) => latest.at == last.at || latest.boot != last.boot,
            None => heartbeat_before_darkness(observed).as_ref().is_some_and(is_then),
        }
    }
}

/// Returns the last heartbeat of a host whose BMC has not answered since. A host that announced a stop did not go dark.
fn heartbeat_before_darkness(observed: &HostObservation) -> Option<Heartbeat> {
    observed.heartbeat.filter(|beat| beat.stop.is_none() && observed.power_since_last_heartbeat().is_none())
}
