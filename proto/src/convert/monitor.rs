//! Conversions of what agents' monitors find.

use quorumfence_machine::{
    BootId, ClusterTime, Failure, GuestFault, InstanceId, Millis, MonitorEvent, MonitorReport, MonitorState,
    PeerReading, UnitFault, UnitRestarts,
};

use super::{Error, each, missing, name, number, plain_enum, required, uuid};
use crate::pb;

plain_enum!(FaultKind { Crashed, Hung, IoError });

/// Leaves out an empty value, so that a record without it keeps its bytes.
pub(super) fn unless_empty<M: Default + PartialEq, P: From<M>>(value: M) -> Option<P> {
    (value != M::default()).then(|| value.into())
}

impl From<MonitorReport> for pb::MonitorReport {
    fn from(report: MonitorReport) -> Self {
        use pb::monitor_report::{Directory, FailedUnit, Guest};
        let guest = |(id, fault): (InstanceId, GuestFault)| Guest {
            instance: id.0.into(),
            kind: pb::FaultKind::from(fault.kind).into(),
            since_ms: fault.since.map(|since| since.0),
        };
        let unit = |(name, UnitFault { failure, reason })| FailedUnit { name, failure, reason };
        Self {
            guests: report.guests.into_iter().map(guest).collect(),
            units: report.units.into_iter().map(unit).collect(),
            directories: report.directories.into_iter().map(|(path, lost)| Directory { path, lost }).collect(),
            errors: report.errors,
        }
    }
}

impl TryFrom<pb::MonitorReport> for MonitorReport {
    type Error = Error;
    fn try_from(message: pb::MonitorReport) -> Result<Self, Error> {
        use pb::monitor_report::{FailedUnit, Guest};
        let guest = |Guest { instance, kind, since_ms }| {
            let fault = GuestFault { kind: number::<pb::FaultKind, _>(kind, "kind")?, since: since_ms.map(Millis) };
            Ok((InstanceId(uuid(instance, "instance")?), fault))
        };
        let unit = |FailedUnit { name, failure, reason }| (name, UnitFault { failure, reason });
        Ok(Self {
            guests: each(message.guests, "guests", guest)?.into_iter().collect(),
            units: message.units.into_iter().map(unit).collect(),
            directories: message.directories.into_iter().map(|directory| (directory.path, directory.lost)).collect(),
            errors: message.errors,
        })
    }
}

impl From<Failure> for pb::MonitorFailure {
    fn from(failure: Failure) -> Self {
        use pb::monitor_failure::{Guest, Kind};
        let kind = match failure {
            Failure::Guest(id, kind) => {
                Kind::Guest(Guest { instance: id.0.into(), kind: pb::FaultKind::from(kind).into() })
            }
            Failure::Unit(name) => Kind::Unit(name),
            Failure::Directory(path) => Kind::Directory(path),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::MonitorFailure> for Failure {
    type Error = Error;
    fn try_from(message: pb::MonitorFailure) -> Result<Self, Error> {
        use pb::monitor_failure::{Guest, Kind};
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Guest(Guest { instance, kind }) => Self::Guest(
                InstanceId(uuid(instance, "guest.instance")?),
                number::<pb::FaultKind, _>(kind, "guest.kind")?,
            ),
            Kind::Unit(name) => Self::Unit(name),
            Kind::Directory(path) => Self::Directory(path),
        })
    }
}

impl From<MonitorState> for pb::MonitorState {
    fn from(state: MonitorState) -> Self {
        use pb::monitor_state::{Restarts, Unnotified};
        let restarts = |(unit, UnitRestarts { count, first, last, failure })| Restarts {
            unit,
            count,
            first_ms: first.0,
            last_ms: last.0,
            failure,
        };
        let unnotified =
            |(found, failure): (ClusterTime, Failure)| Unnotified { found_ms: found.0, failure: Some(failure.into()) };
        Self {
            units: state.units.into_iter().map(restarts).collect(),
            unnotified: state.unnotified.into_iter().map(unnotified).collect(),
            changed_ms: state.changed.0,
            degraded: state.degraded,
            disabled: state.disabled,
        }
    }
}

impl TryFrom<pb::MonitorState> for MonitorState {
    type Error = Error;
    fn try_from(message: pb::MonitorState) -> Result<Self, Error> {
        use pb::monitor_state::{Restarts, Unnotified};
        let restarts = |Restarts { unit, count, first_ms, last_ms, failure }| {
            (unit, UnitRestarts { count, first: ClusterTime(first_ms), last: ClusterTime(last_ms), failure })
        };
        let unnotified = |Unnotified { found_ms, failure }| Ok((ClusterTime(found_ms), required(failure, "failure")?));
        Ok(Self {
            units: message.units.into_iter().map(restarts).collect(),
            unnotified: each(message.unnotified, "unnotified", unnotified)?,
            changed: ClusterTime(message.changed_ms),
            degraded: message.degraded,
            disabled: message.disabled,
        })
    }
}

impl From<MonitorEvent> for pb::MonitorEvent {
    fn from(event: MonitorEvent) -> Self {
        use pb::monitor_event::{Failed, IoErrors, Kind, StoreFailed};
        let kind = match event {
            MonitorEvent::Failed { what, reason } => Kind::Failed(Failed { what: Some(what.into()), reason }),
            MonitorEvent::UnitRestarted(name) => Kind::UnitRestarted(name),
            MonitorEvent::Degraded => Kind::Degraded(true),
            MonitorEvent::Recovered => Kind::Degraded(false),
            MonitorEvent::StoreFailed { store, reason } => Kind::StoreFailed(StoreFailed { store, reason }),
            MonitorEvent::StoreRecovered(store) => Kind::StoreRecovered(store),
            MonitorEvent::IoErrors { guest, disk } => Kind::IoErrors(IoErrors { guest, disk }),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::MonitorEvent> for MonitorEvent {
    type Error = Error;
    fn try_from(message: pb::MonitorEvent) -> Result<Self, Error> {
        use pb::monitor_event::{Failed, IoErrors, Kind, StoreFailed};
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Failed(Failed { what, reason }) => Self::Failed { what: required(what, "failed.what")?, reason },
            Kind::UnitRestarted(name) => Self::UnitRestarted(name),
            Kind::Degraded(true) => Self::Degraded,
            Kind::Degraded(false) => Self::Recovered,
            Kind::StoreFailed(StoreFailed { store, reason }) => Self::StoreFailed { store, reason },
            Kind::StoreRecovered(store) => Self::StoreRecovered(store),
            Kind::IoErrors(IoErrors { guest, disk }) => Self::IoErrors { guest, disk },
        })
    }
}

impl From<PeerReading> for pb::peer_readings::Reading {
    fn from(reading: PeerReading) -> Self {
        Self {
            host: reading.host.into(),
            boot: reading.boot.0.into(),
            wrote_within_ms: reading.wrote_within.map(|age| age.0),
            stopped_for_ms: reading.stopped_for.0,
        }
    }
}

impl TryFrom<pb::peer_readings::Reading> for PeerReading {
    type Error = Error;
    fn try_from(message: pb::peer_readings::Reading) -> Result<Self, Error> {
        Ok(Self {
            host: name(message.host, "host")?,
            boot: BootId(uuid(message.boot, "boot")?),
            wrote_within: message.wrote_within_ms.map(Millis),
            stopped_for: Millis(message.stopped_for_ms),
        })
    }
}
