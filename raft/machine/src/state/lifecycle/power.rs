//! Power jobs: powering a host on, and powering a fenced host off again.
//!
//! A power-off acts under the token of the host's fence and adds its permits to that fence, so admission and power-on
//! wait for late orders as they do after any fence.

mod attempt;

pub(super) use self::attempt::{grant, result};
use super::{drill, store_with_event, wiring};
use crate::state::openstack::evacuation;
use crate::state::{CastVote, Fence, Host, HostState, Proof, Stage, State, fallback, recovery, vote};
use crate::{
    Added, ClusterTime, Event, HostEvent, HostId, IN_TRANSIT_MAX, LogIndex, Power, PowerJob, PowerPhase, PowerWork,
    Reason, Rejected, StopKind, Verdict, Work,
};

impl State {
    /// Returns the proven fence that a host is in.
    pub(crate) fn proven_fence(&self, host: &Host) -> Option<&Fence> {
        let HostState::Fenced { token } = host.state else { return None };
        self.fence(&token)
    }

    /// Returns since when a fenced host is known to be still running in the boot that was fenced.
    pub fn fenced_but_alive(&self, host: &Host) -> Option<ClusterTime> {
        let fence = self.proven_fence(host)?;
        fence.control.heard_again.filter(|_| host.agent.as_ref().map(|agent| agent.boot) == fence.boot)
    }

    /// Returns whether the boot that was fenced is known to be running, or was only cut off from Ceph.
    pub fn may_have_survived(&self, host: &Host) -> bool {
        self.fenced_but_alive(host).is_some() || host.is_only_blocklisted()
    }

    /// Returns the next attempt at a host's power job, unless something holds it back.
    pub fn power_work(&self, host: &Host) -> Option<PowerWork> {
        if let Some(drill) = &host.life.drill {
            return drill::work(self, host, drill);
        }
        let job = host.life.power?;
        let is_automatic = self.is_armed_for(&host.id) && host.maintenance.is_none();
        let (may_act, not_before) = match job.power {
            Power::On => (job.by_operator || is_automatic, job.not_before.max(quiet_from(self, host))),
            Power::Off if job.by_operator => (self.is_armed_for(&host.id), job.not_before),
            Power::Off => {
                let has_rebooted = vote::another_boot_is_heard(self, &host.id, host.agent.as_ref()?.boot);
                let is_rebooting = self.planned_stop(host, self.clock()) == Some(StopKind::Host);
                let is_running = self.may_have_survived(host) && !has_rebooted && !is_rebooting;
                (is_automatic && is_running, job.not_before)
            }
        };
        let level = host.enrolment.as_ref()?.levels.get(usize::from(job.level)).filter(|_| may_act)?;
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
        let after_proof = vote.clock.since(self.control.proven) - vote.evidence.heartbeat_age.unwrap_or_default();
        matches!(self.stage, Stage::Proven { at, .. } if vote.at > at)
            && self.boot.is_some_and(|boot| vote.verdict == Verdict::Alive { boot })
            && after_proof > IN_TRANSIT_MAX
    }
}

pub(in crate::state) fn work(state: &State) -> impl Iterator<Item = Work> {
    state.hosts_in_question().filter_map(|host| state.power_work(host)).map(Work::Power)
}

/// Returns from when on no power-off order can reach a host any more.
pub(super) fn quiet_from(state: &State, host: &Host) -> ClusterTime {
    state.proven_fence(host).map(|fence| fence.quiet_from(&state.settings())).unwrap_or_default()
}

/// Returns how many fencing levels a host has, if it has any.
pub(super) fn level_count(host: &Host) -> Result<usize, Rejected> {
    let levels = host.enrolment.as_ref().ok_or(Rejected::Held(Reason::NotEnrolled))?.levels.len();
    if levels == 0 { Err(Rejected::Held(Reason::NoFencingLevel)) } else { Ok(levels) }
}

/// Returns the level that fenced a host, unless that is a BMC.
fn fencing_outlets(state: &State, host: &Host) -> Option<u8> {
    let proved = &state.proven_fence(host)?.devices.proved;
    host.levels().iter().position(|level| !level.names_its_machine() && level.names() == *proved)?.try_into().ok()
}

/// Returns the level that starts a host which stays off when the outlets of level `after` come back.
pub(super) fn bmc_level(state: &State, host: &Host, after: u8) -> Option<u8> {
    if !state.confirms_levels() {
        return (after > 0).then_some(0);
    }
    let mut levels = (0..).zip(host.levels()).filter(|(number, level)| *number != after && level.is_usable());
    let named = levels.clone().find(|(_, level)| level.names_its_machine());
    let (bmc, _) = named.or_else(|| levels.find(|(number, _)| *number == 0))?;
    (!host.levels().get(usize::from(after))?.names_its_machine()).then_some(bmc)
}

/// Opens a job in place of the one that the host has.
pub(in crate::state) fn open(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    power: Power,
    by_operator: bool,
) -> Option<Event> {
    let opened = state.clock();
    let outlets = fencing_outlets(state, state.host(name)?).filter(|_| power == Power::On);
    let host = state.hosts.get_mut(name).filter(|host| level_count(host).is_ok())?;
    host.life.power = Some(PowerJob {
        at,
        opened,
        power,
        by_operator,
        level: outlets.unwrap_or(0),
        phase: Added(if outlets.is_some() { PowerPhase::Outlets } else { PowerPhase::Levels }),
        failed: 0,
        refused: false,
        not_before: opened,
        permit: None,
    });
    if let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token)) {
        fence.control.stays_off = true;
        if power == Power::On {
            fence.devices.switched.clear();
        }
    }
    Some(host.event(HostEvent::PowerRequested(power)))
}

/// Has a fenced host powered off again if a majority receives heartbeats of the fenced boot.
pub(in crate::state) fn refute_proof_if_heard(state: &mut State, at: LogIndex, name: &HostId) -> Option<Vec<Event>> {
    let host = state.host(name).filter(|_| state.protects_hosts())?;
    let fence = state.proven_fence(host).filter(|fence| fence.control.heard_again.is_none())?;
    let refuting = host.votes.values().filter(|vote| fence.is_refuted_by(vote)).count();
    if refuting < state.cluster()?.majority() || Some(host.agent.as_ref()?.boot) != fence.boot {
        return None;
    }
    let (token, clock, heard) = (fence.token, state.clock(), host.event(HostEvent::FencedBootHeard));
    let fence = state.fences.get_mut(&token)?;
    fence.control.heard_again = Some(clock);
    let proved = std::mem::take(&mut *fence.devices).proved;
    let by_lease = matches!(fence.stage, Stage::Proven { proof: Proof::LeaseExpired { .. }, .. });
    let mut distrusted = Vec::from_iter(wiring::distrust(state, at, name, |level| level.names() == proved));
    if by_lease {
        distrusted.extend(fallback::lease::distrust(state, name));
    }
    Some([heard].into_iter().chain(distrusted).chain(open(state, at, name, Power::Off, false)).collect())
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
    (host.life.power, host.life.cancelled) = (None, false);
    if let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token)) {
        (fence.control.heard_again, fence.control.proven) = (None, clock);
    }
    fallback::boot_ended(state, name)
}

/// Returns whether the segment's policy wants a fenced host powered on now.
pub(crate) fn is_due_on(state: &State, host: &Host, clock: ClusterTime) -> bool {
    let Some(fence) = state.proven_fence(host).filter(|fence| !fence.control.stays_off) else { return false };
    state.segment_of(&host.id).is_some_and(|segment| segment.policy.power_on)
        && matches!(fence.stage, Stage::Proven { proof: Proof::PowerOffVerified { .. }, .. })
        && state.is_armed_for(&host.id)
        && host.maintenance.is_none()
        && host.life.quarantined_until.is_none()
        && level_count(host).is_ok()
        && !vote::is_back(state, &host.id)
        && recovery::totals(state, fence).is_some()
        && evacuation::awaited(state, &host.id, clock).is_none()
        && !(state.follows_servers() && evacuation::is_retried(state, &host.id))
}

pub(super) fn request_on(
    state: &mut State,
    at: LogIndex,
    host: &Host,
    by_operator: bool,
) -> Result<Vec<Event>, Rejected> {
    let name = &host.id;
    if !by_operator && !is_due_on(state, host, state.clock()) {
        return Ok(Vec::new());
    }
    level_count(host)?;
    let is_going_off = host.life.power.is_some_and(|job| job.power == Power::Off) || host.life.order.is_some();
    if is_going_off || matches!(host.state, HostState::Fencing { .. }) {
        return Err(Rejected::Conflict(format!(
            "host {name} is being fenced; wait until that has ended, or stop it with 'fence cancel'"
        )));
    }
    Ok(open(state, at, name, Power::On, by_operator).into_iter().collect())
}

/// Restarts a host's power job on its new devices. A host that still runs after its fence gets another job,
/// unless an operator cancelled that.
pub(in crate::state) fn restart_job(state: &mut State, at: LogIndex, name: &HostId) -> Option<Event> {
    let host = state.host(name)?;
    let again = (state.may_have_survived(host) && !host.life.cancelled).then_some((Power::Off, false));
    let job = state.hosts.get_mut(name)?.life.power.take();
    let (power, by_operator) = job.map(|job| (job.power, job.by_operator)).or(again)?;
    open(state, at, name, power, by_operator)
}
