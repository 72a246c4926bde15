//! Samples of every record.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    Actor, AgentFacts, Assignment, Availability, CastVote, Certificates, Cluster, ClusterId, ClusterTime, Controller,
    ControllerId, Death, EventRecord, Fence, Finding, Host, HostState, Instance, InstanceState, JoinToken, Label,
    LogIndex, Maintenance, Millis, Notification, Permit, Proof, Rearm, Record, Recovery, RecoveryStage, Rejected,
    Reply, Role, Segment, Settled, Stage, StoredReply, Token, Version, WallMillis,
};

use super::changes::{first_verdicts, label, members, notices, parkings, segment};
use super::rejections::{rejections, replies};
use super::{
    BOOT, CONTROLLER, INSTANCE, MACHINE, OTHER_BOOT, OTHER_INSTANCE, REQUEST, TOKEN, enrolment, evacuations, events,
    evidences, host, join_token_id, named, names, other_host, refusals, settings,
};

names!(Record, RECORD_NAMES, record_name, {
    Cluster => "cluster",
    Controller => "controller",
    JoinToken => "join_token",
    Segment => "segment",
    Host => "host",
    Instance => "instance",
    Fence => "fence",
    Request => "request",
    Event => "event",
    Certificates => "certificates",
    Authority => "authority",
    Location => "location",
    ApiToken => "api_token",
    NotifyTarget => "notify_target",
    Finding => "finding",
    EndedLogins => "ended_logins",
    Incident => "incident",
    DesiredState => "desired_state",
    Definitions => "definitions",
    SegmentDefinitions => "segment_definitions",
    SegmentSwitches => "segment_switches",
    Storm => "storm",
    KeyRotation => "key_rotation",
    StateCopy => "state_copy",
    Rule => "rule",
    Forgotten => "forgotten",
    Notification => "notification",
    Evacuation => "evacuation",
});

pub(crate) fn records() -> Vec<(String, Record)> {
    let mut records = vec![
        Record::Cluster(cluster()),
        Record::Cluster(Cluster {
            armed: false,
            storm: None,
            decided: Vec::new(),
            voters: BTreeSet::new(),
            ..cluster()
        }),
        Record::Controller(Controller { id: CONTROLLER, address: "192.0.2.2:7654".into(), joined_at: LogIndex(17) }),
        Record::JoinToken(join_token()),
        Record::JoinToken(JoinToken { revoked: true, ..join_token() }),
        Record::Segment(segment()),
    ];
    records.extend(hosts().into_iter().map(Record::Host));
    records.extend(instances().into_iter().map(Record::Instance));
    records.extend(stages().into_iter().map(fence).map(Record::Fence));
    records.push(Record::Fence(late_orders_are_awaited()));
    let answers: Vec<Result<Reply, Rejected>> = [
        replies().into_iter().map(|(_, reply)| Ok(reply)).collect::<Vec<_>>(),
        rejections().into_iter().map(|(_, rejected)| Err(rejected)).collect(),
    ]
    .concat();
    let request = |reply| Record::Request(StoredReply { request: REQUEST, at: LogIndex(99), reply });
    records.extend(answers.into_iter().map(request));
    records.extend(events().into_iter().zip(1..).map(|((_, event), sequence)| {
        Record::Event(EventRecord {
            sequence,
            at: LogIndex(4711),
            wall: WallMillis(1_700_000_000_000),
            clock: ClusterTime(90_000),
            by: Actor::Controller(CONTROLLER),
            event,
            instance_name: Default::default(),
        })
    }));
    records.push(Record::Cluster(Cluster { version: Version(2), ..cluster() }));
    let rearm = Rearm(Some(ClusterTime(7_290_000)));
    records.push(Record::Cluster(Cluster { version: Version(2), armed: false, rearm, ..cluster() }));
    records.extend(members().into_iter().zip(0..).map(|(of, place)| {
        Record::Certificates(Certificates {
            of,
            joined: place >= 2,
            refused: (place % 2 == 0).then_some(LogIndex(4710)),
            renewed: (place % 2 == 1).then_some(LogIndex(4711)),
            is_silent: place == 1,
        })
    }));
    records.push(Record::Segment(Segment { label: label(), ..segment() }));
    records.extend(hosts().into_iter().take(1).map(|host| Record::Host(Host { label: label(), ..host })));
    records.extend(notifications().into_iter().map(Record::Notification));
    records.extend(evacuations::records());
    records.extend(super::authorities::records());
    records.extend(super::services::records(&hosts()[0]));
    records.extend(super::restarts::records(&notifications()[0]));
    records.extend(super::tags::records());
    records.extend(super::guests::records(&records));
    records.extend(super::lifecycle::records(&records));
    records.extend(super::integrations::records());
    records.extend(super::devices::records(&records));
    records.extend(super::masakari::records(&records));
    records.extend(super::crashes::records(&records));
    add_version_5(&mut records);
    add_version_6(&mut records);
    add_version_7(&mut records);
    named(records, record_name)
}

fn add_version_7(records: &mut Vec<Record>) {
    records.extend(super::desired::records(records));
    records.extend(super::disks::records(records));
    records.extend(super::switches::records(records));
    records.extend(super::mass_failures::records(records));
    records.extend(super::file_locks::records());
    records.extend(super::unpaired::records());
}

fn add_version_6(records: &mut Vec<Record>) {
    records.extend(super::guest_notes::records(records));
    records.extend(super::guest_notes::restored(records));
    records.push(super::fallbacks::host_with_evidence(records));
    records.extend(super::targets::records(records));
    records.extend(super::incidents::records(records));
    records.extend(super::unfinished::records(records));
    records.extend(super::reactions::records(records));
}

fn add_version_5(records: &mut Vec<Record>) {
    records.extend(super::stores::records(records));
    records.extend(super::wiring::records(records));
    records.extend(super::state_copies::records(records));
    records.extend(super::servers::records(records));
    records.extend(super::placement::records(records));
    records.extend(super::findings::records(records));
    records.extend(super::fallbacks::records(records));
    records.extend(super::logins::records());
    records.extend(super::keys::records());
}

fn notifications() -> Vec<Notification> {
    let notification = |notice, settled| Notification {
        at: LogIndex(4711),
        notice,
        wall: WallMillis(1_700_000_000_000),
        clock: ClusterTime(90_000),
        settled,
        restart: None,
    };
    let settled = |(at, finding)| {
        let fence = (at < 2).then_some(TOKEN);
        Some(Settled { finding, fence, wall: WallMillis(1_700_000_000_003) })
    };
    let [stopped, ..] = notices();
    let settled = findings().into_iter().enumerate().map(settled);
    let settled = settled.map(|settled| notification(stopped.clone(), settled)).collect::<Vec<_>>();
    notices().into_iter().map(|notice| notification(notice, None)).chain(settled).collect()
}

/// Everything that may come of a report.
pub(crate) fn findings() -> [Finding; 9] {
    let all = [
        Finding::Recovered { started: 3 },
        Finding::Parked { parked: 1 },
        Finding::HostLives,
        Finding::Maintenance,
        Finding::NotWatched,
        Finding::EvacuationDisabled,
        Finding::HostStarted,
        Finding::NotActedOn,
        Finding::Expired,
    ];
    for (at, finding) in all.iter().enumerate() {
        let place = match finding {
            Finding::Recovered { .. } => 0,
            Finding::Parked { .. } => 1,
            Finding::HostLives => 2,
            Finding::Maintenance => 3,
            Finding::NotWatched => 4,
            Finding::EvacuationDisabled => 5,
            Finding::HostStarted => 6,
            Finding::NotActedOn => 7,
            Finding::Expired => 8,
            // Among the samples of services, of restarts and of monitors.
            Finding::NovaKnows | Finding::Instance { .. } | Finding::Resolved | Finding::Degraded => 9,
        };
        assert_eq!(place, at);
    }
    all
}

fn cluster() -> Cluster {
    Cluster {
        id: ClusterId(*b"cluster-aaaaaaaa"),
        name: "north".into(),
        armed: true,
        armed_reason: "acceptance test passed".into(),
        storm: Some(LogIndex(4690)),
        decided: vec![ClusterTime(80_000), ClusterTime(81_000)],
        settings: settings(),
        clock: ClusterTime(90_000),
        voters: BTreeSet::from([ControllerId(1), ControllerId(2), ControllerId(300)]),
        last_controller: ControllerId(300),
        applied: LogIndex(4711),
        version: Version::FIRST,
        rearm: Rearm(None),
        disarmed_unarmed: Default::default(),
    }
}

fn join_token() -> JoinToken {
    JoinToken {
        id: join_token_id(),
        secret_hash: *b"sha-256 of a secret, 32 bytes...",
        role: Role::Agent,
        ends: ClusterTime(3_600_000),
        uses_left: 2,
        revoked: false,
    }
}

fn hosts() -> Vec<Host> {
    let votes = first_verdicts().zip(evidences().into_iter().cycle()).zip(1..);
    let votes = votes.map(|((verdict, evidence), id)| {
        (ControllerId(id), CastVote { verdict, at: LogIndex(4000 + id), clock: ClusterTime(0), evidence })
    });
    let full = Host {
        id: host(),
        agent_joined: true,
        enrolment: Some(enrolment()),
        agent: Some(AgentFacts {
            boot: BOOT,
            system_uuid: Some(MACHINE),
            memory_mib: 196_608,
            boot_at: LogIndex(0),
            running: BTreeSet::from([INSTANCE, OTHER_INSTANCE]),
            moving: BTreeSet::new(),
            brought: BTreeSet::new(),
            ran_before: BTreeSet::new(),
            came_before: BTreeSet::new(),
            cannot_refuse: false,
            listed: Millis(0),
            as_of: None,
            list_at: LogIndex(0),
            heard_again_at: LogIndex(0),
            earlier: Vec::new(),
            details: Default::default(),
        }),
        maintenance: Some(Maintenance { reason: "new DIMMs".into(), since: LogIndex(4650) }),
        state: HostState::Up { boot: BOOT },
        votes: BTreeMap::from_iter(votes),
        label: Label::default(),
        service: Availability::default(),
        life: Default::default(),
    };
    let bare = Host {
        agent_joined: false,
        enrolment: None,
        agent: None,
        maintenance: None,
        votes: BTreeMap::new(),
        ..full.clone()
    };
    let states = [
        HostState::New,
        HostState::Up { boot: BOOT },
        HostState::Lost { boot: BOOT, at: LogIndex(4700) },
        HostState::Fencing { token: TOKEN },
        HostState::Fenced { token: TOKEN },
    ];
    for (at, state) in states.iter().enumerate() {
        let place = match state {
            HostState::New => 0,
            HostState::Up { .. } => 1,
            HostState::Lost { .. } => 2,
            HostState::Fencing { .. } => 3,
            HostState::Fenced { .. } => 4,
        };
        assert_eq!(place, at);
    }
    let later = |vote: &CastVote| CastVote { clock: ClusterTime(90_000), ..vote.clone() };
    let rebooted = Host {
        agent: full.agent.clone().map(|facts| AgentFacts {
            listed: Millis(86_400_001),
            earlier: vec![OTHER_BOOT],
            ..facts
        }),
        votes: full.votes.iter().map(|(id, vote)| (*id, later(vote))).collect(),
        ..full.clone()
    };
    let bare = states.into_iter().map(|state| Host { state, ..bare.clone() });
    std::iter::once(full).chain(bare).chain(with_moves(rebooted)).collect()
}

fn with_moves(rebooted: Host) -> [Host; 4] {
    let moved = moved(&rebooted);
    let told = told(&moved);
    let came = came(&told);
    [rebooted, moved, told, came]
}

fn moved(rebooted: &Host) -> Host {
    let agent = rebooted.agent.clone().map(|facts| AgentFacts {
        boot_at: LogIndex(4600),
        moving: BTreeSet::from([INSTANCE]),
        brought: BTreeSet::from([INSTANCE, OTHER_INSTANCE]),
        ran_before: BTreeSet::from([OTHER_INSTANCE]),
        ..facts
    });
    Host { agent, ..rebooted.clone() }
}

fn told(moved: &Host) -> Host {
    let agent = moved.agent.clone().map(|facts| AgentFacts {
        as_of: Some(LogIndex(4650)),
        list_at: LogIndex(4655),
        heard_again_at: LogIndex(4640),
        ..facts
    });
    Host { agent, ..moved.clone() }
}

fn came(told: &Host) -> Host {
    let agent = told.agent.clone().map(|facts| AgentFacts { came_before: BTreeSet::from([INSTANCE]), ..facts });
    Host { agent, ..told.clone() }
}

fn instances() -> Vec<Instance> {
    let instance = |recovery| Instance {
        id: INSTANCE,
        name: "web-0".into(),
        ha_enabled: true,
        priority: 65_535,
        memory_mib: 4096,
        definition: "<domain type='kvm'><name>web</name></domain>".into(),
        owner: host(),
        token: Token(LogIndex(40)),
        state: InstanceState::Running,
        seen_as_of: None,
        left_at: None,
        started_at: None,
        recovery,
        may_have_died: None,
        details: Default::default(),
        tracking: Default::default(),
    };
    let mut stages = vec![
        RecoveryStage::Waiting,
        RecoveryStage::Assigned(Assignment { token: TOKEN, host: other_host(), boot: OTHER_BOOT }),
        RecoveryStage::Parked(parkings()[0]),
        RecoveryStage::Refused { host: other_host(), refusal: refusals()[10] },
    ];
    for (at, stage) in stages.iter().enumerate() {
        let place = match stage {
            RecoveryStage::Waiting => 0,
            RecoveryStage::Assigned(_) => 1,
            RecoveryStage::Parked(_) => 2,
            RecoveryStage::Refused { .. } => 3,
        };
        assert_eq!(place, at);
    }
    stages.extend(parkings().into_iter().skip(1).map(RecoveryStage::Parked));
    let not_before = ClusterTime(95_000);
    let recoveries = stages.into_iter().map(|stage| Some(Recovery { fence: TOKEN, stage, refusals: 2, not_before }));
    let started = Instance { started_at: Some(LogIndex(41)), ..instance(None) };
    let death = |on_its_way| Death { host: other_host(), fence: TOKEN, proven_at: LogIndex(4720), on_its_way };
    let dead = Instance { may_have_died: Some(death(false)), ..instance(None) };
    let migrated = Instance { may_have_died: Some(death(true)), state: InstanceState::Migrated, ..instance(None) };
    let seen = Instance { seen_as_of: Some(LogIndex(41)), left_at: Some(LogIndex(43)), ..instance(None) };
    std::iter::once(None).chain(recoveries).map(instance).chain([started, dead, migrated, seen]).collect()
}

/// Every proof before cluster version 5.
pub(crate) fn proofs() -> Vec<Proof> {
    let all = [
        Proof::PowerOffVerified { level: 1, ordered: true },
        Proof::NewBootId { boot: OTHER_BOOT },
        Proof::Human { operator: "anna".into(), reason: "I pulled both cables".into() },
    ];
    for (at, proof) in all.iter().enumerate() {
        let place = match proof {
            Proof::PowerOffVerified { .. } => 0,
            Proof::NewBootId { .. } => 1,
            Proof::Human { .. } => 2,
            Proof::StorageBlocked { .. } | Proof::LeaseExpired { .. } => unreachable!("its sample is with its feature"),
        };
        assert_eq!(place, at);
    }
    all.into()
}

fn stages() -> Vec<Stage> {
    let mut stages = vec![Stage::Working, Stage::NeedsHuman];
    stages.extend(proofs().into_iter().map(|proof| Stage::Proven { at: LogIndex(4720), proof }));
    for (at, stage) in stages.iter().enumerate() {
        let place = match stage {
            Stage::Working => 0,
            Stage::NeedsHuman => 1,
            Stage::Proven { .. } => at.max(2),
        };
        assert_eq!(place, at);
    }
    stages
}

/// A fence whose permits say for how long.
fn late_orders_are_awaited() -> Fence {
    let mut fence = fence(Stage::Working);
    fence.permits.iter_mut().for_each(|permit| permit.late_delivery = Millis(30_000));
    fence
}

fn fence(stage: Stage) -> Fence {
    let permit = |at, ended| Permit {
        at: LogIndex(at),
        executor: CONTROLLER,
        level: 1,
        ends: ClusterTime(110_000),
        late_delivery: Millis::ZERO,
        ended,
        read_only: Default::default(),
    };
    Fence {
        token: TOKEN,
        host: host(),
        boot: match stage {
            Stage::NeedsHuman => None,
            Stage::Working | Stage::Proven { .. } => Some(BOOT),
        },
        lost_at: LogIndex(4700),
        decided: ClusterTime(89_000),
        level: 1,
        attempt: 4,
        failed: 2,
        refused: BTreeSet::from([0, 255]),
        not_before: ClusterTime(95_000),
        executor: match stage {
            Stage::NeedsHuman => Some(CONTROLLER),
            Stage::Working | Stage::Proven { .. } => None,
        },
        permits: vec![permit(4712, true), permit(4715, false)],
        stage,
        started: 3,
        control: Default::default(),
        devices: Default::default(),
    }
}
