//! Copies of TPM state and UEFI variables.

use super::*;
use crate::added::Added;
use crate::guest::{STATE_COPY_BYTES_MAX, StateCopy, StateData, StateUpload};
use crate::state::Record;

const TPM: &str = "/var/lib/libvirt/swtpm/a";

/// Returns the details of a guest with a TPM, whose copying fails for this reason.
pub(super) fn with_tpm(failure: &str) -> GuestDetails {
    let file = GuestFile { kind: StateKind::Tpm, path: TPM.into(), mount: String::new(), is_remote: false };
    let copied_state = Added([(StateKind::Tpm, failure.into())].into());
    GuestDetails { files: vec![file], copied_state, ..GuestDetails::default() }
}

/// Returns a site whose first guest has a TPM, and whose second host can restore it.
pub(super) fn site_with_tpm() -> Rig {
    let mut rig = site();
    send(&mut rig, 1, list(1, &[1], InstanceState::Running, &with_tpm("")));
    let mut report = running(2, &[2]);
    *report.details = Some(Arc::new(HostDetails { restores_state: Added(true), ..HostDetails::default() }));
    send(&mut rig, 2, report);
    rig
}

fn reading(rig: &Rig, boot_number: u8, content: u8) -> StateUpload {
    let data = StateData(vec![content].into());
    let copy = StateCopy { instance: instance(1), kind: StateKind::Tpm, digest: [content; 32], data };
    StateUpload { boot: boot(boot_number), as_of: rig.state.cluster().unwrap().applied, copy }
}

pub(super) fn upload(rig: &Rig, number: u8, content: u8) -> Change {
    Change::StateCopy { host: host(number), upload: reading(rig, number, content) }
}

fn why_pinned(rig: &Rig) -> Option<String> {
    pinned(first(rig), &Placement::default()).map(|why| why.to_string())
}

/// Returns the content of each copy that a host is given, and whether a file there takes precedence.
pub(super) fn restores(rig: &Rig, number: u8) -> Vec<(u8, bool)> {
    let record = rig.state.guest_record(&host(number), instance(1)).unwrap();
    record.restores.iter().map(|restore| (restore.copy.data.0[0], restore.only_if_missing)).collect()
}

fn copies(rig: &Rig) -> usize {
    rig.state.records().iter().filter(|record| matches!(record, Record::StateCopy(_))).count()
}

#[test]
fn a_guest_can_leave_its_host_only_while_its_copy_is_current() {
    let mut rig = site_with_tpm();
    let lacks = |why| Some(format!("the cluster has no current copy of its TPM state: {why}"));
    assert_eq!(why_pinned(&rig), lacks("no copy has arrived yet"));
    rig.ok(upload(&rig, 1, 7));
    assert_eq!(why_pinned(&rig), None);
    let on = |number| obstacle(&rig.state, &Segment::default(), first(&rig), rig.state.host(&host(number)).unwrap());
    assert_eq!([on(2).is_none(), on(3).is_none()], [true, false]);
    send(&mut rig, 1, list(1, &[1], InstanceState::Running, &with_tpm("it is too large")));
    assert_eq!(why_pinned(&rig), lacks("it is too large"));
}

#[test]
fn a_copy_is_refused_unless_its_owner_read_it_after_the_last_one() {
    let mut rig = site_with_tpm();
    let delayed = upload(&rig, 1, 6);
    rig.ok(upload(&rig, 1, 7));
    let other_boot = Change::StateCopy { host: host(1), upload: reading(&rig, 11, 8) };
    for wrong in [delayed, upload(&rig, 2, 8), other_boot] {
        assert!(matches!(rig.refused(wrong), Rejected::Conflict(_)));
    }
    let mut large = reading(&rig, 1, 8);
    large.copy.data = StateData(vec![0; 2 * STATE_COPY_BYTES_MAX].into());
    assert!(matches!(rig.refused(Change::StateCopy { host: host(1), upload: large }), Rejected::Invalid(_)));
    let watched = rig.state.custody(&host(1), boot(1), &[]).watched_state;
    assert_eq!(watched, [((instance(1), StateKind::Tpm), Some([7; 32]))].into());
    rig.fence(1);
    assert!(matches!(rig.refused(upload(&rig, 1, 8)), Rejected::Conflict(_)));
}

#[test]
fn only_the_host_that_is_to_start_a_guest_gets_its_copy_and_its_owner_keeps_its_own_file() {
    let mut rig = site_with_tpm();
    rig.ok(upload(&rig, 1, 7));
    assert_eq!(restores(&rig, 1), []);
    rig.ok(request(GuestAction::Start));
    assert_eq!([restores(&rig, 1), restores(&rig, 2)], [vec![(7, true)], vec![]]);
    let token = rig.fence(1);
    let to = Destination::Host { host: host(2), boot: boot(2) };
    rig.ok(Change::RecoveryPlan { token, moves: vec![Move { instance: instance(1), to }] });
    assert_eq!([restores(&rig, 2), restores(&rig, 3)], [vec![(7, false)], vec![]]);
}

#[test]
fn state_on_shared_storage_is_neither_copied_nor_restored() {
    let mut rig = site_with_tpm();
    rig.ok(upload(&rig, 1, 7));
    let shared_storage = Some([TPM.into()].into());
    rig.ok(Change::SegmentPlacement { segment: Segment::default().id, overcommit_percent: None, shared_storage });
    rig.ok(request(GuestAction::Start));
    assert_eq!(restores(&rig, 1), []);
    assert_eq!(rig.state.custody(&host(1), boot(1), &[]).watched_state, [].into());
}

#[test]
fn a_copy_is_deleted_when_its_guest_opts_out_or_is_forgotten() {
    let mut rig = site_with_tpm();
    rig.ok(upload(&rig, 1, 7));
    let opted_out = GuestDetails { copied_state: Added::default(), refuses_copies: Added(true), ..with_tpm("") };
    send(&mut rig, 1, list(1, &[1], InstanceState::Running, &opted_out));
    assert_eq!((copies(&rig), why_pinned(&rig)), (0, Some(format!("not on shared storage: TPM state {TPM}"))));

    send(&mut rig, 1, list(1, &[1], InstanceState::Running, &with_tpm("")));
    rig.ok(upload(&rig, 1, 7));
    rig.fence(1);
    assert_eq!(copies(&rig), 1);
    rig.ok(Change::InstanceForget { instance: instance(1) });
    assert_eq!(copies(&rig), 0);
}
