//! The release of an ended boot's locks on file servers.

use std::collections::BTreeSet;

use super::{list, running, send, site};
use crate::added::Added;
use crate::command::{Change, Verdict};
use crate::definitions::DefinitionReport;
use crate::file_locks::FileClient;
use crate::guest::{GuestDetails, GuestFile, StateKind};
use crate::id::BootId;
use crate::location::PolicyChange;
use crate::outcome::InstanceState;
use crate::segment::Segment;
use crate::state::tests::rig::{Rig, boot, host, instance, operator};
use crate::state::{ProofClass, Settings};
use crate::switches::{RecoverySwitch, SwitchPatch};
use crate::time::Millis;

const MOUNT: &str = "fuse.ceph-fuse on /srv";

fn session(number: u8) -> FileClient {
    FileClient::CephFs { fsid: "a".into(), session: u64::from(number).try_into().unwrap() }
}

fn switch(rig: &mut Rig, is_on: bool) {
    let named = BTreeSet::from([RecoverySwitch::ReleaseFileLocks]);
    let mut patch = SwitchPatch::default();
    *(if is_on { &mut patch.on } else { &mut patch.off }) = named;
    rig.ok(Change::Policy(PolicyChange::Switches { segment: Segment::default().id, patch }));
}

fn report_client(rig: &mut Rig, number: u8, client: Result<FileClient, String>) {
    let report = DefinitionReport { file_clients: Added([(MOUNT.into(), client)].into()), ..Default::default() };
    rig.ok(Change::Definitions { host: host(number), boot: boot(number), report });
}

/// Returns a site that has opted in, and whose third host is not prepared.
fn prepared_site() -> Rig {
    let mut rig = site();
    switch(&mut rig, true);
    report_client(&mut rig, 1, Ok(session(1)));
    report_client(&mut rig, 2, Ok(session(2)));
    report_client(&mut rig, 3, Err("no key".into()));
    rig
}

fn releases(rig: &Rig, number: u8) -> Vec<(BootId, FileClient)> {
    rig.state.releases_for(&host(number)).into_iter().collect()
}

fn take_proofs(rig: &mut Rig, proofs: &[ProofClass]) {
    let settings = Settings { proofs: proofs.iter().copied().collect(), ..rig.state.settings() };
    rig.ok(Change::SettingsSet { settings });
}

#[test]
fn prepared_hosts_release_a_boot_that_reads_off_for_ten_minutes_and_while_the_segment_opts_in() {
    let mut rig = prepared_site();
    assert_eq!(releases(&rig, 2), []);
    rig.fence(1);
    let ended = vec![(boot(1), session(1))];
    assert_eq!([releases(&rig, 2), releases(&rig, 3)], [ended.clone(), vec![]]);
    switch(&mut rig, false);
    assert_eq!(releases(&rig, 2), []);
    switch(&mut rig, true);
    assert_eq!(releases(&rig, 2), ended);
    rig.clock += 600_000;
    switch(&mut rig, true);
    assert_eq!(releases(&rig, 2), []);
}

#[test]
fn a_new_boot_has_the_old_ones_clients_released_and_never_inherits_them() {
    let mut rig = prepared_site();
    send(&mut rig, 1, running(11, &[]));
    send(&mut rig, 1, running(21, &[]));
    for helper in [1, 2] {
        assert_eq!(releases(&rig, helper), [(boot(1), session(1))]);
    }
}

#[test]
fn a_new_boot_releases_nothing_where_it_is_no_proof() {
    let mut rig = prepared_site();
    take_proofs(&mut rig, &[ProofClass::PowerOffVerified]);
    send(&mut rig, 1, running(11, &[]));
    assert_eq!(releases(&rig, 2), []);
}

#[test]
fn a_boot_that_is_only_confirmed_dead_keeps_its_locks_also_when_another_boot_takes_its_name() {
    let mut rig = prepared_site();
    take_proofs(&mut rig, &[ProofClass::PowerOffVerified, ProofClass::NewBootId, ProofClass::Human]);
    rig.decide(1);
    rig.vote(3, 1, Verdict::Unreachable);
    rig.by = operator();
    rig.ok(Change::HostConfirmDead { host: host(1), reason: "seen".into(), boot: Some(boot(1)) });
    assert_eq!(releases(&rig, 2), []);
    send(&mut rig, 1, running(11, &[]));
    assert_eq!(releases(&rig, 2), []);
}

#[test]
fn a_guest_waits_for_a_lock_unless_both_its_host_and_its_target_are_prepared() {
    let mut rig = prepared_site();
    let disk = GuestFile { kind: StateKind::Disk, path: "/srv/db".into(), mount: MOUNT.into(), is_remote: false };
    let details = GuestDetails { files: vec![disk], booted: true, ..GuestDetails::default() };
    send(&mut rig, 1, list(1, &[1], InstanceState::Running, &details));
    let waits = |rig: &Rig| {
        let guest = rig.state.instance(&instance(1)).unwrap();
        [2, 3].map(|target| rig.state.lock_time(guest, &host(target)))
    };
    assert_eq!(waits(&rig), [Millis(1000), Millis(60_000)]);
    report_client(&mut rig, 1, Err("no key".into()));
    assert_eq!(waits(&rig), [Millis(60_000); 2]);
}

#[test]
fn a_guest_on_nfs_waits_for_its_lock_also_if_the_export_is_the_servers_root() {
    for (mount, wait) in [("nas:/vms on /srv", 90_000), ("nas: on /srv", 90_000), ("gfs2 on /srv", 0)] {
        let mut rig = site();
        let disk = GuestFile { kind: StateKind::Disk, path: "/srv/db".into(), mount: mount.into(), is_remote: true };
        let details = GuestDetails { files: vec![disk], booted: true, ..GuestDetails::default() };
        send(&mut rig, 1, list(1, &[1], InstanceState::Running, &details));
        assert_eq!(rig.state.lock_time(rig.state.instance(&instance(1)).unwrap(), &host(2)), Millis(wait), "{mount}");
    }
}
