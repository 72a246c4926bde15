//! Conversions of the reasons why an action is held back.

use quorumfence_machine::{Hold, LogIndex, Reason, Token};

use super::{Error, byte, missing, name, number, plain_enum, required};
use crate::pb;
use crate::pb::reason::{
    BreaksQuorum, FencesInFlight, InstancesStay, Kind, MinimumHealthy, Parked, WaitsForCopies, WaitsForHeartbeats,
};

plain_enum!(Hold {
    SegmentOff,
    Cancelled,
    Heard,
    Answers,
    Waiting,
    PlannedStop,
    Booting,
    ProbeFailed,
    PeersReturning,
    NotOff,
    Dumping,
    MailboxOpen,
    LeaseRunsOut,
    Blocklisted
});

/// Returns the reason that a client of release 0.1.0 shows for a hold: it refuses a reply with one that it does not know.
fn nearest(hold: Hold) -> Kind {
    match hold {
        Hold::SegmentOff | Hold::Cancelled => Kind::Disarmed(pb::Unit {}),
        Hold::PlannedStop | Hold::Booting | Hold::Dumping => Kind::Maintenance(pb::Unit {}),
        Hold::Heard
        | Hold::Answers
        | Hold::Waiting
        | Hold::ProbeFailed
        | Hold::PeersReturning
        | Hold::NotOff
        | Hold::MailboxOpen
        | Hold::LeaseRunsOut
        | Hold::Blocklisted => Kind::WaitsForPermits(pb::Unit {}),
    }
}

impl From<Reason> for pb::Reason {
    fn from(reason: Reason) -> Self {
        let kind = match reason {
            Reason::Host(hold) => return Self { kind: Some(nearest(hold)), hold: Some(pb::Hold::from(hold).into()) },
            Reason::Disarmed => Kind::Disarmed(pb::Unit {}),
            Reason::Maintenance => Kind::Maintenance(pb::Unit {}),
            Reason::NotEnrolled => Kind::NotEnrolled(pb::Unit {}),
            Reason::NoFencingLevel => Kind::NoFencingLevel(pb::Unit {}),
            Reason::FencesInFlight { in_flight, max } => Kind::FencesInFlight(FencesInFlight { in_flight, max }),
            Reason::StormBrake => Kind::StormBrake(pb::Unit {}),
            Reason::MinimumHealthy { healthy, hosts, percent } => {
                Kind::MinimumHealthy(MinimumHealthy { healthy, hosts, percent: percent.into() })
            }
            Reason::WaitsForNewBoot => Kind::WaitsForNewBoot(pb::Unit {}),
            Reason::WaitsForPermits => Kind::WaitsForPermits(pb::Unit {}),
            Reason::WaitsForInstances { left } => Kind::WaitsForInstances(left),
            Reason::WaitsForHeartbeats { heard, needed } => {
                Kind::WaitsForHeartbeats(WaitsForHeartbeats { heard, needed })
            }
            Reason::NeedsHuman { token } => Kind::NeedsHuman(token.0.0),
            Reason::ProofNotEnough { proof } => Kind::ProofNotEnough(proof.into()),
            Reason::WaitsForCopies { instances, host } => {
                Kind::WaitsForCopies(WaitsForCopies { instances, host: host.to_string() })
            }
            Reason::NobodyCanTell { host } => Kind::NobodyCanTell(host.to_string()),
            Reason::BreaksQuorum { remain, needed } => Kind::BreaksQuorum(BreaksQuorum { remain, needed }),
            Reason::Parked { instances, why } => Kind::Parked(Parked { instances, why: Some(why.into()) }),
            Reason::WaitsForNova { why } => Kind::WaitsForNova(why.into()),
            Reason::InstancesMove { instances } => Kind::InstancesMove(instances),
            Reason::WaitsForService { why } => Kind::WaitsForService(why.into()),
            Reason::InstancesStay { instances, why } => {
                Kind::InstancesStay(InstancesStay { instances, why: Some(why.into()) })
            }
        };
        Self { kind: Some(kind), hold: None }
    }
}

impl TryFrom<pb::Reason> for Reason {
    type Error = Error;
    fn try_from(message: pb::Reason) -> Result<Self, Error> {
        if let Some(hold) = message.hold {
            return Ok(Self::Host(number::<pb::Hold, _>(hold, "hold")?));
        }
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Disarmed(pb::Unit {}) => Self::Disarmed,
            Kind::Maintenance(pb::Unit {}) => Self::Maintenance,
            Kind::NotEnrolled(pb::Unit {}) => Self::NotEnrolled,
            Kind::NoFencingLevel(pb::Unit {}) => Self::NoFencingLevel,
            Kind::FencesInFlight(FencesInFlight { in_flight, max }) => Self::FencesInFlight { in_flight, max },
            Kind::StormBrake(pb::Unit {}) => Self::StormBrake,
            Kind::MinimumHealthy(MinimumHealthy { healthy, hosts, percent }) => {
                Self::MinimumHealthy { healthy, hosts, percent: byte(percent, "minimum_healthy.percent")? }
            }
            Kind::WaitsForNewBoot(pb::Unit {}) => Self::WaitsForNewBoot,
            Kind::WaitsForPermits(pb::Unit {}) => Self::WaitsForPermits,
            Kind::WaitsForInstances(left) => Self::WaitsForInstances { left },
            Kind::WaitsForHeartbeats(WaitsForHeartbeats { heard, needed }) => {
                Self::WaitsForHeartbeats { heard, needed }
            }
            Kind::NeedsHuman(token) => Self::NeedsHuman { token: Token(LogIndex(token)) },
            Kind::ProofNotEnough(proof) => Self::ProofNotEnough { proof: required(Some(proof), "proof_not_enough")? },
            Kind::WaitsForCopies(WaitsForCopies { instances, host }) => {
                Self::WaitsForCopies { instances, host: name(host, "waits_for_copies.host")? }
            }
            Kind::NobodyCanTell(host) => Self::NobodyCanTell { host: name(host, "nobody_can_tell")? },
            Kind::BreaksQuorum(BreaksQuorum { remain, needed }) => Self::BreaksQuorum { remain, needed },
            Kind::Parked(Parked { instances, why }) => Self::Parked { instances, why: required(why, "parked.why")? },
            Kind::WaitsForNova(why) => Self::WaitsForNova { why: required(Some(why), "waits_for_nova")? },
            Kind::InstancesMove(instances) => Self::InstancesMove { instances },
            Kind::WaitsForService(why) => Self::WaitsForService { why: required(Some(why), "waits_for_service")? },
            Kind::InstancesStay(InstancesStay { instances, why }) => {
                Self::InstancesStay { instances, why: required(why, "instances_stay.why")? }
            }
        })
    }
}
