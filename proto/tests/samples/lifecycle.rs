//! Samples of what cluster version 4 adds about hosts, segments and locations.

use std::collections::BTreeSet;

use quorumfence_machine::{
    Added, Announcement, Change, ClusterTime, Doubt, Event, Evidence, FenceControl, FenceOrder, Hold, HostEvent,
    HostLife, HostStep, Inheritable, LocationPolicy, LogIndex, Millis, Outcome, Platform, PolicyChange, PolicyEvent,
    PolicyField, Power, PowerJob, Reason, Record, Segment, SegmentPatch, SegmentPolicy, StopKind, Uncertainty, Verdict,
    Vote,
};

use super::{BOOT, CONTROLLER, TOKEN, enrolment, host, record_name, segment_id};

pub(super) const HOLDS: [Hold; 10] = [
    Hold::SegmentOff,
    Hold::Cancelled,
    Hold::Heard,
    Hold::Answers,
    Hold::Waiting,
    Hold::PlannedStop,
    Hold::Booting,
    Hold::ProbeFailed,
    Hold::PeersReturning,
    Hold::NotOff,
];
const ANNOUNCEMENT: Announcement = Announcement { boot: BOOT, sent: Millis(77), stop: Some(StopKind::Host) };

fn location() -> LocationPolicy {
    LocationPolicy {
        id: "north".parse().expect("a name"),
        enabled: true,
        failure_threshold: 4,
        evacuation_enabled: false,
    }
}

fn segment() -> Segment {
    let own = [PolicyField::Enabled, PolicyField::FailureThreshold, PolicyField::Evacuation].into();
    let policy = SegmentPolicy {
        enabled: false,
        location: Some(location().id),
        own,
        power_on: true,
        stop_grace: Millis(61_000),
        storage_heartbeat: Default::default(),
        recover_after_shutdown: Added(false),
        announce: Added::default(),
        protect_all: Added(false),
        evacuations: Added::default(),
        reactions: Added::default(),
        planning: Added::default(),
        fencing: Added::default(),
        guest_checks: Added::default(),
    };
    Segment { id: segment_id(), policy: Added(policy), ..Segment::default() }
}

pub(super) fn changes() -> Vec<Change> {
    let steps = [
        HostStep::Fence { reason: "it hangs".into(), boot: Some(BOOT), force: true },
        HostStep::Cancel { reason: "a cable".into() },
        HostStep::PowerOn,
        HostStep::EndQuarantine,
        HostStep::Remove,
        HostStep::Withdraw,
        HostStep::PowerPermit { job: LogIndex(5), executor: CONTROLLER, life: Millis(6) },
        HostStep::PowerResult { permit: LogIndex(7), outcome: Outcome::Observed(()) },
    ];
    let own = Inheritable { enabled: Some(false), failure_threshold: Some(5), evacuation_enabled: Some(true) };
    let patch = SegmentPatch {
        own,
        inherit: [PolicyField::Evacuation].into(),
        location: Some(location().id),
        leave_location: true,
        check_interval: Some(Millis(8)),
        minimum_healthy_percent: Some(0),
        power_on: Some(false),
        stop_grace: Some(Millis(9)),
        storage_heartbeat: None,
        recover_after_shutdown: None,
        announce: Added(None),
        protect_all: Added(None),
        evacuations: Added::default(),
        reactions: Added::default(),
        planning: Added::default(),
        fencing: Added::default(),
        guest_check_interval: None,
        guest_check_threshold: None,
        platform: Some(Platform::Libvirt),
    };
    let policies = [
        PolicyChange::Segment { segment: segment_id(), patch },
        PolicyChange::Segment { segment: segment_id(), patch: SegmentPatch::default() },
        PolicyChange::LocationCreate(location()),
        PolicyChange::Location { location: location().id, patch: own },
        PolicyChange::LocationDelete(location().id),
    ];
    let evidence = Evidence { announcement: Added(Some(Box::new(ANNOUNCEMENT))), ..Evidence::default() };
    let vote = |why| Vote { host: host(), verdict: Verdict::CannotTell(why), evidence: evidence.clone() };
    let votes = [Uncertainty::Waiting, Uncertainty::Stopping, Uncertainty::Booting, Uncertainty::ProbeFailed].map(vote);
    let mut enrolment = enrolment();
    enrolment.set_probes(vec!["192.0.2.1".into(), "192.0.2.2".into()], vec!["tcp://a:1".into(), "tcp://b:2".into()]);
    let mut changes = vec![
        Change::Votes { controller: CONTROLLER, votes: votes.into() },
        Change::HostEnrol { host: host(), enrolment },
    ];
    changes.extend(steps.map(|step| Change::Host { host: host(), step }));
    changes.extend(policies.map(Change::Policy));
    changes
}

pub(super) fn events() -> Vec<Event> {
    let happened = [
        HostEvent::StopAnnounced(StopKind::Agent),
        HostEvent::AgentResumed,
        HostEvent::FenceOrdered { reason: "it hangs".into(), force: true },
        HostEvent::FenceCancelled { reason: "a cable".into() },
        HostEvent::OrderLapsed,
        HostEvent::ReadsOff,
        HostEvent::FenceWithdrawn { token: TOKEN, why: Reason::Host(Hold::Heard) },
        HostEvent::FencedBootHeard,
        HostEvent::PowerRequested(Power::On),
        HostEvent::PowerChanged(Power::Off),
        HostEvent::PowerFailed { power: Power::On, why: Outcome::Unknown(Doubt::Timeout) },
        HostEvent::Quarantined,
        HostEvent::QuarantineEnded,
        HostEvent::Removed,
    ];
    let policies = [
        PolicyEvent::Segment(Box::new(segment())),
        PolicyEvent::Location(location()),
        PolicyEvent::LocationDeleted(location().id),
    ];
    happened
        .into_iter()
        .map(|what| Event::HostChanged { host: host(), what })
        .chain(policies.map(Event::PolicyChanged))
        .collect()
}

/// Returns one of each kind of these records that has new fields, with those fields set.
pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let power = PowerJob {
        at: LogIndex(4),
        opened: ClusterTime(5),
        power: Power::On,
        by_operator: true,
        level: 1,
        failed: 2,
        refused: false,
        phase: Default::default(),
        not_before: ClusterTime(6),
        permit: Some(LogIndex(7)),
    };
    let extended = |mut record: Record| {
        if let Record::Host(row) = &mut record {
            *row.life = HostLife {
                announcement: Some(ANNOUNCEMENT),
                announced: ClusterTime(1),
                order: Some(FenceOrder { at: LogIndex(2), given: ClusterTime(3), force: true, was_up: false }),
                cancelled: true,
                power: Some(power),
                losses: vec![ClusterTime(8), ClusterTime(9)],
                quarantined_until: Some(ClusterTime(10)),
                returned: ClusterTime(11),
                returned_at: LogIndex(12),
                ..HostLife::default()
            };
        } else if let Record::Fence(row) = &mut record {
            *row.control = FenceControl {
                read_only: true,
                proven: ClusterTime(1),
                heard_again: Some(ClusterTime(2)),
                stays_off: false,
            };
            *row.permits.first_mut()?.read_only = true;
        } else {
            return None;
        }
        Some(record)
    };
    let mut kinds = BTreeSet::new();
    let extended = older.iter().cloned().filter_map(extended).filter(|record| kinds.insert(record_name(record)));
    extended.chain([Record::Segment(segment()), Record::Location(location())]).collect()
}
