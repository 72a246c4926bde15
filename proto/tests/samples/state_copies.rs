//! Samples of what cluster version 5 adds about guests.

use std::sync::Arc;

use quorumfence_machine::{
    Actor, Added, Change, ClusterTime, CopySummary, Event, EventRecord, ForgottenGuest, GuestAction, GuestDetails,
    GuestEvent, GuestFile, HostDetails, LogIndex, Migration, PolicyChange, Record, Segment, SegmentPatch, StateCopy,
    StateData, StateKind, StateUpload, TagChange, WallMillis,
};

use super::{BOOT, INSTANCE, host};

fn copy(kind: StateKind) -> StateCopy {
    StateCopy { instance: INSTANCE, kind, digest: [7; 32], data: StateData(b"sealed state".as_slice().into()) }
}

pub(super) fn changes() -> Vec<Change> {
    let upload = StateUpload { boot: BOOT, as_of: LogIndex(4711), copy: copy(StateKind::Tpm) };
    let opt_out = GuestAction::Tag(TagChange { copy_state: Added(Some(false)), ..TagChange::default() });
    let released = GuestAction::Migrate(Box::new(Migration { is_released: Added(true), ..Migration::offline(host()) }));
    let patch = SegmentPatch { recover_after_shutdown: Some(true), ..SegmentPatch::default() };
    let mut segment = Segment::default();
    *segment.policy.recover_after_shutdown = true;
    vec![
        Change::StateCopy { host: host(), upload },
        Change::InstanceRequest { instance: INSTANCE, action: opt_out },
        Change::InstanceRequest { instance: INSTANCE, action: released },
        Change::Policy(PolicyChange::Segment { segment: segment.id.clone(), patch }),
        Change::SegmentCreate { segment },
    ]
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let mut records = super::crashes::records(older);
    let [Record::Instance(guest), Record::Host(host)] = &mut records[..] else { panic!("a guest and a host") };
    let summary = CopySummary { at: LogIndex(4712), stored: WallMillis(1_700_000_000_000) };
    *guest.tracking.state_copies = [(StateKind::Tpm, summary)].into();
    *guest.tracking.died_on_arrival = true;
    *guest.details = Some(Arc::new(GuestDetails {
        copied_state: Added([(StateKind::Tpm, String::new()), (StateKind::Nvram, "why".into())].into()),
        refuses_copies: Added(true),
        disks_digest: Added(Some(7)),
        stall: Added("why".into()),
        exclusive_disks: Added(vec![GuestFile {
            kind: StateKind::Disk,
            path: "/a".into(),
            mount: String::new(),
            is_remote: true,
        }]),
        ..GuestDetails::default()
    }));
    let details = HostDetails { restores_state: Added(true), ..HostDetails::default() };
    *host.agent.as_mut().expect("it has an agent").details = Some(Arc::new(details));
    records.extend([StateKind::Tpm, StateKind::Nvram].map(|kind| Record::StateCopy(copy(kind))));
    records.push(Record::Forgotten(ForgottenGuest { id: INSTANCE, at: LogIndex(4711), was_protected: true }));
    records.push(Record::Event(EventRecord {
        sequence: 1,
        at: LogIndex(4711),
        wall: WallMillis(1_700_000_000_000),
        clock: ClusterTime(90_000),
        by: Actor::Agent(super::host()),
        event: Event::InstanceChanged { instance: INSTANCE, host: super::host(), what: GuestEvent::ProtectionLost },
        instance_name: Added::default(),
    }));
    records
}
