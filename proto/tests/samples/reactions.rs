//! Samples of partial failures and of the reactions to them, which cluster version 6 adds.

use std::sync::Arc;

use quorumfence_machine::{
    Added, BootId, Change, ClusterTime, ControllerId, Event, EventRecord, Evidence, FailureSigns, GuestWait,
    HostDetails, HostEvent, HostStep, InstanceId, LogIndex, Millis, PartialFailure, PartialFailures, PastReaction,
    PolicyChange, Reaction, ReactionEvent, ReactionOptions, ReactionPatch, ReactionStage, ReactionStep, Record,
    Segment, SegmentPatch, Uncertainty, Verdict, Vote,
};

use super::{INSTANCE, host, other_host, segment_id};

pub(super) fn changes() -> Vec<Change> {
    let failures = PartialFailures(PartialFailure::ALL.into());
    let reactions = Added(ReactionPatch { failures: Some(failures.clone()), wait: Some(Millis(60_000)) });
    let patch = SegmentPatch { reactions, ..SegmentPatch::default() };
    let mut segment = Segment { id: segment_id(), ..Segment::default() };
    *segment.policy.reactions = ReactionOptions { failures, wait: Millis(60_000) };
    let vote = Vote { host: host(), verdict: Verdict::CannotTell(Uncertainty::Frozen), evidence: Evidence::default() };
    let mut changes = vec![
        Change::Policy(PolicyChange::Segment { segment: segment_id(), patch }),
        Change::SegmentCreate { segment },
        Change::Votes { controller: ControllerId(1), votes: vec![vote] },
    ];
    let steps =
        [ReactionStep::Update, ReactionStep::Begin([INSTANCE].into()), ReactionStep::Escalate, ReactionStep::Hurry];
    changes.extend(steps.map(|step| Change::Host { host: host(), step: HostStep::Reaction(step) }));
    changes
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let stages = [
        ReactionStage::Waiting,
        ReactionStage::Stopping(ClusterTime(3)),
        ReactionStage::Draining(LogIndex(4)),
        ReactionStage::Fencing(LogIndex(5)),
        ReactionStage::GivenUp("why".into()),
    ];
    let mut records = Vec::from(stages.map(|stage| host_in(older, stage)));
    let Some(Record::Event(row)) = older.iter().find(|record| matches!(record, Record::Event(_))) else {
        panic!("there is an event")
    };
    use ReactionEvent::{Began, Ended, Fences, GaveUp, Hurried, Noticed};
    for what in [Noticed, Hurried, Began, Fences, GaveUp, Ended] {
        let event =
            Event::HostChanged { host: host(), what: HostEvent::Reaction { failure: PartialFailure::Frozen, what } };
        records.push(Record::Event(EventRecord { event, ..row.clone() }));
    }
    records
}

fn host_in(older: &[Record], stage: ReactionStage) -> Record {
    let Record::Host(mut row) = super::fallbacks::host_with_evidence(older) else { panic!("it is a host") };
    let signs = FailureSigns {
        lost_uplinks: ["bridge br0".into()].into(),
        active_guests: [InstanceId([1; 16])].into(),
        still_guests: [InstanceId([2; 16])].into(),
    };
    let details = HostDetails { failure_signs: Added(signs), ..HostDetails::default() };
    *row.agent.as_mut().expect("it has reported").details = Some(Arc::new(details));
    *row.life.reaction = Some(Box::new(Reaction {
        failure: PartialFailure::Storage,
        boot: BootId([7; 16]),
        noticed: ClusterTime(1),
        stage,
        waits: [(INSTANCE, GuestWait { since: ClusterTime(2), targets: [other_host()].into() })].into(),
        chosen: [INSTANCE].into(),
        witnesses: [other_host()].into(),
        is_hurried: true,
        has_retried: true,
    }));
    *row.life.past_reaction = Some(Box::new(PastReaction { at: ClusterTime(6), guests: [INSTANCE].into() }));
    Record::Host(row)
}
