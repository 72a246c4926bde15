//! File locks: the texts that are shown while a recovered guest waits for the locks of its former host.

use super::*;
use crate::guest::{GuestFile, StateKind};
use crate::health::present::paragraphs;
use crate::state::{Assignment, Proof, RecoveryStage, Stage};
use crate::store::StorageReport;
use crate::token::Token;

/// Returns a site whose third host is starting the first one's guest from CephFS, and the fence of the first.
fn recovering() -> (Site, Token) {
    let mut site = Site::new();
    let mount = "fuse.ceph-fuse on /srv".into();
    let disk = GuestFile { kind: StateKind::Disk, path: "/srv/db".into(), mount, is_remote: true };
    let token = site.rig.fence(1);
    site.edit_guest(|guest, details| {
        details.files = vec![disk];
        guest.recovery.as_mut().unwrap().stage =
            RecoveryStage::Assigned(Assignment { token, host: host(3), boot: boot(3) });
    });
    (site, token)
}

#[test]
fn a_target_whose_libvirt_waits_for_the_file_server_is_not_to_be_restarted_until_the_lock_must_have_ended() {
    let (mut site, _) = recovering();
    site.checks_of(3).hypervisor_down_for = Some(Millis(40_000));
    let waiting = site.wait(45).found(Code::HypervisorDown).remove(0);
    assert!(!waiting.needs_person() && waiting.advice.to_string().contains("It is starting vm11"), "{waiting:?}");

    let stuck = site.wait(60).found(Code::HypervisorDown).remove(0);
    assert!(stuck.needs_person() && stuck.advice.to_string().contains("restart libvirtd"), "{stuck:?}");
}

#[test]
fn a_lock_that_outlives_a_confirmation_is_not_called_a_dead_hosts() {
    let (mut site, token) = recovering();
    let report = StorageReport { lock_waits: [instance(FIRST)].into(), ..StorageReport::default() };
    site.edit_details(3, |details| *details.storage = Some(report));
    let why = |site: &mut Site| paragraphs(&Vec::from_iter(&site.health().present.outages)).remove(0).why;
    assert!(why(&mut site).contains("a dead host's lock lasts about 60 s on CephFS"), "{}", why(&mut site));

    let mut fence = site.rig.state.fence(&token).unwrap().clone();
    let proof = Proof::Human { operator: "admin".into(), reason: "seen".into() };
    fence.stage = Stage::Proven { at: token.0, proof };
    site.put([Record::Fence(fence)]);
    assert!(why(&mut site).contains("the guest may still run there. Do not remove the lock"), "{}", why(&mut site));
}
