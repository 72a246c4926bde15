//! Conversions of guests' details, requests and placement.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorumfence_machine::{
    Added, ClusterTime, Crashes, GuestAction, GuestDetails, GuestFile, GuestNotes, GuestRequest, GuestSize,
    HostDetails, InstanceId, LogIndex, Migration, Millis, Need, Placement, RequestResult, Resource, StateKind,
    StoreIdentities, TagChange, Token, Tracking, Unconfirmed,
};

use super::instance::priority;
use super::monitor::unless_empty;
use super::{Error, each, list, missing, name, number, optional, plain_enum, required, sorted, uuid};
use crate::pb;

plain_enum!(StateKind { Disk, Media, Tpm, Nvram, Device });
plain_enum!(Resource { Mount, Pool, Network, Interface, Secret, Platform, CpuModel, CpuFeature });
plain_enum!(Presence { AsReported, Down, Unknown }, Paused is AsReported, Stalled is AsReported);
plain_enum!(ProblemKind { RunsTwice, Down, Misconfigured, Pinned });

pub(super) fn unshared<M: Clone, P: From<M>>(value: Option<Arc<M>>) -> Option<P> {
    value.map(|value| Arc::unwrap_or_clone(value).into())
}

pub(super) fn shared<P, M: TryFrom<P, Error = Error>>(value: Option<P>, field: &str) -> Result<Option<Arc<M>>, Error> {
    Ok(optional(value, field)?.map(Arc::new))
}

pub(super) fn set<P, M: Ord>(
    values: Vec<P>,
    field: &str,
    convert: impl Fn(P) -> Result<M, Error>,
) -> Result<BTreeSet<M>, Error> {
    Ok(sorted(each(values, field, convert)?, field)?.into_iter().collect())
}

pub(super) fn ids(values: Vec<Vec<u8>>, field: &str) -> Result<BTreeSet<InstanceId>, Error> {
    set(values, field, |id| uuid(id, "").map(InstanceId))
}

impl From<BTreeSet<StateKind>> for pb::StateKinds {
    fn from(kinds: BTreeSet<StateKind>) -> Self {
        Self { kinds: kinds.into_iter().map(|kind| pb::StateKind::from(kind).into()).collect() }
    }
}

impl TryFrom<pb::StateKinds> for BTreeSet<StateKind> {
    type Error = Error;
    fn try_from(message: pb::StateKinds) -> Result<Self, Error> {
        set(message.kinds, "kinds", |kind| number::<pb::StateKind, _>(kind, ""))
    }
}

impl From<BTreeSet<String>> for pb::Paths {
    fn from(paths: BTreeSet<String>) -> Self {
        Self { paths: paths.into_iter().collect() }
    }
}

impl TryFrom<pb::Paths> for BTreeSet<String> {
    type Error = Error;
    fn try_from(message: pb::Paths) -> Result<Self, Error> {
        set(message.paths, "paths", Ok)
    }
}

impl From<GuestFile> for pb::guest_details::File {
    fn from(file: GuestFile) -> Self {
        Self {
            kind: pb::StateKind::from(file.kind).into(),
            path: file.path,
            mount: file.mount,
            is_remote: file.is_remote,
        }
    }
}

impl TryFrom<pb::guest_details::File> for GuestFile {
    type Error = Error;
    fn try_from(message: pb::guest_details::File) -> Result<Self, Error> {
        Ok(Self {
            kind: number::<pb::StateKind, _>(message.kind, "kind")?,
            path: message.path,
            mount: message.mount,
            is_remote: message.is_remote,
        })
    }
}

impl From<Need> for pb::guest_details::Need {
    fn from(need: Need) -> Self {
        Self { resource: pb::Resource::from(need.resource).into(), name: need.name }
    }
}

impl TryFrom<pb::guest_details::Need> for Need {
    type Error = Error;
    fn try_from(message: pb::guest_details::Need) -> Result<Self, Error> {
        Ok(Self { resource: number::<pb::Resource, _>(message.resource, "resource")?, name: message.name })
    }
}

impl From<(StateKind, String)> for pb::guest_details::CopiedState {
    fn from((kind, failure): (StateKind, String)) -> Self {
        Self { kind: pb::StateKind::from(kind).into(), failure }
    }
}

impl TryFrom<pb::guest_details::CopiedState> for (StateKind, String) {
    type Error = Error;
    fn try_from(message: pb::guest_details::CopiedState) -> Result<Self, Error> {
        Ok((number::<pb::StateKind, _>(message.kind, "kind")?, message.failure))
    }
}

impl From<GuestDetails> for pb::GuestDetails {
    fn from(details: GuestDetails) -> Self {
        Self {
            transient: details.transient,
            autostart: details.autostart,
            booted: details.booted,
            start_deferred: details.start_deferred,
            may_lose: Some(details.may_lose.into()),
            files: details.files.into_iter().map(Into::into).collect(),
            needs: details.needs.into_iter().map(Into::into).collect(),
            problem: details.problem,
            digest: details.digest,
            max_restarts: details.max_restarts,
            heartbeat: details.heartbeat,
            network_disks: details.network_disks.0.into_iter().map(Into::into).collect(),
            copied_state: details.copied_state.0.into_iter().map(Into::into).collect(),
            refuses_copies: details.refuses_copies.0,
            disks_digest: details.disks_digest.0,
            exclusive_disks: details.exclusive_disks.0.into_iter().map(Into::into).collect(),
            stall: details.stall.0,
            vcpus: details.size.vcpus,
            huge_page_kib: details.size.huge_page_kib,
            answers: *details.answers,
            is_paused: details.notes.0.is_paused,
            is_undecided: details.notes.0.is_undecided,
            has_libvirt_autostart: *details.notes.0.has_libvirt_autostart,
            unknown_element: details.notes.0.unknown_element,
            record: details.notes.0.record.0.map(|facts| (*facts).into()),
        }
    }
}

impl TryFrom<pb::GuestDetails> for GuestDetails {
    type Error = Error;
    fn try_from(message: pb::GuestDetails) -> Result<Self, Error> {
        Ok(Self {
            transient: message.transient,
            autostart: message.autostart,
            booted: message.booted,
            start_deferred: message.start_deferred,
            may_lose: required(message.may_lose, "may_lose")?,
            files: list(message.files, "files")?,
            needs: list(message.needs, "needs")?,
            problem: message.problem,
            digest: message.digest,
            max_restarts: message.max_restarts,
            heartbeat: message.heartbeat,
            network_disks: Added(list(message.network_disks, "network_disks")?),
            copied_state: Added(list(message.copied_state, "copied_state")?.into_iter().collect()),
            refuses_copies: Added(message.refuses_copies),
            disks_digest: Added(message.disks_digest),
            exclusive_disks: Added(list(message.exclusive_disks, "exclusive_disks")?),
            stall: Added(message.stall),
            size: Added(GuestSize { vcpus: message.vcpus, huge_page_kib: message.huge_page_kib }),
            answers: Added(message.answers),
            notes: Added(GuestNotes {
                is_paused: message.is_paused,
                is_undecided: message.is_undecided,
                has_libvirt_autostart: Added(message.has_libvirt_autostart),
                unknown_element: message.unknown_element,
                record: Added(optional(message.record, "record")?.map(Box::new)),
            }),
        })
    }
}

impl From<(Resource, String)> for pb::host_details::Offer {
    fn from((resource, names): (Resource, String)) -> Self {
        Self { resource: pb::Resource::from(resource).into(), names }
    }
}

impl TryFrom<pb::host_details::Offer> for (Resource, String) {
    type Error = Error;
    fn try_from(message: pb::host_details::Offer) -> Result<Self, Error> {
        Ok((number::<pb::Resource, _>(message.resource, "resource")?, message.names))
    }
}

impl From<RequestResult> for pb::host_details::RequestResult {
    fn from(result: RequestResult) -> Self {
        Self { instance: result.instance.0.into(), token: result.token.0.0, failure: result.failure }
    }
}

impl TryFrom<pb::host_details::RequestResult> for RequestResult {
    type Error = Error;
    fn try_from(message: pb::host_details::RequestResult) -> Result<Self, Error> {
        Ok(Self {
            instance: InstanceId(uuid(message.instance, "instance")?),
            token: Token(LogIndex(message.token)),
            failure: message.failure,
        })
    }
}

impl From<HostDetails> for pb::HostDetails {
    fn from(details: HostDetails) -> Self {
        Self {
            offers: details.offers.into_iter().map(Into::into).collect(),
            guard_missing: details.guard_missing,
            unguarded: details.unguarded.into_iter().map(|id| id.0.into()).collect(),
            results: details.results.into_iter().map(Into::into).collect(),
            monitors: unless_empty(details.monitors),
            storage: details.storage.0.map(Into::into),
            bmc_address: details.bmc_address.map(|address| address.to_string()),
            restores_state: details.restores_state.0,
            servers: details.servers.0.map(Into::into),
            hardware: details.hardware.into_set().map(Into::into),
            feeder: details.feeder.0.map(|feeder| (*feeder).into()),
            writing: super::servers::bytes_of(details.writing.0),
            start_checks: details.start_checks.0.map(Into::into),
            failure_signs: details.failure_signs.into_set().map(Into::into),
            watchdog: details.watchdog.0,
        }
    }
}

impl TryFrom<pb::HostDetails> for HostDetails {
    type Error = Error;
    fn try_from(message: pb::HostDetails) -> Result<Self, Error> {
        Ok(Self {
            offers: list(message.offers, "offers")?.into_iter().collect(),
            guard_missing: message.guard_missing,
            unguarded: ids(message.unguarded, "unguarded")?,
            results: list(message.results, "results")?,
            monitors: optional(message.monitors, "monitors")?.unwrap_or_default(),
            storage: Added(optional(message.storage, "storage")?),
            // It is a hint, and no reason to refuse a report.
            bmc_address: Added(message.bmc_address.and_then(|address| address.parse().ok())),
            restores_state: Added(message.restores_state),
            servers: Added(optional(message.servers, "servers")?),
            hardware: Added(message.hardware.map(Into::into).unwrap_or_default()),
            feeder: Added(optional(message.feeder, "feeder")?.map(Box::new)),
            writing: Added(ids(message.writing, "writing")?),
            start_checks: Added(optional(message.start_checks, "start_checks")?),
            failure_signs: Added(optional(message.failure_signs, "failure_signs")?.unwrap_or_default()),
            watchdog: Added(message.watchdog),
        })
    }
}

impl From<Placement> for pb::Placement {
    fn from(placement: Placement) -> Self {
        Self { overcommit_percent: placement.overcommit_percent, shared_storage: Some(placement.shared_storage.into()) }
    }
}

impl TryFrom<pb::Placement> for Placement {
    type Error = Error;
    fn try_from(message: pb::Placement) -> Result<Self, Error> {
        Ok(Self {
            overcommit_percent: message.overcommit_percent,
            shared_storage: required(message.shared_storage, "shared_storage")?,
        })
    }
}

impl From<TagChange> for pb::guest_action::Tag {
    fn from(change: TagChange) -> Self {
        Self {
            enabled: change.enabled,
            priority: change.priority.map(Into::into),
            may_lose: change.may_lose.map(Into::into),
            autostart: change.autostart,
            max_restarts: change.max_restarts,
            heartbeat: change.heartbeat,
            copy_state: change.copy_state.0,
            unset_max_restarts: *change.unset_max_restarts,
        }
    }
}

impl TryFrom<pb::guest_action::Tag> for TagChange {
    type Error = Error;
    fn try_from(message: pb::guest_action::Tag) -> Result<Self, Error> {
        Ok(Self {
            enabled: message.enabled,
            priority: message.priority.map(priority).transpose()?,
            may_lose: optional(message.may_lose, "may_lose")?,
            autostart: message.autostart,
            max_restarts: message.max_restarts,
            heartbeat: message.heartbeat,
            copy_state: Added(message.copy_state),
            unset_max_restarts: Added(message.unset_max_restarts),
        })
    }
}

impl From<Migration> for pb::Migration {
    fn from(migration: Migration) -> Self {
        let Migration {
            to,
            uri,
            copy_files,
            timeout,
            tls,
            allow_unsafe,
            requested_at,
            target_ready,
            is_offline,
            is_released,
        } = migration;
        Self {
            to: to.to_string(),
            uri,
            copy_files,
            timeout_ms: timeout.0,
            tls,
            allow_unsafe,
            requested_at_ms: requested_at.0,
            target_ready,
            is_offline: *is_offline,
            is_released: *is_released,
        }
    }
}

impl TryFrom<pb::Migration> for Migration {
    type Error = Error;
    fn try_from(message: pb::Migration) -> Result<Self, Error> {
        Ok(Self {
            to: name(message.to, "to")?,
            uri: message.uri,
            copy_files: message.copy_files,
            timeout: Millis(message.timeout_ms),
            tls: message.tls,
            allow_unsafe: message.allow_unsafe,
            requested_at: ClusterTime(message.requested_at_ms),
            target_ready: message.target_ready,
            is_offline: Added(message.is_offline),
            is_released: Added(message.is_released),
        })
    }
}

impl From<GuestAction> for pb::GuestAction {
    fn from(action: GuestAction) -> Self {
        use pb::guest_action::Kind;
        let kind = match action {
            GuestAction::Start => Kind::Start(pb::Unit {}),
            GuestAction::Autostart => Kind::Autostart(pb::Unit {}),
            GuestAction::Restart => Kind::Restart(pb::Unit {}),
            GuestAction::AfterCrash(delay) => Kind::AfterCrashMs(delay.0),
            GuestAction::Reset => Kind::Reset(pb::Unit {}),
            GuestAction::ConfirmDisks => Kind::ConfirmDisks(pb::Unit {}),
            GuestAction::Correct(correction) => Kind::Correct((*correction).into()),
            GuestAction::Evict => Kind::Evict(pb::Unit {}),
            GuestAction::Shutdown => Kind::Shutdown(pb::Unit {}),
            GuestAction::Destroy => Kind::Destroy(pb::Unit {}),
            GuestAction::Tag(change) => Kind::Tag(change.into()),
            GuestAction::Migrate(migration) => Kind::Migrate((*migration).into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::GuestAction> for GuestAction {
    type Error = Error;
    fn try_from(message: pb::GuestAction) -> Result<Self, Error> {
        use pb::guest_action::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Start(pb::Unit {}) => Self::Start,
            Kind::Autostart(pb::Unit {}) => Self::Autostart,
            Kind::Restart(pb::Unit {}) => Self::Restart,
            Kind::AfterCrashMs(delay) => Self::AfterCrash(Millis(delay)),
            Kind::Reset(pb::Unit {}) => Self::Reset,
            Kind::ConfirmDisks(pb::Unit {}) => Self::ConfirmDisks,
            Kind::Correct(correction) => Self::Correct(Box::new(required(Some(correction), "correct")?)),
            Kind::Evict(pb::Unit {}) => Self::Evict,
            Kind::Shutdown(pb::Unit {}) => Self::Shutdown,
            Kind::Destroy(pb::Unit {}) => Self::Destroy,
            Kind::Tag(change) => Self::Tag(required(Some(change), "tag")?),
            Kind::Migrate(migration) => Self::Migrate(Box::new(required(Some(migration), "migrate")?)),
        })
    }
}

impl From<GuestRequest> for pb::GuestRequest {
    fn from(request: GuestRequest) -> Self {
        Self { token: request.token.0.0, action: Some(request.action.into()) }
    }
}

impl TryFrom<pb::GuestRequest> for GuestRequest {
    type Error = Error;
    fn try_from(message: pb::GuestRequest) -> Result<Self, Error> {
        Ok(Self { token: Token(LogIndex(message.token)), action: required(message.action, "action")? })
    }
}

impl From<Tracking> for pb::Tracking {
    fn from(tracking: Tracking) -> Self {
        Self {
            requests: tracking.requests.into_iter().map(Into::into).collect(),
            refused_by: tracking.refused_by.into_iter().map(Into::into).collect(),
            failure: tracking.failure,
            ordered_elsewhere: tracking.ordered_elsewhere,
            undefined: tracking.undefined,
            definition_outdated: tracking.definition_outdated,
            left_down: tracking.left_down,
            stores: tracking.stores.0.0.into_iter().map(Into::into).collect(),
            state_copies: tracking.state_copies.0.into_iter().map(Into::into).collect(),
            died_on_arrival: tracking.died_on_arrival.0,
            crash_restarts: tracking.crashes.restarts,
            crashes_since_ms: tracking.crashes.since.0,
            keeps_crashing: tracking.crashes.is_parked,
            home: tracking.home.0.map(Into::into),
            queued_for: tracking.queued_for.0.map(Into::into),
            lost_protection: tracking.lost_protection.0,
            dead_sessions: tracking.dead_sessions.0.into_iter().collect(),
            refusals: tracking.refusals.0.into_iter().map(Into::into).collect(),
            tries_every_host: tracking.tries_every_host.0,
            runs_once_confirmed: tracking.unconfirmed.map(|unconfirmed| unconfirmed.is_to_run),
            was_evicted: tracking.crashes.was_evicted,
            proven_stopped: tracking.crashes.stopped.map(|token| token.0.0),
        }
    }
}

impl TryFrom<pb::Tracking> for Tracking {
    type Error = Error;
    fn try_from(message: pb::Tracking) -> Result<Self, Error> {
        Ok(Self {
            requests: list(message.requests, "requests")?,
            refused_by: set(message.refused_by, "refused_by", |host| name(host, ""))?,
            failure: message.failure,
            ordered_elsewhere: message.ordered_elsewhere,
            undefined: message.undefined,
            definition_outdated: message.definition_outdated,
            left_down: message.left_down,
            stores: Added(StoreIdentities(list(message.stores, "stores")?.into_iter().collect())),
            state_copies: Added(list(message.state_copies, "state_copies")?.into_iter().collect()),
            died_on_arrival: Added(message.died_on_arrival),
            home: Added(message.home.map(|host| name(host, "home")).transpose()?),
            queued_for: Added(message.queued_for.map(|host| name(host, "queued_for")).transpose()?),
            lost_protection: Added(message.lost_protection),
            dead_sessions: Added(message.dead_sessions.into_iter().collect()),
            refusals: Added(list(message.refusals, "refusals")?.into_iter().collect()),
            tries_every_host: Added(message.tries_every_host),
            unconfirmed: Added(message.runs_once_confirmed.map(|is_to_run| Unconfirmed { is_to_run })),
            crashes: Crashes {
                restarts: message.crash_restarts,
                since: ClusterTime(message.crashes_since_ms),
                is_parked: message.keeps_crashing,
                was_evicted: message.was_evicted,
                stopped: message.proven_stopped.map(|at| Token(LogIndex(at))),
            },
        })
    }
}
