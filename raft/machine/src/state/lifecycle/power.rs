//! Power jobs: powering a host on, and powering a fenced host off again.
//!
//! A host has at most one job, and a new one replaces it. The module `attempt` takes a job through the fencing levels.
//!
//! | job | starts when | is held back while |
//! | --- | --- | --- |
//! | on, by an operator | `host power on` is run, or a recovery drill ends | a power-off may still arrive |
//! | on, automatic | the segment's policy wants it | a power-off may still arrive; disarmed; in maintenance |
//! | off, by an operator | `host fence` names a fenced host | disarmed |
//! | off, automatic | the fenced boot is heard, or only blocklisted | disarmed; in maintenance; the host reboots |
//!
//! Invariant: a power-off acts under the token of the host's fence and adds its permits to that fence, so admission and
//! power-on wait for late orders as they do after any fence (rule 18 in deploy/docs/safety.md).

mod attempt;

pub(super) use self::attempt::{grant, result};
use super::{drill, store_with_event, wiring};
use crate::added::Added;
use crate::command::Verdict;
use crate::event::Event;
use crate::id::HostId;
use crate::lifecycle::{HostEvent, IN_TRANSIT_MAX, PowerJob, PowerPhase, StopKind};
use crate::outcome::{Doubt, Outcome, Power};
use crate::reason::Reason;
use crate::reply::Rejected;
use crate::state::openstack::evacuation;
use crate::state::{CastVote, Fence, Host, HostState, Proof, Stage, State, fallback, recovery, vote};
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;
use crate::version::Version;
use crate::work::{PowerWork, Work};

/// Some BMCs refuse a power-on for a minute after a power-off. So it is repeated for this long, at this interval.
pub(super) const POWER_ON_TIME: Millis = Millis(120_000);
pub(super) const POWER_ON_PAUSE: Millis = Millis(10_000);

/// Returns whether a power-on with this outcome may work later. A wrong password or a wrong machine stays wrong.
pub(super) fn may_repeat_power_on(state: &State, outcome: &Outcome<()>) -> bool {
    state.version() >= Version::REPEATS_POWER_ON
        && matches!(outcome, Outcome::Unknown(Doubt::Busy | Doubt::NoEffect | Doubt::Ambiguous | Doubt::Garbled))
}

/// The origin of a power job, which decides what may hold the job back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::state) enum RequestedBy {
    /// An operator asked for it, directly or through a recovery drill.
    Operator,
    /// The cluster started it by itself.
    Cluster,
}

impl State {
    /// Returns the proven fence that a host is in.
    pub(crate) fn proven_fence(&self, host: &Host) -> Option<&Fence> {
        let HostState::Fenced { token } = host.state else { return None };
        self.fence(&token)
    }

    /// Returns since when a fenced host is known to be still running in the boot that was fenced.
    pub fn fenced_but_alive(&self, host: &Host) -> Option<ClusterTime> {
        let fence = self.proven_fence(host)?;
        if host.reported_boot() == fence.boot { fence.control.heard_again } else { None }
    }

    /// Returns whether the boot that was fenced is known to be running, or was only cut off from Ceph.
    pub fn may_have_survived(&self, host: &Host) -> bool {
        self.fenced_but_alive(host).is_some() || host.is_only_blocklisted()
    }

    /// Returns the next attempt at a host's fence drill or power job, unless something holds it back.
    pub fn power_work(&self, host: &Host) -> Option<PowerWork> {
        if let Some(drill) = &host.life.drill {
            return drill::work(self, host, drill);
        }
        let job = host.life.power?;
        if !may_attempt(self, host, job) {
            return None;
        }
        let not_before = match job.power {
            // A late power-off would cut the new boot short.
            Power::On => job.not_before.max(quiet_from(self, host)),
            Power::Off => job.not_before,
        };
        let level = host.levels().get(usize::from(job.level))?;
        Some(PowerWork {
            host: host.id.clone(),
            job: job.at,
            power: job.power,
            not_before,
            identity: host.agent.as_ref().and_then(|agent| agent.system_uuid),
            devices: level.devices.clone(),
            is_drill: false,
        })
    }
}

impl Fence {
    /// Returns whether a vote rests on a heartbeat that the fenced boot sent after the proof.
    pub(crate) fn is_refuted_by(&self, vote: &CastVote) -> bool {
        let Stage::Proven { at: proven_at, .. } = self.stage else { return false };
        let Some(boot) = self.boot else { return false };
        if vote.at <= proven_at || vote.verdict != (Verdict::Alive { boot }) {
            return false;
        }
        // A heartbeat that arrived just after the proof may have been sent before the power was cut.
        let heartbeat_age = vote.evidence.heartbeat_age.unwrap_or_default();
        let arrived_after_proof = vote.clock.since(self.control.proven) - heartbeat_age;
        arrived_after_proof > IN_TRANSIT_MAX
    }
}

/// Returns whether a job may use the host's devices in the present state.
fn may_attempt(state: &State, host: &Host, job: PowerJob) -> bool {
    let is_armed = state.is_armed_for(&host.id);
    let may_act_unasked = is_armed && host.maintenance.is_none();
    match job.power {
        Power::On => job.by_operator || may_act_unasked,
        Power::Off if job.by_operator => is_armed,
        Power::Off => may_act_unasked && fenced_boot_may_run_on(state, host),
    }
}

/// Returns whether the fenced boot may have survived, and no reboot has ended it or is about to.
fn fenced_boot_may_run_on(state: &State, host: &Host) -> bool {
    let Some(boot) = host.reported_boot() else { return false };
    let has_rebooted = vote::another_boot_is_heard(state, &host.id, boot);
    let is_rebooting = state.planned_stop(host, state.clock()) == Some(StopKind::Host);
    state.may_have_survived(host) && !has_rebooted && !is_rebooting
}

/// Returns the next attempt at each power job and fence drill.
pub(in crate::state) fn work(state: &State) -> impl Iterator<Item = Work> {
    state.hosts_to_decide_on().filter_map(|host| state.power_work(host)).map(Work::Power)
}

/// Returns from when on no power-off order can reach a host any more.
pub(super) fn quiet_from(state: &State, host: &Host) -> ClusterTime {
    state.proven_fence(host).map(|fence| fence.quiet_from(&state.settings())).unwrap_or_default()
}

/// Returns how many fencing levels a host has, and refuses a host that has none.
pub(super) fn level_count(host: &Host) -> Result<usize, Rejected> {
    let levels = host.enrolment.as_ref().ok_or(Rejected::Held(Reason::NotEnrolled))?.levels.len();
    if levels == 0 { Err(Rejected::Held(Reason::NoFencingLevel)) } else { Ok(levels) }
}

/// Returns the level that fenced a host, if that level is of outlets, which is to say that it names no machine.
fn fencing_outlets(state: &State, host: &Host) -> Option<u8> {
    let proved = &state.proven_fence(host)?.devices.proved;
    let number = host.levels().iter().position(|level| !level.names_its_machine() && level.names() == *proved)?;
    u8::try_from(number).ok()
}

/// Returns the level of the BMC that starts a host which stays off when the outlets of level `switched_on` come back.
pub(super) fn bmc_level(state: &State, host: &Host, switched_on: u8) -> Option<u8> {
    if !state.confirms_levels() {
        // Before cluster version 5 the first level is taken for the BMC.
        return if switched_on > 0 { Some(0) } else { None };
    }
    if host.levels().get(usize::from(switched_on))?.names_its_machine() {
        // That level is a BMC itself.
        return None;
    }
    for (number, level) in (0..).zip(host.levels()) {
        if level.is_usable() && level.names_its_machine() {
            return Some(number);
        }
    }
    // A BMC may report no UUID, so the first level is the last resort.
    if switched_on > 0 && host.levels().first()?.is_usable() { Some(0) } else { None }
}

/// Starts a job in place of the one that the host has. A host without fencing levels gets none.
pub(in crate::state) fn start_job(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    power: Power,
    requested_by: RequestedBy,
) -> Option<Event> {
    let opened = state.clock();
    let (level, phase) = match fencing_outlets(state, state.host(name)?) {
        // The BMC has no power until the outlets that fenced the host are on again.
        Some(outlets) if power == Power::On => (outlets, PowerPhase::Outlets),
        Some(_) | None => (0, PowerPhase::Levels),
    };
    let host = state.hosts.get_mut(name)?;
    if host.levels().is_empty() {
        return None;
    }
    host.life.power = Some(PowerJob {
        at,
        opened,
        power,
        by_operator: requested_by == RequestedBy::Operator,
        level,
        phase: Added(phase),
        failed: 0,
        refused: false,
        not_before: opened,
        permit: None,
    });
    if let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token)) {
        // The segment's policy must neither repeat a power-on nor undo a power-off.
        fence.control.stays_off = true;
        if power == Power::On {
            // That a device once obeyed this fence says nothing about an Off that it reads after the power-on.
            fence.devices.switched.clear();
        }
    }
    Some(host.event(HostEvent::PowerRequested(power)))
}

/// Marks a fence's proof as wrong if a majority receives heartbeats of the fenced boot; `None` if nothing changes.
///
/// Whatever gave the proof loses its trust, and the host is powered off again, because its guests may be running twice
/// (rule 42 in deploy/docs/safety.md).
pub(in crate::state) fn refute_proof_if_heard(state: &mut State, at: LogIndex, name: &HostId) -> Option<Vec<Event>> {
    if !state.protects_hosts() {
        return None;
    }
    let host = state.host(name)?;
    let fence = state.proven_fence(host)?;
    let is_refuted_already = fence.control.heard_again.is_some();
    let has_rebooted = Some(host.reported_boot()?) != fence.boot;
    if is_refuted_already || has_rebooted {
        return None;
    }
    let refuting_votes = host.votes.values().filter(|vote| fence.is_refuted_by(vote)).count();
    if refuting_votes < state.cluster()?.majority() {
        return None;
    }

    let mut events = vec![host.event(HostEvent::FencedBootHeard)];
    let token = fence.token;
    let clock = state.clock();
    let fence = state.fences.get_mut(&token)?;
    fence.control.heard_again = Some(clock);
    // The fence forgets all that it has learnt about its devices.
    let devices = std::mem::take(&mut *fence.devices);
    let was_proven_by_lease = matches!(fence.stage, Stage::Proven { proof: Proof::LeaseExpired { .. }, .. });
    events.extend(wiring::distrust(state, at, name, |level| level.names() == devices.proved));
    if was_proven_by_lease {
        events.extend(fallback::lease::distrust(state, name));
    }
    events.extend(start_job(state, at, name, Power::Off, RequestedBy::Cluster));
    Some(events)
}

/// Records that a fenced host is proven off once more, by a device or by a person.
pub(in crate::state) fn record_off_again(state: &mut State, host: Host) -> Vec<Event> {
    let name = host.id.clone();
    let mut events = store_with_event(state, host, HostEvent::PowerChanged(Power::Off));
    events.extend(proven_over(state, &name));
    events
}

/// Records that the fenced boot of a host does not run any more.
pub(in crate::state) fn proven_over(state: &mut State, name: &HostId) -> Vec<Event> {
    let clock = state.clock();
    let Some(host) = state.hosts.get_mut(name) else { return Vec::new() };
    host.life.power = None;
    host.life.cancelled = false;
    if let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token)) {
        fence.control.heard_again = None;
        // Only heartbeats after this moment can refute the new proof.
        fence.control.proven = clock;
    }
    fallback::blocklist::boot_ended(state, name)
}

/// Returns whether the segment's policy wants a fenced host powered on now.
pub(crate) fn is_due_on(state: &State, host: &Host, clock: ClusterTime) -> bool {
    let Some(fence) = state.proven_fence(host) else { return false };
    if fence.control.stays_off {
        return false;
    }
    let segment_wants_it = state.segment_of(&host.id).is_some_and(|segment| segment.policy.power_on);
    let was_read_off = matches!(fence.stage, Stage::Proven { proof: Proof::PowerOffVerified { .. }, .. });
    if !segment_wants_it || !was_read_off {
        return false;
    }
    let is_held = !state.is_armed_for(&host.id) || host.maintenance.is_some() || host.life.quarantined_until.is_some();
    if is_held || host.levels().is_empty() || vote::is_back(state, &host.id) {
        return false;
    }
    has_recovery_ended(state, host, fence, clock)
}

/// Returns whether each guest of a fenced host runs again or is parked, and Nova does not need the host to stay off.
fn has_recovery_ended(state: &State, host: &Host, fence: &Fence, clock: ClusterTime) -> bool {
    if recovery::totals(state, fence).is_none() || evacuation::awaited(state, &host.id, clock).is_some() {
        return false;
    }
    let nova_is_asked_again = state.follows_servers() && evacuation::is_retried(state, &host.id);
    !nova_is_asked_again
}

/// Starts a power-on, unless the host is being fenced. The leader's own request is dropped if it is no longer due.
pub(super) fn request_on(
    state: &mut State,
    at: LogIndex,
    host: &Host,
    requested_by: RequestedBy,
) -> Result<Vec<Event>, Rejected> {
    let name = &host.id;
    if requested_by == RequestedBy::Cluster && !is_due_on(state, host, state.clock()) {
        return Ok(Vec::new());
    }
    level_count(host)?;
    let is_going_off = host.life.power.is_some_and(|job| job.power == Power::Off) || host.life.order.is_some();
    if is_going_off || matches!(host.state, HostState::Fencing { .. }) {
        return Err(Rejected::Conflict(format!(
            "host {name} is being fenced; wait until that has ended, or stop it with 'fence cancel'"
        )));
    }
    Ok(start_job(state, at, name, Power::On, requested_by).into_iter().collect())
}

/// Restarts a host's power job on its new devices. A host that still runs after its fence gets another job,
/// unless an operator cancelled that.
pub(in crate::state) fn restart_job(state: &mut State, at: LogIndex, name: &HostId) -> Option<Event> {
    let host = state.host(name)?;
    let needs_power_off = state.may_have_survived(host) && !host.life.cancelled;
    match state.hosts.get_mut(name)?.life.power.take() {
        Some(job) if job.by_operator => start_job(state, at, name, job.power, RequestedBy::Operator),
        Some(job) => start_job(state, at, name, job.power, RequestedBy::Cluster),
        None if needs_power_off => start_job(state, at, name, Power::Off, RequestedBy::Cluster),
        None => None,
    }
}
