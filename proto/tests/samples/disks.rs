//! Samples of leftovers and snapshot records, which cluster version 7 adds.

use quorumfence_machine::definitions::{
    Comparison, DefinitionOptions, DefinitionPatch, DefinitionReport, Departure, HostDefinitions, RecordedDisks,
    SegmentDefinitions, SnapshotRecords,
};
use quorumfence_machine::{
    Added, BootId, Change, Event, EventRecord, GuestEvent, InstanceId, LogIndex, PolicyChange, PolicyEvent, Record,
    Segment, Token,
};

use super::host;

const GUEST: InstanceId = InstanceId([7; 16]);

fn report() -> DefinitionReport {
    let records = SnapshotRecords { has_snapshots: true, names: "snapshot s1".into() };
    DefinitionReport {
        leftovers: [InstanceId([6; 16])].into(),
        records: [(GUEST, records)].into(),
        ..DefinitionReport::default()
    }
}

pub(super) fn changes() -> [Change; 2] {
    let patch = DefinitionPatch { set_aside: Some(true), move_snapshots: Some(false) };
    [
        Change::Definitions { host: host(), boot: BootId([2; 16]), report: report() },
        Change::Policy(PolicyChange::Definitions { segment: Segment::default().id, patch }),
    ]
}

/// `earlier` lends an event its envelope.
pub(super) fn records(earlier: &[Record]) -> [Record; 4] {
    let recorded = RecordedDisks { digest: Some(3), edited_digest: Some(4), paths: ["/srv/db".into()].into() };
    let comparisons = [Comparison::Open, Comparison::Same, Comparison::Differs(RecordedDisks::default())];
    let departures = (1..).zip(comparisons).map(|(number, comparison)| {
        let departure = Departure {
            order: Token(LogIndex(5)),
            recorded: recorded.clone(),
            earlier_paths: [].into(),
            may_be_start: false,
            comparison,
        };
        (InstanceId([number; 16]), departure)
    });
    let options = DefinitionOptions { set_aside: true, move_snapshots: true };
    let segment = SegmentDefinitions { segment: Segment::default().id, options };
    let envelope = earlier.iter().find_map(|record| if let Record::Event(row) = record { Some(row) } else { None });
    let envelope = envelope.expect("there is a sample of an event");
    let what = GuestEvent::RecordsLeftBehind("snapshot s1 on compute01".into());
    let event = Event::InstanceChanged { instance: GUEST, host: host(), what };
    [
        Record::Definitions(HostDefinitions {
            host: host(),
            report: report(),
            departures: departures.collect(),
            second_copies: Added::default(),
            reboot_drain: Added::default(),
            ended_boots: Added::default(),
            unpaired: Added::default(),
        }),
        Record::SegmentDefinitions(segment.clone()),
        Record::Event(EventRecord { event, ..envelope.clone() }),
        Record::Event(EventRecord {
            event: Event::PolicyChanged(PolicyEvent::Definitions(segment)),
            ..envelope.clone()
        }),
    ]
}
