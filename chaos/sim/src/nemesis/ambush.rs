//! Ambushes: the nemesis prepares the ground, waits for one moment of the protocol, and strikes.
//!
//! A fault that is timed by chance meets a window of some milliseconds once in thousands of runs. One that waits for the
//! window meets it every time, and finds what a protocol does in it.

use std::fmt;

use quorumfence_machine::{HostId, Millis};
use quorumfence_raft::Failpoint;

use super::Sight;
use crate::fault::{Blow, BmcTrouble, Fault, HostBlow, HypervisorTrouble, Place, Which};
use crate::rng::Rng;

/// How long an executor stands before its last look at the permit: long enough to be paused there.
const LAST_LOOK: Millis = Millis(2000);

/// One ambush.
#[derive(Debug)]
pub(super) struct Ambush {
    moment: Moment,
    /// When it is laid; none once it is.
    from: Option<Millis>,
    is_sprung: bool,
}

/// What an ambush waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// An executor holds a permit and has not been heard of since. Its machine stands still past the permit's end.
    Permit,
    /// The same; the executor dies, and its permit with it.
    PermitOfADeadLeader,
    /// An instance is ordered to a host. That host reboots before it has answered.
    Start,
    /// The same; the line to that host is cut.
    StartIsLost,
    /// A host that is being fenced goes off. The next one shares its chassis, and goes with it.
    Off,
}

type Sprung = Vec<(Millis, Fault)>;

impl Ambush {
    /// Lays an ambush at some time of the run.
    pub(super) fn lay(rng: &mut Rng, chaos: Millis) -> Self {
        let moments = [Moment::Permit, Moment::PermitOfADeadLeader, Moment::Start, Moment::StartIsLost];
        let moment = rng.pick(&moments).copied().unwrap_or(Moment::Permit);
        let from = Some(rng.time(Millis(3000), chaos - Millis(40_000)));
        Self { moment, from, is_sprung: false }
    }

    /// Lays the ambush of a BMC whose order takes two hosts.
    pub(super) fn shared_chassis(rng: &mut Rng, chaos: Millis) -> Self {
        Self { moment: Moment::Off, ..Self::lay(rng, chaos) }
    }

    /// Returns what happens now, and how much later.
    pub(super) fn due(&mut self, rng: &mut Rng, now: Millis, sight: &Sight) -> Sprung {
        if self.from.is_some_and(|from| now >= from) {
            self.from = None;
            return self.prepare(rng, sight);
        }
        let is_laid = self.from.is_none();
        if !is_laid || self.is_sprung {
            return Sprung::new();
        }
        let sprung = self.spring(rng, sight);
        self.is_sprung = !sprung.is_empty();
        sprung
    }

    /// A host dies, and what follows is slow enough to be met.
    fn prepare(&self, rng: &mut Rng, sight: &Sight) -> Sprung {
        let Some(host) = rng.pick(&sight.hosts).cloned() else { return Sprung::new() };
        match self.moment {
            Moment::Permit => vec![
                (Millis::ZERO, Fault::Isolate(Place::Host(host.clone()))),
                // The order is prepared and not sent: the last look at the permit is what is met.
                (
                    Millis::ZERO,
                    Fault::Controller(Which::Leader, Blow::Stall(Failpoint::FenceBeforePermitCheck, LAST_LOOK)),
                ),
                (rng.time(Millis(30_000), Millis(60_000)), Fault::Rejoin(Place::Host(host))),
            ],
            Moment::PermitOfADeadLeader => {
                // It obeys nobody meanwhile: a host that goes off and comes back would prove the fence by its new boot.
                vec![
                    (Millis::ZERO, Fault::Isolate(Place::Host(host.clone()))),
                    (Millis::ZERO, Fault::Bmc(host.clone(), BmcTrouble::Silent)),
                    (Millis(25_000), Fault::Bmc(host.clone(), BmcTrouble::Works)),
                    (rng.time(Millis(30_000), Millis(60_000)), Fault::Rejoin(Place::Host(host))),
                ]
            }
            Moment::Start | Moment::StartIsLost => slow_starts(rng, sight, host),
            Moment::Off => vec![
                (Millis::ZERO, Fault::Isolate(Place::Host(host.clone()))),
                (rng.time(Millis(10_000), Millis(40_000)), Fault::Rejoin(Place::Host(host))),
            ],
        }
    }

    fn spring(&self, rng: &mut Rng, sight: &Sight) -> Sprung {
        let Some(leader) = sight.leader else { return Sprung::new() };
        let leader = Which::One(leader);
        // One that is off already has nothing more to lose.
        let is_permitted = sight.permitted.iter().any(|host| !sight.off.contains(host));
        match self.moment {
            Moment::Permit if is_permitted => {
                let still = rng.time(Millis(20_500), Millis(45_000));
                vec![(rng.time(Millis::ZERO, LAST_LOOK), Fault::Controller(leader, Blow::Pause(still)))]
            }
            Moment::PermitOfADeadLeader if is_permitted => {
                let blow = *rng.pick(&[Blow::Kill, Blow::PowerCut]).unwrap_or(&Blow::Kill);
                let start = rng.time(Millis(500), Millis(30_000));
                vec![(Millis::ZERO, Fault::Controller(leader, blow)), (start, Fault::Controller(leader, Blow::Start))]
            }
            Moment::Start => match sight.targets.first().cloned() {
                Some(target) => vec![(rng.time(Millis::ZERO, Millis(1500)), Fault::Host(target, HostBlow::Reboot))],
                None => Sprung::new(),
            },
            Moment::StartIsLost => match sight.targets.first().cloned() {
                Some(target) => {
                    let place = Place::Host(target);
                    let end = rng.time(Millis(500), Millis(4000));
                    vec![(Millis::ZERO, Fault::Isolate(place.clone())), (end, Fault::Rejoin(place))]
                }
                None => Sprung::new(),
            },
            Moment::Off => {
                let is_gone = |host: &HostId| sight.off.contains(host) && sight.fenced.contains(host);
                let pairs = sight.hosts.iter().zip(sight.hosts.iter().cycle().skip(1));
                let mut neighbours = pairs.filter(|(host, _)| is_gone(host)).map(|(_, next)| next);
                let neighbour = neighbours.find(|next| !sight.off.contains(*next));
                neighbour
                    .map(|next| (Millis::ZERO, Fault::Host(next.clone(), HostBlow::PowerCut)))
                    .into_iter()
                    .collect()
            }
            Moment::Permit | Moment::PermitOfADeadLeader => Sprung::new(),
        }
    }
}

fn slow_starts(rng: &mut Rng, sight: &Sight, host: HostId) -> Sprung {
    let slow = HypervisorTrouble::Late(rng.time(Millis(2000), Millis(8000)));
    let others = sight.hosts.iter().filter(|other| **other != host);
    let mut prepared: Sprung = vec![(Millis::ZERO, Fault::Host(host.clone(), HostBlow::PowerCut))];
    for other in others {
        prepared.push((Millis::ZERO, Fault::Hypervisor(other.clone(), slow)));
        prepared.push((Millis(25_000), Fault::Hypervisor(other.clone(), HypervisorTrouble::Works)));
    }
    prepared
}

impl fmt::Display for Ambush {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.moment {
            Moment::Permit => "an executor stands still with its permit",
            Moment::PermitOfADeadLeader => "an executor dies with its permit",
            Moment::Start => "a target reboots before it answers",
            Moment::StartIsLost => "a target is cut off before it answers",
            Moment::Off => "a host goes off with the one that is fenced",
        };
        match self.from {
            Some(from) => write!(f, "an ambush from {from} on: {what}"),
            None => write!(f, "an ambush: {what}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::ControllerId;

    use super::*;

    #[test]
    fn the_neighbour_in_a_chassis_goes_off_with_the_host_that_is_fenced() {
        let hosts: Vec<HostId> = ["host1", "host2", "host3"].map(|name| name.parse().unwrap()).into();
        let mut rng = Rng::new(1, "test");
        let mut ambush = Ambush::shared_chassis(&mut rng, Millis(120_000));
        let mut due = |sight: &Sight| ambush.due(&mut rng, Millis(120_000), sight);
        let calm = Sight { leader: Some(ControllerId(1)), hosts: hosts.clone(), ..Sight::default() };
        assert!(matches!(due(&calm).as_slice(), [(_, Fault::Isolate(_)), (_, Fault::Rejoin(_))]));
        let lost = Sight { fenced: vec![hosts[2].clone()], ..calm };
        assert_eq!(due(&lost), []);
        let off = Sight { off: [hosts[2].clone()].into(), ..lost };
        assert_eq!(due(&off), [(Millis::ZERO, Fault::Host(hosts[0].clone(), HostBlow::PowerCut))]);
        assert_eq!(due(&off), []);
    }
}
