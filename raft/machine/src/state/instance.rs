//! Instances: who owns them, and the inventory that agents report.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::indexed::Grouped;
use super::{AgentFacts, Host, HostState, State, guest, monitor, recovery};
use crate::{
    Added, AgentReport, BootId, ClusterTime, Event, FaultKind, GuestDetails, HostId, InstanceId, InstanceReport,
    InstanceState, LogIndex, Parking, Refusal, Token, Tracking,
};

/// An instance and who may run it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Instance {
    /// Its identity.
    pub id: InstanceId,
    /// Its name.
    pub name: String,
    /// Opted in to high availability.
    pub ha_enabled: bool,
    /// Recovery order, higher first.
    pub priority: u16,
    /// Memory that it needs, in MiB.
    pub memory_mib: u64,
    /// Its inactive definition (libvirt XML).
    pub definition: Arc<str>,
    /// The only host that may run it.
    pub owner: HostId,
    /// The decision that gave it to its owner.
    pub token: Token,
    /// The state that its owner reported last.
    pub state: InstanceState,
    /// The `as_of` of its owner's last inventory that showed it running, if any.
    #[serde(default)]
    pub seen_as_of: Option<LogIndex>,
    /// The entry by which its owner's agent said that a live migration had taken it away; `None` while it has not left.
    #[serde(default)]
    pub left_at: Option<LogIndex>,
    /// The entry by which its owner's agent had started it; `None` while it was only ever listed.
    pub started_at: Option<LogIndex>,
    /// Its recovery, while the old owner is fenced.
    pub recovery: Option<Recovery>,
    /// The failure of a host other than its owner in which it may have died, until the owner's inventory decides. It is
    /// derived from that host's record while the host is fenced, and stored here at readmission.
    #[serde(default)]
    pub may_have_died: Option<Death>,
    /// What it needs of a host, as its owner reported last.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub details: Added<Option<Arc<GuestDetails>>>,
    /// Open requests, and what went wrong last.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub tracking: Added<Tracking>,
}

/// The proven end of a boot of a host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Death {
    /// The host.
    pub host: HostId,
    /// Its fence; 0 if the host rebooted and was admitted without one.
    pub fence: Token,
    /// The entry that proved it.
    pub proven_at: LogIndex,
    /// Whether a live migration was still bringing it, as that host listed it last, or its owner had it since.
    pub on_its_way: bool,
}

/// One instance's recovery from a fenced host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Recovery {
    /// The fence that it rests on.
    pub fence: Token,
    /// How far it is.
    pub stage: RecoveryStage,
    /// Starts that were refused in this round.
    pub refusals: u32,
    /// After a refusal the next start, and after the last of a round the next round, waits for this.
    pub not_before: ClusterTime,
}

/// How far a recovery is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RecoveryStage {
    /// No target is chosen.
    Waiting,
    /// A target is chosen; the start is ordered until its agent answers.
    Assigned(Assignment),
    /// No target can be found, looked at again when hosts change; or every start was refused, tried again slowly.
    Parked(Parking),
    /// The last start was refused, which proves that it did not run there.
    Refused {
        /// Who refused.
        host: HostId,
        /// Why.
        refusal: Refusal,
    },
}

/// A target that may start an instance.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Assignment {
    /// The entry that made it; agents refuse older ones.
    pub token: Token,
    /// The target.
    pub host: HostId,
    /// The target's admitted boot.
    pub boot: BootId,
}

impl Instance {
    /// Returns the assignment in flight.
    pub fn assignment(&self) -> Option<&Assignment> {
        match self.recovery.as_ref().map(|recovery| &recovery.stage) {
            Some(RecoveryStage::Assigned(assignment)) => Some(assignment),
            Some(RecoveryStage::Waiting | RecoveryStage::Parked(_) | RecoveryStage::Refused { .. }) | None => None,
        }
    }

    /// Returns the host that may run it, the decision that says so, and the boot that is to start it, while one is.
    ///
    /// This is what an agent asks before it starts anything. `None` while its old host is fenced and no new one is
    /// chosen: then nobody may run it, not even the old host in another boot.
    pub fn holder(&self) -> Option<(&HostId, Token, Option<BootId>)> {
        match (&self.recovery, self.assignment()) {
            (_, Some(assignment)) => Some((&assignment.host, assignment.token, Some(assignment.boot))),
            (None, None) => Some((&self.owner, self.token, None)),
            (Some(_), None) => None,
        }
    }

    /// Returns whether its absence from its owner's report means that it has ended. An inventory from before its start
    /// is no evidence.
    pub fn could_be_missing(&self, running_before: &BTreeSet<InstanceId>, report: &AgentReport) -> bool {
        match self.started_at.zip(report.as_of) {
            Some((started, as_of)) => started <= as_of,
            None => running_before.contains(&self.id) || self.state == InstanceState::Crashed,
        }
    }

    /// Returns the last entry that changed its location: a new owner, an assignment, or its owner's report that it
    /// migrated away. Older inventories are stale: it may have returned to its owner unseen, and left again.
    pub(super) fn relocated_at(&self) -> LogIndex {
        let given = self.assignment().map_or(self.token, |assignment| assignment.token);
        given.0.max(self.left_at.unwrap_or_default())
    }

    /// Returns whether an inventory is recent enough to locate it. Inventories without `as_of` occur only in old logs,
    /// which must replay unchanged.
    pub fn is_located_by(&self, as_of: Option<LogIndex>) -> bool {
        as_of.is_none_or(|as_of| self.relocated_at() <= as_of)
    }

    /// Returns its state after its owner's report. A migrated instance stays `Migrated` while the definition left
    /// behind is shut off, or while it is migrating back. An inventory from before its start cannot mark it as ended.
    pub fn state_after(&self, reported: InstanceState, as_of: Option<LogIndex>) -> InstanceState {
        let is_started_since = self.started_at.zip(as_of).is_some_and(|(started, as_of)| as_of < started);
        match reported {
            InstanceState::Stopped | InstanceState::Crashed | InstanceState::Migrated if is_started_since => self.state,
            // The host that a stopped guest is moved back to remembers how the guest had left it.
            InstanceState::Migrated if self.has_moved_offline() => InstanceState::Stopped,
            InstanceState::Crashed if self.has_moved_offline() && self.requested_power() != Some(true) => {
                InstanceState::Stopped
            }
            InstanceState::Stopped | InstanceState::Moving if self.state == InstanceState::Migrated => {
                InstanceState::Migrated
            }
            InstanceState::Running
            | InstanceState::Stopped
            | InstanceState::Crashed
            | InstanceState::Moving
            | InstanceState::Migrated => reported.of_owner(),
        }
    }

    /// Returns whether its owner's last inventory was taken during its start, which libvirt shows like a migration.
    /// That inventory may have reached the log after the result of the start.
    fn was_listed_while_starting(&self, owner: &AgentFacts) -> bool {
        Some(self.token.0) <= owner.as_of && owner.as_of < self.started_at
    }

    /// Returns whether its owner listed it as running in an inventory that postdates an entry.
    pub(super) fn was_seen_since(&self, at: LogIndex) -> bool {
        self.seen_as_of >= Some(at)
    }

    /// Returns whether its ownership rests on an inventory that predates an entry. It may have left by then.
    pub(super) fn is_given_by_older_list(&self, at: LogIndex) -> bool {
        let is_started = self.started_at >= Some(self.token.0);
        !is_started && self.seen_as_of.is_some_and(|seen| seen < at)
    }

    /// Transfers it to a new owner.
    pub(super) fn set_owner(&mut self, owner: HostId, token: Token) {
        self.tracking.home.take_if(|home| *home == owner);
        self.owner = owner;
        self.token = token;
        self.seen_as_of = None;
        self.left_at = None;
        self.may_have_died = None;
        self.drop_power_request();
        self.runs_again();
    }

    /// Returns whether this host's inventory may change its owner.
    pub(super) fn is_open_on(&self, host: &HostId) -> bool {
        self.owner != *host || self.recovery.is_some()
    }

    /// Returns whether a copy on `host` is a stray: the instance belongs to another host, or waits for a target. A live
    /// migration from a healthy owner creates no stray: either the owner releases the instance, or the copy vanishes.
    pub(crate) fn is_stray_on(&self, host: &Host) -> bool {
        let is_brought = host.agent.as_ref().is_some_and(|facts| facts.brought.contains(&self.id));
        let is_the_instance = self.recovery.is_none() && is_brought;
        !is_the_instance && !self.is_held_by(&host.id)
    }

    /// Returns whether the log lets `host` run it.
    pub(crate) fn is_held_by(&self, host: &HostId) -> bool {
        self.holder().is_some_and(|(holder, _, _)| holder == host)
    }
}

/// Secondary index keys of instances.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    OwnedBy(HostId),
    MayHaveDied,
    InRecovery,
    MigratingTo(HostId),
    /// A drain or a recovery has taken it from its home.
    Away,
}

impl Grouped<Group> for Instance {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let may_have_died = self.may_have_died.iter().map(|_| Group::MayHaveDied);
        let in_recovery = self.recovery.iter().map(|_| Group::InRecovery);
        let migrating = self.migration().map(|migration| Group::MigratingTo(migration.to.clone()));
        let away = self.tracking.home.iter().map(|_| Group::Away);
        may_have_died.chain(in_recovery).chain(migrating).chain(away).chain([Group::OwnedBy(self.owner.clone())])
    }
}

/// Applies an agent's inventory, as far as the log gives the instances to its host.
pub(super) fn inventory(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) -> Vec<Event> {
    let running_before = before.map(|facts| facts.running.clone()).unwrap_or_default();
    let may_own = state.hosts.get(host).is_some_and(|row| match row.state {
        HostState::New => true,
        HostState::Up { boot } => boot == report.boot,
        HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => false,
    });
    let mut events = Vec::new();
    for row in &report.instances {
        let before = before.filter(|facts| facts.boot == report.boot || !state.guards_guests());
        let newly_running = row.state == InstanceState::Running && !before.is_some_and(|facts| facts.runs(&row.id));
        // A guest that was starting or migrating may have failed there, and may run on another host.
        let ran = before.zip(state.instance(&row.id)).is_some_and(|(facts, known)| {
            let has_arrived = !facts.moving.contains(&row.id) || known.started_at > Some(facts.list_at);
            let was_starting = state.records_guests() && known.was_listed_while_starting(facts);
            known.state == InstanceState::Running && (has_arrived || was_starting)
        });
        let ran = ran || monitor::crashed_in_unreported_run(state, &row.id, report, before);
        events.extend(apply_row(state, at, host, report, row, RowContext { may_own, newly_running, ran }));
    }
    if may_own {
        events.extend(follow_migrations(state, at, host, report, &running_before));
        end_missing(state, host, report, &running_before);
        guest::storage::record_identities(state, host, before);
        events.extend(guest::reported(state, at, host, report));
    }
    events
}

/// Reconciles migrations that happened while this host was away, at its admission or its first inventory after a loss.
/// Instances that it no longer runs go to the admitted host that does, and it gets those that it runs and their owner
/// has released.
pub(super) fn settle(state: &mut State, at: LogIndex, host: &HostId) -> Vec<Event> {
    let listed = state.hosts.get(host).and_then(|row| row.agent.as_ref()).map(|facts| &facts.running);
    let owned = state.instances_of(host).map(|row| &row.id);
    let concerned: BTreeSet<&InstanceId> = owned.chain(listed.into_iter().flatten()).collect();
    let moved = concerned
        .into_iter()
        .filter_map(|id| state.instances.get(id))
        .filter(|row| row.recovery.is_none() && state.has_released(&row.owner, row.id))
        .filter_map(|row| Some((row.id, recovery::runs_since(state, row)?.id.clone())))
        .collect();
    transfer(state, at, moved)
}

/// Transfers the instances that this host released to the admitted hosts that run them.
///
/// A live migration ends with two reports. When the target's came first, nothing else follows the source's.
fn follow_migrations(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    running_before: &BTreeSet<InstanceId>,
) -> Vec<Event> {
    let Some(up) = state.hosts.get(host).filter(|row| row.up_boot().is_some()) else { return Vec::new() };
    let Some(agent) = up.agent.as_ref().filter(|agent| agent.is_current()) else { return Vec::new() };
    let moved: Vec<(InstanceId, HostId)> = state
        .instances_of(host)
        .filter(|row| row.recovery.is_none())
        .filter(|row| row.could_be_missing(running_before, report) && !agent.running.contains(&row.id))
        .filter_map(|row| Some((row.id, recovery::runs_since(state, row)?.id.clone())))
        .collect();
    transfer(state, at, moved)
}

/// Gives instances to the hosts that run them, or ran them last.
pub(super) fn transfer(state: &mut State, at: LogIndex, moved: Vec<(InstanceId, HostId)>) -> Vec<Event> {
    let mut events = Vec::new();
    for (id, to) in moved {
        let Some(instance) = state.instances.get_mut(&id) else { continue };
        let from = instance.owner.clone();
        instance.set_owner(to.clone(), Token(at));
        instance.state = InstanceState::Running;
        if from != to {
            events.push(Event::InstanceMoved { instance: id, from, to });
        }
    }
    events
}

/// What one row of a report may change.
struct RowContext {
    may_own: bool,
    newly_running: bool,
    /// Whether it was running, and not in transit.
    ran: bool,
}

fn apply_row(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    row: &InstanceReport,
    context: RowContext,
) -> Vec<Event> {
    let Some(known) = state.instances.get(&row.id) else {
        let is_new = context.may_own && state.registers(row);
        let events = if is_new { register(state, at, host, row) } else { Vec::new() };
        track_presence(state, at, row, report.as_of);
        return events;
    };
    let assigned_here = known
        .assignment()
        .filter(|assignment| assignment.host == *host && assignment.boot == report.boot)
        .map(|assignment| assignment.token);
    if let Some(token) = assigned_here {
        return if row.state == InstanceState::Running && known.is_located_by(report.as_of) {
            recovery::started(state, at, row.id, token)
        } else {
            Vec::new()
        };
    }
    let is_up_here = state.hosts.get(host).is_some_and(|here| here.up_boot() == Some(report.boot));
    if known.assignment().is_some_and(|assignment| assignment.host != *host)
        && row.state == InstanceState::Running
        && known.is_located_by(report.as_of)
        && is_up_here
    {
        // It was not here when its start was ordered, so it was started there and moved since.
        return recovery::moved(state, at, row.id, host);
    }
    if known.owner == *host {
        // An instance that migrated away may be back, although the host is lost by now.
        let is_lost_here = state.hosts.get(host).is_some_and(|here| state.is_lost_in(here, report.boot));
        let is_back = is_lost_here && known.left_at.is_some() && row.state == InstanceState::Running;
        if (context.may_own || is_back) && known.recovery.is_none() && !known.is_newer_than(row, report.as_of) {
            let event = guest::listed(state, at, row, context.newly_running);
            let changes = update(state, at, row, report.as_of);
            track_presence(state, at, row, report.as_of);
            let is_crashed = state.instance(&row.id).is_some_and(|known| known.state == InstanceState::Crashed);
            let crash = (context.ran && is_crashed).then(|| guest::failed(state, at, row.id, FaultKind::Crashed));
            return event.into_iter().chain(changes).chain(crash.into_iter().flatten()).collect();
        }
        return Vec::new();
    }
    let owner = known.owner.clone();
    let may_move = row.state == InstanceState::Running && known.recovery.is_none() && is_up_here;
    let is_last = |here: &Host| {
        here.agent.as_ref().is_some_and(AgentFacts::is_current) && state.is_last_to_list(here, known, report.as_of)
    };
    let is_last = known.is_located_by(report.as_of) && state.hosts.get(host).is_some_and(is_last);
    if may_move && is_last && state.has_released(&owner, row.id) {
        let changes = update(state, at, row, report.as_of);
        if let Some(instance) = state.instances.get_mut(&row.id) {
            instance.set_owner(host.clone(), Token(at));
        }
        track_presence(state, at, row, report.as_of);
        return [vec![Event::InstanceMoved { instance: row.id, from: owner, to: host.clone() }], changes].concat();
    }
    if context.newly_running {
        return vec![Event::InstanceStray { instance: row.id, host: host.clone(), owner }];
    }
    Vec::new()
}

impl State {
    /// Returns whether an owner's inventory lacks an instance, or the owner is proven off. For a lost owner, its last
    /// report that the instance migrated away counts: the host that lists it afterwards has it.
    pub fn has_released(&self, owner: &HostId, id: InstanceId) -> bool {
        self.hosts.get(owner).is_some_and(|owner| match owner.state {
            HostState::Up { .. } if !owner.agent.as_ref().is_none_or(AgentFacts::is_current) => false,
            HostState::Up { .. } | HostState::Fenced { .. } => !recovery::may_run(self, owner, id),
            HostState::Lost { .. } | HostState::Fencing { .. } => {
                let has_left = self.instances.get(&id).is_some_and(|row| row.left_at.is_some());
                // It may have been on its way back to a boot that is over.
                let facts = owner.agent.as_ref();
                let was_back =
                    facts.is_some_and(|facts| facts.ran_before.contains(&id) || facts.came_before.contains(&id));
                has_left && !was_back && !recovery::may_run(self, owner, id)
            }
            HostState::New => false,
        })
    }
}

fn register(state: &mut State, at: LogIndex, host: &HostId, row: &InstanceReport) -> Vec<Event> {
    let instance = Instance {
        id: row.id,
        name: row.name.clone(),
        ha_enabled: row.ha_enabled,
        priority: row.priority,
        memory_mib: row.memory_mib,
        definition: Arc::clone(&row.definition),
        owner: host.clone(),
        token: Token(at),
        state: row.state.of_owner(),
        seen_as_of: None,
        left_at: None,
        started_at: None,
        recovery: None,
        may_have_died: None,
        details: row.details.clone(),
        tracking: Added(Tracking { definition_outdated: row.omits_definition(), ..Tracking::default() }),
    };
    state.forgotten.remove(&row.id);
    state.instances.insert(row.id, instance);
    vec![Event::InstanceRegistered { instance: row.id, name: row.name.clone(), host: host.clone() }]
}

fn update(state: &mut State, at: LogIndex, row: &InstanceReport, as_of: Option<LogIndex>) -> Vec<Event> {
    let version = state.version();
    let events = guest::intent::compare(state, at, row);
    let Some(instance) = state.instances.get_mut(&row.id) else { return events };
    instance.name.clone_from(&row.name);
    instance.ha_enabled = row.ha_enabled;
    instance.priority = row.priority;
    instance.memory_mib = row.memory_mib;
    instance.take_definition(row, version);
    instance.state = instance.state_after(row.state, as_of);
    guest::state_copy::drop_unwanted(state, row.id);
    events
}

/// Records when its owner last listed an instance as running, or first as migrated. An instance that is still migrating
/// back may vanish with its source.
fn track_presence(state: &mut State, at: LogIndex, row: &InstanceReport, as_of: Option<LogIndex>) {
    let Some(instance) = state.instances.get_mut(&row.id) else { return };
    if row.state == InstanceState::Running {
        instance.seen_as_of = instance.seen_as_of.max(as_of);
    }
    instance.left_at = instance.left_at.or(Some(at)).filter(|_| instance.state == InstanceState::Migrated);
}

/// Marks missing instances as stopped: they ended, or died with a migration's target. An inventory from before a start
/// is no evidence, so this covers only instances that were started before it, or that an earlier report showed running
/// or crashed (a crash is always reported after the start).
fn end_missing(state: &mut State, host: &HostId, report: &AgentReport, running_before: &BTreeSet<InstanceId>) {
    let reported: BTreeSet<InstanceId> = report.instances.iter().map(|row| row.id).collect();
    let missing: Vec<InstanceId> = state
        .instances_of(host)
        .filter(|row| row.recovery.is_none() && row.state.dies_with_its_owner())
        .filter(|row| row.could_be_missing(running_before, report))
        .filter(|row| !reported.contains(&row.id))
        .map(|row| row.id)
        .collect();
    for id in missing {
        if let Some(instance) = state.instances.get_mut(&id) {
            instance.state = InstanceState::Stopped;
        }
    }
}
