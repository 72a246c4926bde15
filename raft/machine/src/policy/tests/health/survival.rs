//! What the first arming says about a site.

use super::*;
use crate::fallback::ceph_identity;
use crate::guest::{GuestFile, StateKind};
use crate::health::survival::{Survival, survival};
use crate::openstack::servers::{PoolImages, ServerList};
use crate::store::{CephPool, StorageReport, Store, StoreReading};

const FSID: &str = "0a1b2c3d-0000-4000-8000-00000000abcd";

fn answer(site: &mut Site, event: &str) -> Survival {
    let assessment = site.health().assessment;
    survival(&site.rig.state, &assessment).into_iter().find(|answer| answer.event.contains(event)).unwrap()
}

fn offers(site: &mut Site, event: &str) -> String {
    String::from_iter(answer(site, event).offers.iter().map(|offer| format!("{offer}\n")))
}

/// Returns a site with the default wait, whose hosts find a store under these identities.
fn site_with(store: &Store, identities: [&str; 3]) -> Site {
    let mut site = Site::new();
    site.edit_segment(|segment| segment.check_interval = Millis(30_000));
    for (number, identity) in (1..).zip(identities) {
        let stores = [(store.clone(), StoreReading::identified(identity.into()))].into();
        site.edit_details(number, |details| *details.storage = Some(StorageReport { stores, ..Default::default() }));
    }
    site
}

#[test]
fn a_site_with_only_bmcs_survives_all_but_a_pulled_plug_and_tells_nobody() {
    let mut site = Site::new();
    let events = ["Protected", "BMC answers", "hangs", "plug", "frozen", "controller", "told"];
    assert_eq!(events.map(|event| answer(&mut site, event).is_covered), [true, true, true, false, false, true, false]);
    assert!(answer(&mut site, "plug").outcome.starts_with("NOT recovered until a person confirms"));
    assert_eq!(offers(&mut site, "hangs"), "", "the segment waits only 3 s");
}

#[test]
fn ceph_is_offered_with_its_pool_and_its_fsid() {
    let pool = Store::Ceph(CephPool { pool: "vms".into(), ..CephPool::default() });
    let identity = ceph_identity(FSID);
    let mut site = site_with(&pool, [&identity; 3]);
    assert!(offers(&mut site, "hangs").contains("'quorumfence segment set default --storage-heartbeat rados:vms'"));
    assert!(offers(&mut site, "plug").contains(&format!("'quorumfence segment set default --ceph-fencing {FSID}'")));
}

#[test]
fn a_folder_is_offered_only_if_all_share_it_and_self_fencing_only_if_all_have_a_watchdog() {
    let folder = Store::Folder { path: "/srv/vms".into(), mount: String::new() };
    assert!(!offers(&mut site_with(&folder, ["a", "a", "b"]), "hangs").contains("/srv/vms"));
    let mut site = site_with(&folder, ["a"; 3]);
    assert!(offers(&mut site, "hangs").contains("--storage-heartbeat /srv/vms/heartbeats'"));
    for number in 1..=3 {
        assert!(!offers(&mut site, "plug").contains("--watchdog-fencing"));
        site.edit_details(number, |details| *details.watchdog = "iTCO_wdt".into());
    }
    assert!(offers(&mut site, "plug").contains("--watchdog-fencing /srv/vms/mailboxes'"));
}

const RELEASE: &str = "'quorumfence segment recovery default --release-file-locks true'";

#[test]
fn the_release_of_locks_is_offered_for_a_guest_on_nfs() {
    let mut site = Site::new();
    assert_eq!(offers(&mut site, "BMC answers"), "");
    let mount = "nas:/vms on /srv".into();
    let disk = GuestFile { kind: StateKind::Disk, path: "/srv/db".into(), mount, is_remote: true };
    site.edit_guest(|_, details| details.files = vec![disk]);
    assert!(offers(&mut site, "BMC answers").contains(RELEASE));
}

#[test]
fn the_release_of_locks_is_offered_for_a_server_of_nova_unless_its_disks_are_on_rbd() {
    let mut site = Site::new();
    let mut servers = ServerList { running: [instance(9)].into(), ..ServerList::default() };
    site.edit_details(1, |details| *details.servers = Some(servers.clone()));
    assert!(offers(&mut site, "BMC answers").contains(RELEASE));

    let store = Store::Ceph(CephPool::default());
    servers.pools.push(PoolImages { store, images: [(instance(9), "disk".into())].into() });
    site.edit_details(1, |details| *details.servers = Some(servers));
    assert_eq!(offers(&mut site, "BMC answers"), "");
}

#[test]
fn a_broken_bmc_is_named_with_the_guests_that_it_leaves_down() {
    let mut site = Site::new();
    (1..=3).for_each(|voter| site.break_bmc(voter, 1));
    let Survival { is_covered, outcome, .. } = answer(&mut site, "hangs");
    assert!(!is_covered && outcome.contains("host1") && outcome.contains("The others are recovered"), "{outcome}");
}

#[test]
fn a_bmc_timer_that_is_on_and_does_not_count_is_named_as_the_cause_of_a_long_wait() {
    let mut site = Site::new();
    site.edit_segment(|segment| {
        segment.check_interval = Millis(30_000);
        segment.policy.fencing.bmc_heartbeat = true;
    });
    assert!(offers(&mut site, "hangs").starts_with("The BMC timer is on, but does not count yet."));
}
