//! Conversions of the state of hosts' Nova compute services.

use quorumfence_machine::{
    Added, Availability, ClusterTime, Errand, InstanceId, LogIndex, Millis, Outcome, Reserve, ServiceChange,
    ServiceState, ServiceStep,
};

use super::outcome::outcome;
use super::{Error, missing, name, number, optional, plain_enum, required, uuid};
use crate::pb;
use crate::pb::service_step::{Ended, Intent};

plain_enum!(Downtime { None, Failed, Repaired });
plain_enum!(ServiceState { Enabled, Disabled, DisabledByOthers, NotRestarted, Silent, ForcedDown });

outcome!(ServiceState, ServiceOutcome, service_outcome, |seen| pb::ServiceState::from(seen).into(), |read| {
    number::<pb::ServiceState, _>(read, "observed")?
});

impl From<Availability> for pb::Availability {
    fn from(service: Availability) -> Self {
        let Availability { reserve, is_stopped, returns, errand, quiet_from, caller, downtime, servers } = service;
        Self {
            reserve: Some(reserve.into()),
            is_stopped,
            returns,
            errand: errand.map(Into::into),
            quiet_from_ms: quiet_from.0,
            caller: caller.map(|intent| intent.0),
            downtime: downtime.into_set().map(|downtime| pb::Downtime::from(downtime).into()),
            servers: servers.into_set().map(Into::into),
        }
    }
}

impl TryFrom<pb::Availability> for Availability {
    type Error = Error;
    fn try_from(message: pb::Availability) -> Result<Self, Error> {
        let pb::Availability { reserve, is_stopped, returns, errand, quiet_from_ms, caller, downtime, servers } =
            message;
        Ok(Self {
            reserve: required(reserve, "reserve")?,
            is_stopped,
            returns,
            errand: optional(errand, "errand")?,
            quiet_from: ClusterTime(quiet_from_ms),
            caller: caller.map(LogIndex),
            servers: Added(optional(servers, "servers")?.unwrap_or_default()),
            downtime: Added(
                downtime
                    .map(|downtime| number::<pb::Downtime, _>(downtime, "downtime"))
                    .transpose()?
                    .unwrap_or_default(),
            ),
        })
    }
}

impl From<Errand> for pb::Errand {
    fn from(errand: Errand) -> Self {
        let Errand { since, intent, failures, trouble, not_before } = errand;
        Self {
            since: since.0,
            intent: intent.map(|intent| intent.0),
            failures,
            trouble: trouble.map(Into::into),
            not_before_ms: not_before.0,
        }
    }
}

impl TryFrom<pb::Errand> for Errand {
    type Error = Error;
    fn try_from(message: pb::Errand) -> Result<Self, Error> {
        let pb::Errand { since, intent, failures, trouble, not_before_ms } = message;
        Ok(Self {
            since: LogIndex(since),
            intent: intent.map(LogIndex),
            failures,
            trouble: optional(trouble, "trouble")?,
            not_before: ClusterTime(not_before_ms),
        })
    }
}

impl From<Reserve> for pb::Reserve {
    fn from(value: Reserve) -> Self {
        use pb::reserve::Kind;
        let kind = match value {
            Reserve::No => Kind::No(pb::Unit {}),
            Reserve::Reserved => Kind::Kept(pb::Unit {}),
            Reserve::StandsIn(host) => Kind::StandsIn(host.into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Reserve> for Reserve {
    type Error = Error;
    fn try_from(message: pb::Reserve) -> Result<Self, Error> {
        use pb::reserve::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::No(pb::Unit {}) => Self::No,
            Kind::Kept(pb::Unit {}) => Self::Reserved,
            Kind::StandsIn(host) => Self::StandsIn(name(host, "stands_in")?),
        })
    }
}

impl From<ServiceStep> for pb::ServiceStep {
    fn from(value: ServiceStep) -> Self {
        use pb::service_step::Kind;
        let kind = match value {
            ServiceStep::Reserve => Kind::Reserve(pb::Unit {}),
            ServiceStep::Unreserve => Kind::Unreserve(pb::Unit {}),
            ServiceStep::Replace => Kind::Replace(pb::Unit {}),
            ServiceStep::Migrate(server) => Kind::Migrate(server.0.into()),
            ServiceStep::Drained => Kind::Drained(pb::Unit {}),
            ServiceStep::Compared(unlike) => Kind::Compared(unlike.into()),
            ServiceStep::Intent { errand, life } => Kind::Intent(Intent { errand: errand.0, life_ms: life.0 }),
            ServiceStep::Result { intent, outcome } => {
                Kind::Result(Ended { intent: intent.0, outcome: Some(outcome.into()) })
            }
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::ServiceStep> for ServiceStep {
    type Error = Error;
    fn try_from(message: pb::ServiceStep) -> Result<Self, Error> {
        use pb::service_step::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Reserve(pb::Unit {}) => Self::Reserve,
            Kind::Unreserve(pb::Unit {}) => Self::Unreserve,
            Kind::Replace(pb::Unit {}) => Self::Replace,
            Kind::Migrate(server) => Self::Migrate(InstanceId(uuid(server, "migrate")?)),
            Kind::Drained(pb::Unit {}) => Self::Drained,
            Kind::Compared(unlike) => Self::Compared(required(Some(unlike), "compared")?),
            Kind::Intent(Intent { errand, life_ms }) => {
                Self::Intent { errand: LogIndex(errand), life: Millis(life_ms) }
            }
            Kind::Result(Ended { intent, outcome }) => {
                Self::Result { intent: LogIndex(intent), outcome: required(outcome, "result.outcome")? }
            }
        })
    }
}

impl From<ServiceChange> for pb::ServiceNews {
    fn from(value: ServiceChange) -> Self {
        use pb::service_news::Kind;
        let kind = match value {
            ServiceChange::Reserve(reserve) => Kind::Reserve(reserve.into()),
            ServiceChange::Told(state) => Kind::Told(pb::ServiceState::from(state).into()),
            ServiceChange::Returns => Kind::Returns(pb::Unit {}),
            ServiceChange::StaysDown => Kind::StaysDown(pb::Unit {}),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::ServiceNews> for ServiceChange {
    type Error = Error;
    fn try_from(message: pb::ServiceNews) -> Result<Self, Error> {
        use pb::service_news::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Reserve(reserve) => Self::Reserve(required(Some(reserve), "reserve")?),
            Kind::Told(state) => Self::Told(number::<pb::ServiceState, _>(state, "told")?),
            Kind::Returns(pb::Unit {}) => Self::Returns,
            Kind::StaysDown(pb::Unit {}) => Self::StaysDown,
        })
    }
}
