//! Samples of everything about instances of Nova.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Change, ClusterTime, Ending, Evacuation, EvacuationStage, Evacuee, Event, ForceDownIntent, LogIndex, Millis,
    NovaInstance, NovaState, Outcome, Platform, Record, Route, Segment, Stay,
};

use super::changes::segment;
use super::{INSTANCE, OTHER_INSTANCE, TOKEN, doubts, host, other_host, outcomes, refusals};

/// One instance in each state.
pub(super) fn instances() -> [NovaInstance; 5] {
    let all = [NovaState::Running, NovaState::Stopped, NovaState::Other, NovaState::Moving, NovaState::OptedOut];
    for (at, state) in all.iter().enumerate() {
        let place = match state {
            NovaState::Running => 0,
            NovaState::Stopped => 1,
            NovaState::Other => 2,
            NovaState::Moving => 3,
            NovaState::OptedOut => 4,
            // Among the samples of services.
            NovaState::NotOptedIn | NovaState::Broken | NovaState::Paused | NovaState::Resized | NovaState::Shelved => {
                5
            }
        };
        assert_eq!(place, at);
    }
    all.map(|state| NovaInstance {
        id: if state == NovaState::Running { INSTANCE } else { OTHER_INSTANCE },
        name: "web-0".into(),
        state,
        has_local_disk: state == NovaState::Stopped,
        group: (state == NovaState::Running).then(|| "7a1f6e0c".into()),
        last_migration: if state == NovaState::Other { 0 } else { 41 },
        harmless_to: if state == NovaState::Running { 40 } else { 0 },
        priority: if state == NovaState::Stopped { 500 } else { 900 },
        tags_unread: false,
        restore: None,
    })
}

fn endings() -> [Ending; 7] {
    let all = [
        Ending::On(other_host()),
        Ending::NoHost(42),
        Ending::Failed(43),
        Ending::NeverBegan,
        Ending::Deleted,
        Ending::Unclear,
        Ending::HostIsUp,
    ];
    for (at, ending) in all.iter().enumerate() {
        let place = match ending {
            Ending::On(_) => 0,
            Ending::NoHost(_) => 1,
            Ending::Failed(_) => 2,
            Ending::NeverBegan => 3,
            Ending::Deleted => 4,
            Ending::Unclear => 5,
            Ending::HostIsUp => 6,
            // Among the samples of servers.
            Ending::Stranded(_) => 7,
            // Among the samples of unfinished evacuations.
            Ending::OrderFailed(_) | Ending::CutOff(_) => 8,
        };
        assert_eq!(place, at);
    }
    all
}

/// Every reason for staying.
pub(crate) fn stays() -> [Stay; 13] {
    let all = [
        Stay::LocalDisk,
        Stay::State,
        Stay::Deleted,
        Stay::HostIsBack,
        Stay::NoHost,
        Stay::Failed,
        Stay::Refused(refusals()[1]),
        Stay::Unclear,
        Stay::WouldStart,
        Stay::Released,
        Stay::HostSpeaks,
        Stay::OptedOut,
        Stay::NoAnswer,
    ];
    for (at, stay) in all.iter().enumerate() {
        let place = match stay {
            Stay::LocalDisk => 0,
            Stay::State => 1,
            Stay::Deleted => 2,
            Stay::HostIsBack => 3,
            Stay::NoHost => 4,
            Stay::Failed => 5,
            Stay::Refused(_) => 6,
            Stay::Unclear => 7,
            Stay::WouldStart => 8,
            Stay::Released => 9,
            Stay::HostSpeaks => 10,
            Stay::OptedOut => 11,
            Stay::NoAnswer => 12,
            // Among the samples of services.
            Stay::NotOptedIn | Stay::Broken | Stay::Paused | Stay::Resized | Stay::Shelved | Stay::NoReservedHost => 13,
            // Among the samples of tags.
            Stay::TagsUnread => 14,
            // Among the samples of servers.
            Stay::FailedTooOften => 15,
            // Among the samples of unfinished evacuations.
            Stay::OrderFailed => 16,
        };
        assert_eq!(place, at);
    }
    all
}

pub(super) fn changes() -> Vec<Change> {
    let segments = [Platform::Nova, Platform::NovaSharedDisks];
    let segments = segments.map(|platform| Change::SegmentCreate { segment: Segment { platform, ..segment() } });
    let result = |outcome| Change::EvacuationResult {
        token: TOKEN,
        instance: INSTANCE,
        intent: LogIndex(4730),
        is_settled: matches!(outcome, Outcome::Refused(_)),
        outcome,
    };
    let plans = outcomes(instances().to_vec());
    let plans = plans.into_iter().map(|instances| Change::EvacuationPlan { token: TOKEN, instances, settled: None });
    let intents = [None, Some(INSTANCE)];
    let intents = intents.map(|instance| Change::EvacuationIntent { token: TOKEN, instance, life: Millis(20_000) });
    let endings = endings().into_iter().map(Outcome::Observed);
    let endings = endings.chain([Outcome::Refused(refusals()[0]), Outcome::Unknown(doubts()[0])]);
    let settled = Some(LogIndex(4724));
    let settled = Change::EvacuationPlan { token: TOKEN, instances: Outcome::Observed(Vec::new()), settled };
    segments.into_iter().chain(plans).chain(intents).chain(endings.map(result)).chain([settled]).collect()
}

pub(super) fn events() -> Vec<Event> {
    let mut events = vec![
        Event::EvacuationPlanned { host: host(), token: TOKEN, instances: 3 },
        Event::EvacuationBegun { instance: INSTANCE, host: host(), token: TOKEN },
        Event::InstanceEvacuated { instance: INSTANCE, from: host(), to: other_host(), token: TOKEN },
    ];
    events.push(Event::EvacuationUnknown { host: host(), token: TOKEN });
    events.extend(stays().map(|why| Event::InstanceStays { instance: INSTANCE, host: host(), token: TOKEN, why }));
    events
}

pub(super) fn records() -> Vec<Record> {
    let segments = [Platform::Nova, Platform::NovaSharedDisks];
    let segments = segments.map(|platform| Record::Segment(Segment { platform, ..segment() }));
    let mut stages = vec![
        EvacuationStage::Waiting,
        EvacuationStage::Begun(LogIndex(4730)),
        EvacuationStage::Evacuated(other_host()),
    ];
    stages.extend(stays().map(EvacuationStage::Stays));
    let [running, stopped, ..] = instances();
    let evacuee = |instance: &NovaInstance, stage| Evacuee {
        instance: instance.clone(),
        stage,
        failures: 2,
        not_before: ClusterTime(95_000),
        quiet_from: ClusterTime(96_000),
        told: (instance.state == NovaState::Running).then_some(Stay::NoHost),
        route: Route::default(),
        is_wanted: false,
        target_failures: Default::default(),
    };
    let asked = Evacuation {
        fence: TOKEN,
        host: host(),
        planned_at: None,
        failures: 1,
        trouble: Some(Outcome::Unknown(doubts()[1])),
        not_before: ClusterTime(94_000),
        quiet_from: ClusterTime(93_000),
        teller: ForceDownIntent::default(),
        evacuees: BTreeMap::new(),
    };
    let planned = stages.into_iter().map(|stage| Evacuation {
        planned_at: Some(LogIndex(4725)),
        trouble: None,
        evacuees: BTreeMap::from([
            (running.id, evacuee(&running, stage)),
            (stopped.id, evacuee(&stopped, EvacuationStage::Waiting)),
        ]),
        ..asked.clone()
    });
    let told = Evacuation { teller: ForceDownIntent(Some(LogIndex(4724))), ..asked.clone() };
    let evacuations = planned.chain([asked.clone(), told]).map(Record::Evacuation);
    segments.into_iter().chain(evacuations).collect()
}
