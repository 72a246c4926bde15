//! Conversions of votes and their evidence.

use quorumfence_machine::{
    Added, BootId, CastVote, ControllerId, Evidence, LogIndex, Millis, Uncertainty, Verdict, Vote,
};

use super::{Error, missing, name, number, optional, plain_enum, required, uuid};
use crate::pb;

plain_enum!(Uncertainty {
    CutOff,
    AgentSilent,
    NeverSeen,
    RunsThere,
    Waiting,
    Stopping,
    Booting,
    ProbeFailed,
    Writing,
    Dumping,
    Frozen
});

impl From<Verdict> for pb::Verdict {
    fn from(verdict: Verdict) -> Self {
        use pb::verdict::Kind;
        let kind = match verdict {
            Verdict::Alive { boot } => Kind::Alive(boot.0.into()),
            Verdict::Unreachable => Kind::Unreachable(pb::Unit {}),
            Verdict::PoweredOff => Kind::PoweredOff(pb::Unit {}),
            Verdict::CannotTell(
                why @ (Uncertainty::Waiting
                | Uncertainty::Stopping
                | Uncertainty::Booting
                | Uncertainty::ProbeFailed
                | Uncertainty::Writing
                | Uncertainty::Dumping),
            ) => {
                let kind = Some(Kind::CannotTell(pb::Uncertainty::AgentSilent.into()));
                return Self { kind, exactly: Some(pb::Uncertainty::from(why).into()), is_frozen: false };
            }
            Verdict::CannotTell(Uncertainty::Frozen) => Kind::CannotTell(pb::Uncertainty::AgentSilent.into()),
            Verdict::CannotTell(why) => Kind::CannotTell(pb::Uncertainty::from(why).into()),
        };
        Self { kind: Some(kind), exactly: None, is_frozen: verdict == Verdict::CannotTell(Uncertainty::Frozen) }
    }
}

impl TryFrom<pb::Verdict> for Verdict {
    type Error = Error;
    fn try_from(message: pb::Verdict) -> Result<Self, Error> {
        use pb::verdict::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Alive(boot) => Self::Alive { boot: BootId(uuid(boot, "alive")?) },
            Kind::Unreachable(pb::Unit {}) => Self::Unreachable,
            Kind::PoweredOff(pb::Unit {}) => Self::PoweredOff,
            Kind::CannotTell(_) if message.is_frozen => Self::CannotTell(Uncertainty::Frozen),
            Kind::CannotTell(why) => {
                Self::CannotTell(number::<pb::Uncertainty, _>(message.exactly.unwrap_or(why), "cannot_tell")?)
            }
        })
    }
}

impl From<Evidence> for pb::Evidence {
    fn from(evidence: Evidence) -> Self {
        let Evidence { heartbeat_age, ping_age, health_age, power, announcement } = evidence;
        Self {
            heartbeat_age_ms: heartbeat_age.map(|age| age.0),
            ping_age_ms: ping_age.map(|age| age.0),
            health_age_ms: health_age.map(|age| age.0),
            power: power.map(|power| pb::Power::from(power).into()),
            announcement: announcement.0.map(|announcement| (*announcement).into()),
        }
    }
}

impl TryFrom<pb::Evidence> for Evidence {
    type Error = Error;
    fn try_from(message: pb::Evidence) -> Result<Self, Error> {
        let pb::Evidence { heartbeat_age_ms, ping_age_ms, health_age_ms, power, announcement } = message;
        Ok(Self {
            heartbeat_age: heartbeat_age_ms.map(Millis),
            ping_age: ping_age_ms.map(Millis),
            health_age: health_age_ms.map(Millis),
            power: power.map(|power| number::<pb::Power, _>(power, "power")).transpose()?,
            announcement: Added(optional(announcement, "announcement")?.map(Box::new)),
        })
    }
}

impl From<Vote> for pb::Vote {
    fn from(vote: Vote) -> Self {
        let Vote { host, verdict, evidence } = vote;
        Self { host: host.into(), verdict: Some(verdict.into()), evidence: Some(evidence.into()) }
    }
}

impl TryFrom<pb::Vote> for Vote {
    type Error = Error;
    fn try_from(message: pb::Vote) -> Result<Self, Error> {
        let pb::Vote { host, verdict, evidence } = message;
        Ok(Self {
            host: name(host, "host")?,
            verdict: required(verdict, "verdict")?,
            evidence: required(evidence, "evidence")?,
        })
    }
}

impl From<(ControllerId, CastVote)> for pb::CastVote {
    fn from((controller, vote): (ControllerId, CastVote)) -> Self {
        let CastVote { verdict, at, clock, evidence } = vote;
        Self {
            controller: controller.0,
            verdict: Some(verdict.into()),
            at: at.0,
            clock_ms: clock.0,
            evidence: Some(evidence.into()),
        }
    }
}

impl TryFrom<pb::CastVote> for (ControllerId, CastVote) {
    type Error = Error;
    fn try_from(message: pb::CastVote) -> Result<Self, Error> {
        let pb::CastVote { controller, verdict, at, clock_ms, evidence } = message;
        let vote = CastVote {
            verdict: required(verdict, "verdict")?,
            at: LogIndex(at),
            clock: quorumfence_machine::ClusterTime(clock_ms),
            evidence: required(evidence, "evidence")?,
        };
        Ok((ControllerId(controller), vote))
    }
}
