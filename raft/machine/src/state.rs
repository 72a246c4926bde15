//! The replicated state: everything that the quorum has agreed on.
//!
//! `apply` is the only way in. It is total and deterministic: the same log gives the same state, byte by byte, on
//! every controller. What it refuses changes nothing but the cluster's clock and the record of the request.

mod apply;
mod authority;
mod certificates;
mod changes;
mod check;
mod cluster;
mod digest;
mod facts;
pub(crate) mod fallback;
mod fence;
mod findings;
mod guest;
mod host;
mod indexed;
mod instance;
mod integration;
mod key_rotation;
pub(crate) mod lifecycle;
mod location;
pub(crate) mod monitor;
mod openstack;
mod placement;
mod recovery;
mod reserve;
mod segment;
mod settings;
mod table;
#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::rig as tests_rig;
mod vote;

use std::collections::{BTreeMap, BTreeSet};

pub use authority::{AuthorityRecord, Rotation};
pub use certificates::Certificates;
pub use changes::{Record, RecordKey};
pub use check::InvariantViolation;
pub(crate) use cluster::REARMED;
pub use cluster::{Cluster, Controller, JoinToken, JoinTokenState, NEVER_ARMED, REQUESTS_MAX, Rearm, StoredReply};
pub use digest::Digest;
pub use facts::AgentFacts;
pub(crate) use fence::unclear_since;
pub use fence::{Fence, Permit, Proof, ProofClass, Stage};
pub use guest::{FORGOTTEN_MAX, ForgottenGuest, GuestProblem, Presence, ProblemKind};
pub(crate) use guest::{definedness_changes, is_readmitted_in_place, waits_for_owner};
pub(crate) use host::admission_waits_for;
pub use host::{CastVote, Host, HostState, Maintenance};
use indexed::Indexed;
pub use instance::{Assignment, Death, Instance, Recovery, RecoveryStage};
pub use placement::broken::BrokenRule;
pub(crate) use recovery::{awaited_inventories, listed_anywhere, may_run_on, runs_since};
pub use settings::{HEARTBEAT_INTERVAL_MAX, SETTINGS_FORMAT_HELP, STORM_WINDOW_MAX, Settings};
use table::Table;

pub use self::openstack::evacuation::{Evacuation, EvacuationStage, Evacuee, ForceDownIntent, Route, TargetFailures};
pub use self::openstack::notification::{Notification, Settled};
use crate::login::EndedLogins;
use crate::protection::FindingRecord;
use crate::{
    Actor, ApiToken, Applied, BootId, Command, ControllerId, Event, EventRecord, HostId, InstanceId, InstanceState,
    IntegrationId, JoinTokenId, LocationId, LocationPolicy, LogIndex, NotifyTarget, RequestId, RuleId, RuleRecord,
    Segment, SegmentId, StateCopy, StateFileId, Token, Version, Work,
};

/// Events kept in the state; older ones leave with the oldest first. The audit trail keeps them all outside.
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
    key_rotation: Table<(), crate::KeyRotation>,
}

impl State {
    /// Applies one committed command. Never panics, whatever the command says.
    pub fn apply(&mut self, at: LogIndex, command: &Command) -> Applied {
        apply::apply(self, at, command)
    }

    /// Applies a committed change of the voters. Votes of controllers that left no longer count.
    pub fn apply_voters(&mut self, at: LogIndex, voters: &BTreeSet<ControllerId>) -> Vec<Event> {
        apply::apply_voters(self, at, voters)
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
        self.cluster().map_or(Version::FIRST, |cluster| cluster.version)
    }

    /// Returns whether a controller had this id and left for good. No other one ever gets it.
    pub fn has_left(&self, id: ControllerId) -> bool {
        self.cluster().is_some_and(|cluster| id <= cluster.last_controller) && self.controllers.get(&id).is_none()
    }

    /// Returns the settings, or the defaults before the cluster exists.
    pub fn settings(&self) -> Settings {
        self.cluster().map_or_else(Settings::default, |cluster| cluster.settings.clone())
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

    /// Returns all hosts by name, beginning with this one or the next, and going on with the first behind the last.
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

    /// Returns an instance.
    pub fn instance(&self, id: &InstanceId) -> Option<&Instance> {
        self.instances.get(id)
    }

    /// Returns the instances, by id.
    pub fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.instances.values()
    }

    /// Returns the instances that have a recovery, by id.
    pub(crate) fn instances_in_recovery(&self) -> impl Iterator<Item = &Instance> {
        self.instances.group(&instance::Group::InRecovery)
    }

    /// Returns the instances that a host owns, by id.
    pub fn instances_of(&self, owner: &HostId) -> impl Iterator<Item = &Instance> + use<'_> {
        self.instances.group(&instance::Group::OwnedBy(owner.clone()))
    }

    /// Returns the hosts that owe a new inventory, each with the entry that it must postdate. Such a host has not
    /// listed an instance that was started there, owns one that a dead host also ran, or listed one that has a new
    /// owner since.
    ///
    /// A report in flight may resolve it; otherwise the agent sends one when asked.
    pub fn unlisted(&self) -> BTreeMap<HostId, LogIndex> {
        let mut hosts: BTreeMap<HostId, LogIndex> = BTreeMap::new();
        for row in self.instances.values().filter(|row| row.state == InstanceState::Running && row.recovery.is_none()) {
            let Some(started) = row.started_at else { continue };
            let owner = self.hosts.get(&row.owner).filter(|owner| owner.up_boot().is_some());
            let listed =
                owner.and_then(|owner| owner.agent.as_ref()).is_none_or(|agent| agent.running.contains(&row.id));
            if !listed {
                let last = hosts.entry(row.owner.clone()).or_insert(started);
                *last = started.max(*last);
            }
        }
        let owed = recovery::inventories_to_request(self).chain(recovery::stale_inventories(self));
        for (host, since) in owed.chain(self.targets_to_list()) {
            let last = hosts.entry(host.clone()).or_insert(since);
            *last = since.max(*last);
        }
        hosts
    }

    /// Returns who may run an instance now: its holder, unless it may still run somewhere else. This is what an agent
    /// asks before it starts anything.
    pub fn holder(&self, id: &InstanceId) -> Option<(&HostId, Token, Option<BootId>)> {
        let (host, token, boot) = self.instance(id)?.holder()?;
        let is_free = boot.is_none() || may_run_on(self, *id).all(|other| other.id == *host);
        is_free.then_some((host, token, boot))
    }

    /// Returns a fence.
    pub fn fence(&self, token: &Token) -> Option<&Fence> {
        self.fences.get(token)
    }

    /// Returns the fences that are kept, oldest first.
    pub fn fences(&self) -> impl Iterator<Item = &Fence> {
        self.fences.values()
    }

    /// Returns what a request was answered, while its answer is kept.
    pub fn answered(&self, request: &RequestId) -> Option<&StoredReply> {
        self.requests.get(request)
    }

    /// Returns the kept events from number `first` on.
    pub fn events_from(&self, first: u64) -> impl Iterator<Item = &EventRecord> {
        self.events.range(first..)
    }

    /// Returns what the log says about members' certificates, sorted by member.
    pub fn certificates(&self) -> impl Iterator<Item = &Certificates> {
        self.certificates.values()
    }

    /// Returns what the log says about one member's certificates.
    pub fn certificates_of(&self, of: &Actor) -> Option<&Certificates> {
        self.certificates.get(of)
    }

    /// Returns the join tokens. Their secrets are not here: only hashes.
    pub fn join_tokens(&self) -> impl Iterator<Item = &JoinToken> {
        self.join_tokens.values()
    }
}
