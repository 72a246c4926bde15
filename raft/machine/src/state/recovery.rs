//! Recovery of libvirt guests: from the proof that a host is dead to its guests running again.
//!
//! The leader chooses a new host for each guest, its *target* (`policy/recovery.rs`). This module checks that choice
//! again when it is applied, and records the result of the start. Each guest goes through these stages:
//!
//! | from                     | when                                 | to       | in                     |
//! | ------------------------ | ------------------------------------ | -------- | ---------------------- |
//! | no recovery              | the fence of its owner is proven     | Waiting  | [`open`]               |
//! | Waiting, Refused, Parked | the leader names a target            | Assigned | [`plan`]               |
//! | Waiting, Refused, Parked | the leader finds no target           | Parked   | [`plan`]               |
//! | Assigned                 | the target refuses the start         | Refused  | [`record_refusal`]     |
//! | Assigned                 | the fence of the target is proven    | Waiting  | [`open`]               |
//! | Assigned                 | the guest runs on the target         | done     | [`complete_on_target`] |
//! | Assigned                 | the guest has migrated on from there | done     | [`complete_elsewhere`] |
//!
//! A recovery also begins for a guest that died on a host which it had just migrated to ([`claim`]), and for one that
//! kept crashing, once its owner has proven it stopped. So does one for a guest that an operator starts while its owner
//! is fenced. An operator's stop ends a recovery at once, unless a start is in flight: then it waits for the target's
//! answer or the end of its boot.
//!
//! The invariant (S1, S2 and S9 in deploy/docs/safety.md): a guest has at most one assignment, and gets it only after
//! a proof, and only while no other host may run it ([`locate`]). Silence and timeouts never end an assignment, because
//! a silent target may still carry out the start.

mod claim;
mod locate;
mod orders;

pub(crate) use self::claim::resolution::awaited_inventories;
pub(super) use self::claim::resolution::{inventories_to_request, resolve_claims_by_report};
pub(super) use self::claim::{forget_unclaimed_guests, has_open_claim, store_claims};
use self::locate::may_run_elsewhere;
pub(crate) use self::locate::{awaited_host, confirmed_host, may_run, may_run_on};
pub(super) use self::locate::{is_boot_over, may_have_stale_inventory, stale_inventory};
pub(super) use self::orders::work;
use super::apply::Effect;
use super::openstack::evacuation;
use super::{
    Assignment, Fence, HostState, Instance, Recovery, RecoveryStage, Stage, State, desired, guest, instance, reserve,
};
use crate::added::Added;
use crate::command::{Destination, Move, Parking};
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::openstack::notification::Finding;
use crate::outcome::{InstanceState, Outcome, Refusal};
use crate::reply::{Rejected, Reply};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};

/// The pause after a refused start doubles at most this many times.
const PAUSE_DOUBLINGS_MAX: u32 = 10;

/// Opens the recovery of every guest that a host ran or was ordered to start, now that its fence is proven.
pub(super) fn open(state: &mut State, at: LogIndex, host: &HostId, fence: Token) -> Vec<Event> {
    evacuation::open(state, host, fence);
    // Open requests come before the choice of guests: one that was to start is recovered, one that was to stop is not.
    guest::resolve_requests_of_fenced_host(state, host);
    let mut events = claim::resolution::resolve_claims_by_fence(state, at, host);
    events.extend(evacuation::retry_stranded(state));

    let lost_guests: Vec<InstanceId> =
        state.instances.values().filter(|guest| is_lost_with(guest, host)).map(|guest| guest.id).collect();
    for id in lost_guests {
        guest::leftovers::target_lost(state, id, host);
        match guest::request::end_cancelled_start(state, id) {
            // An operator stopped the guest while its start was in flight, so it needs no other target.
            Some(ended) => events.extend(ended),
            None => wait_for_target(state, id, fence),
        }
    }

    if state.guards_disks() {
        for (id, target) in claim::unconfirmed_arrivals(state) {
            guest::leftovers::target_lost(state, id, &target);
        }
    }

    // The host's other guests need no recovery. Those that have migrated away go to the hosts that run them.
    let other_guests = state.instances_of(host).filter(|guest| guest.recovery.is_none());
    let other_guests = other_guests.map(|guest| guest.id).collect();
    events.extend(instance::transfer_to_confirmed_hosts(state, at, other_guests));
    events
}

/// Returns whether a guest needs a new target because this host is dead.
fn is_lost_with(guest: &Instance, dead: &HostId) -> bool {
    if let Some(assignment) = guest.assignment() {
        // The assignment ends even if no other target exists. If it were kept, it would be tried again after the
        // target's reboot, and could start a second copy (rule 39).
        return assignment.host == *dead;
    }
    guest.owner == *dead && guest.recovery.is_none() && guest.ha_enabled && guest.state.dies_with_its_owner()
}

/// Puts a guest into the stage `Waiting`, under the fence that proved its last host dead.
pub(super) fn wait_for_target(state: &mut State, id: InstanceId, fence: Token) {
    let Some(guest) = state.instances.get_mut(&id) else { return };
    let refusals = match &guest.recovery {
        Some(earlier) => earlier.refusals,
        None => 0,
    };
    guest.recovery =
        Some(Recovery { fence, stage: RecoveryStage::Waiting, refusals, not_before: ClusterTime::default() });
    let death = guest.may_have_died.take();
    guest.drop_power_request();
    if let Some(death) = death {
        guest::leftovers::target_lost(state, id, &death.host);
    }
}

/// Ends a recovery that has no start in flight, and leaves its guest stopped.
pub(super) fn cancel(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
    let guest = state.instances.get_mut(&id)?;
    let fence = guest.recovery.take()?.fence;
    guest.state = InstanceState::Stopped;
    guest.token = Token(at);
    finished_event(state, fence)
}

/// Applies the leader's plan for the guests of one fence. Each move assigns a guest to a target, or parks it.
pub(super) fn plan(state: &mut State, at: LogIndex, fence: Token, moves: &[Move]) -> Effect {
    if !has_proof(state, fence) {
        return Err(Rejected::NoParent(fence.0));
    }
    let moves = valid_moves(state, fence, moves)?;
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let mut events = Vec::new();
    for step in moves {
        let down_for = state.outage_of(step.instance).map(|outage| clock.since(outage.noticed));
        let pause = state.settings().human_retry_pause.max(down_for.map(backed_off).unwrap_or_default());
        events.extend(apply_move(state, at, step, clock.after(pause)));
    }
    events.extend(finished_event(state, fence));
    Ok((Reply::Done, events))
}

/// Returns the shortest pause between two rounds of a recovery. Each round has events, so it grows with the outage.
fn backed_off(down_for: Millis) -> Millis {
    if down_for < desired::GIVE_UP_AFTER { Millis::ZERO } else { desired::retry_pause(down_for) }
}

/// Returns whether a token stands for a proof that allows guests to start elsewhere (S2).
fn has_proof(state: &State, token: Token) -> bool {
    if let Some(fence) = state.fences.get(&token)
        && matches!(fence.stage, Stage::Proven { .. })
    {
        return true;
    }
    // A guest that kept crashing is moved without a fence. Its token is the entry in which its owner proved it stopped.
    state.instances_in_recovery().any(|guest| guest.is_relocated() && guest.tracking.crashes.stopped == Some(token))
}

/// Returns the moves that are still valid: the state may have changed since the leader planned them.
///
/// One outdated move must not keep the others waiting, so the plan is rejected only if all its moves are.
fn valid_moves<'a>(state: &State, fence: Token, moves: &'a [Move]) -> Result<Vec<&'a Move>, Rejected> {
    let mut valid = Vec::new();
    let mut rejections = Vec::new();
    for step in moves {
        match check_move(state, fence, step) {
            Ok(()) => valid.push(step),
            Err(rejection) => rejections.push(rejection),
        }
    }
    if valid.is_empty()
        && let Some(first) = rejections.into_iter().next()
    {
        return Err(first);
    }
    Ok(valid)
}

/// Decides whether a guest may be parked or assigned as a move says.
fn check_move(state: &State, fence: Token, step: &Move) -> Result<(), Rejected> {
    let not_assignable = Rejected::NoAssignment(step.instance);
    let Some(guest) = state.instances.get(&step.instance) else { return Err(not_assignable) };
    let Some(recovery) = &guest.recovery else { return Err(not_assignable) };
    if recovery.fence != fence {
        return Err(not_assignable);
    }
    // A plan never replaces an assignment: the first target may still start the guest.
    if guest.assignment().is_some() {
        return Err(not_assignable);
    }
    // A restored record may name old disks (rule 65).
    if guest.is_unconfirmed() {
        return Err(not_assignable);
    }

    let (host, boot) = match &step.to {
        Destination::Parked(_) => return Ok(()),
        Destination::Host { host, boot } => (host, *boot),
    };
    let target = state.hosts.get(host).ok_or_else(|| Rejected::UnknownHost(host.clone()))?;
    // An order to start is valid for one boot of its target (rule 38).
    if target.up_boot() != Some(boot) {
        return Err(Rejected::WrongBoot(host.clone()));
    }
    if may_run_elsewhere(state, guest.id, host) {
        return Err(not_assignable);
    }
    // All other hosts were just ruled out, so a guest that runs has migrated to the target. Nothing will be started,
    // and the remaining checks do not apply.
    if confirmed_host(state, guest).is_some() {
        return Ok(());
    }
    // A host that was only cut off from Ceph runs on, and its copy may still reach a disk (rule 56).
    if state.may_still_write(guest).is_some() {
        return Err(not_assignable);
    }
    if target.maintenance.is_some() || target.enrolment.is_none() {
        return Err(Rejected::WrongBoot(host.clone()));
    }
    Ok(())
}

/// Assigns or parks one guest. If it is parked because its targets refused it, they are tried again at `next_round`.
fn apply_move(state: &mut State, at: LogIndex, step: &Move, next_round: ClusterTime) -> Vec<Event> {
    // This holds from cluster version 4 on.
    let tracks_orders = state.guards_guests();
    let Some(guest) = state.instances.get_mut(&step.instance) else { return Vec::new() };
    let Some(recovery) = &mut guest.recovery else { return Vec::new() };
    let owner = guest.owner.clone();
    // The start gets a token of its own, and not the fence's, so that an agent can tell an old order from a new one.
    let token = Token(at);
    let stage = match &step.to {
        Destination::Host { host, boot } => {
            RecoveryStage::Assigned(Assignment { token, host: host.clone(), boot: *boot })
        }
        Destination::Parked(why) => RecoveryStage::Parked(*why),
    };

    let mut events = Vec::new();
    if recovery.stage != stage {
        if matches!(stage, RecoveryStage::Parked(Parking::Refused(_))) {
            // This round of attempts is over. The next one begins with all targets again.
            recovery.refusals = 0;
            recovery.not_before = next_round;
            guest.tracking.refused_by.clear();
        }
        recovery.stage = stage;
        events.push(Event::RecoveryPlanned { instance: guest.id, from: owner.clone(), to: step.to.clone(), token });
    }
    if let Destination::Host { host: target, .. } = &step.to {
        *guest.tracking.queued_for = None;
        if tracks_orders && *target != owner {
            // The guest may write to its disks from now on, which makes a saved image on its owner stale.
            guest.tracking.ordered_elsewhere = true;
        }
        if *target != owner {
            guest::leftovers::note_departure(state, step.instance, &owner, token);
        }
        events.extend(reserve::consume(state, at, target, &owner));
    }
    events
}

/// Applies a target's answer to the start that was ordered under `token`.
pub(super) fn result(
    state: &mut State,
    at: LogIndex,
    id: InstanceId,
    token: Token,
    outcome: &Outcome<InstanceState>,
    reason: &str,
) -> Effect {
    let guest = state.instances.get(&id).ok_or(Rejected::NoAssignment(id))?;
    let assignment = guest.assignment().ok_or(Rejected::NoAssignment(id))?.clone();
    // A late answer to an earlier order says nothing about the present one.
    if assignment.token != token {
        return Err(Rejected::NoAssignment(id));
    }
    let events = match outcome {
        Outcome::Observed(InstanceState::Running) => complete_on_target(state, at, id, assignment),
        Outcome::Observed(InstanceState::Stopped | InstanceState::Crashed) => {
            record_refusal(state, id, &assignment, Refusal::Hypervisor, reason)
        }
        Outcome::Refused(refusal) => record_refusal(state, id, &assignment, *refusal, reason),
        // The guest may have started, so the assignment stays and the same target is asked again.
        Outcome::Observed(InstanceState::Moving | InstanceState::Migrated) | Outcome::Unknown(_) => Vec::new(),
    };
    Ok((Reply::Done, events))
}

/// Completes the recovery of a guest that runs on the target of its assignment. The target becomes its owner.
pub(super) fn complete_on_target(
    state: &mut State,
    at: LogIndex,
    id: InstanceId,
    assignment: Assignment,
) -> Vec<Event> {
    // This compares the target with the former owner, so it must come before the change of owner.
    let state_left_behind = guest::state_left_behind(state, id, &assignment.host);
    let records_left_behind = guest::leftovers::records_left_behind(state, id, &assignment.host);
    let records_homes = state.plans_placement();
    let Some(guest) = state.instances.get_mut(&id) else { return Vec::new() };
    // A restore takes a guest back to its home. A host on which the guest kept crashing does not become its home.
    if records_homes && !guest.is_relocated() && guest.tracking.home.is_none() {
        *guest.tracking.home = Some(guest.owner.clone());
    }
    let Some(recovery) = end_recovery_on(guest, &assignment.host, assignment.token) else { return Vec::new() };
    guest.started_at = Some(at);
    count_start(state, recovery.fence);

    let mut events = vec![Event::InstanceStarted { instance: id, host: assignment.host, token: assignment.token }];
    events.extend(state_left_behind);
    events.extend(records_left_behind);
    events.extend(finished_event(state, recovery.fence));
    events
}

/// Completes the recovery of a guest that migrated from its target to `host` before the log learnt of its start.
pub(super) fn complete_elsewhere(state: &mut State, at: LogIndex, id: InstanceId, host: &HostId) -> Vec<Event> {
    // Older cluster versions forget an operator's stop here, and must replay unchanged.
    let keeps_stop = state.guards_disks();
    let Some(guest) = state.instances.get_mut(&id) else { return Vec::new() };
    let from = guest.owner.clone();
    let Some(recovery) = end_recovery_on(guest, host, Token(at)) else { return Vec::new() };
    if !keeps_stop {
        guest.drop_power_request();
    }
    count_start(state, recovery.fence);

    let mut events = vec![Event::InstanceMoved { instance: id, from, to: host.clone() }];
    events.extend(finished_event(state, recovery.fence));
    events
}

/// Gives a guest in recovery to the host that runs it, and returns that recovery.
fn end_recovery_on(guest: &mut Instance, host: &HostId, token: Token) -> Option<Recovery> {
    let was_cancelled = guest.is_start_cancelled();
    let requests = guest.tracking.requests.clone();
    let recovery = guest.recovery.take()?;
    guest.set_owner(host.clone(), token);
    if was_cancelled {
        // An operator's stop came too late to prevent the start. The change of owner has dropped that request, so it
        // is put back for the new owner to carry out.
        guest.tracking.requests = requests;
    }
    guest.state = InstanceState::Running;
    Some(recovery)
}

fn count_start(state: &mut State, fence: Token) {
    if let Some(fence) = state.fences.get_mut(&fence) {
        fence.started += 1;
    }
}

/// Ends an assignment that its target has refused, or whose boot ended without a fence. After a pause, the leader may
/// name the next target.
pub(super) fn record_refusal(
    state: &mut State,
    id: InstanceId,
    assignment: &Assignment,
    refusal: Refusal,
    reason: &str,
) -> Vec<Event> {
    if refusal == Refusal::Hypervisor {
        guest::targets::remember_refusal(state, id, &assignment.host, reason);
    }
    guest::leftovers::order_refused(state, id, assignment, refusal);
    // If an operator has stopped the guest meanwhile, the refusal ends the whole recovery.
    if let Some(events) = guest::request::end_cancelled_start(state, id) {
        return events;
    }
    // This holds from cluster version 4 on.
    let tries_every_target = state.guards_guests();
    let settings = state.settings();
    let clock = state.clock();
    let Some(guest) = state.instances.get_mut(&id) else { return Vec::new() };
    if let Some(recovery) = &mut guest.recovery {
        let mut doublings = recovery.refusals.min(PAUSE_DOUBLINGS_MAX);
        if tries_every_target {
            guest.tracking.refused_by.insert(assignment.host.clone());
            let reason = if reason.is_empty() { refusal.to_string() } else { reason.into() };
            guest.tracking.failure = format!("{}: {reason}", assignment.host);
            // There may be many targets to try, so the pause stops growing after the usual number of attempts.
            doublings = doublings.min(settings.max_restart_attempts);
        }
        recovery.refusals += 1;
        recovery.not_before = clock.after(settings.retry_pause.times(1 << doublings));
        recovery.stage = RecoveryStage::Refused { host: assignment.host.clone(), refusal };
    }
    vec![Event::StartRefused {
        instance: id,
        host: assignment.host.clone(),
        token: assignment.token,
        refusal,
        reason: Added(reason.into()),
    }]
}

/// Ends the recoveries of a returning host's guests if its segment has evacuation off. They stay there, stopped.
///
/// That is safe for a guest that has no start in flight and runs nowhere, since the host's former boot is proven over.
pub(super) fn end_where_evacuation_is_off(state: &mut State, at: LogIndex, host: &HostId) {
    let Some(segment) = state.segment_of(host) else { return };
    if segment.evacuation_enabled {
        return;
    }
    let left_down: Vec<InstanceId> = state
        .instances_of(host)
        .filter(|guest| guest.recovery.is_some() && guest.assignment().is_none())
        .filter(|guest| !is_listed_by_unfenced_host(state, guest.id))
        .map(|guest| guest.id)
        .collect();
    for id in left_down {
        let Some(guest) = state.instances.get_mut(&id) else { continue };
        guest.recovery = None;
        guest.state = InstanceState::Stopped;
        guest.token = Token(at);
        guest.tracking.left_down = guest.details.is_some();
    }
}

fn is_listed_by_unfenced_host(state: &State, id: InstanceId) -> bool {
    let unfenced = state.hosts_listing(id).filter(|host| !matches!(host.state, HostState::Fenced { .. }));
    unfenced.filter_map(|host| host.agent.as_ref()).any(|facts| facts.running.contains(&id))
}

/// The numbers of guests that were started and parked after one fence.
pub(super) struct RecoveryTotals {
    started: u32,
    parked: u32,
}

impl RecoveryTotals {
    pub(super) fn finding(&self) -> Finding {
        match *self {
            Self { started, parked: 0 } => Finding::Recovered { started },
            Self { parked, .. } => Finding::Parked { parked },
        }
    }
}

/// Returns the `RecoveryFinished` event of a fence, if each of its guests is started or parked.
pub(super) fn finished_event(state: &State, token: Token) -> Option<Event> {
    let fence = state.fences.get(&token)?;
    let RecoveryTotals { started, parked } = totals(state, fence)?;
    Some(Event::RecoveryFinished { host: fence.host.clone(), token, started, parked })
}

/// Returns the totals of a fence, or `None` until it is proven and each of its guests is started or parked.
pub(super) fn totals(state: &State, fence: &Fence) -> Option<RecoveryTotals> {
    if !matches!(fence.stage, Stage::Proven { .. }) {
        return None;
    }
    // Nova's servers have records of their own, and count towards the same totals.
    let mut parked = evacuation::parked(state, &fence.token)?;
    let recoveries = state.instances_in_recovery().filter_map(|guest| guest.recovery.as_ref());
    for recovery in recoveries.filter(|recovery| recovery.fence == fence.token) {
        match recovery.stage {
            RecoveryStage::Parked(_) => parked += 1,
            RecoveryStage::Waiting | RecoveryStage::Assigned(_) | RecoveryStage::Refused { .. } => return None,
        }
    }
    Some(RecoveryTotals { started: fence.started, parked })
}
