//! Variety: one trouble has several causes, which the cluster sees in different ways.

use quorumfence_machine::Millis;

use crate::fault::{BmcTrouble, Fault, HostBlow, Place};
use crate::rng::Rng;

/// Returns a fault, or another one that the same repair ends; and, where a host falls silent, a watchdog that runs out within
/// the next seconds, at any step of its fence or after its return.
pub(super) fn of(rng: &mut Rng, fault: Fault) -> impl Iterator<Item = Fault> + use<> {
    let watchdog = if let Fault::Host(host, HostBlow::Freeze(_)) | Fault::Isolate(Place::Host(host)) = &fault
        && rng.percent(15)
    {
        Some(Fault::Host(host.clone(), HostBlow::Watchdog(rng.time(Millis(500), Millis(15_000)))))
    } else {
        None
    };
    let other = if let Fault::Isolate(place) = &fault {
        rng.percent(25).then(|| Fault::Reject(place.clone()))
    } else if let Fault::Bmc(host, BmcTrouble::RefusesLogin) = &fault {
        rng.percent(50).then(|| Fault::Bmc(host.clone(), BmcTrouble::Swapped))
    } else if let Fault::Bmc(host, BmcTrouble::Falters | BmcTrouble::Busy) = &fault {
        rng.percent(35).then(|| Fault::Bmc(host.clone(), BmcTrouble::Slow(rng.time(Millis(200), Millis(4000)))))
    } else {
        None
    };
    std::iter::once(other.unwrap_or(fault)).chain(watchdog)
}
