//! Samples of records, of the targets' answers, and of what else cluster version 6 adds for starts.

use std::sync::Arc;

use quorumfence_machine::{
    Added, CanStart, Change, Correction, GuestAction, GuestDetails, GuestFile, HostDetails, HostStep, InstanceId,
    PolicyChange, Record, RecordFacts, RecordOrigin, RecoveryDrillPhase, Segment, SegmentPatch, StartAnswer,
    StartChecks, StateKind, Tour, TourStep, Uplink,
};

use super::{INSTANCE, host, other_host, segment_id};

pub(super) fn changes() -> Vec<Change> {
    let correction = Correction { definition: "<domain/>".into(), replaces: 7, removed: ["/a.iso".into()].into() };
    let patch =
        SegmentPatch { announce: Added(Some(false)), protect_all: Added(Some(true)), ..SegmentPatch::default() };
    let mut segment = Segment { id: segment_id(), ..Segment::default() };
    segment.policy.announce.is_on = false;
    *segment.policy.protect_all = true;
    vec![
        Change::InstanceRequest { instance: INSTANCE, action: GuestAction::Correct(correction.into()) },
        Change::Host { host: host(), step: HostStep::RecoveryTour { guest: INSTANCE } },
        Change::Policy(PolicyChange::Segment { segment: segment_id(), patch }),
        Change::SegmentCreate { segment },
    ]
}

pub(super) fn records(older: &[Record]) -> [Record; 2] {
    let [Record::Instance(mut guest), _] = super::guest_notes::records(older) else { panic!("a guest comes first") };
    let mut details = GuestDetails::default();
    *details.notes.record = Some(Box::new(RecordFacts {
        origin: RecordOrigin::Running,
        fingerprint: 1,
        persistent_digest: 2,
        metadata_digest: 3,
        pending_edits: "disk vdb".into(),
        dormant_disks: vec![GuestFile {
            kind: StateKind::Disk,
            path: "/a".into(),
            mount: String::new(),
            is_remote: true,
        }],
        uplinks: [("a".into(), Uplink::Absent), ("b".into(), Uplink::Veth), ("c".into(), Uplink::External)].into(),
    }));
    *guest.details = Some(Arc::new(details));
    guest.tracking.refusals.insert(other_host(), "why".into());
    *guest.tracking.tries_every_host = true;

    let Record::Host(mut target) = super::fallbacks::host_with_evidence(older) else { panic!("it is a host") };
    let answers = (1..).zip([CanStart::Yes, CanStart::Unknown("a".into()), CanStart::No("b".into())]);
    let answers = answers.map(|(byte, can_start)| (InstanceId([byte; 16]), StartAnswer { fingerprint: 1, can_start }));
    let checks = StartChecks { answers: answers.collect(), libvirt_run: 4, refused_migrations: [INSTANCE].into() };
    let details =
        HostDetails { start_checks: Added(Some(checks)), watchdog: Added("iTCO_wdt".into()), ..HostDetails::default() };
    *target.agent.as_mut().expect("it has reported").details = Some(Arc::new(details));
    let mut drill = super::findings::drill();
    drill.phase = RecoveryDrillPhase::Touring;
    *drill.tour = Some(Tour { remaining: vec![host()], step: TourStep::Moving, passed: vec![other_host()] });
    *target.life.recovery_drill = Some(drill);
    [Record::Instance(guest), Record::Host(target)]
}
