//! Samples of recovery switches and of what agents see of Nova's servers, which cluster version 7 adds.

use quorumfence_machine::definitions::{DefinitionReport, HostDefinitions};
use quorumfence_machine::switches::{RecoverySwitch, SegmentSwitches, SwitchPatch};
use quorumfence_machine::{
    Added, Change, Event, EventRecord, InstanceId, LogIndex, PolicyChange, PolicyEvent, Record, RestartStep, Segment,
};

pub(super) fn changes() -> Vec<Change> {
    let patch = SwitchPatch {
        on: [RecoverySwitch::StayInSegment].into(),
        off: [RecoverySwitch::CheckAllInstances].into(),
        ..SwitchPatch::default()
    };
    let step = RestartStep::MarkWithAttempts("req-1".into(), 5);
    vec![
        Change::Policy(PolicyChange::Switches { segment: Segment::default().id, patch }),
        Change::InstanceRestart { notification: LogIndex(8), after: LogIndex(9), step },
    ]
}

/// `earlier` lends an event its envelope.
pub(super) fn records(earlier: &[Record]) -> Vec<Record> {
    let row = SegmentSwitches {
        // The sample of file locks has the other one.
        on: RecoverySwitch::ALL.iter().copied().filter(|switch| *switch != RecoverySwitch::ReleaseFileLocks).collect(),
        ..SegmentSwitches::none(Segment::default().id)
    };
    let envelope = earlier.iter().find_map(|record| if let Record::Event(row) = record { Some(row) } else { None });
    let envelope = envelope.expect("there is a sample of an event");
    let event = Event::PolicyChanged(PolicyEvent::Switches(row.clone()));
    let servers = |number| Added([InstanceId([number; 16])].into());
    let report = DefinitionReport { stalled_servers: servers(1), stopped_copies: servers(2), ..Default::default() };
    let of_host = HostDefinitions {
        host: super::host(),
        report,
        departures: [].into(),
        second_copies: servers(3),
        reboot_drain: Default::default(),
        ended_boots: Added::default(),
        unpaired: Added::default(),
    };
    vec![
        Record::SegmentSwitches(row),
        Record::Event(EventRecord { event, ..envelope.clone() }),
        Record::Definitions(of_host),
    ]
}
