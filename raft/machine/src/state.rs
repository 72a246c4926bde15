//! The replicated state: everything that the quorum has agreed on.
//!
//! Only committed entries change it, through [`State::apply`] and [`State::apply_voters`]. Both are deterministic: the
//! same log gives the same state, byte by byte, on every controller (promise S8). This file holds the tables and the
//! basic queries. Each submodule handles the commands of one subject, and `apply.rs` dispatches to them.

mod agenda;
mod apply;
mod authority;
mod certificates;
mod changes;
mod check;
mod cluster;
pub(crate) mod desired;
mod digest;
mod facts;
pub(crate) mod fallback;
pub(crate) mod fence;
mod file_locks;
mod findings;
pub(crate) mod guest;
mod host;
mod incidents;
mod indexed;
mod instance;
mod integration;
mod journal;
mod key_rotation;
pub(crate) mod lifecycle;
mod location;
pub(crate) mod monitor;
mod openstack;
pub(crate) mod placement;
pub(crate) mod reaction;
pub(crate) mod recovery;
mod reserve;
mod segment;
mod settings;
pub(crate) mod silence;
mod table;
#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::rig as tests_rig;
mod unlisted;
pub(crate) mod vote;

use std::collections::BTreeSet;

pub use agenda::Agenda;
pub use authority::{AuthorityRecord, Rotation};
pub use certificates::Certificates;
pub use changes::{Record, RecordKey};
pub use check::InvariantViolation;
pub(crate) use cluster::REARMED;
pub use cluster::{Cluster, Controller, JoinToken, JoinTokenState, NEVER_ARMED, REQUESTS_MAX, Rearm, StoredReply};
pub use digest::Digest;
pub(crate) use digest::fingerprint;
pub use facts::AgentFacts;
pub(crate) use fence::unclear_since;
pub use fence::{Fence, Permit, Proof, ProofClass, Stage};
pub use guest::segment_storage::SegmentStorageIndex;
pub use guest::{FORGOTTEN_MAX, ForgottenGuest, Presence};
pub(crate) use guest::{definedness_changes, is_readmitted_in_place, waits_for_owner};
pub(crate) use host::admission_waits_for;
pub use host::{CastVote, Host, HostState, Maintenance};
use indexed::Indexed;
pub use instance::{Assignment, Death, Instance, Recovery, RecoveryStage};
pub use integration::TARGETS_MAX as NOTIFY_TARGETS_MAX;
pub use placement::broken::BrokenRule;
pub use placement::eligibility::{Obstacle, obstacle, pinned, storage_obstacle, store_needs};
pub(crate) use recovery::{awaited_host, awaited_inventories, confirmed_host, may_run_on};
pub use settings::{HEARTBEAT_INTERVAL_MAX, SETTINGS_FORMAT_HELP, STORM_WINDOW_MAX, Settings};
pub use silence::{RECONNECT_TIME, VOTE_REFRESH, failure_timeout};
use table::Table;
pub use unlisted::UnlistedHosts;

pub use self::openstack::evacuation::{Evacuation, EvacuationStage, Evacuee, ForceDownIntent, Route, TargetFailures};
pub use self::openstack::notification::{Notification, Settled};
use crate::command::{Actor, Command};
use crate::definitions::{HostDefinitions, SegmentDefinitions};
use crate::desired::DesiredState;
use crate::event::{Event, EventRecord};
use crate::findings::FindingRecord;
use crate::guest::{StateCopy, StateFileId};
use crate::id::{
    BootId, ControllerId, HostId, InstanceId, IntegrationId, JoinTokenId, LocationId, RequestId, RuleId, SegmentId,
};
use crate::incident::Incident;
use crate::integration::{ApiToken, NotifyTarget};
use crate::key_rotation::KeyRotation;
use crate::location::LocationPolicy;
use crate::login::EndedLogins;
use crate::mass_failure::StormRecord;
use crate::placement::RuleRecord;
use crate::reply::Applied;
use crate::segment::Segment;
use crate::switches::SegmentSwitches;
use crate::token::{LogIndex, Token};
use crate::version::Version;
use crate::work::Work;

/// The state keeps this many of the newest events. The audit trail, which is stored outside it, keeps them all.
pub const EVENTS_MAX: u64 = 10_000;

/// The replicated state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    cluster: Table<(), Cluster>,
    controllers: Table<ControllerId, Controller>,
    join_tokens: Table<JoinTokenId, JoinToken>,
    segments: Table<SegmentId, Segment>,
    hosts: Indexed<HostId, Host, host::Group>,
    instances: Indexed<InstanceId, Instance, instance::Group>,
    fences: Table<Token, Fence>,
    requests: Table<RequestId, StoredReply>,
    /// The same requests by log index, so that evicting the oldest needs no scan.
    requests_by_age: BTreeSet<(LogIndex, RequestId)>,
    events: Table<u64, EventRecord>,
    certificates: Table<Actor, Certificates>,
    authority: Table<(), AuthorityRecord>,
    notifications: Indexed<LogIndex, Notification, openstack::notification::Group>,
    evacuations: Table<Token, Evacuation>,
    locations: Table<LocationId, LocationPolicy>,
    api_tokens: Table<IntegrationId, ApiToken>,
    notify_targets: Table<IntegrationId, NotifyTarget>,
    state_copies: Table<StateFileId, StateCopy>,
    forgotten: Table<InstanceId, ForgottenGuest>,
    rules: Indexed<RuleId, RuleRecord, placement::rules::Group>,
    findings: Table<String, FindingRecord>,
    ended_logins: Table<Actor, EndedLogins>,
    key_rotation: Table<(), KeyRotation>,
    incidents: Indexed<u64, Incident, incidents::Group>,
    desired: Indexed<InstanceId, DesiredState, desired::Group>,
    definitions: Indexed<HostId, HostDefinitions, guest::leftovers::Group>,
    segment_definitions: Table<SegmentId, SegmentDefinitions>,
    segment_switches: Table<SegmentId, SegmentSwitches>,
    storm: Table<(), StormRecord>,
    journal: journal::Journal,
}

impl State {
    /// Applies one committed command. Never panics, whatever the command says.
    pub fn apply(&mut self, at: LogIndex, command: &Command) -> Applied {
        let applied = apply::apply(self, at, command);
        journal::record(self);
        applied
    }

    /// Applies a committed change of the voters. Votes of controllers that left no longer count.
    pub fn apply_voters(&mut self, at: LogIndex, voters: &BTreeSet<ControllerId>) -> Vec<Event> {
        let events = apply::apply_voters(self, at, voters);
        journal::record(self);
        events
    }

    /// Returns the work that is due, sorted. Depends on nothing but the state.
    pub fn work(&self) -> Vec<Work> {
        let mut work = fence::work(self);
        work.extend(recovery::work(self));
        work.extend(openstack::evacuation::work(self));
        work.extend(openstack::service::work(self));
        work.extend(openstack::restart::work(self));
        work.extend(lifecycle::power::work(self));
        work.extend(fallback::blocklist::work(self));
        work.sort();
        work
    }

    /// Returns the invariants that this state violates.
    pub fn check(&self) -> Vec<InvariantViolation> {
        check::check(self)
    }

    /// Returns a fingerprint of the whole state, equal on all replicas at equal index.
    pub fn digest(&self) -> Digest {
        digest::digest(self)
    }

    /// Returns the cluster's own record; `None` before `ClusterCreate`.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.get(&())
    }

    /// Returns the cluster version in force.
    pub fn version(&self) -> Version {
        match self.cluster() {
            Some(cluster) => cluster.version,
            None => Version::FIRST,
        }
    }

    /// Returns whether the controller with this id was retired. An id is never given out again.
    pub fn has_left(&self, id: ControllerId) -> bool {
        let Some(cluster) = self.cluster() else { return false };
        id <= cluster.last_controller && !self.controllers.contains(&id)
    }

    /// Returns the settings, or the defaults before the cluster exists.
    pub fn settings(&self) -> Settings {
        match self.cluster() {
            Some(cluster) => cluster.settings.clone(),
            None => Settings::default(),
        }
    }

    /// Returns the controllers, by id.
    pub fn controllers(&self) -> impl Iterator<Item = &Controller> {
        self.controllers.values()
    }

    /// Returns a host.
    pub fn host(&self, id: &HostId) -> Option<&Host> {
        self.hosts.get(id)
    }

    /// Returns the hosts, by name.
    pub fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.hosts.values()
    }

    /// Returns all hosts by name, beginning at `first` (or the next name) and wrapping around at the end.
    pub fn hosts_around(&self, first: &HostId) -> impl Iterator<Item = &Host> + use<'_> {
        self.hosts.range(first.clone()..).chain(self.hosts.range(..first.clone()))
    }

    /// Returns the hosts with their names, in order. The keys are contiguous in memory; the rows are not.
    pub(crate) fn named_hosts(&self) -> impl Iterator<Item = (&HostId, &Host)> {
        self.hosts.iter()
    }

    /// Returns the segments, by name.
    pub fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.segments.values()
    }

    /// Returns a segment.
    pub fn segment(&self, id: &SegmentId) -> Option<&Segment> {
        self.segments.get(id)
    }

    /// Returns a guest.
    pub fn instance(&self, id: &InstanceId) -> Option<&Instance> {
        self.instances.get(id)
    }

    /// Returns what is remembered of a guest that an operator has had forgotten.
    pub(crate) fn forgotten_guest(&self, id: &InstanceId) -> Option<&ForgottenGuest> {
        self.forgotten.get(id)
    }

    /// Returns the guests, by id.
    pub fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.instances.values()
    }

    /// Returns the guests that have a recovery, by id.
    pub(crate) fn instances_in_recovery(&self) -> impl Iterator<Item = &Instance> {
        self.instances.group(&instance::Group::InRecovery)
    }

    /// Returns the guests that a host owns, by id.
    pub fn instances_of(&self, owner: &HostId) -> impl Iterator<Item = &Instance> + use<'_> {
        self.instances.group(&instance::Group::OwnedBy(owner.clone()))
    }

    /// Returns the host that may run a guest now, the token of that decision and, during a recovery, the boot that is
    /// to start the guest. An agent asks this before it starts anything. `None` means that no host may start it.
    pub fn holder(&self, id: &InstanceId) -> Option<(&HostId, Token, Option<BootId>)> {
        let (host, token, starting_boot) = self.instance(id)?.holder()?;
        // Another host may have listed the guest since it was assigned. A start would then make a second copy (S1).
        if starting_boot.is_some() && may_run_on(self, *id).any(|other| other.id != *host) {
            return None;
        }
        Some((host, token, starting_boot))
    }

    /// Returns a fence.
    pub fn fence(&self, token: &Token) -> Option<&Fence> {
        self.fences.get(token)
    }

    /// Returns the fences that are kept, oldest first.
    pub fn fences(&self) -> impl Iterator<Item = &Fence> {
        self.fences.values()
    }

    /// Returns the stored reply to a request, unless it has been evicted.
    pub fn answered(&self, request: &RequestId) -> Option<&StoredReply> {
        self.requests.get(request)
    }

    /// Returns the kept events from number `first` on.
    pub fn events_from(&self, first: u64) -> impl Iterator<Item = &EventRecord> {
        self.events.range(first..)
    }

    /// Returns the records of members' certificates, sorted by member.
    pub fn certificates(&self) -> impl Iterator<Item = &Certificates> {
        self.certificates.values()
    }

    /// Returns the record of one member's certificates.
    pub fn certificates_of(&self, of: &Actor) -> Option<&Certificates> {
        self.certificates.get(of)
    }

    /// Returns the join tokens. The state holds only the hashes of their secrets.
    pub fn join_tokens(&self) -> impl Iterator<Item = &JoinToken> {
        self.join_tokens.values()
    }
}
