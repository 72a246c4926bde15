//! Fences: from the decision, through permits and attempts, to the proof that a host cannot run its guests.
//!
//! | stage | step | next stage |
//! | --- | --- | --- |
//! | none; the host is lost | [`decide`]: no limit holds the fence back | `Working` |
//! | `Working`, `NeedsHuman` | [`grant`]: an executor gets a permit for one attempt at one level | the same |
//! | `Working`, `NeedsHuman` | [`result`]: the attempt failed | the same, or `NeedsHuman` after the last level |
//! | `Working`, `NeedsHuman` | [`result`]: every device of the level read Off twice | `Proven` |
//! | `Working`, `NeedsHuman` | [`new_boot`], [`confirm_dead`], Ceph's blocklist or an expired lease | `Proven` |
//! | `Working`, `NeedsHuman` | the fence is paused, and `lifecycle::order` withdraws it | none |
//!
//! An executor is the controller that talks to the devices. A fence's token is the log index of its decision.
//! [`limits`] says what holds a decision back, and [`access`] what the evidence allows an executor to do.
//!
//! Invariant: no guest is recovered under a fence before [`prove`], and neither a timeout nor an accepted order is a
//! proof (S2 and rules 1 to 4 in deploy/docs/safety.md).

pub(crate) mod access;
mod attempt;
mod confirmation;
pub(crate) mod limits;
mod permit;
mod record;
pub(crate) mod together;

use std::collections::BTreeSet;

use self::access::Access;
use self::attempt::Attempt;
pub(crate) use self::confirmation::unclear_since;
pub(super) use self::confirmation::{Confirmation, confirm_dead};
use self::limits::LimitCache;
pub use self::permit::Permit;
pub(super) use self::permit::{Request, grant};
pub use self::record::{Fence, Proof, ProofClass, Stage};
use super::apply::Effect;
use super::lifecycle::wiring;
use super::{Host, HostState, Settings, State, recovery, vote};
use crate::added::Added;
use crate::command::OffSeen;
use crate::device::{Device, Level, Trust, Wiring};
use crate::event::Event;
use crate::id::{BootId, HostId};
use crate::lifecycle::{HostEvent, StopKind};
use crate::outcome::{Outcome, Refusal};
use crate::reply::{Rejected, Reply};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};
use crate::version::Version;
use crate::work::{FenceWork, Work};

/// A host whose heartbeats show another boot gets this long to report it, which proves the old boot over without
/// cutting power.
const REPORT_GRACE: Millis = Millis(5000);

/// This many fences are remembered for `fence status`, and more only while all are in use.
const FENCES_MAX: usize = 1000;

/// Decides the fence of a host that is still lost by the entry `lost_at`.
pub(super) fn decide(state: &mut State, at: LogIndex, name: &HostId, lost_at: LogIndex) -> Effect {
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let boot = match host.state {
        HostState::Lost { boot, at } if at == lost_at => boot,
        HostState::Lost { .. }
        | HostState::New
        | HostState::Up { .. }
        | HostState::Fencing { .. }
        | HostState::Fenced { .. } => return Err(Rejected::NoParent(lost_at)),
    };
    // The limits are checked again here, because two decisions that were each allowed alone may meet in the log.
    if let Some(reason) = limits::reason_to_hold_fence(state, host, &mut LimitCache::at(state.clock())) {
        return Err(Rejected::Held(reason));
    }
    let needs_power = limits::needs_power(state, host);
    let read_only = needs_power && access::to_host(state, host, state.clock()) == Ok(Access::Read);
    // The storm limit counts only the power-offs that the cluster decides by itself.
    let is_automatic_power_off = needs_power && !read_only && host.life.order.is_none();
    let is_with_domain = state.is_lost_with_domain(host);
    let mut events = Vec::new();
    if read_only {
        events.push(host.event(HostEvent::ReadsOff));
    }
    let token = open(state, at, name, boot, lost_at);
    if let Some(fence) = state.fences.get_mut(&token) {
        fence.control.read_only = read_only;
    }
    if is_with_domain {
        together::note_fence(state, name, token);
    } else if is_automatic_power_off {
        limits::count_power_off(state);
    }
    events.push(Event::FenceDecided { host: name.clone(), token });
    Ok((Reply::Fence(token), events))
}

/// Opens a fence. One that follows another, before its host was admitted again, waits for that one's permits too.
fn open(state: &mut State, at: LogIndex, name: &HostId, boot: BootId, lost_at: LogIndex) -> Token {
    let former = state.hosts.get(name).and_then(Host::fence).and_then(|token| state.fences.get(&token));
    let permits = former.map(|fence| fence.permits.clone()).unwrap_or_default();
    recovery::forget_unclaimed_guests(state, name);
    forget_oldest(state);
    let token = Token(at);
    let grace = if vote::another_boot_is_heard(state, name, boot) { REPORT_GRACE } else { Millis::ZERO };
    let decided = state.clock();
    let fence = Fence {
        token,
        host: name.clone(),
        boot: Some(boot),
        lost_at,
        decided,
        level: 0,
        attempt: 1,
        failed: 0,
        refused: BTreeSet::new(),
        not_before: decided.after(grace),
        executor: None,
        permits,
        stage: Stage::Working,
        started: 0,
        control: Added::default(),
        devices: Added::default(),
    };
    state.fences.insert(token, fence);
    if let Some(host) = state.hosts.get_mut(name) {
        host.state = HostState::Fencing { token };
        host.life.power = None;
    }
    token
}

/// Makes room for a new fence by deleting the oldest one that no host, guest or evacuation refers to.
fn forget_oldest(state: &mut State) {
    if state.fences.len() < FENCES_MAX {
        return;
    }
    let in_use: BTreeSet<Token> = state
        .hosts
        .values()
        .filter_map(|host| host.fence())
        .chain(state.instances.values().filter_map(|guest| guest.recovery.as_ref().map(|recovery| recovery.fence)))
        .chain(state.evacuations.keys().copied())
        .chain(state.instances.values().filter_map(|guest| guest.may_have_died.as_ref().map(|death| death.fence)))
        .collect();
    let oldest = state.fences.keys().find(|token| !in_use.contains(token)).copied();
    if let Some(token) = oldest {
        state.fences.remove(&token);
    }
}

/// Applies the result of one attempt, which has an outcome for each device of the permit's level.
///
/// The host is proven off if every device read Off twice, in separate sessions. Anything else is a failed attempt.
pub(super) fn result(
    state: &mut State,
    at: LogIndex,
    token: Token,
    permit_at: LogIndex,
    outcomes: &[Outcome<OffSeen>],
) -> Effect {
    let cluster = state.cluster().ok_or(Rejected::NoCluster)?.clone();
    let name = unproven_fence_mut(state, token)?.host.clone();
    let fence = state.fences.get(&token).ok_or(Rejected::NoParent(token.0))?;
    // A result counts only once, and only under a permit of this very fence.
    let permit = fence.permits.iter().find(|permit| permit.at == permit_at && !permit.ended);
    let permit = permit.ok_or(Rejected::NoParent(permit_at))?.clone();
    let level = Level { devices: level_devices(state, &name, permit.level).into() };
    let failures = device_failures(&level, outcomes);
    let attempt = Attempt::assess(state, fence, &permit, &failures);

    let fence = unproven_fence_mut(state, token)?;
    fence.end_permit(permit_at, cluster.clock);
    let remembers_devices = cluster.version >= Version::CONFIRMS_LEVELS;
    if remembers_devices {
        fence.note_switched(&level, outcomes);
    }
    // A host runs on any one of its power feeds, so no device may be left out.
    let covers_level = !outcomes.is_empty() && outcomes.len() == level.devices.len();
    if covers_level && failures.is_empty() && cluster.settings.proofs.contains(&ProofClass::PowerOffVerified) {
        if remembers_devices {
            fence.devices.proved.extend(level.names());
        }
        let ordered = outcomes.iter().any(|outcome| matches!(outcome, Outcome::Observed(seen) if seen.ordered));
        let proof = Proof::PowerOffVerified { level: permit.level, ordered };
        return Ok((Reply::Done, prove(state, at, token, proof, permit_at)));
    }

    let mut events = fence.record_failure(&attempt, &cluster);
    if attempt.why == Outcome::Refused(Refusal::StillRuns) && !level.names_its_machine() {
        // These outlets are off and the host runs on. If they stayed trusted, they would prove the host off as soon as
        // its signs of life are out of reach.
        events.extend(wiring::distrust(state, at, &name, |other| *other == level));
    }
    Ok((Reply::Done, events))
}

/// Returns one failure for each device whose outcome does not prove it off.
fn device_failures(level: &Level, outcomes: &[Outcome<OffSeen>]) -> Vec<Outcome<()>> {
    let is_unconfirmed = level.wiring() == Some(Wiring::Unconfirmed);
    let mut failures = Vec::new();
    for (index, outcome) in outcomes.iter().enumerate() {
        let trust = match level.devices.get(index) {
            // Nothing shows that this level feeds the host (rule 50 in deploy/docs/safety.md).
            Some(_) if is_unconfirmed => Trust::Distrusted,
            Some(device) => device.trust(),
            // A result with more outcomes than devices is no proof in any case.
            None => Trust::Trusted,
        };
        failures.extend(why_not_off(outcome, trust));
    }
    failures
}

/// Returns why an outcome does not prove its device off; `None` when it does. As a failure, `Observed` means that the
/// device answered but did not read Off twice.
fn why_not_off(outcome: &Outcome<OffSeen>, trust: Trust) -> Option<Outcome<()>> {
    match outcome {
        Outcome::Observed(seen) if seen.reads >= 2 && seen.sessions >= 2 => {
            if trust.proves_off(seen.ordered) {
                None
            } else {
                Some(Outcome::Refused(Refusal::Untrusted))
            }
        }
        Outcome::Observed(_) => Some(Outcome::Observed(())),
        Outcome::Refused(refusal) => Some(Outcome::Refused(*refusal)),
        Outcome::Unknown(doubt) => Some(Outcome::Unknown(*doubt)),
    }
}

fn level_devices<'a>(state: &'a State, name: &HostId, level: u8) -> &'a [Device] {
    let Some(host) = state.hosts.get(name) else { return &[] };
    match host.levels().get(usize::from(level)) {
        Some(level) => &level.devices,
        None => &[],
    }
}

impl Fence {
    /// Returns whether the host reports another boot, which the settings take for a proof: then no power is cut.
    pub(super) fn is_outlived(&self, host: &Host, settings: &Settings) -> bool {
        let reported = host.reported_boot();
        settings.proofs.contains(&ProofClass::NewBootId) && reported.is_some() && reported != self.boot
    }
}

/// Proves a fence by the new boot that its host has reported (rule 20 in deploy/docs/safety.md).
pub(super) fn new_boot(state: &mut State, at: LogIndex, token: Token, boot: BootId) -> Effect {
    let settings = state.settings();
    let fence = unproven_fence_mut(state, token)?;
    let host = fence.host.clone();
    let fenced_boot = fence.boot;
    let reported = state.hosts.get(&host).and_then(Host::reported_boot);
    if reported != Some(boot) || fenced_boot == Some(boot) {
        return Err(Rejected::WrongBoot(host));
    }
    if !settings.proofs.contains(&ProofClass::NewBootId) {
        return Err(Rejected::Invalid("the settings do not accept a new boot id as proof".into()));
    }
    Ok((Reply::Done, prove(state, at, token, Proof::NewBootId { boot }, LogIndex::default())))
}

/// Returns a fence for a change, and refuses one that is proven or gone.
fn unproven_fence_mut(state: &mut State, token: Token) -> Result<&mut Fence, Rejected> {
    // The fence is read first, because `get_mut` would mark a proven one as changed.
    let fence = state.fences.get(&token).ok_or(Rejected::NoParent(token.0))?;
    if matches!(fence.stage, Stage::Proven { .. }) {
        return Err(Rejected::NoParent(token.0));
    }
    state.fences.get_mut(&token).ok_or(Rejected::NoParent(token.0))
}

/// Records a proof, marks the host as fenced, and opens the recovery of its guests.
///
/// The whole machine was found off at some time after the entry `off_after`. That is 0 for a proof which is only about
/// the fenced boot.
pub(super) fn prove(state: &mut State, at: LogIndex, token: Token, proof: Proof, off_after: LogIndex) -> Vec<Event> {
    // The record of a fence has no time of proof before cluster version 4.
    let proven = if state.protects_hosts() { state.clock() } else { ClusterTime::default() };
    let Some(fence) = state.fences.get_mut(&token) else { return Vec::new() };
    fence.stage = Stage::Proven { at, proof: proof.clone() };
    fence.executor = None;
    let (name, boot) = (fence.host.clone(), fence.boot);
    if let Some(host) = state.hosts.get_mut(&name) {
        host.state = HostState::Fenced { token };
        fence.control.proven = proven;
        // The segment's policy does not power on a host that a person meant to be off.
        fence.control.stays_off = host.life.order.is_some() || host.announced_stop() == Some(StopKind::Host);
        host.life.order = None;
        host.life.cancelled = false;
        // A new boot that reported before `off_after` is over too. One that reported later may have started after the
        // power was read.
        if let Some(agent) = &mut host.agent
            && Some(agent.boot) != fence.boot
            && agent.boot_at < off_after
        {
            agent.end_all_boots();
        }
    }
    super::file_locks::fence_proven(state, &name, boot, &proof);
    let mut events = super::guest::unpaired::boot_ended(state, at, &name, boot);
    events.extend(recovery::open(state, at, &name, token));
    events.push(Event::HostFenced { host: name, token, proof });
    events
}

/// Returns the next attempt at each fence that needs one.
pub(super) fn work(state: &State) -> Vec<Work> {
    let settings = state.settings();
    state.fences.values().filter_map(|fence| next_attempt(state, fence, &settings)).map(Work::Fence).collect()
}

fn next_attempt(state: &State, fence: &Fence, settings: &Settings) -> Option<FenceWork> {
    // A fence in `NeedsHuman` is still tried, because a device may come back before a person does.
    if matches!(fence.stage, Stage::Proven { .. }) || fence.skips(fence.level) {
        return None;
    }
    // The attempt in flight at a pause goes on to its result: its order may have been sent.
    let is_paused = state.fence_hold(fence).is_some();
    let is_in_flight = fence.permits.last().is_some_and(|permit| !permit.ended && state.clock() < permit.ends);
    if is_paused && !is_in_flight {
        return None;
    }
    let host = state.hosts.get(&fence.host)?;
    if fence.is_outlived(host, settings) {
        return None;
    }
    let level = host.levels().get(usize::from(fence.level))?;
    Some(FenceWork {
        token: fence.token,
        host: fence.host.clone(),
        level: fence.level,
        attempt: fence.attempt,
        not_before: fence.not_before,
        executor: fence.executor,
        identity: host.agent.as_ref().and_then(|agent| agent.system_uuid),
        devices: level.devices.clone(),
    })
}

/// Reassigns the attempts of former voters to the leader.
pub(super) fn voters_changed(state: &mut State) {
    let Some(voters) = state.cluster().map(|cluster| cluster.voters.clone()) else { return };
    let has_left = |fence: &&Fence| fence.executor.is_some_and(|executor| !voters.contains(&executor));
    let orphans: Vec<Token> = state.fences.values().filter(has_left).map(|fence| fence.token).collect();
    for token in orphans {
        if let Some(fence) = state.fences.get_mut(&token) {
            fence.executor = None;
        }
    }
}

fn saturating_u8(count: usize) -> u8 {
    u8::try_from(count).unwrap_or(u8::MAX)
}
