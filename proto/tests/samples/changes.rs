//! Samples of every change.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Actor, AgentReport, CertificatesEnd, Change, ClusterId, Destination, InstanceState, Joiner, Label, LogIndex,
    Millis, Move, Notice, NoticeKind, OffSeen, Outcome, Parking, Platform, RecoveryMethod, Role, Rules, Segment,
    Uncertainty, Verdict, Version, Vote, WallMillis,
};

use super::{
    BOOT, CONTROLLER, INSTANCE, MACHINE, OTHER_BOOT, OTHER_INSTANCE, TOKEN, enrolment, evacuations, evidences, host,
    instance_reports, join_token_id, named, names, other_host, outcomes, refusals, segment_id, settings,
};

names!(Change, CHANGE_NAMES, change_name, {
    InstanceRequest => "instance_request",
    InstanceForget => "instance_forget",
    StateCopy => "state_copy",
    SegmentPlacement => "segment_placement",
    Placement => "placement",
    Host => "host",
    Policy => "policy",
    Integration => "integration",
    Finding => "finding",
    Key => "key",
    Reconcile => "reconcile",
    LastHeard => "last_heard",
    Definitions => "definitions",
    ClusterCreate => "cluster_create",
    ClusterUpgrade => "cluster_upgrade",
    ControllerRetire => "controller_retire",
    SettingsSet => "settings_set",
    Arm => "arm",
    Disarm => "disarm",
    DisarmFor => "disarm_for",
    Rearm => "rearm",
    ReasonGive => "reason_give",
    SegmentSwitch => "segment_switch",
    JoinTokenCreate => "join_token_create",
    JoinTokenRevoke => "join_token_revoke",
    CertificatesEnd => "certificates_end",
    Authority => "authority",
    Join => "join",
    SegmentCreate => "segment_create",
    HostEnrol => "host_enrol",
    HostMaintenance => "host_maintenance",
    HostConfirmDead => "host_confirm_dead",
    AgentReport => "agent_report",
    Votes => "votes",
    HostAdmit => "host_admit",
    FenceDecide => "fence_decide",
    PermitGrant => "permit_grant",
    FenceResult => "fence_result",
    FenceNewBoot => "fence_new_boot",
    RecoveryPlan => "recovery_plan",
    RecoveryResult => "recovery_result",
    DeviceCredentials => "device_credentials",
    SegmentSet => "segment_set",
    SegmentRecovery => "segment_recovery",
    HostService => "host_service",
    InstanceRestart => "instance_restart",
    SegmentDelete => "segment_delete",
    HostPlace => "host_place",
    HostRelease => "host_release",
    NotificationCreate => "notification_create",
    NotificationSettle => "notification_settle",
    EvacuationPlan => "evacuation_plan",
    EvacuationIntent => "evacuation_intent",
    EvacuationResult => "evacuation_result",
    EvacuationTags => "evacuation_tags",
});

pub(crate) fn changes() -> Vec<(String, Change)> {
    let mut changes = administration();
    changes.extend(hosts());
    changes.extend(fences());
    changes.push(later_report());
    let moving = Outcome::Observed(InstanceState::Moving);
    changes.push(Change::RecoveryResult {
        instance: INSTANCE,
        token: TOKEN,
        outcome: moving,
        reason: Default::default(),
    });
    let reason = "the rack is dark".into();
    changes.push(Change::HostConfirmDead { host: host(), reason, boot: Some(OTHER_BOOT) });
    let migrated = Outcome::Observed(InstanceState::Migrated);
    changes.push(Change::RecoveryResult {
        instance: INSTANCE,
        token: TOKEN,
        outcome: migrated,
        reason: Default::default(),
    });
    changes.push(Change::JoinTokenRevoke { id: join_token_id() });
    changes.push(Change::ClusterUpgrade { to: Version(2) });
    changes.push(Change::ControllerRetire { controller: CONTROLLER });
    changes.push(Change::ClusterCreate {
        cluster: ClusterId(*b"cluster-bbbbbbbb"),
        name: "south".into(),
        address: "192.0.2.9:7654".into(),
        settings: settings(),
        version: Version(2),
    });
    changes.extend([Some(17), None].map(|suite| Change::DeviceCredentials {
        host: host(),
        address: "192.0.2.7:623".into(),
        user: "fencer".into(),
        sealed_password: b"a sealed password".into(),
        suite,
    }));
    changes.extend(people());
    let ends = [CertificatesEnd::Refused, CertificatesEnd::Renewed].into_iter().cycle();
    changes.extend(members().into_iter().zip(ends).map(|(of, end)| Change::CertificatesEnd { of, end }));
    changes.push(later_votes());
    changes.extend(arrangements());
    changes.extend(notices().into_iter().map(|notice| Change::NotificationCreate { notice }));
    changes.push(Change::NotificationSettle { notification: LogIndex(4711) });
    changes.extend(evacuations::changes());
    changes.push(Change::ReasonGive { wish: "delete segment rack-3".into(), reason: "it was sold".into() });
    changes.push(Change::SegmentSwitch { segment: segment_id(), evacuation_enabled: true });
    changes.extend(super::authorities::changes());
    changes.extend(super::services::changes());
    changes.extend(super::restarts::changes());
    changes.extend([Change::DisarmFor { reason: "new switches".into(), lasts: Millis(7_200_000) }, Change::Rearm]);
    let rules = Some(Rules { ask_images_and_aggregates: true, ..Rules::default() });
    changes.push(Change::SegmentRecovery { segment: segment_id(), method: None, rules });
    changes.extend(super::tags::changes());
    changes.extend(super::guests::changes());
    changes.extend(super::lifecycle::changes());
    changes.extend(super::integrations::changes());
    changes.extend(super::devices::changes());
    changes.extend(super::masakari::changes());
    changes.push(Change::Host { host: host(), step: quorumfence_machine::HostStep::Declare });
    changes.extend(of_version_5());
    changes.extend(super::targets::changes());
    changes.extend(super::incidents::changes());
    changes.extend(super::unfinished::changes());
    changes.extend(super::reactions::changes());
    changes.extend(of_version_7());
    named(changes, change_name)
}

fn of_version_7() -> Vec<Change> {
    let mut changes = Vec::from(super::desired::changes());
    changes.extend(super::disks::changes());
    changes.extend(super::switches::changes());
    changes.extend(super::mass_failures::changes());
    changes.extend(super::file_locks::changes());
    changes
}

fn of_version_5() -> Vec<Change> {
    let mut changes = Vec::new();
    changes.extend(super::stores::changes());
    changes.extend(super::wiring::changes());
    changes.extend(super::state_copies::changes());
    changes.extend(super::servers::changes());
    changes.extend(super::placement::changes());
    changes.extend(super::findings::changes());
    changes.extend(super::fallbacks::changes());
    changes.extend(super::logins::changes());
    changes.extend(super::keys::changes());
    changes.extend(super::monitor_tuning::changes());
    changes
}

fn arrangements() -> Vec<Change> {
    let change = |evacuation_enabled, label| Change::SegmentSet { segment: segment_id(), evacuation_enabled, label };
    vec![
        Change::SegmentCreate { segment: Segment { label: label(), ..segment() } },
        change(None, label()),
        change(Some(false), Label { changed: Some(WallMillis(1_700_000_000_002)), ..label() }),
        change(Some(true), Label::default()),
        Change::SegmentDelete { segment: segment_id() },
        Change::HostPlace { host: host(), segment: segment_id(), label: label(), is_there: true },
        Change::HostRelease { host: host() },
    ]
}

/// What is written on a segment or a host.
pub(crate) fn label() -> Label {
    Label {
        kind: "COMPUTE".into(),
        text: "under the roof: \u{e9}t\u{e9}".into(),
        made: WallMillis(1_700_000_000_001),
        ..Label::default()
    }
}

/// A report of every kind.
pub(crate) fn notices() -> [Notice; 4] {
    let kinds = [NoticeKind::HostStopped, NoticeKind::HostStarted, NoticeKind::Process, NoticeKind::Instance];
    for (at, kind) in kinds.iter().enumerate() {
        let place = match kind {
            NoticeKind::HostStopped => 0,
            NoticeKind::HostStarted => 1,
            NoticeKind::Process => 2,
            NoticeKind::Instance => 3,
        };
        assert_eq!(place, at);
    }
    let details = [("event", "STOPPED"), ("host_status", "NORMAL")];
    let details = details.map(|(name, value)| (name.to_string(), value.to_string()));
    kinds.map(|kind| Notice {
        host: host(),
        kind,
        generated: WallMillis(1_699_999_999_999),
        details: if kind == NoticeKind::Process { BTreeMap::new() } else { details.clone().into() },
    })
}

/// Every kind of member.
pub(crate) fn members() -> [Actor; 4] {
    let all = [
        Actor::Controller(CONTROLLER),
        Actor::Agent(host()),
        Actor::Operator("anna".into()),
        Actor::Reader("wall-screen".into()),
    ];
    for (at, member) in all.iter().enumerate() {
        let place = match member {
            Actor::Controller(_) => 0,
            Actor::Agent(_) => 1,
            Actor::Operator(_) => 2,
            Actor::Reader(_) => 3,
        };
        assert_eq!(place, at);
    }
    all
}

const SECRET_HASH: [u8; 32] = *b"sha-256 of a secret, 32 bytes...";

fn people() -> Vec<Change> {
    let token = |role| Change::JoinTokenCreate {
        id: join_token_id(),
        secret_hash: SECRET_HASH,
        role,
        life: Millis(3_600_000),
        uses: 1,
    };
    let join = |joiner| Change::Join { id: join_token_id(), secret_hash: SECRET_HASH, joiner };
    let name = |name: &str| name.parse().expect("a name");
    vec![
        token(Role::Operator),
        token(Role::ReadOnly),
        join(Joiner::Operator { name: name("anna") }),
        join(Joiner::Reader { name: name("wall-screen") }),
    ]
}

fn administration() -> Vec<Change> {
    let secret_hash = SECRET_HASH;
    let token =
        |role| Change::JoinTokenCreate { id: join_token_id(), secret_hash, role, life: Millis(3_600_000), uses: 3 };
    let join = |joiner| Change::Join { id: join_token_id(), secret_hash, joiner };
    vec![
        Change::ClusterCreate {
            cluster: ClusterId(*b"cluster-aaaaaaaa"),
            name: "north".into(),
            address: "192.0.2.1:7654".into(),
            settings: settings(),
            version: Version::FIRST,
        },
        Change::SettingsSet { settings: settings() },
        Change::Arm { reason: "acceptance test passed".into() },
        Change::Disarm { reason: "switch is replaced: \u{e9}t\u{e9}".into() },
        token(Role::Controller),
        token(Role::Agent),
        join(Joiner::Controller { address: "192.0.2.2:7654".into() }),
        join(Joiner::Agent { host: host() }),
        Change::SegmentCreate { segment: segment() },
    ]
}

pub(crate) fn segment() -> Segment {
    Segment {
        id: segment_id(),
        failure_threshold: 4,
        check_interval: Millis(1501),
        evacuation_enabled: true,
        method: RecoveryMethod::Auto,
        minimum_healthy_percent: 67,
        rules: Rules::default(),
        label: Label::default(),
        platform: Platform::Libvirt,
        placement: Default::default(),
        policy: Default::default(),
    }
}

/// Every verdict of release 0.1.0.
pub(crate) fn verdicts() -> [Verdict; 7] {
    let all = [
        Verdict::Alive { boot: BOOT },
        Verdict::Unreachable,
        Verdict::PoweredOff,
        Verdict::CannotTell(Uncertainty::CutOff),
        Verdict::CannotTell(Uncertainty::AgentSilent),
        Verdict::CannotTell(Uncertainty::NeverSeen),
        Verdict::CannotTell(Uncertainty::RunsThere),
    ];
    for (at, verdict) in all.iter().enumerate() {
        let place = match verdict {
            Verdict::Alive { .. } => 0,
            Verdict::Unreachable => 1,
            Verdict::PoweredOff => 2,
            Verdict::CannotTell(Uncertainty::CutOff) => 3,
            Verdict::CannotTell(Uncertainty::AgentSilent) => 4,
            Verdict::CannotTell(Uncertainty::NeverSeen) => 5,
            Verdict::CannotTell(Uncertainty::RunsThere) => 6,
            Verdict::CannotTell(
                Uncertainty::Waiting
                | Uncertainty::Stopping
                | Uncertainty::Booting
                | Uncertainty::ProbeFailed
                | Uncertainty::Writing
                | Uncertainty::Dumping
                | Uncertainty::Frozen,
            ) => unreachable!("their samples are in lifecycle.rs, crashes.rs and reactions.rs"),
        };
        assert_eq!(place, at);
    }
    all
}

/// Those that the first logs knew: their samples keep their bytes.
pub(crate) fn first_verdicts() -> impl Iterator<Item = Verdict> {
    verdicts().into_iter().take(6)
}

/// A vote with the verdicts that came later.
fn later_votes() -> Change {
    let vote = |verdict| Vote { host: host(), verdict, evidence: quorumfence_machine::Evidence::default() };
    Change::Votes { controller: CONTROLLER, votes: verdicts().into_iter().skip(6).map(vote).collect() }
}

fn hosts() -> Vec<Change> {
    let report = |system_uuid, instances| Change::AgentReport {
        host: host(),
        report: AgentReport {
            boot: BOOT,
            system_uuid,
            memory_mib: 196_608,
            instances,
            cannot_refuse: false,
            listed: Millis(0),
            as_of: None,
            details: Default::default(),
        },
    };
    let numbered = first_verdicts().zip(evidences().into_iter().cycle());
    let votes = numbered.map(|(verdict, evidence)| Vote { host: host(), verdict, evidence }).collect();
    vec![
        Change::HostEnrol { host: host(), enrolment: enrolment() },
        Change::HostEnrol {
            host: host(),
            enrolment: quorumfence_machine::Enrolment { ping: None, health: None, levels: Vec::new(), ..enrolment() },
        },
        Change::HostMaintenance { host: host(), reason: Some("new DIMMs".into()) },
        Change::HostMaintenance { host: host(), reason: None },
        Change::HostConfirmDead { host: host(), reason: "I pulled both cables".into(), boot: None },
        report(Some(MACHINE), instance_reports()),
        report(None, Vec::new()),
        Change::Votes { controller: CONTROLLER, votes },
        Change::HostAdmit { host: host(), boot: BOOT },
    ]
}

/// A report with the fields that the first ones did not have; behind the first samples, so that they keep their places.
fn later_report() -> Change {
    let report = AgentReport {
        boot: BOOT,
        system_uuid: None,
        memory_mib: 196_608,
        instances: Vec::new(),
        cannot_refuse: true,
        listed: Millis(86_400_001),
        as_of: Some(LogIndex(4713)),
        details: Default::default(),
    };
    Change::AgentReport { host: host(), report }
}

/// Every destination.
pub(crate) fn destinations() -> Vec<Destination> {
    let mut destinations = vec![Destination::Host { host: other_host(), boot: OTHER_BOOT }];
    destinations.extend(parkings().into_iter().map(Destination::Parked));
    destinations
}

/// Every reason for parking before cluster version 4.
pub(crate) fn parkings() -> Vec<Parking> {
    let all = [Parking::NoHost, Parking::NoRoom, Parking::Refused(refusals()[0]), Parking::EvacuationDisabled];
    for (at, parking) in all.iter().enumerate() {
        let place = match parking {
            Parking::NoHost => 0,
            Parking::NoRoom => 1,
            Parking::Refused(_) => 2,
            Parking::EvacuationDisabled => 3,
            Parking::NoEligibleHost | Parking::MayStillWrite => unreachable!("its sample is with its feature"),
        };
        assert_eq!(place, at);
    }
    all.into()
}

fn fences() -> Vec<Change> {
    let moves = destinations().into_iter().enumerate();
    let moves = moves.map(|(at, to)| Move { instance: if at == 0 { INSTANCE } else { OTHER_INSTANCE }, to });
    let result =
        |outcome| Change::RecoveryResult { instance: INSTANCE, token: TOKEN, outcome, reason: Default::default() };
    let mut fences = vec![
        Change::FenceDecide { host: host(), lost_at: LogIndex(4700) },
        Change::PermitGrant { token: TOKEN, executor: CONTROLLER, level: 1, life: Millis(20_000) },
        Change::FenceResult {
            token: TOKEN,
            permit: LogIndex(4712),
            outcomes: outcomes(OffSeen { reads: 2, sessions: 3, ordered: true }),
        },
        Change::FenceNewBoot { token: TOKEN, boot: OTHER_BOOT },
        Change::RecoveryPlan { token: TOKEN, moves: moves.collect() },
    ];
    let states = [InstanceState::Running, InstanceState::Stopped, InstanceState::Crashed];
    fences.extend(states.into_iter().flat_map(outcomes).map(result));
    fences
}
