//! Samples of what cluster version 6 adds for evacuations that Nova does not finish by itself.

use quorumfence_machine::{
    Added, Change, CutOffMove, Ending, EvacuationLimits, EvacuationLimitsPatch, Event, EventRecord, LogIndex, Millis,
    NovaInstance, NovaState, Outcome, PolicyChange, Record, Segment, SegmentPatch, ServiceStep, Stay, UnlikeHosts,
};

use super::{INSTANCE, TOKEN, host, other_host, segment_id};

fn unlike() -> UnlikeHosts {
    UnlikeHosts { other_zone: [other_host()].into(), other_aggregates: [host()].into() }
}

fn result(ending: Ending) -> Change {
    let outcome = Outcome::Observed(ending);
    Change::EvacuationResult { token: TOKEN, instance: INSTANCE, intent: LogIndex(4711), outcome, is_settled: true }
}

pub(super) fn changes() -> Vec<Change> {
    let instance = NovaInstance {
        id: INSTANCE,
        name: "db".into(),
        state: NovaState::Running,
        has_local_disk: false,
        group: None,
        last_migration: 0,
        harmless_to: 0,
        priority: 500,
        tags_unread: false,
        restore: None,
    };
    let evacuations = Added(EvacuationLimitsPatch { at_once: Some(20), timeout: Some(Millis(600_000)) });
    let patch = SegmentPatch { evacuations, ..SegmentPatch::default() };
    let mut segment = Segment { id: segment_id(), ..Segment::default() };
    *segment.policy.evacuations = EvacuationLimits { at_once: 20, timeout: Millis(600_000) };
    vec![
        result(Ending::OrderFailed(42)),
        result(Ending::CutOff(CutOffMove { instance, other_host: other_host() }.into())),
        Change::HostService { host: host(), step: ServiceStep::Compared(unlike()) },
        Change::Policy(PolicyChange::Segment { segment: segment_id(), patch }),
        Change::SegmentCreate { segment },
    ]
}

/// Returns the first older record of each kind that has room for something new, with that added.
pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let kinds: [fn(Record) -> Option<Record>; 2] = [with_unlike_hosts, with_failed_order];
    kinds.map(|extend| older.iter().cloned().find_map(extend).expect("there is such a record")).into()
}

fn with_unlike_hosts(record: Record) -> Option<Record> {
    let Record::Host(mut row) = record else { return None };
    *row.service.servers.unlike = unlike();
    Some(Record::Host(row))
}

fn with_failed_order(record: Record) -> Option<Record> {
    let Record::Event(row) = record else { return None };
    let event = Event::InstanceStays { instance: INSTANCE, host: host(), token: TOKEN, why: Stay::OrderFailed };
    Some(Record::Event(EventRecord { event, ..row }))
}
