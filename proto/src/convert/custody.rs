//! Conversions of the guest ownership table that controllers send to an agent.

use quorumfence_machine::{
    Added, BootId, Custody, ForgottenGuest, GuestRecord, InstanceId, Location, LogIndex, Ownership, Token,
};

use super::guest::{ids, shared, unshared};
use super::{Error, list, missing, name, number, optional, plain_enum, required, uuid};
use crate::pb;

plain_enum!(CustodyMode { Observe, AutostartOff, Guard });

impl From<Ownership> for pb::Ownership {
    fn from(ownership: Ownership) -> Self {
        use pb::ownership::Location as Wire;
        let location = match ownership.location {
            Location::Unregistered => Wire::Unregistered(pb::Unit {}),
            Location::Here => Wire::Here(pb::Unit {}),
            Location::Undecided => Wire::Undecided(pb::Unit {}),
            Location::Migrated => Wire::Migrated(pb::Unit {}),
            Location::Elsewhere(host) => Wire::Elsewhere(host.into()),
        };
        Self {
            protected: ownership.protected,
            stale: ownership.stale,
            location: Some(location),
            disks_digest: ownership.disks_digest.0,
            has_newer_state: ownership.has_newer_state.0,
            is_forgotten: ownership.is_forgotten.0,
            is_abandoned: ownership.is_abandoned.0,
            belongs_to_nova: ownership.belongs_to_nova.0,
        }
    }
}

impl TryFrom<pb::Ownership> for Ownership {
    type Error = Error;
    fn try_from(message: pb::Ownership) -> Result<Self, Error> {
        use pb::ownership::Location as Wire;
        let location = match message.location.ok_or_else(|| missing("location"))? {
            Wire::Unregistered(pb::Unit {}) => Location::Unregistered,
            Wire::Here(pb::Unit {}) => Location::Here,
            Wire::Undecided(pb::Unit {}) => Location::Undecided,
            Wire::Migrated(pb::Unit {}) => Location::Migrated,
            Wire::Elsewhere(host) => Location::Elsewhere(name(host, "elsewhere")?),
        };
        Ok(Self {
            protected: message.protected,
            stale: message.stale,
            location,
            disks_digest: Added(message.disks_digest),
            has_newer_state: Added(message.has_newer_state),
            is_forgotten: Added(message.is_forgotten),
            is_abandoned: Added(message.is_abandoned),
            belongs_to_nova: Added(message.belongs_to_nova),
        })
    }
}

impl From<ForgottenGuest> for pb::ForgottenGuest {
    fn from(guest: ForgottenGuest) -> Self {
        Self { instance: guest.id.0.into(), at: guest.at.0, was_protected: guest.was_protected }
    }
}

impl TryFrom<pb::ForgottenGuest> for ForgottenGuest {
    type Error = Error;
    fn try_from(message: pb::ForgottenGuest) -> Result<Self, Error> {
        let id = InstanceId(uuid(message.instance, "instance")?);
        Ok(Self { id, at: LogIndex(message.at), was_protected: message.was_protected })
    }
}

impl From<(InstanceId, Ownership)> for pb::custody::Guest {
    fn from((instance, ownership): (InstanceId, Ownership)) -> Self {
        Self { instance: instance.0.into(), ownership: Some(ownership.into()) }
    }
}

impl TryFrom<pb::custody::Guest> for (InstanceId, Ownership) {
    type Error = Error;
    fn try_from(message: pb::custody::Guest) -> Result<Self, Error> {
        Ok((InstanceId(uuid(message.instance, "instance")?), required(message.ownership, "ownership")?))
    }
}

impl From<(InstanceId, Token)> for pb::custody::Request {
    fn from((instance, token): (InstanceId, Token)) -> Self {
        Self { instance: instance.0.into(), token: token.0.0 }
    }
}

impl TryFrom<pb::custody::Request> for (InstanceId, Token) {
    type Error = Error;
    fn try_from(message: pb::custody::Request) -> Result<Self, Error> {
        Ok((InstanceId(uuid(message.instance, "instance")?), Token(LogIndex(message.token))))
    }
}

impl From<Custody> for pb::Custody {
    fn from(custody: Custody) -> Self {
        Self {
            mode: pb::CustodyMode::from(custody.mode).into(),
            takes_details: custody.takes_details,
            storage: unshared(custody.storage),
            stale_locks: super::servers::bytes_of(custody.stale_locks),
            awaited: super::servers::bytes_of(custody.awaited),
            feeder: Added(custody.feeder).into_set().map(Into::into),
            behind_blocklist: super::servers::bytes_of(custody.behind_blocklist),
            guest_checks: Added(custody.guest_checks).into_set().map(Into::into),
            drilled: super::servers::bytes_of(custody.drilled),
            reactions: Added(custody.reactions).into_set().map(Into::into),
            start_questions: custody.start_questions.into_iter().map(Into::into).collect(),
            watched_state: custody.watched_state.into_iter().map(Into::into).collect(),
            guests: custody.guests.into_iter().map(Into::into).collect(),
            requests: custody.requests.into_iter().map(Into::into).collect(),
            definitions_wanted: custody.definitions_wanted.into_iter().map(|id| id.0.into()).collect(),
            unit_restarts: custody
                .unit_restarts
                .into_iter()
                .map(|(unit, failure)| pb::custody::UnitRestart { unit, failure })
                .collect(),
        }
    }
}

impl TryFrom<pb::Custody> for Custody {
    type Error = Error;
    fn try_from(message: pb::Custody) -> Result<Self, Error> {
        Ok(Self {
            mode: number::<pb::CustodyMode, _>(message.mode, "mode")?,
            takes_details: message.takes_details,
            storage: shared(message.storage, "storage")?,
            stale_locks: ids(message.stale_locks, "stale_locks")?,
            awaited: ids(message.awaited, "awaited")?,
            feeder: optional(message.feeder, "feeder")?.unwrap_or_default(),
            behind_blocklist: ids(message.behind_blocklist, "behind_blocklist")?,
            guest_checks: message.guest_checks.map(Into::into).unwrap_or_default(),
            drilled: ids(message.drilled, "drilled")?,
            reactions: optional(message.reactions, "reactions")?.unwrap_or_default(),
            start_questions: list(message.start_questions, "start_questions")?.into_iter().collect(),
            watched_state: list(message.watched_state, "watched_state")?.into_iter().collect(),
            guests: list(message.guests, "guests")?.into_iter().collect(),
            requests: list(message.requests, "requests")?,
            definitions_wanted: ids(message.definitions_wanted, "definitions_wanted")?,
            unit_restarts: message.unit_restarts.into_iter().map(|restart| (restart.unit, restart.failure)).collect(),
        })
    }
}

impl From<GuestRecord> for pb::GuestRecord {
    fn from(record: GuestRecord) -> Self {
        Self {
            boot: record.boot.0.into(),
            ownership: Some(record.ownership.into()),
            is_owner: record.is_owner,
            details: unshared(record.details),
            requests: record.requests.into_iter().map(Into::into).collect(),
            definition: record.definition,
            conditions: record.conditions.into_set().map(Into::into),
            restores: record.restores.0.into_iter().map(Into::into).collect(),
            died_on_arrival: record.died_on_arrival.0,
            seen_at: record.seen_at.map(|at| at.0),
        }
    }
}

impl TryFrom<pb::GuestRecord> for GuestRecord {
    type Error = Error;
    fn try_from(message: pb::GuestRecord) -> Result<Self, Error> {
        Ok(Self {
            boot: BootId(uuid(message.boot, "boot")?),
            ownership: required(message.ownership, "ownership")?,
            is_owner: message.is_owner,
            details: shared(message.details, "details")?,
            requests: list(message.requests, "requests")?,
            definition: message.definition,
            conditions: Added(optional(message.conditions, "conditions")?.unwrap_or_default()),
            restores: Added(list(message.restores, "restores")?),
            died_on_arrival: Added(message.died_on_arrival),
            seen_at: Added(message.seen_at.map(LogIndex)),
        })
    }
}
