//! Samples of recovery methods, rules, reserved hosts and compute services.

use quorumfence_machine::{
    Availability, Change, ClusterTime, Errand, Evacuation, Evacuee, Event, Finding, ForceDownIntent, Host, LogIndex,
    Millis, NovaInstance, NovaState, Outcome, Platform, Record, RecoveryMethod, Reserve, Route, Rules, Segment,
    ServiceChange, ServiceState, ServiceStep, Stay,
};

use super::changes::segment;
use super::evacuations::instances;
use super::{INSTANCE, TOKEN, doubts, host, other_host, refusals, segment_id};

const STATES: [ServiceState; 6] = [
    ServiceState::Enabled,
    ServiceState::Disabled,
    ServiceState::DisabledByOthers,
    ServiceState::NotRestarted,
    ServiceState::Silent,
    ServiceState::ForcedDown,
];

/// Each differs from the usual ones in one rule.
fn rules() -> [Rules; 6] {
    [
        Rules { evacuate_all_instances: false, ..Rules::default() },
        Rules { metadata_key: "keep".into(), ..Rules::default() },
        Rules { ignore_instances_in_error_state: false, ..Rules::default() },
        Rules { add_reserved_host_to_aggregate: true, ..Rules::default() },
        Rules { return_hosts: true, ..Rules::default() },
        Rules { disable_stopped_compute: true, ..Rules::default() },
    ]
}

fn reserves() -> [Reserve; 3] {
    [Reserve::No, Reserve::Reserved, Reserve::StandsIn(other_host())]
}

pub(super) fn changes() -> Vec<Change> {
    let recovery = |method, rules| Change::SegmentRecovery { segment: segment_id(), method, rules };
    let mut changes = Vec::from(RecoveryMethod::ALL.map(|method| recovery(Some(method), None)));
    changes.extend(rules().map(|rules| recovery(None, Some(rules))));
    let intent = ServiceStep::Intent { errand: LogIndex(4740), life: Millis(20_000) };
    let mut steps = vec![ServiceStep::Reserve, ServiceStep::Unreserve, ServiceStep::Replace, intent];
    let outcomes = [Outcome::Observed(STATES[0]), Outcome::Refused(refusals()[0]), Outcome::Unknown(doubts()[0])];
    steps.extend(outcomes.map(|outcome| ServiceStep::Result { intent: LogIndex(4741), outcome }));
    changes.extend(steps.into_iter().map(|step| Change::HostService { host: host(), step }));
    let states = [NovaState::NotOptedIn, NovaState::Broken, NovaState::Paused, NovaState::Resized, NovaState::Shelved];
    let listed = states.map(|state| NovaInstance { state, ..instances()[0].clone() });
    changes.push(Change::EvacuationPlan { token: TOKEN, instances: Outcome::Observed(listed.into()), settled: None });
    changes
}

pub(super) fn events() -> Vec<Event> {
    let [rules, ..] = rules();
    let mut events = vec![
        Event::RecoveryChanged { segment: segment_id(), method: RecoveryMethod::RhPriority, rules },
        Event::NotificationSettled { host: host(), notification: LogIndex(4711), finding: Finding::NovaKnows },
    ];
    let mut news = vec![ServiceChange::Returns, ServiceChange::StaysDown];
    news.extend(reserves().map(ServiceChange::Reserve));
    news.extend(STATES.map(ServiceChange::Told));
    events.extend(news.into_iter().map(|news| Event::ServiceChanged { host: host(), news }));
    let stays = [Stay::NotOptedIn, Stay::Broken, Stay::Paused, Stay::Resized, Stay::Shelved, Stay::NoReservedHost];
    events.extend(stays.map(|why| Event::InstanceStays { instance: INSTANCE, host: host(), token: TOKEN, why }));
    events
}

pub(super) fn records(plain: &Host) -> Vec<Record> {
    let ([rules, ..], [_, _, reserve]) = (rules(), reserves());
    let errand = Errand {
        since: LogIndex(4740),
        intent: Some(LogIndex(4741)),
        failures: 2,
        trouble: Some(Outcome::Observed(ServiceState::Silent)),
        not_before: ClusterTime(97_000),
    };
    let service = Availability {
        reserve,
        is_stopped: false,
        returns: true,
        errand: Some(errand),
        quiet_from: ClusterTime(98_000),
        caller: Some(LogIndex(4742)),
        downtime: Default::default(),
        servers: Default::default(),
    };
    let route = Route { to: Some(other_host()), tried: [None, Some(host())].into() };
    let evacuation = Evacuation {
        fence: TOKEN,
        host: host(),
        planned_at: Some(LogIndex(4725)),
        failures: 0,
        trouble: None,
        not_before: ClusterTime(0),
        quiet_from: ClusterTime(0),
        teller: ForceDownIntent::default(),
        evacuees: [(INSTANCE, Evacuee { route, ..Evacuee::of(&instances()[0], Platform::Nova) })].into(),
    };
    vec![
        Record::Segment(Segment { method: RecoveryMethod::ReservedHost, platform: Platform::Nova, rules, ..segment() }),
        Record::Host(Host { service, ..plain.clone() }),
        Record::Host(Host { service: Availability { is_stopped: true, ..Availability::default() }, ..plain.clone() }),
        Record::Evacuation(evacuation),
    ]
}
