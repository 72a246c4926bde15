//! Host lifecycle in the state: planned stops, quarantine, the trust of devices, and removal.
//!
//! [`step`] applies each [`HostStep`], and passes those of a longer protocol on to its module:
//!
//! | module | subject |
//! | --- | --- |
//! | `order` | operators' orders to fence or to cancel, and the withdrawal of fences |
//! | `power` | powering a host on, and powering a fenced host off again |
//! | `drill` | fence drills, which switch an empty host off and on |
//! | `recovery_drill` | recovery drills, which fence a host and recover its test guest |
//! | `wiring` | the confirmation that a fencing level stops its host |
//!
//! A function that takes a `Host` by value works on a copy. Its changes count only once it stores that copy, so a step
//! that is refused halfway leaves the host as it was.

pub(crate) mod drill;
pub(crate) mod order;
pub(crate) mod power;
pub(crate) mod recovery_drill;
pub(super) mod wiring;

use self::power::RequestedBy;
use super::apply::Effect;
use super::fence::together;
use super::{Certificates, Host, HostState, State, fallback, monitor, reaction, recovery, segment};
use crate::command::{Actor, CertificatesEnd, Command};
use crate::device::Trust;
use crate::drill::{DrillPhase, Tour};
use crate::event::Event;
use crate::guest::GuestEvent;
use crate::id::{BootId, HostId};
use crate::lifecycle::{Announcement, HostEvent, HostStep, StopKind};
use crate::location::SegmentPolicy;
use crate::outcome::{InstanceState, Power};
use crate::reaction::{PartialFailure, ReactionStep};
use crate::reply::{Rejected, Reply};
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;
use crate::version::Version;

/// A host that is lost this often within [`FLAP_WINDOW`] is quarantined.
const FLAPS_MAX: usize = 3;
const FLAP_WINDOW: Millis = Millis(3_600_000);

/// A quarantine lasts this long after the host's last loss (rule 29 in deploy/docs/safety.md).
pub(crate) const QUARANTINE: Millis = Millis(7_200_000);

impl State {
    /// Returns whether the cluster version in force has planned stops, fences that can be withdrawn, and power control.
    pub fn protects_hosts(&self) -> bool {
        self.version() >= Version::PROTECTS_HOSTS
    }

    /// Returns whether the cluster is armed, and HA is not switched off for the host's segment.
    pub fn is_armed_for(&self, host: &HostId) -> bool {
        let Some(cluster) = self.cluster() else { return false };
        cluster.armed && self.segment_of(host).is_none_or(|segment| segment.policy.enabled)
    }

    /// Returns the stop that a host announced, while its grace lasts.
    pub fn planned_stop(&self, host: &Host, clock: ClusterTime) -> Option<StopKind> {
        let stop = host.announced_stop()?;
        if clock.since(host.life.announced) < self.stop_grace(host) { Some(stop) } else { None }
    }

    /// Returns whether a host that reads Off is still given the grace of this stop. A reboot can read Off for a moment.
    pub(crate) fn waits_although_off(&self, host: &Host, stop: Option<StopKind>) -> bool {
        let recovers = self.segment_of(&host.id).is_some_and(|segment| *segment.policy.recover_after_shutdown);
        stop == Some(StopKind::Host) && !recovers
    }

    /// Returns how long a host may take to come back after a planned stop or a power-on.
    pub fn stop_grace(&self, host: &Host) -> Millis {
        match host.segment().and_then(|id| self.segment(id)) {
            Some(segment) => segment.policy.stop_grace,
            None => SegmentPolicy::default().stop_grace,
        }
    }

    /// Returns the cluster's clock as of the last entry.
    pub(crate) fn clock(&self) -> ClusterTime {
        match self.cluster() {
            Some(cluster) => cluster.clock,
            None => ClusterTime::default(),
        }
    }
}

impl Host {
    /// Returns the stop that its agent announced and has not come back from, however long ago.
    pub fn announced_stop(&self) -> Option<StopKind> {
        self.life.announcement?.stop
    }

    /// Returns the entry at which an operator, a reaction or a drill asked to stop this host, which may be running well.
    pub(crate) fn ordered_off_at(&self) -> Option<LogIndex> {
        if let Some(order) = self.life.order {
            return Some(order.at);
        }
        if let Some(at) = self.to_be_fenced_for(PartialFailure::Storage) {
            return Some(at);
        }
        if let Some(drill) = self.life.drill
            && matches!(drill.phase, DrillPhase::Ready | DrillPhase::Off)
        {
            return Some(drill.at);
        }
        self.watchdog_drill().map(|drill| drill.at)
    }

    /// Returns whether the log has a later announcement of the same boot.
    pub(crate) fn supersedes(&self, other: Announcement) -> bool {
        let Some(known) = self.life.announcement else { return false };
        // Of two that were sent in the same millisecond, the one that stops more counts as the later.
        known.boot == other.boot && (known.sent, known.stop) > (other.sent, other.stop)
    }

    /// Returns whether an announcement begins, changes or ends its planned stop.
    pub(crate) fn is_changed_by(&self, new: Announcement) -> bool {
        // Announcements reach the log through different controllers, so this one may be out of date.
        if self.reported_boot() != Some(new.boot) || self.supersedes(new) {
            return false;
        }
        match self.life.announcement {
            Some(known) if known.boot == new.boot => new.stop != known.stop,
            Some(_) | None => new.stop.is_some(),
        }
    }

    /// Returns the boot that its agent reported last, whether or not that boot is admitted.
    pub(super) fn reported_boot(&self) -> Option<BootId> {
        self.agent.as_ref().map(|agent| agent.boot)
    }

    /// Returns whether its agent's last report is of another boot than this one.
    pub(super) fn reports_another_boot_than(&self, boot: BootId) -> bool {
        self.reported_boot().is_some_and(|reported| reported != boot)
    }

    pub(super) fn event(&self, what: HostEvent) -> Event {
        Event::HostChanged { host: self.id.clone(), what }
    }

    /// Records an announcement that changes the planned stop. A repeated one is ignored, so it does not renew the grace.
    pub(super) fn take_announcement(&mut self, new: Announcement, clock: ClusterTime) -> Option<Event> {
        if !self.is_changed_by(new) {
            return None;
        }
        self.life.announcement = Some(new);
        self.life.announced = clock;
        let what = match new.stop {
            Some(stop) => HostEvent::StopAnnounced(stop),
            None => HostEvent::AgentResumed,
        };
        Some(self.event(what))
    }
}

/// Applies one step of a host's lifecycle.
pub(super) fn step(state: &mut State, at: LogIndex, command: &Command, name: &HostId, step: &HostStep) -> Effect {
    let host = match state.host(name) {
        Some(host) => host.clone(),
        None if *step == HostStep::Declare => Host { agent_joined: false, ..Host::joined(name.clone()) },
        None => return Err(Rejected::UnknownHost(name.clone())),
    };
    let by_operator = matches!(command.by, Actor::Operator(_));
    let events = match step {
        HostStep::Fence { .. }
        | HostStep::Cancel { .. }
        | HostStep::Remove
        | HostStep::Drill { .. }
        | HostStep::RecoveryDrill { .. }
        | HostStep::RecoveryTour { .. }
        | HostStep::Declare
        | HostStep::Vouch { .. }
        | HostStep::Reaction(ReactionStep::Hurry)
            if !by_operator =>
        {
            return Err(Rejected::Invalid("only an operator can ask for this".into()));
        }
        HostStep::Fence { reason, boot, force } => order::fence(state, at, host, reason, *boot, *force)?,
        HostStep::Cancel { reason } => recovery_drill::cancel(state, at, host, reason)?,
        HostStep::Vouch { devices, reason } => wiring::vouch(state, at, host, devices, reason)?,
        HostStep::Withdraw => order::withdraw(state, at, host),
        HostStep::PowerOn if by_operator => power::request_on(state, at, &host, RequestedBy::Operator)?,
        HostStep::PowerOn => power::request_on(state, at, &host, RequestedBy::Cluster)?,
        HostStep::PowerPermit { job, executor, life } => return power::grant(state, at, host, *job, *executor, *life),
        HostStep::PowerResult { permit, outcome } => power::result(state, at, host, *permit, outcome)?,
        HostStep::Drill { level, assume_empty } => drill::start(state, at, host, *level, *assume_empty)?,
        HostStep::DrillAdvance { after } => drill::advance(state, at, command.wall, host, *after),
        HostStep::RecoveryDrill { guest } => recovery_drill::start(state, at, command.wall, host, *guest, None)?,
        HostStep::RecoveryTour { guest } => {
            recovery_drill::start(state, at, command.wall, host, *guest, Some(Tour::default()))?
        }
        HostStep::RecoveryDrillAdvance => recovery_drill::advance(state, at, host),
        HostStep::DeviceRead { device, power, as_of } => record_device_reading(state, at, host, device, *power, *as_of),
        HostStep::EndQuarantine => end_quarantine(state, host, by_operator),
        HostStep::Fallback(step) => return fallback::step(state, at, command, &host, step),
        HostStep::Reaction(step) => reaction::step(state, at, name, step)?,
        HostStep::FailedWithOthers { lost_at, failure } => together::record(state, at, &host, *lost_at, failure)?,
        HostStep::Monitor => monitor::advance(state, at, command.wall, name),
        HostStep::Remove => remove(state, at, &host)?,
        HostStep::Declare => {
            state.hosts.insert(name.clone(), host);
            Vec::new()
        }
    };
    Ok((Reply::Done, events))
}

/// Counts an unplanned loss, and quarantines a host that has too many.
pub(super) fn count_loss(state: &mut State, name: &HostId) -> Option<Event> {
    let clock = state.clock();
    let counts_losses = state.protects_hosts() && state.is_armed_for(name);
    let host = state.hosts.get_mut(name)?;
    let is_planned = host.maintenance.is_some() || host.announced_stop().is_some();
    if !counts_losses || is_planned {
        return None;
    }
    let life = &mut host.life;
    life.losses.retain(|loss| clock.since(*loss) < FLAP_WINDOW);
    life.losses.push(clock);
    if life.losses.len() < FLAPS_MAX {
        return None;
    }
    // The later losses stay, so that one more within the window extends the quarantine.
    life.losses.remove(0);
    let was_quarantined = life.quarantined_until.is_some();
    life.quarantined_until = Some(clock.after(QUARANTINE));
    if was_quarantined { None } else { Some(host.event(HostEvent::Quarantined)) }
}

/// Records that a host is up, and drops what applied only while it was away. The caller has set its state to `Up`.
pub(super) fn record_return(state: &mut State, at: LogIndex, name: &HostId) {
    let clock = state.clock();
    let protects_hosts = state.protects_hosts();
    let Some(host) = state.hosts.get_mut(name) else { return };
    if !protects_hosts {
        return;
    }
    let boot = host.up_boot();
    let life = &mut *host.life;
    // A stop that an earlier boot announced is over.
    if life.announcement.is_some_and(|announcement| Some(announcement.boot) != boot) {
        life.announcement = None;
    }
    // Only an operator's power-on goes on to its result.
    if life.power.is_some_and(|job| job.power == Power::Off || !job.by_operator) {
        life.power = None;
    }
    life.order = None;
    life.cancelled = false;
    life.returned = clock;
    life.returned_at = at;
}

/// Changes a device's trust by the power that it read while its host was running.
///
/// On makes an unverified device trusted. Off ends the trust until an operator has the device checked again: a later On
/// may only mean that the other machine behind it was switched on.
fn record_device_reading(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    device_name: &str,
    power: Power,
    as_of: LogIndex,
) -> Vec<Event> {
    let (trust, what) = match power {
        Power::On => (Trust::Trusted, HostEvent::DeviceTrusted { device: device_name.into() }),
        Power::Off => (Trust::Distrusted, HostEvent::DeviceDistrusted { device: device_name.into() }),
    };
    let mut is_changed = false;
    for device in host.devices_mut().filter(|device| device.name() == device_name) {
        let status = &mut device.details.status;
        // A reading that was taken before the status last changed must not undo that change.
        let is_current = status.as_of == as_of;
        if is_current && status.trust != trust && status.trust != Trust::Distrusted {
            status.trust = trust;
            status.as_of = at;
            is_changed = true;
        }
    }
    if !is_changed {
        return Vec::new();
    }
    // One outlet may be off while another feeds the host. If all of a level's are off, the level misses a feed.
    for level in host.levels_mut() {
        if state.confirms_levels() && level.devices.iter().all(|device| device.trust() == Trust::Distrusted) {
            level.void();
        }
    }
    store_with_event(state, host, what)
}

/// Ends a quarantine whose time is over. An operator may also end it early.
fn end_quarantine(state: &mut State, mut host: Host, by_operator: bool) -> Vec<Event> {
    let Some(until) = host.life.quarantined_until else { return Vec::new() };
    if !by_operator && state.clock() < until {
        return Vec::new();
    }
    host.life.quarantined_until = None;
    host.life.losses.clear();
    store_with_event(state, host, HostEvent::QuarantineEnded)
}

/// Stores a host whose change has no event, and returns the empty list of events.
fn store_without_event(state: &mut State, host: Host) -> Vec<Event> {
    state.hosts.insert(host.id.clone(), host);
    Vec::new()
}

/// Stores a changed host, and returns the event of the change.
fn store_with_event(state: &mut State, host: Host, what: HostEvent) -> Vec<Event> {
    let event = host.event(what);
    state.hosts.insert(host.id.clone(), host);
    vec![event]
}

/// Deletes a host, forgets the guests that it still owns, and refuses its agent's certificates from now on.
fn remove(state: &mut State, at: LogIndex, host: &Host) -> Result<Vec<Event>, Rejected> {
    let name = &host.id;
    check_removal(state, host).map_err(Rejected::Conflict)?;
    let (_, mut events) = segment::release(state, at, name)?;
    let guests: Vec<_> = state.instances_of(name).map(|guest| (guest.id, guest.name.clone())).collect();
    for (instance, guest_name) in guests {
        events.extend(super::placement::rules::remove_guest(state, instance));
        state.remove_instance(instance);
        events.push(Event::InstanceChanged { instance, host: name.clone(), what: GuestEvent::Forgotten(guest_name) });
    }
    let agent = Actor::Agent(name.clone());
    state.certificates.insert(agent.clone(), Certificates { refused: Some(at), ..Certificates::new(agent.clone()) });
    state.hosts.remove(name);
    state.definitions.remove(name);
    events.push(Event::CertificatesEnded { of: agent, end: CertificatesEnd::Refused });
    events.push(host.event(HostEvent::Removed));
    Ok(events)
}

/// Refuses to remove a host while a protected guest, a recovery or a power order still depends on its record.
fn check_removal(state: &State, host: &Host) -> Result<(), String> {
    let name = &host.id;
    if state.lost_at(host).is_some() {
        return Err(format!(
            "host {name} is lost and may still run guests; wait for its fence, or use 'host confirm-dead' if it is off"
        ));
    }
    for guest in state.instances().filter(|guest| guest.ha_enabled) {
        // A guest that has migrated away belongs to this host until its new host takes it over.
        let awaits_new_owner = guest.owner == *name && guest.state == InstanceState::Migrated;
        if recovery::may_run(state, host, guest.id) || awaits_new_owner {
            return Err(format!(
                "the protected guest {} may run on {name}; run 'quorumfence host drain {name}' first",
                guest.name
            ));
        }
        // The removal would forget the guest, and nothing would show that it is down.
        let waits_to_start = guest.is_requested_to_run() || state.awaits_start(guest);
        if guest.owner == *name && waits_to_start && state.version() >= Version::KEEPS_WAITING_GUESTS {
            let argument = state.guest_in_commands(guest);
            let guest = &guest.name;
            return Err(format!(
                "the protected guest {guest} waits to start on {name}; 'quorumfence instance show {argument}' says why. Drain \
                 the host once it runs, or give it up with 'quorumfence instance stop {argument}'"
            ));
        }
    }
    let is_fenced = matches!(host.state, HostState::Fenced { .. });
    if is_fenced && let Some(protected) = state.instances_of(name).find(|guest| guest.ha_enabled) {
        let guest = &protected.name;
        return Err(format!(
            "the cluster may have the last definition of {guest}, which belongs to {name}; start it elsewhere with 'quorumfence \
             instance start {guest}', or save it with 'instance export' and drop it with 'instance forget'"
        ));
    }
    if segment::is_needed(state, host) {
        return Err(format!(
            "a recovery involves host {name}; 'quorumfence explain host {name}' says what it waits for"
        ));
    }
    let left = power::quiet_from(state, host).since(state.clock());
    if left > Millis::ZERO {
        return Err(format!("a power-off order may still reach host {name}; try again in {left}"));
    }
    Ok(())
}
