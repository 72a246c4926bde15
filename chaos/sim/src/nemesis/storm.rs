//! Storms: faults that belong together, because real ones do.

use quorumfence_machine::{ControllerId, HostId, Millis};
use quorumfence_raft::Failpoint;

use super::{Sight, controller};
use crate::fault::{Blow, BmcTrouble, Deed, DiskTrouble, Fault, HostBlow, Place, Which};
use crate::rng::Rng;

type Storm = Vec<(Millis, Fault)>;

/// Draws one storm: faults and how long after its beginning each comes.
pub(super) fn draw(rng: &mut Rng, sight: &Sight) -> Storm {
    let Some(host) = rng.pick(&sight.hosts).cloned() else { return Storm::new() };
    match rng.below(14) {
        0 => cut_off_with_a_bad_bmc(rng, host),
        1 => leader_stands_still_in_a_fence(rng, sight, host),
        2 => everybody_loses_power_in_a_fence(rng, host),
        3 => rack(rng, sight),
        4 => targets_die(rng, sight),
        5 => whole_site(rng, sight),
        7 => goes_off_in_maintenance(rng, host),
        8 => syncs_fail_and_everybody_loses_power(rng, sight),
        6 => leader_cut_off_and_everybody_loses_power(rng, sight),
        9 => agents_network_fails(rng, sight),
        10 => leader_does_not_reach_a_bmc(rng, sight, host),
        12 | 13 => returns_behind_a_snapshot(rng, sight),
        _ => returns_while_an_order_is_late(rng, host),
    }
}

fn cut_off_with_a_bad_bmc(rng: &mut Rng, host: HostId) -> Storm {
    let late = BmcTrouble::Late(rng.time(Millis(1000), Millis(25_000)));
    let troubles = [BmcTrouble::Silent, BmcTrouble::Ignores, BmcTrouble::Stale, BmcTrouble::LosesAnswer, late];
    let trouble = rng.pick(&troubles).copied().unwrap_or(late);
    let end = rng.time(Millis(5000), Millis(40_000));
    vec![
        (Millis::ZERO, Fault::Bmc(host.clone(), trouble)),
        (Millis::ZERO, Fault::Isolate(Place::Host(host.clone()))),
        (end, Fault::Bmc(host.clone(), BmcTrouble::Works)),
        (end + rng.time(Millis::ZERO, Millis(10_000)), Fault::Rejoin(Place::Host(host))),
    ]
}

fn leader_stands_still_in_a_fence(rng: &mut Rng, sight: &Sight, host: HostId) -> Storm {
    let Some(leader) = sight.leader else { return Storm::new() };
    let still = rng.time(Millis(10_000), Millis(60_000));
    let after = rng.time(Millis(300), Millis(4000));
    vec![
        (Millis::ZERO, Fault::Isolate(Place::Host(host.clone()))),
        (after, Fault::Controller(Which::One(leader), Blow::Pause(still))),
        (after + still, Fault::Rejoin(Place::Host(host))),
    ]
}

fn everybody_loses_power_in_a_fence(rng: &mut Rng, host: HostId) -> Storm {
    let after = rng.time(Millis(300), Millis(4000));
    let start = after + rng.time(Millis(100), Millis(8000));
    vec![
        (Millis::ZERO, Fault::Host(host, HostBlow::PowerCut)),
        (after, Fault::Controller(Which::All, Blow::PowerCut)),
        (start, Fault::Controller(Which::All, Blow::Start)),
    ]
}

fn rack(rng: &mut Rng, sight: &Sight) -> Storm {
    let count = usize::try_from(rng.between(2, sight.hosts.len().max(2) as u64)).unwrap_or(2);
    let lost = sight.hosts.iter().take(count).cloned();
    let mut storm: Storm = lost.map(|host| (Millis::ZERO, Fault::Host(host, HostBlow::PowerCut))).collect();
    if let Some(id) = controller(rng, sight).filter(|_| rng.percent(50)) {
        storm.push((Millis::ZERO, Fault::Controller(Which::One(id), Blow::PowerCut)));
        storm.push((rng.time(Millis(500), Millis(10_000)), Fault::Controller(Which::One(id), Blow::Start)));
    }
    storm
}

/// One host dies, then the hosts that take its instances.
fn targets_die(rng: &mut Rng, sight: &Sight) -> Storm {
    let mut at = Millis::ZERO;
    let mut storm = Storm::new();
    for host in sight.hosts.iter().take(3) {
        storm.push((at, Fault::Host(host.clone(), HostBlow::PowerCut)));
        at = at + rng.time(Millis(200), Millis(4000));
    }
    storm
}

/// The leader has lost its line to the BMC of a host that dies, and sometimes another controller too.
fn leader_does_not_reach_a_bmc(rng: &mut Rng, sight: &Sight, host: HostId) -> Storm {
    let Some(leader) = sight.leader else { return Storm::new() };
    let other = controller(rng, sight).filter(|other| *other != leader);
    let end = rng.time(Millis(20_000), Millis(70_000));
    let bmc = Place::Bmc(host.clone());
    let line = |id: ControllerId| (Place::Controller(id), bmc.clone());
    let lines: Vec<(Place, Place)> = std::iter::once(leader).chain(other).map(line).collect();
    let cut = |(from, to): &(Place, Place)| (Millis::ZERO, Fault::Cut { from: from.clone(), to: to.clone() });
    let mut storm: Storm = lines.iter().map(cut).collect();
    storm.push((Millis::ZERO, Fault::Isolate(Place::Host(host.clone()))));
    storm.extend(lines.into_iter().map(|(from, to)| (end, Fault::Join { from, to })));
    storm.push((end, Fault::Rejoin(Place::Host(host))));
    storm
}

/// The controllers lose the network that the agents use; every host lives.
fn agents_network_fails(rng: &mut Rng, sight: &Sight) -> Storm {
    let end = rng.time(Millis(500), Millis(25_000));
    let places = || sight.hosts.iter().map(|host| Place::Host(host.clone()));
    let cuts = places().map(|place| (Millis::ZERO, Fault::Isolate(place)));
    cuts.chain(places().map(|place| (end, Fault::Rejoin(place)))).collect()
}

/// Every host loses its power at once: nobody is left to take an instance.
fn whole_site(rng: &mut Rng, sight: &Sight) -> Storm {
    let moment = |rng: &mut Rng| rng.time(Millis::ZERO, Millis(300));
    sight.hosts.iter().map(|host| (moment(rng), Fault::Host(host.clone(), HostBlow::PowerCut))).collect()
}

/// A follower is away until its next entries come as a snapshot, and stands still at each step of taking it in.
fn returns_behind_a_snapshot(rng: &mut Rng, sight: &Sight) -> Storm {
    let followers: Vec<ControllerId> =
        sight.controllers.iter().copied().filter(|id| Some(*id) != sight.leader).collect();
    let Some(id) = rng.pick(&followers).copied() else { return Storm::new() };
    let (away, blow) = (rng.time(Millis(15_000), Millis(40_000)), |blow| Fault::Controller(Which::One(id), blow));
    let steps = [
        Failpoint::InstallBeforeHandle,
        Failpoint::InstallBeforeRecords,
        Failpoint::InstallBeforeState,
        Failpoint::InstallBeforeReply,
    ];
    let mut storm = vec![
        (Millis::ZERO, blow(Blow::Kill)),
        (away - Millis(5000), Fault::Controller(Which::Leader, Blow::Snapshot)),
        (away, blow(Blow::Start)),
    ];
    storm.extend(steps.map(|step| (away, blow(Blow::Stall(step, rng.time(Millis(100), Millis(6000)))))));
    storm
}

/// The kernel has dropped what it could not sync. Whoever goes on as if nothing were amiss finds out when the power goes.
fn syncs_fail_and_everybody_loses_power(rng: &mut Rng, sight: &Sight) -> Storm {
    let mut storm = Storm::new();
    for id in &sight.controllers {
        if rng.percent(60) {
            let failed = rng.time(Millis::ZERO, Millis(3000));
            storm.push((failed, Fault::Disk(*id, DiskTrouble::FailSync)));
            storm.push((failed + rng.time(Millis(500), Millis(3000)), Fault::Controller(Which::One(*id), Blow::Start)));
        }
    }
    let cut = rng.time(Millis(7000), Millis(20_000));
    storm.push((cut, Fault::Controller(Which::All, Blow::PowerCut)));
    storm.push((cut + rng.time(Millis(100), Millis(5000)), Fault::Controller(Which::All, Blow::Start)));
    storm
}

/// Somebody takes a host into maintenance, works on it with the power off, and puts it back.
fn goes_off_in_maintenance(rng: &mut Rng, host: HostId) -> Storm {
    let off = rng.time(Millis(300), Millis(2000));
    let on = off + rng.time(Millis(8000), Millis(20_000));
    vec![
        (Millis::ZERO, Fault::Operator(Deed::StartMaintenance(host.clone()))),
        (off, Fault::Host(host.clone(), HostBlow::PowerCut)),
        (on, Fault::Host(host.clone(), HostBlow::PowerOn)),
        (on + rng.time(Millis(1000), Millis(9000)), Fault::Operator(Deed::EndMaintenance(host))),
    ]
}

/// What the leader has not synced yet and what its followers have may differ, and then all of them forget.
fn leader_cut_off_and_everybody_loses_power(rng: &mut Rng, sight: &Sight) -> Storm {
    let Some(leader) = sight.leader else { return Storm::new() };
    let place = Place::Controller(leader);
    let slow = rng.time(Millis(50), Millis(2000));
    let cut = rng.time(Millis(200), Millis(4000));
    let power = cut + rng.time(Millis::ZERO, Millis(5000));
    let mut storm: Storm = sight
        .controllers
        .iter()
        .filter(|_| rng.percent(60))
        .map(|id| (Millis::ZERO, Fault::Disk(*id, DiskTrouble::Slow(slow))))
        .collect();
    storm.extend([
        (cut, Fault::Isolate(place.clone())),
        (power, Fault::Controller(Which::All, Blow::PowerCut)),
        (power + rng.time(Millis(100), Millis(5000)), Fault::Controller(Which::All, Blow::Start)),
        (power + rng.time(Millis(100), Millis(9000)), Fault::Rejoin(place)),
    ]);
    storm
}

/// The BMC obeys long after the host was cut off; somebody switches the host on as soon as it is off.
fn returns_while_an_order_is_late(rng: &mut Rng, host: HostId) -> Storm {
    let late = rng.time(Millis(4000), Millis(25_000));
    vec![
        (Millis::ZERO, Fault::Bmc(host.clone(), BmcTrouble::Late(late))),
        (Millis::ZERO, Fault::Isolate(Place::Host(host.clone()))),
        (Millis(4000), Fault::Host(host.clone(), HostBlow::Reboot)),
        (Millis(5000), Fault::Rejoin(Place::Host(host.clone()))),
        (late + Millis(15_000), Fault::Bmc(host, BmcTrouble::Works)),
    ]
}
