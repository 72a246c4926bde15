//! Failover capacity tests.

use crate::command::Change;
use crate::policy::{Capacity, Shortfall, capacity};
use crate::segment::Segment;
use crate::state::tests_rig::{Rig, host};
use crate::state::{Host, Instance};

/// The capacity of the rig's segment when each host's instances need so much memory of the 1024 MiB that it has.
fn capacity_with(needs: [&[u64]; 3]) -> Capacity {
    let mut rig = Rig::green();
    // Those that the rig starts with are gone from the lists.
    let mut number = 10;
    for (place, needs) in (1..).zip(needs) {
        let mut report = Rig::list(place, &[]);
        for need in needs {
            number += 1;
            let mut row = Rig::list(place, &[number]).instances.remove(0);
            row.memory_mib = *need;
            report.instances.push(row);
        }
        rig.ok(Change::AgentReport { host: host(place), report });
    }
    of(&rig)
}

fn of(rig: &Rig) -> Capacity {
    let hosts: Vec<Host> = rig.state.hosts().cloned().collect();
    let instances: Vec<Instance> = rig.state.instances().cloned().collect();
    capacity(&Segment::default(), &hosts, &instances)
}

fn shortfall(lost: &[u8], parked: usize) -> Option<Shortfall> {
    Some(Shortfall { lost: lost.iter().map(|number| host(*number)).collect(), parked })
}

#[test]
fn as_many_hosts_may_be_lost_as_the_others_have_room_for() {
    let hosts = |protected, losses, shortfall| Capacity { hosts: 3, protected, losses, shortfall };
    assert_eq!(capacity_with([&[300], &[300], &[300]]), hosts(3, 2, shortfall(&[1, 2, 3], 3)));
    assert_eq!(capacity_with([&[600], &[300], &[300]]), hosts(3, 1, shortfall(&[1, 2], 1)));
    assert_eq!(capacity_with([&[600], &[600], &[600]]), hosts(3, 0, shortfall(&[1], 1)));
}

#[test]
fn one_large_guest_can_exceed_the_capacity_where_several_small_ones_fit() {
    let few = capacity_with([&[200, 200, 200], &[100], &[700]]);
    assert_eq!(few, Capacity { hosts: 3, protected: 5, losses: 1, shortfall: shortfall(&[1, 2], 2) });
    let large = capacity_with([&[350, 350], &[800], &[300]]);
    assert_eq!(
        (large.losses, large.shortfall),
        (0, shortfall(&[2], 1)),
        "what is on host1 finds room beside each other"
    );
}

#[test]
fn host_in_maintenance_adds_no_capacity() {
    let mut rig = Rig::green();
    rig.ok(Change::HostMaintenance { host: host(3), reason: Some("disk".into()) });
    assert_eq!(of(&rig).hosts, 2);
    assert_eq!(of(&rig).losses, 1);
}
