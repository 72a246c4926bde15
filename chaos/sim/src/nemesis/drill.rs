//! Fence drills among the other faults, through levels that may be miswired.

use quorumfence_machine::{HostId, Millis};

use super::{Sight, levels};
use crate::fault::{Deed, Fault, HostDeed};
use crate::rng::Rng;
use crate::swarm::{Kind, Plan};

/// A host that has just returned is not admitted yet, so the operator asks again. A drill that has begun refuses that.
const TRIES_AFTER: [Millis; 3] = [Millis(1500), Millis(8000), Millis(20_000)];

/// Maintenance ends then, unless the drill is still under way.
const GIVE_UP_AFTER: Millis = Millis(25_000);

/// One drill, which waits for a host without guests.
#[derive(Debug)]
pub(super) struct Drill {
    rng: Rng,
    /// From when it waits; none once it has found a host, or if the run has no drill.
    from: Option<Millis>,
}

impl Drill {
    /// Plans a drill for half of the runs in which operators give orders.
    pub(super) fn plan(seed: u64, plan: &Plan) -> Self {
        let mut rng = Rng::new(seed, "drill");
        let is_wanted = plan.kinds.contains(&Kind::Orders) && rng.percent(50);
        let from = is_wanted.then(|| rng.time(Millis::ZERO, Millis(plan.chaos.0 / 2)));
        Self { rng, from }
    }

    /// Returns what the operator does now, and how much later.
    pub(super) fn due(&mut self, now: Millis, sight: &Sight) -> Vec<(Millis, Fault)> {
        if self.from.is_none_or(|from| now < from) {
            return Vec::new();
        }
        let Some(host) = sight.up.iter().find(|host| is_idle(host, sight)) else { return Vec::new() };
        self.from = None;
        let enrolment = levels(&mut self.rng).map(|levels| Deed::Enrol(host.clone(), levels));
        let mut deeds = Vec::from_iter(enrolment.map(|deed| (Millis::ZERO, deed)));
        deeds.push((Millis::ZERO, Deed::StartMaintenance(host.clone())));
        deeds.extend(TRIES_AFTER.map(|after| (after, Deed::Host(host.clone(), HostDeed::Drill))));
        deeds.push((GIVE_UP_AFTER, Deed::EndMaintenance(host.clone())));
        deeds.into_iter().map(|(after, deed)| (after, Fault::Operator(deed))).collect()
    }
}

fn is_idle(host: &HostId, sight: &Sight) -> bool {
    let has_guests = sight.homes.iter().any(|(_, home)| home == host) || sight.targets.contains(host);
    !has_guests && !sight.off.contains(host) && !sight.fenced.contains(host)
}
