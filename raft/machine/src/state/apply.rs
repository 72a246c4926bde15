//! Command dispatch: applies one committed entry, and records its events and its reply.
//!
//! A command is proposed against a state that may have changed by the time it is committed, so each handler checks its
//! preconditions and may reject it. A rejected command still advances the cluster's clock and has its reply stored. It
//! emits no event, unless it is the fence that trips the storm limit.
//!
//! In all handlers, `at` is the log index of the entry that is being applied.

use std::collections::BTreeSet;

use super::openstack::{evacuation, notification, restart, service};
use super::{
    EVENTS_MAX, JoinToken, REQUESTS_MAX, State, StoredReply, authority, certificates, cluster, desired, fence,
    findings, guest, host, incidents, integration, journal, key_rotation, lifecycle, location, placement, recovery,
    segment, vote,
};
use crate::added::Added;
use crate::command::{Actor, Change, Command};
use crate::event::{Event, EventRecord};
use crate::id::ControllerId;
use crate::reason::Reason;
use crate::reply::{Applied, Rejected, Reply};
use crate::time::{ClusterTime, WallMillis};
use crate::token::LogIndex;

/// The result of a handler: the reply and the events of an accepted change, or the reason for its rejection.
pub(super) type Effect = Result<(Reply, Vec<Event>), Rejected>;

pub(super) fn apply(state: &mut State, at: LogIndex, command: &Command) -> Applied {
    // The clock advances first, because handlers read the current time from the state.
    if let Some(cluster) = state.cluster.get_mut(&()) {
        cluster.clock = cluster.clock.max(command.clock);
        cluster.applied = at;
    }
    // A client's retry can put one request into the log twice. It takes effect once, and gets the same reply again.
    if let Some(request) = command.request
        && let Some(stored) = state.requests.get(&request)
    {
        return Applied { reply: stored.reply.clone(), events: Vec::new() };
    }
    journal::begin_entry(state, command.wall);
    let (reply, events) = match dispatch(state, at, command) {
        Ok((reply, mut events)) => {
            events.extend(guest::protect_all::follow(state, at, &command.change));
            events.extend(guest::moved_by_hand::follow(state, at));
            (Ok(reply), events)
        }
        Err(Rejected::Held(Reason::StormBrake)) => {
            (Err(Rejected::Held(Reason::StormBrake)), trip_storm_limit(state, at, &command.change))
        }
        Err(rejected) => (Err(rejected), Vec::new()),
    };
    desired::follow(state, &events);
    notification::record_failure(state, at, command.wall, &events);
    let first_event = state.last_event() + 1;
    record_events(state, at, command, &events);
    let report = if let Change::AgentReport { host, report } = &command.change { Some((host, report)) } else { None };
    incidents::follow(state, first_event, command.wall, report);
    if let Some(request) = command.request {
        state.requests.insert(request, StoredReply { request, at, reply: reply.clone() });
        state.requests_by_age.insert((at, request));
        forget_oldest_request(state);
    }
    Applied { reply, events }
}

pub(super) fn apply_voters(state: &mut State, at: LogIndex, voters: &BTreeSet<ControllerId>) -> Vec<Event> {
    let Some(cluster) = state.cluster.get_mut(&()) else { return Vec::new() };
    if cluster.voters == *voters {
        return Vec::new();
    }
    cluster.voters.clone_from(voters);
    cluster.applied = at;
    let clock = cluster.clock;
    let mut events = vec![Event::VotersChanged { voters: voters.iter().copied().collect() }];
    events.extend(vote::voters_changed(state, at));
    fence::voters_changed(state);
    journal::begin_entry(state, incidents::estimated_wall(state));
    desired::follow(state, &events);
    // A membership entry names no actor and no wall time, so its events are attributed to the first voter.
    let first = voters.first().copied().unwrap_or(ControllerId(0));
    let first_event = state.last_event() + 1;
    for event in &events {
        push_event(state, at, WallMillis(0), clock, Actor::Controller(first), event.clone());
    }
    incidents::follow(state, first_event, incidents::estimated_wall(state), None);
    events
}

/// Makes the checks that all changes share, and calls the change's handler.
#[expect(clippy::too_many_lines, reason = "one arm per change reads best in one table")]
fn dispatch(state: &mut State, at: LogIndex, command: &Command) -> Effect {
    if state.cluster().is_none() && !matches!(command.change, Change::ClusterCreate { .. }) {
        return Err(Rejected::NoCluster);
    }
    let needs = command.change.since();
    if state.version() < needs {
        return Err(Rejected::NeedsVersion(needs));
    }
    lifecycle::drill::check_undisturbed(state, &command.change)?;
    lifecycle::recovery_drill::check_undisturbed(state, &command.change)?;
    match &command.change {
        Change::ClusterCreate { cluster, name, address, settings, version } => {
            let founding = cluster::Founding { id: *cluster, name, address, settings, version: *version };
            cluster::create(state, at, command.clock, &founding)
        }
        Change::ClusterUpgrade { to } => cluster::upgrade(state, *to),
        Change::ControllerRetire { controller } => cluster::retire_controller(state, *controller),
        Change::SettingsSet { settings } => cluster::set_settings(state, settings),
        Change::Arm { reason } => cluster::arm(state, reason),
        Change::Disarm { reason } => cluster::disarm(state, reason),
        Change::DisarmFor { reason, lasts } => cluster::disarm_for(state, reason, *lasts),
        Change::Rearm => cluster::rearm(state),
        Change::ReasonGive { wish, reason } => {
            Ok((Reply::Done, vec![Event::ReasonGiven { wish: wish.clone(), reason: reason.clone() }]))
        }
        Change::JoinTokenCreate { id, secret_hash, role, life, uses } => {
            let token = JoinToken {
                id: id.clone(),
                secret_hash: *secret_hash,
                role: *role,
                ends: ClusterTime::default(),
                uses_left: *uses,
                revoked: false,
            };
            cluster::create_join_token(state, token, *life)
        }
        Change::JoinTokenRevoke { id } => cluster::revoke_join_token(state, id),
        Change::CertificatesEnd { of, end } => certificates::revoke_or_renew(state, at, of, *end),
        Change::Authority(step) => authority::apply_step(state, at, step),
        Change::Key(step) => key_rotation::apply_step(state, step),
        Change::Join { id, secret_hash, joiner } => cluster::join(state, at, id, secret_hash, joiner),
        Change::SegmentCreate { segment } => segment::create(state, segment),
        Change::SegmentSwitch { segment, evacuation_enabled } => {
            segment::switch(state, command.wall, segment, *evacuation_enabled)
        }
        Change::SegmentSet { segment, evacuation_enabled, label } => {
            segment::change(state, segment, *evacuation_enabled, label)
        }
        Change::SegmentRecovery { segment, method, rules } => {
            segment::change_recovery(state, segment, *method, rules.as_ref())
        }
        Change::HostService { host, step } => service::step(state, at, host, step),
        Change::InstanceRestart { notification, after, step } => {
            restart::step(state, (at, command.wall), *notification, *after, step)
        }
        Change::SegmentDelete { segment } => segment::delete(state, segment),
        Change::HostPlace { host, segment, label, is_there } => segment::place(state, host, segment, label, *is_there),
        Change::HostRelease { host } => segment::release(state, at, host),
        Change::NotificationCreate { notice } => notification::create(state, at, command.wall, notice),
        Change::NotificationSettle { notification } => notification::settle(state, command.wall, *notification),
        Change::HostEnrol { host, enrolment } => host::enrol(state, at, host, enrolment),
        Change::DeviceCredentials { host, address, user, sealed_password, suite } => {
            let login = host::Login { user, sealed_password, suite: *suite };
            host::change_login(state, at, host, address, &login)
        }
        Change::HostMaintenance { host, reason } => host::set_maintenance(state, at, host, reason.as_deref()),
        Change::HostConfirmDead { host, reason, boot } => {
            fence::confirm_dead(state, at, host, fence::Confirmation { by: &command.by, reason, boot: *boot })
        }
        Change::AgentReport { host, report } => host::report(state, at, host, report),
        Change::Votes { controller, votes } => vote::cast(state, at, *controller, votes),
        Change::HostAdmit { host, boot } => host::admit(state, at, host, *boot),
        Change::FenceDecide { host, lost_at } => fence::decide(state, at, host, *lost_at),
        Change::PermitGrant { token, executor, level, life } => {
            fence::grant(state, at, *token, fence::Request { executor: *executor, level: *level, life: *life })
        }
        Change::FenceResult { token, permit, outcomes } => fence::result(state, at, *token, *permit, outcomes),
        Change::FenceNewBoot { token, boot } => fence::new_boot(state, at, *token, *boot),
        Change::RecoveryPlan { token, moves } => recovery::plan(state, at, *token, moves),
        Change::RecoveryResult { instance, token, outcome, reason } => {
            recovery::result(state, at, *instance, *token, outcome, reason)
        }
        Change::InstanceRequest { instance, action } => guest::request_by_operator(state, at, *instance, action),
        Change::Host { host, step } => lifecycle::step(state, at, command, host, step),
        Change::Policy(change) => location::change(state, change),
        Change::Integration(change) => integration::change(state, change, command.wall),
        Change::Finding(change) => findings::change(state, command, change),
        Change::StateCopy { host, upload } => guest::state_copy::store(state, at, command.wall, host, upload),
        Change::Placement(change) => placement::change(state, at, change),
        Change::Definitions { host, boot, report } => {
            let was_rebooting = state.is_rebooting(host);
            let (reply, mut events) = guest::leftovers::store_report(state, at, host, *boot, report)?;
            events.extend(placement::reboot::follow_report(state, at, host, was_rebooting));
            Ok((reply, events))
        }
        Change::Reconcile(steps) => desired::steps::apply(state, at, steps),
        Change::LastHeard(signs) => incidents::date_by_last_heartbeats(state, signs),
        Change::InstanceForget { instance } => guest::forget(state, at, *instance),
        Change::SegmentPlacement { segment, overcommit_percent, shared_storage } => {
            segment::change_placement(state, segment, *overcommit_percent, shared_storage.as_ref())
        }
        Change::EvacuationPlan { token, instances, settled } => {
            evacuation::plan(state, at, *token, instances, *settled)
        }
        Change::EvacuationIntent { token, instance, life } => evacuation::intend(state, at, *token, *instance, *life),
        Change::EvacuationTags { token, instance, takes_part } => {
            evacuation::tags_read(state, *token, *instance, takes_part)
        }
        Change::EvacuationResult { token, instance, intent, outcome, is_settled } => {
            let result =
                evacuation::CallResult { instance: *instance, intent: *intent, outcome, is_settled: *is_settled };
            evacuation::result(state, at, *token, result)
        }
    }
}

/// Trips the storm limit if it is a fence that it has rejected.
fn trip_storm_limit(state: &mut State, at: LogIndex, change: &Change) -> Vec<Event> {
    let Change::FenceDecide { host, .. } = change else { return Vec::new() };
    fence::limits::trip_storm_limit(state, at, host)
}

fn record_events(state: &mut State, at: LogIndex, command: &Command, events: &[Event]) {
    let clock = match state.cluster() {
        Some(cluster) => cluster.clock,
        None => command.clock,
    };
    for event in events {
        push_event(state, at, command.wall, clock, command.by.clone(), event.clone());
    }
}

/// Appends an event to the history, and evicts the oldest one if the history is full.
fn push_event(state: &mut State, at: LogIndex, wall: WallMillis, clock: ClusterTime, by: Actor, event: Event) {
    let sequence = state.last_event() + 1;
    let instance_name = Added(guest_name_to_record(state, &event).unwrap_or_default());
    state.events.insert(sequence, EventRecord { sequence, at, wall, clock, by, event, instance_name });
    if let Some(first) = state.events.first_key()
        && first + EVENTS_MAX <= sequence
    {
        state.events.remove(&first);
    }
}

/// Returns the name to store beside an event that identifies its guest only by UUID.
fn guest_name_to_record(state: &State, event: &Event) -> Option<String> {
    let id = event.unnamed_guest()?;
    // Replicas of an older release store no name, and all replicas must agree (S8).
    if !state.guards_guests() {
        return None;
    }
    Some(state.instance(&id)?.name.clone())
}

/// Evicts the oldest stored reply if there are too many.
fn forget_oldest_request(state: &mut State) {
    if state.requests.len() <= REQUESTS_MAX {
        return;
    }
    if let Some((_, request)) = state.requests_by_age.pop_first() {
        state.requests.remove(&request);
    }
}
