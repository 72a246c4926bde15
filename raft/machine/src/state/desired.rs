//! Keeps each protected guest's [desired state](crate::desired), from cluster version 7 on (L6 in deploy/docs/safety.md).
//!
//! | module | subject |
//! | --- | --- |
//! | `evidence` | After each entry, it compares the guests that the entry has touched with their records. |
//! | `failures` | It records what only the moment shows: a crash, the end of a boot, an operator's request. |
//! | `attempts` | It counts failed starts, and follows the hosts that could take the guest. |
//! | `steps` | It checks and applies the reconciler's steps. |
//! | `servers` | It does the same for Nova's servers. |
//! | `impairment` | It says why a guest that has a process does not work. |
//!
//! Older cluster versions have no records, so every query here finds nothing under them.
//!
//! Invariant: a guest that should run has a process, has been saved by somebody, or has an outage (rule 73).

mod attempts;
mod evidence;
mod failures;
mod impairment;
pub(super) mod servers;
pub(super) mod steps;

pub(super) use self::attempts::host_reported;
pub(crate) use self::attempts::{GIVE_UP_AFTER, retry_pause};
pub(super) use self::evidence::{derive_all, follow, lose_in_migration};
pub(super) use self::failures::{ByDesiredState, requested};
pub(crate) use self::steps::{CrashRemedy, StartHold};
use super::indexed::Grouped;
use super::{Instance, State};
use crate::desired::{AnnouncedStop, DesiredState, GuestOutage, Intent, OutageCause, StartAttempts};
use crate::id::{HostId, InstanceId};
use crate::lifecycle::StopKind;
use crate::outcome::InstanceState;
use crate::time::{Millis, WallMillis};
use crate::version::Version;

/// An agent reports a stall once it has lasted this long.
const STALL_TIME: Millis = Millis(30_000);

/// Secondary index keys of desired states.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    /// It has an outage.
    Down,
    /// A start of it has failed in that outage.
    Failing,
    ServerOf(HostId),
}

impl Grouped<Group> for DesiredState {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let mut groups = Vec::new();
        if let Some(outage) = &self.outage {
            groups.push(Group::Down);
            if outage.attempts.failing_since.is_some() {
                groups.push(Group::Failing);
            }
        }
        if self.is_server
            && let Some(run) = &self.last_run
        {
            groups.push(Group::ServerOf(run.host.clone()));
        }
        groups.into_iter()
    }
}

impl State {
    /// Returns whether the cluster version in force has desired states.
    pub(crate) fn keeps_desired_states(&self) -> bool {
        self.version() >= Version::KEEPS_DESIRED_STATES
    }

    /// Returns what a protected guest, or a server that should run, is to do.
    pub fn desired_state(&self, id: &InstanceId) -> Option<&DesiredState> {
        self.desired.get(id)
    }

    /// Returns all desired states, by guest.
    pub fn desired_states(&self) -> impl Iterator<Item = &DesiredState> {
        self.desired.values()
    }

    /// Returns the desired states that have an outage, by guest.
    pub(crate) fn unmet_desired_states(&self) -> impl Iterator<Item = &DesiredState> {
        self.desired.group(&Group::Down)
    }

    /// Returns the protected guests and the servers that should run, and whose host this is.
    pub(crate) fn guests_awaiting<'a>(&'a self, host: &'a HostId) -> impl Iterator<Item = InstanceId> {
        let guests = self.instances_of(host).filter(|guest| guest.ha_enabled && guest.recovery.is_none());
        let servers = self.desired.group(&Group::ServerOf(host.clone()));
        let desired = guests.filter_map(|guest| self.desired.get(&guest.id)).chain(servers);
        desired.filter(|desired| desired.should_run()).map(|desired| desired.instance)
    }

    /// Returns whether a host is to be fenced if it is never heard after the controllers' start (rule 79).
    pub(crate) fn awaits_host_after_cold_start(&self, host: &super::Host) -> bool {
        // After a restore, the records may be too old to say what the host runs.
        let is_unconfirmed = |desired: &DesiredState| desired.outage_cause() == Some(OutageCause::Unconfirmed);
        host.admitted_boot().is_some()
            && self.guests_awaiting(&host.id).next().is_some()
            && !self.unmet_desired_states().any(is_unconfirmed)
    }

    /// Returns a guest's outage.
    pub(crate) fn outage_of(&self, id: InstanceId) -> Option<&GuestOutage> {
        self.desired.get(&id)?.outage.as_ref()
    }

    /// Returns whether the cluster owes a guest a start on its owner.
    pub fn awaits_start(&self, guest: &Instance) -> bool {
        guest.ha_enabled && self.desired.get(&guest.id).is_some_and(DesiredState::awaits_start)
    }

    /// Returns whether a guest takes room on its owner: it has a process there, or is about to.
    pub(crate) fn occupies_owner(&self, guest: &Instance) -> bool {
        guest.state.dies_with_its_owner() || self.awaits_start(guest)
    }

    /// Returns whether a guest that is not in recovery would be started again after the end of its owner's boot.
    pub fn outlives_its_owner(&self, guest: &Instance) -> bool {
        self.occupies_owner(guest) && self.desired.get(&guest.id).is_none_or(DesiredState::should_run)
    }

    /// Returns whether an operator has stopped a guest, and the log has not seen that run end. After the end, somebody
    /// may have started the guest again unheard.
    pub(super) fn was_stopped_in_last_run(&self, id: InstanceId) -> bool {
        let Some(desired) = self.desired.get(&id) else { return false };
        desired.intent == Intent::StopRequested && desired.seen == InstanceState::Running
    }

    /// Returns whether a guest has no process, so that it moves offline.
    pub fn is_at_rest(&self, guest: &Instance) -> bool {
        // libvirt shows a failed start like a crash. Only a desired state remembers what such a guest is to do after a move.
        guest.state == InstanceState::Stopped
            || (guest.state == InstanceState::Crashed && self.desired.contains(&guest.id))
    }

    /// Returns the record with which a guest begins in a cluster that is restored from this state.
    pub(super) fn restored_desired_state(&self, old: &DesiredState) -> DesiredState {
        // The backup does not say when the guest stopped working. Its incident begins when it is reported.
        let outage = GuestOutage { began: WallMillis(0), ..self.new_outage(OutageCause::Unconfirmed) };
        let outage = Some(outage).filter(|_| old.should_run());
        DesiredState { seen: InstanceState::Stopped, announced_stop: None, outage, ..old.clone() }
    }

    fn new_outage(&self, cause: OutageCause) -> GuestOutage {
        GuestOutage {
            cause,
            began: self.entry_wall(),
            noticed: self.clock(),
            attempts: StartAttempts::default(),
            moves_tried: 0,
            moves: 0,
        }
    }

    /// Changes a guest's record, if it has one. A record that stays the same is not written.
    fn edit_desired(&mut self, id: InstanceId, edit: impl FnOnce(&Self, &mut DesiredState)) {
        let Some(mut desired) = self.desired.get(&id).cloned() else { return };
        edit(self, &mut desired);
        self.store_desired(desired);
    }

    fn edit_outage(&mut self, id: InstanceId, edit: impl FnOnce(&Self, &mut GuestOutage)) {
        self.edit_desired(id, |state, desired| {
            if let Some(outage) = &mut desired.outage {
                edit(state, outage);
            }
        });
    }

    fn store_desired(&mut self, desired: DesiredState) {
        if self.desired.get(&desired.instance) != Some(&desired) {
            self.desired.insert(desired.instance, desired);
        }
    }
}

impl Instance {
    /// Returns whether somebody has saved the guest's memory. Its agent reports that as a pause without a process.
    pub(crate) fn is_saved(&self) -> bool {
        matches!(self.state, InstanceState::Stopped | InstanceState::Crashed) && self.is_paused()
    }

    fn is_paused(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.notes.is_paused)
    }

    pub(crate) fn has_autostart(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.autostart) && !self.tracking.undefined
    }
}

impl DesiredState {
    /// Records that the guest should run. If it should already, the earlier evidence stays.
    fn set_to_run(&mut self, state: &State, intent: Intent) {
        if !self.should_run() {
            self.intent = intent;
            self.since = state.entry_wall();
        }
    }

    /// Records that the guest should stay stopped, which ends its outage.
    fn set_to_stop(&mut self, state: &State, intent: Intent) {
        if self.should_run() || intent == Intent::StopRequested {
            self.intent = intent;
            self.since = state.entry_wall();
        }
        self.outage = None;
    }

    /// Opens an outage, or gives the open one a new cause. Its downtime goes on, and its attempts begin anew.
    fn set_outage(&mut self, state: &State, cause: OutageCause) {
        let mut outage = state.new_outage(cause);
        if let Some(earlier) = &self.outage {
            outage.began = if earlier.began == WallMillis(0) { outage.began } else { earlier.began };
            outage.moves = earlier.moves;
            outage.moves_tried = earlier.moves_tried;
        } else if let Some(stop) = self.stop_that_hid_the_guest(state, cause) {
            // The cluster has not seen the guest since.
            outage.began = stop.logged;
        } else if cause == OutageCause::Stall {
            outage.began = WallMillis(outage.began.0.saturating_sub(STALL_TIME.0));
        }
        self.outage = Some(outage);
    }

    /// Returns the announced stop since which a guest may have been down. A stop of the agent is remembered until the
    /// next inventory, which may be days later. Once the agent is back, it dates only an end that nobody has seen.
    fn stop_that_hid_the_guest(&self, state: &State, cause: OutageCause) -> Option<AnnouncedStop> {
        let stop = self.announced_stop?;
        let owner = self.last_run.as_ref().and_then(|run| state.host(&run.host));
        let is_agent_back = stop.kind == StopKind::Agent && owner.is_some_and(|owner| owner.announced_stop().is_none());
        if is_agent_back && cause != OutageCause::Unexplained { None } else { Some(stop) }
    }

    /// Like [`Self::set_outage`], unless the outage has this cause already.
    fn keep_outage(&mut self, state: &State, cause: OutageCause) {
        if self.outage_cause() != Some(cause) {
            self.set_outage(state, cause);
        }
    }
}
