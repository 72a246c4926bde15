//! Applies the reconciler's steps. The reconciler chooses their time; the conditions here decide whether they may be taken.
//!
//! | step | condition | effect |
//! | --- | --- | --- |
//! | `Start` | The guest awaits a start, and nothing holds that. | Its owner is asked once. |
//! | `Evict`, `Park` | It has failed again, and has no restart left. | It is recovered elsewhere, or waits for a person. |
//! | `GiveUp` | Its owner's starts fail, and the target has said yes throughout. | It moves offline, and is started there. |
//! | `Report` | It is in no incident. | An event opens one. |
//!
//! Invariant: a guest that is down changes hosts only through a recovery or its owner's release (S2), and not while its
//! owner's kernel may hold its writes (rule 71 in deploy/docs/safety.md).

use super::{failures, servers};
use crate::desired::{GuestOutage, OutageCause, ReconcileStep};
use crate::event::Event;
use crate::guest::{Crashes, GuestAction, GuestEvent, Migration};
use crate::id::{HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::guest::migration::offline::offline_obstacle;
use crate::state::guest::{crash, request};
use crate::state::reaction::writes_through_kernel;
use crate::state::{Host, Instance, State, may_run_on, store_needs};
use crate::store::StoreStatus;
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;

/// The move of a guest that is down is called off after this time, and its owner tries to start it again.
const MOVE_TIME_MAX: Millis = Millis(120_000);
/// A guest that this many hosts have given up may fail on every host, so it stays where it is.
const MOVES_MAX: u32 = 2;
const MOVES_TRIED_MAX: u32 = 5;

/// Why a guest that awaits a start gets no step now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StartHold {
    /// Its owner is lost, or has announced a stop.
    Owner,
    /// Its owner has not answered a request yet.
    Request,
    /// It is on its way to this host, at most until that time.
    Move(HostId, ClusterTime),
    /// Another host lists it, or may have had it.
    OtherCopy,
    Disarmed,
    Maintenance,
    StartOrder,
}

/// What follows a new crash or hang.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CrashRemedy {
    /// A restart in place, this long after the failure.
    Restart(Millis),
    Evict,
    Park,
}

impl State {
    /// Returns what keeps the cluster from starting a guest on its owner.
    pub(crate) fn start_hold(&self, guest: &Instance, cause: OutageCause, clock: ClusterTime) -> Option<StartHold> {
        let Some(owner) = self.host(&guest.owner) else { return Some(StartHold::Owner) };
        if owner.up_boot().is_none() || owner.announced_stop().is_some() || !owner.takes_guest_requests() {
            return Some(StartHold::Owner);
        }
        // A start in place of libvirt's autostart is no decision of the cluster's, so no brake holds it.
        if cause != OutageCause::Autostart && !self.is_armed_for(&owner.id) {
            return Some(StartHold::Disarmed);
        }
        if matches!(cause, OutageCause::Crash | OutageCause::Hang) && owner.maintenance.is_some() {
            return Some(StartHold::Maintenance);
        }
        match guest.migration() {
            Some(migration) if !migration.target_ready => {
                let until = migration.requested_at.after(MOVE_TIME_MAX);
                if clock < until {
                    return Some(StartHold::Move(migration.to.clone(), until));
                }
            }
            Some(_) | None if guest.has_power_request() => return Some(StartHold::Request),
            Some(_) | None => {}
        }
        if may_run_on(self, guest.id).any(|host| host.id != owner.id) || self.may_be_recovered(guest.id) {
            return Some(StartHold::OtherCopy);
        }
        // libvirt is still busy with somebody's start, or with the guest's end.
        if guest.state == InstanceState::Running && cause != OutageCause::Hang {
            return Some(StartHold::Request);
        }
        self.holding_rule(guest).map(|_| StartHold::StartOrder)
    }

    /// Returns what follows a new crash or hang, by the restarts that the guest has had.
    pub(crate) fn crash_remedy(&self, guest: &Instance, cause: OutageCause, clock: ClusterTime) -> CrashRemedy {
        let crashes = crash::crashes_in_window(guest, clock);
        if crashes.restarts < crash::restarts_max(self, guest) {
            // Detecting a hang takes long enough to serve as the backoff.
            let backoff = if cause == OutageCause::Hang { Millis::ZERO } else { crash::backoff(crashes.restarts) };
            return CrashRemedy::Restart(backoff);
        }
        let may_leave = !crashes.was_evicted && self.why_kernel_may_hold_writes(guest).is_none();
        if may_leave && self.host(&guest.owner).is_some_and(|owner| crash::can_evict(self, guest, owner)) {
            return CrashRemedy::Evict;
        }
        CrashRemedy::Park
    }

    /// Returns why a guest must not run elsewhere, although it has no process: it has run in its owner's present boot on
    /// storage that fails there. The kernel sends what it has kept of its writes when that storage is back.
    pub(crate) fn why_kernel_may_hold_writes(&self, guest: &Instance) -> Option<String> {
        let (owner, store) = self.store_with_unsent_writes(guest, |status| status == Some(StoreStatus::Failed))?;
        Some(format!(
            "it has run on {} since that host booted, and the kernel there may still hold its writes to {store}; repair \
             that storage, or reboot {0}",
            owner.id
        ))
    }

    /// Returns a store in a given status that a guest has written through the kernel, in its owner's present boot.
    fn store_with_unsent_writes(
        &self,
        guest: &Instance,
        is_in_doubt: impl Fn(Option<StoreStatus>) -> bool,
    ) -> Option<(&Host, String)> {
        let owner = self.host(&guest.owner)?;
        let run = self.desired.get(&guest.id)?.last_run.as_ref()?;
        if run.host != owner.id || Some(run.boot) != owner.up_boot() || !writes_through_kernel(guest) {
            return None;
        }
        let mut needs = store_needs(guest, &self.segment_of(&owner.id)?.placement, Some(owner)).into_iter();
        let need = needs.find(|need| need.is_written && is_in_doubt(owner.status_of(&need.store)))?;
        Some((owner, need.store.to_string()))
    }

    /// Returns why the owner of a guest whose starts fail is not asked to give it up, whatever the targets say.
    pub(crate) fn why_owner_keeps(&self, guest: &Instance, outage: &GuestOutage) -> Option<String> {
        let owner = self.host(&guest.owner)?;
        let Some(segment) = self.segment_of(&owner.id) else { return Some(format!("{} is in no segment", owner.id)) };
        let why = if !self.is_armed_for(&owner.id) {
            "the cluster is disarmed, or HA is off for its segment"
        } else if owner.maintenance.is_some() {
            "its host is in maintenance"
        } else if !segment.evacuation_enabled {
            "evacuation is off for its segment"
        } else if outage.attempts.is_blocked {
            "something else holds one of its disks, which would stop it on every host"
        } else if !self.is_at_rest(guest) {
            "it still has a process"
        } else if guest.is_saved() {
            "its memory is saved on its host"
        } else if outage.moves >= MOVES_MAX {
            "it has failed to start on other hosts too"
        } else if outage.moves_tried >= MOVES_TRIED_MAX {
            "the attempts to move it have failed"
        } else {
            // Without a person's word, a store that is not known to work counts as one that may hang.
            let unchecked = self.store_with_unsent_writes(guest, |status| status != Some(StoreStatus::Reached));
            return offline_obstacle(self, segment, guest).or_else(|| {
                unchecked.map(|(_, store)| format!("nothing shows that its last writes have reached {store}"))
            });
        };
        Some(why.into())
    }
}

/// Applies the steps that are still valid. The entry is rejected only if none is.
pub(in crate::state) fn apply(state: &mut State, at: LogIndex, steps: &[(InstanceId, ReconcileStep)]) -> Effect {
    let results = Vec::from_iter(steps.iter().filter_map(|(id, step)| apply_step(state, at, *id, step)));
    if results.is_empty() {
        return Err(Rejected::Conflict("the guests have changed since these steps were chosen".into()));
    }
    Ok((Reply::Done, results.concat()))
}

/// Returns `None` if the step is not valid.
fn apply_step(state: &mut State, at: LogIndex, id: InstanceId, step: &ReconcileStep) -> Option<Vec<Event>> {
    let desired = state.desired.get(&id)?;
    let outage = desired.outage.clone()?;
    if desired.is_server {
        return servers::apply_step(state, id, &outage, step);
    }
    let guest = state.instance(&id).filter(|guest| guest.ha_enabled)?;
    if *step == ReconcileStep::Report {
        let is_unreported = state.incident_of_guest(id).is_none();
        return is_unreported.then(|| vec![guest.event(GuestEvent::Down(outage.cause))]);
    }
    if !outage.cause.is_restarted() || state.start_hold(guest, outage.cause, state.clock()).is_some() {
        return None;
    }
    let remedy = outage.is_new_failure().then(|| state.crash_remedy(guest, outage.cause, state.clock()));
    match (step, remedy) {
        (ReconcileStep::Start, None | Some(CrashRemedy::Restart(_))) => start(state, at, id, &outage),
        (ReconcileStep::Evict, Some(CrashRemedy::Evict)) => {
            count_crash(state, id, |crashes| crashes.was_evicted = true);
            ask_owner(state, at, id, GuestAction::Evict).map(|event| vec![event])
        }
        (ReconcileStep::Park, Some(CrashRemedy::Park)) => failures::park(state, id).map(|event| vec![event]),
        (ReconcileStep::GiveUp(target), None) => give_up(state, at, id, &outage, target),
        _ => None,
    }
}

fn start(state: &mut State, at: LogIndex, id: InstanceId, outage: &GuestOutage) -> Option<Vec<Event>> {
    if outage.is_new_failure() {
        count_crash(state, id, |crashes| crashes.restarts += 1);
    }
    let guest = state.instance(&id)?;
    let action = if outage.cause == OutageCause::Autostart {
        GuestAction::Autostart
    } else if guest.state == InstanceState::Running {
        GuestAction::Reset
    } else if matches!(outage.cause, OutageCause::Crash | OutageCause::Hang) {
        GuestAction::AfterCrash(Millis::ZERO)
    } else {
        GuestAction::Restart
    };
    if outage.attempts.failing_since.is_none() {
        return ask_owner(state, at, id, action).map(|event| vec![event]);
    }
    // A retry is no event, and the last failure stays the reason why the guest is down.
    let failure = guest.tracking.failure.clone();
    ask_owner(state, at, id, action)?;
    state.instances.get_mut(&id)?.tracking.failure = failure;
    Some(Vec::new())
}

fn count_crash(state: &mut State, id: InstanceId, count: impl FnOnce(&mut Crashes)) {
    let clock = state.clock();
    let Some(guest) = state.instances.get_mut(&id) else { return };
    let mut crashes = Crashes { is_parked: false, ..crash::crashes_in_window(guest, clock) };
    count(&mut crashes);
    guest.tracking.crashes = crashes;
}

fn ask_owner(state: &mut State, at: LogIndex, id: InstanceId, action: GuestAction) -> Option<Event> {
    // This request takes the place of a move that has not ended in time. The next one needs a new wait.
    let calls_move_off = state.instance(&id)?.migration().is_some();
    state.edit_outage(id, |state, outage| {
        outage.attempts.asked = outage.attempts.asked.saturating_add(1);
        outage.attempts.last = state.clock();
        outage.attempts.has_host_changed = false;
        if calls_move_off {
            outage.attempts.targets.clear();
        }
    });
    Some(state.instances.get_mut(&id)?.open_request(at, action))
}

/// Begins the offline migration of a guest. Its owner releases it first, and then refuses to start it.
fn give_up(
    state: &mut State,
    at: LogIndex,
    id: InstanceId,
    outage: &GuestOutage,
    target: &HostId,
) -> Option<Vec<Event>> {
    let guest = state.instance(&id)?;
    let is_proven = outage.attempts.proven_targets().any(|proven| proven == target);
    if !is_proven || guest.migration().is_some() || state.why_owner_keeps(guest, outage).is_some() {
        return None;
    }
    let migration = GuestAction::Migrate(Box::new(Migration::offline(target.clone())));
    let (_, events) = request(state, at, id, &migration).ok()?;
    state.edit_outage(id, |_, outage| outage.moves_tried += 1);
    Some(events)
}
