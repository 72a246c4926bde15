//! Samples of every event.

use quorumfence_machine::{
    Actor, CertificatesEnd, ControllerId, Driver, Event, LogIndex, Millis, Settings, Verdict, Version,
};

use super::changes::{destinations, first_verdicts, notices, verdicts};
use super::records::{findings, proofs};
use super::{
    BOOT, CONTROLLER, INSTANCE, OTHER_BOOT, TOKEN, evacuations, host, join_token_id, named, names, other_host,
    outcomes, refusals, segment_id,
};

names!(Event, EVENT_NAMES, event_name, {
    InstanceChanged => "instance_changed",
    PlacementChanged => "placement_changed",
    HostChanged => "host_changed",
    PolicyChanged => "policy_changed",
    IntegrationChanged => "integration_changed",
    FindingChanged => "finding_changed",
    KeyRotated => "key_rotated",
    ClusterCreated => "cluster_created",
    ClusterUpgraded => "cluster_upgraded",
    ControllerRetired => "controller_retired",
    SettingsChanged => "settings_changed",
    Armed => "armed",
    Disarmed => "disarmed",
    RearmPlanned => "rearm_planned",
    Rearmed => "rearmed",
    ReasonGiven => "reason_given",
    JoinTokenCreated => "join_token_created",
    JoinTokenRevoked => "join_token_revoked",
    ControllerJoined => "controller_joined",
    VotersChanged => "voters_changed",
    AgentJoined => "agent_joined",
    PersonJoined => "person_joined",
    CertificatesEnded => "certificates_ended",
    AuthorityChanged => "authority_changed",
    SegmentCreated => "segment_created",
    HostEnrolled => "host_enrolled",
    MaintenanceStarted => "maintenance_started",
    MaintenanceEnded => "maintenance_ended",
    HostBooted => "host_booted",
    HostAdmitted => "host_admitted",
    VoteCast => "vote_cast",
    HostLost => "host_lost",
    HostRegained => "host_regained",
    HostRebooted => "host_rebooted",
    FenceDecided => "fence_decided",
    PermitGranted => "permit_granted",
    FenceAttemptFailed => "fence_attempt_failed",
    FenceNeedsHuman => "fence_needs_human",
    HostFenced => "host_fenced",
    StormBrakeClosed => "storm_brake_closed",
    InstanceRegistered => "instance_registered",
    InstanceMoved => "instance_moved",
    InstanceStray => "instance_stray",
    RecoveryPlanned => "recovery_planned",
    StartRefused => "start_refused",
    InstanceStarted => "instance_started",
    RecoveryFinished => "recovery_finished",
    SegmentChanged => "segment_changed",
    SegmentDeleted => "segment_deleted",
    RecoveryChanged => "recovery_changed",
    ServiceChanged => "service_changed",
    HostReleased => "host_released",
    HostReported => "host_reported",
    NotificationSettled => "notification_settled",
    EvacuationPlanned => "evacuation_planned",
    EvacuationBegun => "evacuation_begun",
    InstanceEvacuated => "instance_evacuated",
    InstanceStays => "instance_stays",
    EvacuationUnknown => "evacuation_unknown",
});

pub(crate) fn events() -> Vec<(String, Event)> {
    let mut events = administration();
    events.extend(hosts());
    events.extend(fences());
    events.extend(instances());
    events.push(Event::SettingsChanged { settings: Some(Box::new(Settings::fast())) });
    events.push(Event::JoinTokenRevoked { id: join_token_id() });
    events.push(Event::ClusterUpgraded { version: Version(2) });
    events.push(Event::ControllerRetired { controller: CONTROLLER });
    events.push(Event::PersonJoined { person: Actor::Reader("wall-screen".into()) });
    let ends = [CertificatesEnd::Refused, CertificatesEnd::Renewed];
    events.extend(ends.map(|end| Event::CertificatesEnded { of: Actor::Agent(host()), end }));
    events.extend(verdicts().into_iter().skip(first_verdicts().count()).map(cast));
    events.extend(
        [true, false].map(|enabled| Event::SegmentChanged { segment: segment_id(), evacuation_enabled: enabled }),
    );
    events.push(Event::SegmentDeleted { segment: segment_id() });
    events.push(Event::HostReleased { host: host() });
    events.extend(notices().map(|notice| Event::HostReported { host: notice.host, kind: notice.kind }));
    let settled = |finding| Event::NotificationSettled { host: host(), notification: LogIndex(4711), finding };
    events.extend(findings().map(settled));
    events.extend(evacuations::events());
    events.push(Event::ReasonGiven { wish: "delete segment rack-3".into(), reason: "it was sold".into() });
    events.extend(super::authorities::events());
    events.extend(super::services::events());
    events.extend([Event::RearmPlanned { after: Millis(7_200_000) }, Event::Rearmed]);
    events.extend(super::tags::events());
    events.extend(super::guests::events());
    events.extend(super::lifecycle::events());
    events.extend(super::integrations::events());
    events.extend(super::devices::events());
    events.extend(super::crashes::events());
    events.extend(super::stores::events());
    events.extend(super::wiring::events());
    events.extend(super::findings::events());
    events.extend(super::fallbacks::events());
    events.extend(super::keys::events());
    named(events, event_name)
}

fn administration() -> Vec<Event> {
    vec![
        Event::ClusterCreated { name: "north".into() },
        Event::SettingsChanged { settings: None },
        Event::Armed { reason: "acceptance test passed".into() },
        Event::Disarmed { reason: "switch is replaced".into() },
        Event::JoinTokenCreated { id: join_token_id() },
        Event::ControllerJoined { controller: CONTROLLER },
        Event::VotersChanged { voters: vec![ControllerId(1), ControllerId(2), ControllerId(300)] },
        Event::AgentJoined { host: host() },
        Event::SegmentCreated { segment: segment_id() },
        Event::HostEnrolled { host: host(), levels: vec![vec![Driver::Ipmi, Driver::Laboratory], Vec::new()] },
        Event::MaintenanceStarted { host: host(), reason: "new DIMMs".into() },
        Event::MaintenanceEnded { host: host() },
    ]
}

fn cast(verdict: Verdict) -> Event {
    Event::VoteCast { controller: CONTROLLER, host: host(), verdict }
}

fn hosts() -> Vec<Event> {
    let mut events = vec![
        Event::HostBooted { host: host(), boot: BOOT },
        Event::HostAdmitted { host: host(), boot: BOOT },
        Event::HostLost { host: host(), votes: 2, voters: 3 },
        Event::HostRegained { host: host() },
        Event::HostRebooted { host: host(), boot: OTHER_BOOT },
    ];
    events.extend(first_verdicts().map(cast));
    events
}

fn fences() -> Vec<Event> {
    let mut events = vec![
        Event::FenceDecided { host: host(), token: TOKEN },
        Event::PermitGranted { host: host(), token: TOKEN, executor: CONTROLLER, level: 1, attempt: 4 },
        Event::FenceNeedsHuman { host: host(), token: TOKEN },
        Event::StormBrakeClosed { host: host() },
    ];
    let failed = |why| Event::FenceAttemptFailed { host: host(), token: TOKEN, level: 1, why };
    events.extend(outcomes(()).into_iter().map(failed));
    events.extend(proofs().into_iter().map(|proof| Event::HostFenced { host: host(), token: TOKEN, proof }));
    events
}

fn instances() -> Vec<Event> {
    let mut events = vec![
        Event::InstanceRegistered { instance: INSTANCE, name: "web-0".into(), host: host() },
        Event::InstanceMoved { instance: INSTANCE, from: host(), to: other_host() },
        Event::InstanceStray { instance: INSTANCE, host: host(), owner: other_host() },
        Event::InstanceStarted { instance: INSTANCE, host: other_host(), token: TOKEN },
        Event::RecoveryFinished { host: host(), token: TOKEN, started: 5, parked: 1 },
    ];
    let planned = |to| Event::RecoveryPlanned { instance: INSTANCE, from: host(), to, token: TOKEN };
    events.extend(destinations().into_iter().map(planned));
    let refused = |refusal| Event::StartRefused {
        instance: INSTANCE,
        host: other_host(),
        token: TOKEN,
        refusal,
        reason: Default::default(),
    };
    events.extend(refusals().into_iter().map(refused));
    events
}
