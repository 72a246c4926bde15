//! Samples of what cluster version 5 adds about findings, deliveries and recovery drills.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumfence_machine::protection::{Acceptance, FindingChange, FindingEvent, FindingRecord};
use quorumfence_machine::{
    Actor, Added, Change, ClusterTime, Event, EventRecord, HostDetails, HostEvent, HostStep, IntegrationChange,
    LogIndex, Millis, NotifyTarget, RecipientProgress, Record, RecoveryDrill, RecoveryDrillPhase, TargetKind,
    WallMillis,
};

use super::{INSTANCE, host, other_host};

fn subjects() -> BTreeMap<String, String> {
    [(INSTANCE.to_string(), "db".into())].into()
}

fn recipients() -> BTreeMap<String, RecipientProgress> {
    [("ops@example.org".into(), RecipientProgress { cursor: 4, refused: 2, answer: "550".into(), is_refusing: true })]
        .into()
}

pub(super) fn drill() -> Box<RecoveryDrill> {
    Box::new(RecoveryDrill {
        guest: INSTANCE,
        name: "db".into(),
        date: WallMillis(1_700_000_000_000),
        began: ClusterTime(1),
        phase: RecoveryDrillPhase::Ended,
        since: ClusterTime(2),
        target: Some(other_host()),
        fenced_after: Some(Millis(3)),
        started_after: Some(Millis(4)),
        wrote_after: Some(Millis(5)),
        back_after: Some(Millis(6)),
        tour: Default::default(),
        failure: Some("why".into()),
    })
}

pub(super) fn changes() -> Vec<Change> {
    let code = || "pinned".to_string();
    let findings = [
        FindingChange::Accept { code: code(), subject: "a".into(), reason: "why".into(), lasts: Some(Millis(9)) },
        FindingChange::Reopen { code: code(), subject: "a".into() },
        FindingChange::Began { code: code(), subjects: subjects(), text: "db stays".into() },
        FindingChange::Ended { code: code(), subjects: subjects().into_keys().collect() },
        FindingChange::QuorumRegained { term: 7, lasted: Some(Millis(9)) },
    ];
    let steps = [HostStep::RecoveryDrill { guest: INSTANCE }, HostStep::RecoveryDrillAdvance];
    let progress = IntegrationChange::Progress { target: "pager".parse().expect("a name"), recipients: recipients() };
    let steps = steps.map(|step| Change::Host { host: host(), step });
    findings.map(Change::Finding).into_iter().chain(steps).chain([Change::Integration(progress)]).collect()
}

pub(super) fn events() -> Vec<Event> {
    let code = || "pinned".to_string();
    let findings = [
        FindingEvent::Accepted { code: code(), subject: "a".into(), reason: "why".into(), lasts: Some(Millis(9)) },
        FindingEvent::Reopened { code: code(), subject: "a".into() },
        FindingEvent::Began { code: code(), subjects: subjects(), text: "db stays".into() },
        FindingEvent::Ended { code: code(), subjects: subjects() },
        FindingEvent::QuorumRegained { term: 7, lasted: None },
    ];
    let drilled = Event::HostChanged { host: host(), what: HostEvent::RecoveryDrill(drill()) };
    findings.map(Event::FindingChanged).into_iter().chain([drilled]).collect()
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let Some(Record::Host(mut row)) = super::crashes::records(older).pop() else { panic!("a host") };
    *row.life.recovery_drill = Some(drill());
    *row.agent.as_mut().expect("it has an agent").details =
        Some(Arc::new(HostDetails { writing: Added([INSTANCE].into()), ..HostDetails::default() }));
    let by = Actor::Operator("anna".into());
    let acceptance = Acceptance { by: by.clone(), reason: "why".into(), until: Some(WallMillis(9)) };
    let finding =
        FindingRecord { code: "pinned".into(), accepted: [("a".into(), acceptance)].into(), announced: subjects() };
    let usual = super::integrations::target(TargetKind::Webhook);
    let target = NotifyTarget { recipients: Added(recipients()), heartbeat: Added(Some(Millis(60_000))), ..usual };
    let events = events().into_iter().map(|event| {
        let (at, wall, clock) = (LogIndex(4711), WallMillis(1_700_000_000_000), ClusterTime(90_000));
        Record::Event(EventRecord {
            sequence: 1,
            at,
            wall,
            clock,
            by: by.clone(),
            event,
            instance_name: Added::default(),
        })
    });
    [Record::Host(row), Record::Finding(finding), Record::NotifyTarget(target)].into_iter().chain(events).collect()
}
