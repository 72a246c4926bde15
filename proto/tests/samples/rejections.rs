//! Samples of every answer: replies, rejections and reasons.

use quorumfence_machine::{LogIndex, Outcome, Reason, Rejected, Reply, ServiceState, Version};

use super::changes::parkings;
use super::evacuations::stays;
use super::records::proofs;
use super::{CONTROLLER, INSTANCE, TOKEN, host, join_token_id, named, names, outcomes, segment_id, without_sample};

names!(Rejected, REJECTED_NAMES, rejected_name, {
    ClusterExists => "cluster_exists",
    NoCluster => "no_cluster",
    UnknownHost => "unknown_host",
    UnknownSegment => "unknown_segment",
    SegmentExists => "segment_exists",
    Invalid => "invalid",
    JoinToken => "join_token",
    JoinTokenExists => "join_token_exists",
    UnknownJoinToken => "unknown_join_token",
    NeedsVersion => "needs_version",
    HostTaken => "host_taken",
    DeviceTaken => "device_taken",
    WrongMachine => "wrong_machine",
    HostLives => "host_lives",
    NotAVoter => "not_a_voter",
    NoParent => "no_parent",
    Held => "held",
    WrongBoot => "wrong_boot",
    NoAssignment => "no_assignment",
    Conflict => "conflict",
});

names!(Reason, REASON_NAMES, reason_name, {
    Disarmed => "disarmed",
    Maintenance => "maintenance",
    NotEnrolled => "not_enrolled",
    NoFencingLevel => "no_fencing_level",
    FencesInFlight => "fences_in_flight",
    StormBrake => "storm_brake",
    MinimumHealthy => "minimum_healthy",
    WaitsForNewBoot => "waits_for_new_boot",
    WaitsForPermits => "waits_for_permits",
    WaitsForInstances => "waits_for_instances",
    WaitsForHeartbeats => "waits_for_heartbeats",
    NeedsHuman => "needs_human",
    ProofNotEnough => "proof_not_enough",
    Parked => "parked",
    WaitsForCopies => "waits_for_copies",
    NobodyCanTell => "nobody_can_tell",
    BreaksQuorum => "breaks_quorum",
    WaitsForNova => "waits_for_nova",
    InstancesStay => "instances_stay",
    InstancesMove => "instances_move",
    WaitsForService => "waits_for_service",
    Host => "host",
});

names!(Reply, REPLY_NAMES, reply_name, {
    Done => "done",
    Controller => "controller",
    Fence => "fence",
    Permit => "permit",
    ReadPermit => "read_permit",
});

pub(crate) fn replies() -> Vec<(String, Reply)> {
    let all = vec![
        Reply::Done,
        Reply::Controller(CONTROLLER),
        Reply::Fence(TOKEN),
        Reply::Permit(LogIndex(4712)),
        Reply::ReadPermit(LogIndex(4713)),
    ];
    let replies = named(all, reply_name);
    assert_eq!(without_sample(REPLY_NAMES, &replies), Vec::<String>::new());
    replies
}

/// Reasons that stand before the last rejections: what came later stands behind them.
const FIRST_REASONS: usize = 22;

pub(crate) fn rejections() -> Vec<(String, Rejected)> {
    let device = || "192.0.2.7:623".to_string();
    let mut rejections = vec![
        Rejected::ClusterExists,
        Rejected::NoCluster,
        Rejected::UnknownHost(host()),
        Rejected::UnknownSegment(segment_id()),
        Rejected::SegmentExists(segment_id()),
        Rejected::Invalid("suspect_after is not above heartbeat_interval".into()),
        Rejected::JoinToken(join_token_id()),
        Rejected::JoinTokenExists(join_token_id()),
        Rejected::HostTaken(host()),
        Rejected::DeviceTaken { address: device(), host: host() },
        Rejected::WrongMachine { address: device(), host: host() },
        Rejected::HostLives(host()),
        Rejected::NotAVoter(CONTROLLER),
        Rejected::NoParent(LogIndex(4700)),
        Rejected::WrongBoot(host()),
        Rejected::NoAssignment(INSTANCE),
    ];
    let mut held = reasons().into_iter().map(|(_, reason)| Rejected::Held(reason));
    rejections.extend(held.by_ref().take(FIRST_REASONS));
    rejections.push(Rejected::UnknownJoinToken(join_token_id()));
    rejections.push(Rejected::NeedsVersion(Version(2)));
    rejections.push(Rejected::Conflict("segment rack-3 has 2 host(s); take them out of it first".into()));
    rejections.extend(held);
    named(rejections, rejected_name)
}

pub(crate) fn reasons() -> Vec<(String, Reason)> {
    let mut reasons = vec![
        Reason::Disarmed,
        Reason::Maintenance,
        Reason::NotEnrolled,
        Reason::NoFencingLevel,
        Reason::FencesInFlight { in_flight: 2, max: 3 },
        Reason::StormBrake,
        Reason::MinimumHealthy { healthy: 5, hosts: 12, percent: 50 },
        Reason::WaitsForNewBoot,
        Reason::WaitsForPermits,
        Reason::WaitsForInstances { left: 7 },
        Reason::WaitsForHeartbeats { heard: 1, needed: 2 },
        Reason::NeedsHuman { token: TOKEN },
    ];
    reasons.extend(proofs().into_iter().map(|proof| Reason::ProofNotEnough { proof }));
    reasons.extend(parkings().into_iter().map(|why| Reason::Parked { instances: 4, why }));
    reasons.push(Reason::WaitsForCopies { instances: 2, host: host() });
    reasons.push(Reason::NobodyCanTell { host: host() });
    reasons.push(Reason::BreaksQuorum { remain: 1, needed: 2 });
    reasons.extend(outcomes(()).into_iter().map(|why| Reason::WaitsForNova { why }));
    reasons.push(Reason::InstancesMove { instances: 5 });
    reasons.extend(stays().into_iter().map(|why| Reason::InstancesStay { instances: 4, why }));
    reasons.push(Reason::WaitsForService { why: Outcome::Observed(ServiceState::Silent) });
    reasons.extend(super::lifecycle::HOLDS.map(Reason::Host));
    named(reasons, reason_name)
}
