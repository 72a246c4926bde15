//! Host lifecycle in the state: planned stops, quarantine and removal. The submodules have the rest.

mod condition;
pub(crate) mod drill;
pub(crate) mod order;
pub(crate) mod power;
pub(crate) mod recovery_drill;
pub(super) mod wiring;

use super::apply::Effect;
use super::{Certificates, Host, HostState, Instance, State, fallback, monitor, recovery, segment};
use crate::{
    Actor, Announcement, CertificatesEnd, ClusterTime, Command, DrillPhase, Event, GuestEvent, HostEvent, HostId,
    HostStep, InstanceState, LogIndex, Millis, Power, Rejected, Reply, SegmentPolicy, StopKind, Trust, Version,
};

/// A host that is lost this often within [`FLAP_WINDOW`] is quarantined.
const FLAPS_MAX: usize = 3;
const FLAP_WINDOW: Millis = Millis(3_600_000);
const QUARANTINE: Millis = Millis(7_200_000);

impl State {
    /// Returns whether the cluster version in force has planned stops, fences that can be withdrawn, and power control.
    pub fn protects_hosts(&self) -> bool {
        self.version() >= Version::PROTECTS_HOSTS
    }

    /// Returns whether the cluster is armed, and HA is not switched off for the host's segment.
    pub fn is_armed_for(&self, host: &HostId) -> bool {
        self.cluster().is_some_and(|cluster| cluster.armed)
            && self.segment_of(host).is_none_or(|segment| segment.policy.enabled)
    }

    /// Returns the stop that a host announced, while its grace lasts.
    pub fn planned_stop(&self, host: &Host, clock: ClusterTime) -> Option<StopKind> {
        host.announced_stop().filter(|_| clock.since(host.life.announced) < self.stop_grace(host))
    }

    /// Returns whether a host that reads Off is still given the grace of this stop. A reboot can read Off for a moment.
    pub(crate) fn waits_although_off(&self, host: &Host, stop: Option<StopKind>) -> bool {
        let recovers = self.segment_of(&host.id).is_some_and(|segment| *segment.policy.recover_after_shutdown);
        stop == Some(StopKind::Host) && !recovers
    }

    /// Returns how long a host may take to come back after a planned stop or a power-on.
    pub fn stop_grace(&self, host: &Host) -> Millis {
        let segment = host.segment().and_then(|id| self.segment(id));
        segment.map_or(SegmentPolicy::default().stop_grace, |segment| segment.policy.stop_grace)
    }

    /// Returns the cluster's clock as of the last entry.
    pub(crate) fn clock(&self) -> ClusterTime {
        self.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock)
    }
}

impl Host {
    /// Returns the stop that its agent announced and has not come back from, however long ago.
    pub fn announced_stop(&self) -> Option<StopKind> {
        self.life.announcement?.stop
    }

    /// Returns the entry since which its power is to be cut although it may be running well.
    pub(crate) fn ordered_off_at(&self) -> Option<LogIndex> {
        let drill = self.life.drill.filter(|drill| matches!(drill.phase, DrillPhase::Ready | DrillPhase::Off));
        self.life
            .order
            .map(|order| order.at)
            .or(drill.map(|drill| drill.at))
            .or(self.watchdog_drill().map(|drill| drill.at))
    }

    /// Returns whether the log has a later announcement of the same boot.
    pub(crate) fn supersedes(&self, other: Announcement) -> bool {
        self.life
            .announcement
            .is_some_and(|known| known.boot == other.boot && (known.sent, known.stop) > (other.sent, other.stop))
    }

    /// Returns whether an announcement begins, changes or ends its planned stop.
    pub(crate) fn is_changed_by(&self, new: Announcement) -> bool {
        let known = self.life.announcement.filter(|known| known.boot == new.boot).and_then(|known| known.stop);
        known != new.stop && !self.supersedes(new) && self.agent.as_ref().is_some_and(|agent| agent.boot == new.boot)
    }

    pub(super) fn event(&self, what: HostEvent) -> Event {
        Event::HostChanged { host: self.id.clone(), what }
    }

    pub(super) fn take_announcement(&mut self, new: Announcement, clock: ClusterTime) -> Option<Event> {
        self.is_changed_by(new).then(|| {
            (self.life.announcement, self.life.announced) = (Some(new), clock);
            self.event(new.stop.map_or(HostEvent::AgentResumed, HostEvent::StopAnnounced))
        })
    }
}

pub(super) fn step(state: &mut State, at: LogIndex, command: &Command, name: &HostId, step: &HostStep) -> Effect {
    let declared = || (*step == HostStep::Declare).then(|| Host { agent_joined: false, ..Host::joined(name.clone()) });
    let host = state.host(name).cloned().or_else(declared).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let by_operator = matches!(command.by, Actor::Operator(_));
    let events = match step {
        HostStep::Fence { .. }
        | HostStep::Cancel { .. }
        | HostStep::Remove
        | HostStep::Drill { .. }
        | HostStep::RecoveryDrill { .. }
        | HostStep::Declare
        | HostStep::Vouch { .. }
            if !by_operator =>
        {
            return Err(Rejected::Invalid("only an operator can ask for this".into()));
        }
        HostStep::Fence { reason, boot, force } => order::fence(state, at, host, reason, *boot, *force)?,
        HostStep::Cancel { reason } => recovery_drill::cancel(state, at, host, reason)?,
        HostStep::Vouch { devices, reason } => wiring::vouch(state, at, host, devices, reason)?,
        HostStep::Withdraw => order::withdraw(state, at, host),
        HostStep::PowerOn => power::request_on(state, at, &host, by_operator)?,
        HostStep::PowerPermit { job, executor, life } => return power::grant(state, at, host, *job, *executor, *life),
        HostStep::PowerResult { permit, outcome } => power::result(state, at, host, *permit, outcome)?,
        HostStep::Drill { level, assume_empty } => drill::start(state, at, host, *level, *assume_empty)?,
        HostStep::DrillAdvance { after } => drill::advance(state, at, command.wall, host, *after),
        HostStep::RecoveryDrill { guest } => recovery_drill::start(state, at, command.wall, host, *guest)?,
        HostStep::RecoveryDrillAdvance => recovery_drill::advance(state, at, host),
        HostStep::DeviceRead { device, power, as_of } => device_read(state, at, host, device, *power, *as_of),
        HostStep::EndQuarantine => end_quarantine(state, host, by_operator),
        HostStep::Fallback(step) => return fallback::step(state, at, command, &host, step),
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
    let (clock, counts) = (state.clock(), state.protects_hosts() && state.is_armed_for(name));
    let host = state.hosts.get_mut(name)?;
    if !counts || host.maintenance.is_some() || host.announced_stop().is_some() {
        return None;
    }
    let life = &mut host.life;
    life.losses.retain(|loss| clock.since(*loss) < FLAP_WINDOW);
    life.losses.push(clock);
    if life.losses.len() < FLAPS_MAX {
        return None;
    }
    life.losses.remove(0);
    let was_quarantined = life.quarantined_until.replace(clock.after(QUARANTINE)).is_some();
    (!was_quarantined).then(|| host.event(HostEvent::Quarantined))
}

/// Ends what only applied until a host was up again.
pub(super) fn record_return(state: &mut State, at: LogIndex, name: &HostId) {
    let (clock, is_tracked) = (state.clock(), state.protects_hosts());
    let Some(host) = state.hosts.get_mut(name).filter(|_| is_tracked) else { return };
    let boot = host.up_boot();
    let life = &mut *host.life;
    life.announcement.take_if(|announcement| Some(announcement.boot) != boot);
    life.power.take_if(|job| job.power == Power::Off || !job.by_operator);
    (life.order, life.cancelled, life.returned, life.returned_at) = (None, false, clock, at);
}

/// On makes an unverified device trusted. Off ends the trust until an operator has the device checked again: a later On
/// may only mean that the other machine behind it was switched on.
fn device_read(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    name: &str,
    power: Power,
    as_of: LogIndex,
) -> Vec<Event> {
    let (trust, what) = match power {
        Power::On => (Trust::Trusted, HostEvent::DeviceTrusted { device: name.into() }),
        Power::Off => (Trust::Distrusted, HostEvent::DeviceDistrusted { device: name.into() }),
    };
    let devices =
        host.enrolment.iter_mut().flat_map(|enrolment| &mut enrolment.levels).flat_map(|level| &mut level.devices);
    let mut is_changed = false;
    for device in devices.filter(|device| device.name() == name) {
        let status = &mut device.details.status;
        if status.as_of == as_of && status.trust != trust && status.trust != Trust::Distrusted {
            (status.trust, status.as_of, is_changed) = (trust, at, true);
        }
    }
    // One outlet may be off while the other feeds the host. If all are, they are not all of its feeds.
    for level in host.levels_mut() {
        if state.confirms_levels() && level.devices.iter().all(|device| device.trust() == Trust::Distrusted) {
            level.void();
        }
    }
    if is_changed { store_with_event(state, host, what) } else { Vec::new() }
}

fn end_quarantine(state: &mut State, mut host: Host, by_operator: bool) -> Vec<Event> {
    if host.life.quarantined_until.take_if(|until| by_operator || *until <= state.clock()).is_none() {
        return Vec::new();
    }
    host.life.losses.clear();
    store_with_event(state, host, HostEvent::QuarantineEnded)
}

/// Stores a changed host, and returns the event of the change.
fn store_with_event(state: &mut State, host: Host, what: HostEvent) -> Vec<Event> {
    let event = host.event(what);
    state.hosts.insert(host.id.clone(), host);
    vec![event]
}

fn remove(state: &mut State, at: LogIndex, host: &Host) -> Result<Vec<Event>, Rejected> {
    let name = &host.id;
    check_removal(state, host).map_err(Rejected::Conflict)?;
    let (_, mut events) = segment::release(state, at, name)?;
    for (instance, guest) in state.instances_of(name).map(|row| (row.id, row.name.clone())).collect::<Vec<_>>() {
        events.extend(super::placement::rules::remove_guest(state, instance));
        state.remove_instance(instance);
        events.push(Event::InstanceChanged { instance, host: name.clone(), what: GuestEvent::Forgotten(guest) });
    }
    let of = Actor::Agent(name.clone());
    state.certificates.insert(of.clone(), Certificates { refused: Some(at), ..Certificates::new(of.clone()) });
    state.hosts.remove(name);
    events.extend([Event::CertificatesEnded { of, end: CertificatesEnd::Refused }, host.event(HostEvent::Removed)]);
    Ok(events)
}

fn check_removal(state: &State, host: &Host) -> Result<(), String> {
    let name = &host.id;
    if state.lost_at(host).is_some() {
        return Err(format!(
            "host {name} is lost and may still run guests; wait for its fence, or use 'host confirm-dead' if it is off"
        ));
    }
    let is_there = |row: &&Instance| {
        recovery::may_run(state, host, row.id) || (row.owner == *name && row.state == InstanceState::Migrated)
    };
    if let Some(row) = state.instances().filter(|row| row.ha_enabled).find(is_there) {
        return Err(format!(
            "the protected guest {} may run on {name}; run 'quorumfence host drain {name}' first",
            row.name
        ));
    }
    let is_fenced = matches!(host.state, HostState::Fenced { .. });
    if let Some(Instance { name: guest, .. }) = state.instances_of(name).find(|row| row.ha_enabled && is_fenced) {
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
