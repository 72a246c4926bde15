//! Compares libvirt guests with their desired states, after each entry that has touched them.
//!
//! | the guest | it should | its outage |
//! | --- | --- | --- |
//! | has begun to run, and is not paused | run | ends |
//! | runs, and does not work | as before | has that cause |
//! | is in recovery | run | is the recovery |
//! | has ended with its host's announced shutdown | as before | is restarted |
//! | has been saved | as before | exists only once its host has failed or rebooted |
//! | has ended while its agent could not see why | as before | is left to a person |
//! | has shut down, or was destroyed | stay stopped | ends |
//!
//! It goes by the state alone, so it does not matter which entry has changed the guest.

use std::collections::BTreeSet;

use super::servers;
use crate::desired::{AnnouncedStop, DesiredState, GuestOutage, GuestRun, Intent, OutageCause};
use crate::event::Event;
use crate::guest::{GuestAction, StartChecks};
use crate::id::{HostId, InstanceId};
use crate::lifecycle::{HostEvent, StopKind};
use crate::outcome::InstanceState;
use crate::state::guest::is_in_service;
use crate::state::{AgentFacts, Host, HostState, Instance, State};
use crate::time::Millis;

/// An agent ends within this time of its announcement. A later inventory comes from its next process.
const AGENT_STOP_TIME: Millis = Millis(3000);
/// An agent that restarts alone has listed its guests within this time.
const AGENT_START_TIME: Millis = Millis(5000);
/// After a soft reboot it has within this time, unless libvirt has restarted too.
const FIRST_LISTING_TIME: Millis = Millis(30_000);

/// Updates the records of the guests that an entry has written, and of those whose host has stopped or returned.
pub(in crate::state) fn follow(state: &mut State, events: &[Event]) {
    if !state.keeps_desired_states() {
        return;
    }
    let mut guests = BTreeSet::from_iter(state.instances.written().copied());
    for host in events.iter().filter_map(host_with_new_standing) {
        guests.extend(state.instances_of(host).map(|guest| guest.id));
        servers::follow_host(state, host);
    }
    servers::drop_those_of_former_hosts(state);
    for id in guests {
        update(state, id);
    }
}

/// Makes the first records, when the cluster version is raised.
pub(in crate::state) fn derive_all(state: &mut State) {
    for id in Vec::from_iter(state.instances.keys().copied()) {
        update(state, id);
    }
    for host in Vec::from_iter(state.hosts.keys().cloned()) {
        servers::follow_host(state, &host);
    }
}

/// Begins the outage of a guest that may run at the unknown end of a migration, or nowhere.
pub(in crate::state) fn lose_in_migration(state: &mut State, id: InstanceId) {
    update(state, id);
    state.edit_desired(id, |state, desired| {
        if desired.should_run() {
            desired.set_outage(state, OutageCause::LostInMigration);
        }
    });
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most events are not about a host's guests")]
fn host_with_new_standing(event: &Event) -> Option<&HostId> {
    match event {
        Event::HostAdmitted { host, .. }
        | Event::HostRegained { host, .. }
        | Event::HostFenced { host, .. }
        | Event::HostChanged { host, what: HostEvent::StopAnnounced(_) | HostEvent::AgentResumed } => Some(host),
        _ => None,
    }
}

fn update(state: &mut State, id: InstanceId) {
    // A guest that has lost its tag by accident is still owed what it was.
    let guest = state.instance(&id).filter(|guest| guest.ha_enabled || *guest.tracking.lost_protection);
    let Some((guest, owner)) = guest.and_then(|guest| Some((guest, state.host(&guest.owner)?))) else {
        if state.desired.get(&id).is_some_and(|desired| !desired.is_server) {
            state.desired.remove(&id);
        }
        return;
    };
    let mut desired = match state.desired.get(&id) {
        Some(known) if !known.is_server => known.clone(),
        Some(_) | None => derive(state, guest, owner),
    };
    compare(state, guest, owner, &mut desired);

    let has_outdated_flags = !desired.should_run() && (guest.tracking.crashes.is_parked || guest.tracking.left_down);
    state.store_desired(desired);
    if has_outdated_flags && let Some(guest) = state.instances.get_mut(&id) {
        guest.tracking.crashes.is_parked = false;
        guest.tracking.left_down = false;
    }
}

/// Returns a guest's first record. Only a guest with an open request or a recovery is started because of it.
fn derive(state: &State, guest: &Instance, owner: &Host) -> DesiredState {
    let cause = cause_from_older_records(guest);
    // A start that the guard refuses looks like a run while it lasts, and like a crash afterwards.
    let is_starting = owner.agent.as_ref().is_some_and(|facts| facts.moving.contains(&guest.id));
    let is_refused_duplicate = (is_starting || guest.state == InstanceState::Crashed)
        && guest.details.as_ref().is_some_and(|details| !details.booted)
        && guest.request_to_run().is_none()
        && state.is_duplicate(guest);
    let listed = if guest.state == InstanceState::Migrated { InstanceState::Running } else { guest.state };
    let should_run = match *guest.tracking.unconfirmed {
        Some(unconfirmed) => unconfirmed.is_to_run,
        None if guest.is_requested_to_stop() || is_refused_duplicate => false,
        None => cause.is_some() || guest.state != InstanceState::Stopped,
    };
    let mut outage = cause.filter(|_| should_run).map(|cause| state.new_outage(cause));
    if let Some(outage) = &mut outage {
        outage.attempts.asked = u32::from(guest.is_requested_to_run());
    }
    DesiredState {
        instance: guest.id,
        is_server: false,
        intent: if should_run { Intent::FoundRunning } else { Intent::FoundStopped },
        since: state.entry_wall(),
        seen: if is_refused_duplicate { InstanceState::Stopped } else { listed },
        // Nothing says whether a stopped guest has run in this boot, so rule 71 has to assume that.
        last_run: owner.agent.as_ref().map(|facts| present_run(state, owner, facts)),
        announced_stop: None,
        outage,
    }
}

fn cause_from_older_records(guest: &Instance) -> Option<OutageCause> {
    let requested = guest.request_to_run().map(|request| &request.action);
    if requested == Some(&GuestAction::Autostart) {
        Some(OutageCause::Autostart)
    } else if requested == Some(&GuestAction::Restart) {
        Some(OutageCause::HostBoot)
    } else if requested == Some(&GuestAction::Reset) {
        Some(OutageCause::Hang)
    } else if requested.is_some_and(GuestAction::is_remedy) {
        Some(OutageCause::Crash)
    } else if guest.tracking.crashes.is_parked {
        Some(OutageCause::KeepsCrashing)
    } else if guest.tracking.left_down {
        Some(OutageCause::NotRecovered)
    } else if guest.state == InstanceState::Crashed {
        Some(OutageCause::NotRestarted)
    } else {
        None
    }
}

fn compare(state: &State, guest: &Instance, owner: &Host, desired: &mut DesiredState) {
    if guest.is_unconfirmed() {
        desired.seen = InstanceState::Stopped;
        if desired.should_run() {
            desired.keep_outage(state, OutageCause::Unconfirmed);
        }
        return;
    }
    if guest.recovery.is_some() {
        if !guest.is_requested_to_stop() {
            desired.set_to_run(state, Intent::Started);
            desired.keep_outage(state, OutageCause::Recovery);
        }
        desired.seen = InstanceState::Stopped;
        desired.announced_stop = None;
        return;
    }
    if matches!(owner.state, HostState::Fenced { .. }) && guest.is_saved() && desired.should_run() {
        desired.keep_outage(state, OutageCause::SavedOnLostHost);
    }
    // What a lost host has listed last says nothing about the present.
    let Some(facts) = owner.agent.as_ref().filter(|_| is_in_service(owner)) else { return };

    match guest.state {
        // libvirt lists a start like a migration. Until that has ended, it is not known whether the guest runs.
        InstanceState::Running if facts.moving.contains(&guest.id) && guest.started_at <= Some(facts.list_at) => {
            // A migration that has failed for good is listed like that too.
            if guest.details.as_ref().is_some_and(|details| !details.stall.is_empty()) {
                judge_impairment(state, guest, desired);
            }
        }
        InstanceState::Running | InstanceState::Moving => {
            judge_run(state, guest, owner, facts, desired);
            // A stop of the agent that is long over must not become the beginning of an outage.
            follow_announcement(state, owner, facts, desired);
            judge_impairment(state, guest, desired);
        }
        InstanceState::Migrated if desired.outage_cause() == Some(OutageCause::LostInMigration) => {}
        InstanceState::Migrated if desired.should_run() => desired.keep_outage(state, OutageCause::MigratedAway),
        InstanceState::Migrated => {}
        InstanceState::Stopped | InstanceState::Crashed => judge_end(state, guest, owner, facts, desired),
    }
    follow_announcement(state, owner, facts, desired);
}

pub(super) fn present_run(state: &State, host: &Host, facts: &AgentFacts) -> GuestRun {
    GuestRun {
        host: host.id.clone(),
        boot: facts.boot,
        libvirt_run: host.start_checks().map_or(0, |checks| checks.libvirt_run),
        began: state.entry_wall(),
    }
}

/// Records that a guest has a process on a host. Returns whether that is a new run, and not the last one or its
/// live migration.
pub(super) fn record_run(state: &State, host: &Host, facts: &AgentFacts, desired: &mut DesiredState) -> bool {
    let mut run = present_run(state, host, facts);
    let is_new = match &desired.last_run {
        Some(last) if desired.seen == InstanceState::Running && (last.host != run.host || last.boot == run.boot) => {
            run.began = last.began;
            false
        }
        Some(_) | None => true,
    };
    if is_new || desired.last_run.as_ref().is_some_and(|last| last.host != run.host) {
        desired.announced_stop = None;
    }
    desired.seen = InstanceState::Running;
    desired.last_run = Some(run);
    is_new
}

fn judge_run(state: &State, guest: &Instance, owner: &Host, facts: &AgentFacts, desired: &mut DesiredState) {
    // Backup tools start a stopped guest paused, to read its disks. That is a start only once it is resumed.
    if !desired.should_run() && desired.seen != InstanceState::Running && guest.is_paused() {
        desired.last_run = Some(present_run(state, owner, facts));
        desired.seen = InstanceState::Moving;
        return;
    }
    if record_run(state, owner, facts, desired) {
        desired.outage = None;
        // A start that was under way when an operator stopped the guest does not undo that stop.
        if !guest.is_requested_to_stop() {
            desired.set_to_run(state, Intent::Started);
        }
    }
}

fn judge_impairment(state: &State, guest: &Instance, desired: &mut DesiredState) {
    // The result of a reset or an eviction decides about its outage.
    if !desired.should_run() || guest.request_to_run().is_some_and(|request| request.action.is_remedy()) {
        return;
    }
    match (state.impairment(guest), &mut desired.outage) {
        (None, outage) => *outage = None,
        (Some(OutageCause::Hang), Some(outage)) if !outage.cause.is_impairment() => {}
        // The hang began before the agent started, so nothing has asked for a restart.
        (Some(OutageCause::Hang), _) => desired.set_outage(state, OutageCause::NotRestarted),
        (Some(cause), Some(outage)) => outage.cause = cause,
        (Some(cause), None) => desired.set_outage(state, cause),
    }
}

/// Judges a guest that has no process on a living owner.
fn judge_end(state: &State, guest: &Instance, owner: &Host, facts: &AgentFacts, desired: &mut DesiredState) {
    let before = desired.seen;
    // libvirt shows a failed start as a crash too, but that guest has not run.
    desired.seen = if before == InstanceState::Stopped { before } else { guest.state };
    if !desired.should_run() {
        return;
    }
    match desired.outage_cause() {
        Some(OutageCause::Unconfirmed) => desired.set_outage(state, OutageCause::Autostart),
        Some(OutageCause::Recovery) => desired.set_outage(state, OutageCause::NotRecovered),
        // The agent itself stops the guest for a reset or an eviction.
        Some(_) if guest.is_requested_to_run() => {}
        // The reset has destroyed it, and has then failed to start it.
        Some(OutageCause::Hang)
            if desired.outage.as_ref().is_some_and(|outage| outage.attempts.failing_since.is_some()) => {}
        Some(_) if before != InstanceState::Running => {
            // Somebody may have destroyed a panicked guest. But an agent that restarts also forgets that a guest was killed.
            let has_lost_its_crash = before == InstanceState::Crashed && guest.state == InstanceState::Stopped;
            let awaits_restart = desired.outage.as_ref().is_some_and(GuestOutage::is_new_failure);
            if has_lost_its_crash && awaits_restart && !has_libvirt_restarted(owner, desired) {
                desired.set_outage(state, OutageCause::Unexplained);
            }
        }
        Some(_) | None => match cause_of_end(guest, owner, facts, before, desired) {
            Some(_) if state.may_have_left(guest) => desired.set_outage(state, OutageCause::LostInMigration),
            Some(cause) => desired.set_outage(state, cause),
            None if guest.is_saved() => desired.outage = None,
            None => desired.set_to_stop(state, Intent::ShutDown),
        },
    }
}

/// Returns why a guest has no process, or `None` if somebody has stopped or saved it.
fn cause_of_end(
    guest: &Instance,
    owner: &Host,
    facts: &AgentFacts,
    before: InstanceState,
    desired: &DesiredState,
) -> Option<OutageCause> {
    if before == InstanceState::Running && has_ended_with_shutdown(owner, facts, desired) {
        return Some(cause_after_boot(guest));
    }
    if guest.state == InstanceState::Crashed {
        // The crash of a guest that was seen running has an outage already. This one failed in a migration or a resume.
        return Some(OutageCause::Unexplained);
    }
    if guest.is_saved() {
        return None;
    }
    if before != InstanceState::Running {
        // It was saved. Either somebody has discarded its memory, or libvirt no longer knows about the file that has it.
        return has_libvirt_restarted(owner, desired).then_some(OutageCause::Unexplained);
    }
    if has_rebooted(facts, desired) {
        // Only a host that was never admitted changes its boot without an admission.
        return Some(OutageCause::NotRecovered);
    }
    // libvirt forgets why a guest has ended when it restarts. And only its events, which a stopped agent misses, tell a
    // shutdown from a SIGTERM, or say anything about a transient guest. An agent of 0.4.0 shows only an announced stop.
    let was_agent_away = desired.announced_stop.is_some() && is_listed_within(AGENT_START_TIME, owner, facts);
    if was_agent_away || may_have_missed_events(owner, desired) { Some(OutageCause::Unexplained) } else { None }
}

pub(super) fn cause_after_boot(guest: &Instance) -> OutageCause {
    if guest.has_autostart() { OutageCause::Autostart } else { OutageCause::HostBoot }
}

pub(super) fn has_rebooted(facts: &AgentFacts, desired: &DesiredState) -> bool {
    desired.last_run.as_ref().is_some_and(|run| run.boot != facts.boot)
}

fn has_libvirt_restarted(owner: &Host, desired: &DesiredState) -> bool {
    let Some((run, checks)) = desired.last_run.as_ref().zip(owner.start_checks()) else { return false };
    let before = StartChecks::without_subscription(run.libvirt_run);
    before != 0 && before != StartChecks::without_subscription(checks.libvirt_run)
}

/// Returns whether libvirt or the agent has restarted, or their connection has broken, since the guest was seen running.
pub(super) fn may_have_missed_events(owner: &Host, desired: &DesiredState) -> bool {
    let Some((run, checks)) = desired.last_run.as_ref().zip(owner.start_checks()) else { return false };
    run.libvirt_run != 0 && run.libvirt_run != checks.libvirt_run
}

/// Returns whether a guest that has just been found without a process was ended by its host's shutdown. After a soft
/// reboot the host has the same boot, and its first inventory may reach the log before or after the news of its return.
pub(super) fn has_ended_with_shutdown(owner: &Host, facts: &AgentFacts, desired: &DesiredState) -> bool {
    if desired.announced_stop.is_none_or(|stop| stop.kind != StopKind::Host) {
        return false;
    }
    is_listed_within(FIRST_LISTING_TIME, owner, facts) || has_libvirt_restarted(owner, desired)
}

/// Returns whether a host's inventory was taken at most this long after its agent came back from an announced stop.
fn is_listed_within(time: Millis, owner: &Host, facts: &AgentFacts) -> bool {
    match owner.life.announcement {
        Some(resumed) if resumed.stop.is_none() => facts.listed <= resumed.sent + time,
        Some(_) | None => true,
    }
}

/// Remembers an announced stop for a guest that runs, until an inventory shows what has become of the guest.
pub(super) fn follow_announcement(state: &State, owner: &Host, facts: &AgentFacts, desired: &mut DesiredState) {
    if desired.seen != InstanceState::Running {
        desired.announced_stop = None;
    } else if let Some(announcement) = owner.life.announcement
        && let Some(kind) = announcement.stop
    {
        if desired.announced_stop.is_none_or(|known| known.kind != StopKind::Host) {
            let logged = desired.announced_stop.map_or(state.entry_wall(), |known| known.logged);
            desired.announced_stop = Some(AnnouncedStop { kind, sent: announcement.sent, logged });
        }
    } else if desired.announced_stop.is_some_and(|stop| facts.listed > stop.sent + AGENT_STOP_TIME) {
        desired.announced_stop = None;
    }
}
