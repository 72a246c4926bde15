//! Each condition of Ceph fencing, failing alone.

use super::*;
use crate::command::Verdict;
use crate::guest::{GuestFile, StateKind};
use crate::openstack::servers::{PoolImages, ServerList};

#[test]
fn a_guest_that_writes_anything_outside_the_cluster_is_not_cut_off() {
    let changes: [fn(&mut GuestDetails); 3] = [
        |details| {
            let path = "/srv/db.raw".into();
            details.files.push(GuestFile { kind: StateKind::Disk, path, mount: "nas".into(), is_remote: true });
        },
        |details| details.network_disks.clear(),
        |details| details.network_disks[0].is_written = false,
    ];
    for change in changes {
        let guests = [(1, at("agent")), (4, at("agent"))];
        let mut rig = site(Version::NEWEST, &guests);
        let mut listed = listing(1, &guests, &[]);
        let mut details = GuestDetails::clone(listed.instances[0].details.as_ref().unwrap());
        change(&mut details);
        *listed.instances[0].details = Some(details.into());
        report(&mut rig, &listed);
        assert!(rig.state.has_guest_for_blocklist(first(&rig)));
        assert_eq!(rig.state.guests_behind_blocklist(first(&rig), &[1, 4].map(instance)), [instance(4)].into());
        rig.decide(1);
        prove(&mut rig);
        assert_eq!([1, 4].map(|guest| may_still_write(&rig, guest)), [true, false]);
    }
}

#[test]
fn a_server_is_cut_off_only_if_all_its_disks_are_in_ceph_and_while_the_entry_exists() {
    let mut rig = site(Version::NEWEST, &[1, 4, 5].map(|guest| (guest, at("agent"))));
    let writers = |rig: &Rig| {
        let images = [1, 4].map(|server| (instance(server), "disk".into())).into();
        let pools = vec![PoolImages { store: Store::Ceph(CephPool::default()), images }];
        let servers = ServerList { pools, outside_ceph: Added([instance(4)].into()), ..ServerList::default() };
        let host = with_servers(first(rig), servers);
        [1, 4, 5].map(|server| host.may_write_server(instance(server)))
    };
    assert_eq!(writers(&rig), [false; 3], "the host is not listed");
    rig.decide(1);
    prove(&mut rig);
    assert_eq!(writers(&rig), [false, true, true]);
    rig.ok(permit(&rig, Goal::Keep));
    assert_eq!(writers(&rig), [true; 3]);
    assert_eq!(rig.apply(permit(&rig, Goal::Keep)).events, [], "the missing entry is reported once");
}

#[test]
fn an_agent_stops_no_guest_while_the_cluster_is_disarmed() {
    let mut rig = site(Version::NEWEST, &[(1, at("agent"))]);
    rig.ok(Change::Disarm { reason: "stop".into() });
    assert_eq!(rig.state.guests_behind_blocklist(first(&rig), &[instance(1)]), [].into());
}

#[test]
fn a_host_with_more_addresses_than_are_remembered_is_not_listed() {
    for (count, is_listed) in [(128, true), (129, false), (140, false)] {
        let many = GuestClients { addresses: (0..count).map(|number| format!("a{number}")).collect(), ..at("") };
        let mut rig = site(Version::NEWEST, &[(1, many)]);
        report(&mut rig, &listing(1, &[(1, at("a0"))], &[]));
        assert_eq!(addresses(&rig, 1).is_ok(), is_listed, "{count}");
    }
}

#[test]
fn an_earlier_address_of_the_agent_is_listed_unless_another_host_has_it_now() {
    let mut rig = site(Version::NEWEST, &[(1, at("agent"))]);
    report_address(&mut rig, 1, FSID, "earlier");
    report(&mut rig, &listing(1, &[(1, at("agent"))], &[]));
    assert_eq!(addresses(&rig, 1).unwrap(), ["agent", "earlier"]);
    report_address(&mut rig, 2, FSID, "earlier");
    assert_eq!(addresses(&rig, 1).unwrap(), ["agent"]);
}

#[test]
fn a_failure_is_reported_once_and_the_addresses_follow_the_reports_until_the_first_permit() {
    let mut rig = decided();
    let events = [(); 2].map(|()| rig.apply(read(&rig, Reading::Failed("refused".into()))).events.len());
    assert_eq!(events, [1, 0]);
    report(&mut rig, &listing(1, &[(1, at("second"))], &[]));
    assert!(work(&rig).unwrap().addresses.contains("second"));
}

#[test]
fn an_order_is_taken_back_when_its_fence_ends_otherwise() {
    let mut rig = decided();
    rig.ok(permit(&rig, Goal::Add));
    rig.vote(3, 1, Verdict::Unreachable);
    rig.clock += 5000;
    rig.ok(Change::HostConfirmDead { host: host(1), reason: "seen".into(), boot: None });
    assert_eq!(goal(&rig), Some(Goal::Remove));
}

#[test]
fn a_new_boot_ends_the_clusters_power_off_and_the_back_off_but_no_operators_order() {
    for by_operator in [false, true] {
        let mut rig = site(Version::NEWEST, &[(1, at("agent"))]);
        rig.ok(rig.enrolment(1, 1));
        rig.vouch(1);
        let token = rig.decide(1);
        *rig.state.fences.get_mut(&token).unwrap().devices.is_exhausted = true;
        for _ in 0..rig.state.settings().attempts_per_level {
            rig.ok(read(&rig, Reading::Failed("refused".into())));
        }
        assert_eq!(advance(&mut rig), [], "its level has attempts left");
        rig.clock = work(&rig).unwrap().not_before.0;
        prove(&mut rig);
        rig.ok(read(&rig, Reading::Failed("no answer".into())));
        rig.state.hosts.get_mut(&host(1)).unwrap().life.power.as_mut().unwrap().by_operator = by_operator;

        crate::state::fallback::blocklist::boot_ended(&mut rig.state, &host(1));
        assert_eq!(first(&rig).life.power.is_some(), by_operator);
        assert!(work(&rig).unwrap().not_before.0 <= rig.clock);
    }
}
