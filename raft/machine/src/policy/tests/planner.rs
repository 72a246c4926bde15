//! The planner on examples: sizes, eligibility, huge pages, vCPUs and the number of hosts that may be lost.

use super::fleet::{Fleet, Machine, Vm, machine, vm};
use crate::added::Added;
use crate::placement::{GuestSize, Hardware, LOSSES_MAX, PlanningPatch};
use crate::policy::what_if;
use crate::state::tests_rig::{host, instance};

fn recovered(mut fleet: Fleet, lost: &[u8]) -> Fleet {
    fleet.kill(lost);
    fleet.recover();
    fleet
}

#[test]
fn guests_that_fit_are_recovered_whatever_the_order_of_their_uuids() {
    for (sizes, places) in [([4, 8], [3, 2]), ([8, 4], [2, 3])] {
        let vms = [sizes.map(|size| vm(1, size)).to_vec(), vec![vm(2, 8), vm(3, 4), vm(3, 4), vm(3, 4)]].concat();
        assert_eq!(recovered(Fleet::new(vec![machine(16); 3], vms), &[1]).places()[..2], places);
    }
}

#[test]
fn sizes_that_do_not_divide_each_other_are_packed_by_a_search() {
    let fleet = Fleet::new(vec![machine(16), machine(10), machine(6)], vec![vm(1, 6), vm(1, 5), vm(1, 5)]);
    assert_eq!(recovered(fleet, &[1]).places(), [3, 2, 2]);
}

#[test]
fn a_network_that_a_host_lacks_counts_beforehand_and_is_named() {
    let machines = vec![machine(16).with_dmz(), machine(16).with_dmz(), machine(16)];
    let fleet = Fleet::new(machines, vec![vm(1, 6).on_dmz(), vm(1, 6).on_dmz(), vm(2, 8)]);
    let lack = "host2 has too little free memory; host3 lacks the network 'dmz'";
    let tolerance = fleet.tolerance();
    assert_eq!((tolerance.capacity.losses, tolerance.is_exact), (0, true));
    assert_eq!(tolerance.limit.unwrap().to_string(), format!("the loss of host1 would leave vm12 down: {lack}"));
    assert_eq!(what_if(&fleet.rig.state, &[host(1)].into())[0].lacks, [(instance(12), lack.into())].into());
    assert_eq!(
        recovered(fleet, &[1]).problems(),
        [format!("vm12 is down: it is parked: no healthy host that can run it has room: {lack}")]
    );
}

#[test]
fn every_pair_of_hosts_is_tried_and_not_only_the_largest() {
    let tolerance = Fleet::new(vec![machine(16); 4], vec![vm(1, 4), vm(2, 4), vm(3, 14)]).tolerance();
    assert_eq!((tolerance.capacity.losses, tolerance.is_exact), (1, true));
    assert_eq!(tolerance.limit.unwrap().guest, "vm13");
}

#[test]
fn the_first_of_two_hosts_to_be_fenced_leaves_room_for_the_guests_of_the_other() {
    let mut fleet = Fleet::new(vec![machine(4), machine(8), machine(8), machine(4)], vec![vm(1, 4), vm(2, 8)]);
    fleet.silent.insert(2);
    let fleet = recovered(fleet, &[1]);
    assert_eq!(recovered(fleet, &[2]).places(), [4, 3]);
}

#[test]
fn no_guest_stays_down_for_the_sake_of_a_host_that_is_only_silent() {
    let vms = vec![vm(1, 8), Vm { priority: 900, ..vm(2, 8) }];
    let mut fleet = Fleet::new(vec![machine(8); 3], vms);
    fleet.silent.insert(2);
    assert_eq!(recovered(fleet, &[1]).places(), [3, 2]);
}

#[test]
fn huge_pages_serve_only_the_guests_that_use_pages_of_their_size() {
    let with_pool = |page_kib, pool| {
        let mut host = machine(16);
        host.details.hardware = Added(Hardware { cpus: 0, huge_pages_mib: [(page_kib, pool)].into() });
        host
    };
    let mut huge = vm(1, 8);
    huge.details.size = Added(GuestSize { vcpus: 1, huge_page_kib: 2048 });
    let machines = vec![with_pool(2048, 8), with_pool(1 << 20, 12), with_pool(2048, 12)];
    let fleet = recovered(Fleet::new(machines, vec![huge, vm(1, 4), vm(1, 5)]), &[1]);
    assert_eq!(fleet.places(), [3, 2, 0]);
}

#[test]
fn vcpus_count_only_under_a_ratio() {
    let mut host: Machine = machine(64);
    host.details.hardware.cpus = 4;
    let mut guest = vm(1, 1);
    guest.details.size.vcpus = 5;
    let mut fleet = Fleet::new(vec![host; 3], vec![guest; 3]);
    assert_eq!(fleet.tolerance().capacity.losses, 2);
    fleet.plan_with(PlanningPatch { vcpu_percent: Some(200), ..PlanningPatch::default() });
    let fleet = recovered(fleet, &[1]);
    assert_eq!(fleet.places(), [2, 3, 0]);
    assert!(fleet.problems()[0].contains("host2 has too few vCPUs left"), "{:?}", fleet.problems());
}

#[test]
fn a_fleet_with_too_many_combinations_gets_a_lower_bound() {
    let vms = (1..=60).flat_map(|host| [vm(host, 45), vm(host, 31), vm(host, 17)]).collect();
    let tolerance = Fleet::new(vec![machine(139); 60], vms).tolerance();
    assert_eq!((tolerance.capacity.losses, tolerance.is_exact), (LOSSES_MAX, false));
    let vms = (1..=30).flat_map(|host| [vm(host, 45), vm(host, 31), vm(host, 17)]).collect();
    let tolerance = Fleet::new(vec![machine(139); 30], vms).tolerance();
    assert!((2..LOSSES_MAX).contains(&tolerance.capacity.losses) && !tolerance.is_exact, "{tolerance:?}");
}
