//! Samples of failure domains, mass failures and migrations before a reboot, which cluster version 7 adds.

use quorumfence_machine::definitions::{DefinitionReport, HostDefinitions};
use quorumfence_machine::mass_failure::{LostDomain, MassFailure, StormRecord};
use quorumfence_machine::switches::{SegmentSwitches, SwitchPatch};
use quorumfence_machine::{
    Added, Change, ClusterTime, Event, EventRecord, FallbackStep, HostEvent, HostLabel, HostStep, LogIndex, Millis,
    PolicyChange, Record, Segment, Token,
};

use super::{BOOT, host};

fn rack() -> HostLabel {
    "rack=a".parse().expect("a label")
}

fn failures() -> [MassFailure; 3] {
    [MassFailure::Silence { hosts: 10 }, MassFailure::Domain(rack()), MassFailure::SecondDomain(rack())]
}

fn patch(domain: &str, time: u64) -> SwitchPatch {
    let failure_domain = Some(domain.parse().expect("a key"));
    SwitchPatch { failure_domain, migrate_at_reboot: Some(Millis(time)), ..SwitchPatch::default() }
}

fn rebooting() -> DefinitionReport {
    DefinitionReport { is_rebooting: Added(true), ..DefinitionReport::default() }
}

pub(super) fn changes() -> Vec<Change> {
    let steps = failures().map(|failure| HostStep::FailedWithOthers { lost_at: LogIndex(7), failure });
    let mut changes = Vec::from(steps.map(|step| Change::Host { host: host(), step }));
    for patch in [patch("rack", 300_000), patch("off", 0)] {
        changes.push(Change::Policy(PolicyChange::Switches { segment: Segment::default().id, patch }));
    }
    changes.push(Change::Definitions { host: host(), boot: BOOT, report: rebooting() });
    let step = HostStep::Fallback(FallbackStep::AbandonDrill { began: LogIndex(7) });
    changes.push(Change::Host { host: host(), step });
    changes
}

/// `earlier` lends an event its envelope.
pub(super) fn records(earlier: &[Record]) -> Vec<Record> {
    let domain = LostDomain {
        label: rack(),
        silent_since: ClusterTime(2),
        counted: ClusterTime(3),
        waiting: [(host(), LogIndex(4))].into(),
        fences: [Token(LogIndex(5))].into(),
    };
    let mut records = vec![
        Record::Storm(StormRecord { reset: Some(ClusterTime(1)), domain: Some(domain) }),
        Record::SegmentSwitches(SegmentSwitches::none(Segment::default().id).patched(&patch("rack", 300_000))),
        Record::Definitions(HostDefinitions {
            host: host(),
            report: rebooting(),
            departures: [].into(),
            second_copies: Added::default(),
            reboot_drain: Added(Some(LogIndex(6))),
            ended_boots: Added::default(),
            unpaired: Added::default(),
        }),
    ];
    let envelope = earlier.iter().find_map(|record| if let Record::Event(row) = record { Some(row) } else { None });
    let envelope = envelope.expect("there is a sample of an event");
    for failure in failures() {
        let event = Event::HostChanged { host: host(), what: HostEvent::FailedWithOthers(failure) };
        records.push(Record::Event(EventRecord { event, ..envelope.clone() }));
    }
    records
}
