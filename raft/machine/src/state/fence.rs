//! Fences: from the decision over permits and attempts to the proof.

mod attempt;
mod confirmation;
mod permit;
mod record;

use std::collections::BTreeSet;

use self::attempt::FailedAttempt;
pub(crate) use self::confirmation::unclear_since;
pub(super) use self::confirmation::{Confirmation, confirm_dead};
pub use self::permit::Permit;
pub(super) use self::permit::{Request, grant};
pub use self::record::{Fence, Proof, ProofClass, Stage};
use super::apply::Effect;
use super::lifecycle::wiring;
use super::{AgentFacts, Host, HostState, State, recovery, vote};
use crate::policy::access::{self, Access};
use crate::policy::guard::{self, LimitCache};
use crate::{
    Added, BootId, ClusterTime, Device, Event, FenceWork, HostEvent, HostId, Level, LogIndex, Millis, OffSeen, Outcome,
    Refusal, Rejected, Reply, STORM_WINDOW_MAX, Settings, StopKind, Token, Trust, Version, Wiring, Work,
};

/// A host whose heartbeats show another boot gets this long to report it, which proves the old boot over without
/// cutting power.
const REPORT_GRACE: Millis = Millis(5000);

/// Proven fences that are remembered for `fence status`.
const FENCES_MAX: usize = 1000;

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
    if let Some(reason) = guard::holds(state, host, &mut LimitCache::at(state.clock())) {
        return Err(Rejected::Held(reason));
    }
    let needs_power = guard::needs_power(state, host);
    let read_only = needs_power && access::to_host(state, host, state.clock()) == Ok(Access::Read);
    let is_limited = needs_power && !read_only && host.life.order.is_none();
    let mut events = Vec::from_iter(read_only.then(|| host.event(HostEvent::ReadsOff)));
    let token = open(state, at, name, boot, lost_at);
    if let Some(fence) = state.fences.get_mut(&token) {
        fence.control.read_only = read_only;
    }
    if let Some(cluster) = state.cluster.get_mut(&())
        && is_limited
    {
        // Kept for the longest window that there may be, and not for the present one: a window that is shortened for a
        // moment forgets nothing.
        let clock = cluster.clock;
        cluster.decided.retain(|decided| clock.since(*decided) < STORM_WINDOW_MAX);
        cluster.decided.push(clock);
    }
    events.push(Event::FenceDecided { host: name.clone(), token });
    Ok((Reply::Fence(token), events))
}

/// Opens a fence. One that follows another, before its host was admitted again, waits for that one's permits too.
fn open(state: &mut State, at: LogIndex, name: &HostId, boot: BootId, lost_at: LogIndex) -> Token {
    let former = state.hosts.get(name).and_then(Host::fence).and_then(|token| state.fences.get(&token));
    let permits = former.map(|fence| fence.permits.clone()).unwrap_or_default();
    recovery::keep_unsettled(state, name);
    forget_oldest(state);
    let token = Token(at);
    let grace = if vote::another_boot_is_heard(state, name, boot) { REPORT_GRACE } else { Millis::ZERO };
    let decided = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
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

fn forget_oldest(state: &mut State) {
    if state.fences.len() < FENCES_MAX {
        return;
    }
    let in_use: BTreeSet<Token> = state
        .hosts
        .values()
        .filter_map(|host| host.fence())
        .chain(state.instances.values().filter_map(|row| row.recovery.as_ref().map(|recovery| recovery.fence)))
        .chain(state.evacuations.keys().copied())
        .chain(state.instances.values().filter_map(|row| row.may_have_died.as_ref().map(|death| death.fence)))
        .collect();
    let oldest = state.fences.keys().find(|token| !in_use.contains(token)).copied();
    if let Some(token) = oldest {
        state.fences.remove(&token);
    }
}

/// Off counts when every device of the level was read Off twice in separate sessions. Everything else is a failed
/// attempt: neither a timeout nor an accepted order is a proof (rules 1 to 4 in deploy/docs/safety.md).
pub(super) fn result(
    state: &mut State,
    at: LogIndex,
    token: Token,
    permit: LogIndex,
    outcomes: &[Outcome<OffSeen>],
) -> Effect {
    let cluster = state.cluster().ok_or(Rejected::NoCluster)?.clone();
    let host = unproven_fence_mut(state, token)?.host.clone();
    let fence = state.fences.get(&token).ok_or(Rejected::NoParent(token.0))?;
    let given = fence.permits.iter().find(|given| given.at == permit && !given.ended);
    let &Permit { level, executor, read_only: Added(read_only), .. } = given.ok_or(Rejected::NoParent(permit))?;
    let is_paused = state.fence_hold(fence).is_some();
    let devices = level_devices(state, &host, level);
    let complete = outcomes.len() == devices.len() && !outcomes.is_empty();
    let used = Level { devices: devices.into() };
    let is_unconfirmed = used.wiring() == Some(Wiring::Unconfirmed);
    let trust = devices.iter().map(|device| if is_unconfirmed { Trust::Distrusted } else { device.trust() });
    let trust = trust.chain(std::iter::repeat(Trust::Trusted));
    let bad: Vec<Outcome<()>> = outcomes.iter().zip(trust).filter_map(|(seen, trust)| not_off(seen, trust)).collect();
    // A refusal takes precedence over unknown outcomes: a device that refused its password is not asked again.
    let locked_out =
        bad.iter().find(|outcome| state.protects_hosts() && **outcome == Outcome::Refused(Refusal::Credentials));
    let refusal = locked_out.or(bad.iter().find(|outcome| matches!(outcome, Outcome::Refused(_))));
    let doubt = refusal.or(bad.first()).cloned();
    let levels = state.hosts.get(&host).and_then(|row| row.enrolment.as_ref()).map_or(0, |row| row.levels.len());
    let readers = attempt::readers_of_off(state.host(&host), &cluster);
    let has_fallback = state.host(&host).is_some_and(|row| state.awaits_fallback(row, cluster.clock));

    let fence = unproven_fence_mut(state, token)?;
    fence.end_permit(permit, cluster.clock);
    let remembers = cluster.version >= Version::CONFIRMS_LEVELS;
    if remembers {
        fence.note_switched(&used, outcomes);
    }
    if complete && doubt.is_none() && cluster.settings.proofs.contains(&ProofClass::PowerOffVerified) {
        let ordered = outcomes.iter().any(|outcome| matches!(outcome, Outcome::Observed(seen) if seen.ordered));
        let proof = Proof::PowerOffVerified { level, ordered };
        fence.devices.proved.extend(used.names().into_iter().filter(|_| remembers));
        return Ok((Reply::Done, prove(state, at, token, proof, permit)));
    }
    let why = doubt.unwrap_or(Outcome::Observed(()));
    let is_doubtful = |outcome: &Outcome<()>| match outcome {
        Outcome::Unknown(_) | Outcome::Refused(Refusal::PermitEnded) => true,
        Outcome::Observed(()) | Outcome::Refused(_) => false,
    };
    let failed = FailedAttempt { why: &why, in_doubt: bad.iter().any(is_doubtful), executor, has_fallback };
    let mut events = vec![Event::FenceAttemptFailed { host: host.clone(), token, level, why: why.clone() }];
    let reads_on = read_only && bad.contains(&Outcome::Observed(()));
    let unable = failed.in_doubt.then(|| fence.executor.unwrap_or(executor));
    if reads_on || (is_paused && failed.in_doubt && !failed.is_refusal()) {
        fence.try_later(levels, &cluster);
    } else if fence.level == level && fence.attempt_failed(failed, levels, &cluster) {
        events.push(Event::FenceNeedsHuman { host: host.clone(), token });
    }
    if let Some(unable) = unable.filter(|_| cluster.version >= Version::PASSES_TO_READERS) {
        fence.pass_to_reader(unable, &readers);
    }
    if why == Outcome::Refused(Refusal::StillRuns) && !used.names_its_machine() {
        // Otherwise it would be found off, and prove the host off, once the sign of life is out of reach.
        events.extend(wiring::distrust(state, at, &host, |level| *level == used));
    }
    Ok((Reply::Done, events))
}

/// Returns why an outcome does not show its device off; `None` when it does.
fn not_off(outcome: &Outcome<OffSeen>, trust: Trust) -> Option<Outcome<()>> {
    match outcome {
        Outcome::Observed(seen) if seen.reads >= 2 && seen.sessions >= 2 => {
            (!trust.proves_off(seen.ordered)).then_some(Outcome::Refused(Refusal::Untrusted))
        }
        Outcome::Observed(_) => Some(Outcome::Observed(())),
        Outcome::Refused(refusal) => Some(Outcome::Refused(*refusal)),
        Outcome::Unknown(doubt) => Some(Outcome::Unknown(*doubt)),
    }
}

fn level_devices<'a>(state: &'a State, host: &HostId, level: u8) -> &'a [Device] {
    let enrolment = state.hosts.get(host).and_then(|row| row.enrolment.as_ref());
    enrolment.and_then(|row| row.levels.get(usize::from(level))).map_or(&[], |level| &level.devices)
}

impl Fence {
    /// Returns whether the host reports another boot, which the settings take for a proof: then no power is cut.
    pub(super) fn is_outlived(&self, host: &Host, settings: &Settings) -> bool {
        let reported = host.agent.as_ref().map(|agent| agent.boot);
        settings.proofs.contains(&ProofClass::NewBootId) && reported.is_some() && reported != self.boot
    }
}

pub(super) fn new_boot(state: &mut State, at: LogIndex, token: Token, boot: BootId) -> Effect {
    let settings = state.settings();
    let (host, fenced_boot) = {
        let fence = unproven_fence_mut(state, token)?;
        (fence.host.clone(), fence.boot)
    };
    let reported = state.hosts.get(&host).and_then(|row| row.agent.as_ref()).map(|agent| agent.boot);
    if reported != Some(boot) || fenced_boot == Some(boot) {
        return Err(Rejected::WrongBoot(host));
    }
    if !settings.proofs.contains(&ProofClass::NewBootId) {
        return Err(Rejected::Invalid("the settings do not accept a new boot id as proof".into()));
    }
    Ok((Reply::Done, prove(state, at, token, Proof::NewBootId { boot }, LogIndex::default())))
}

fn unproven_fence_mut(state: &mut State, token: Token) -> Result<&mut Fence, Rejected> {
    let proven = state.fences.get(&token).is_none_or(|fence| matches!(fence.stage, Stage::Proven { .. }));
    if proven {
        return Err(Rejected::NoParent(token.0));
    }
    state.fences.get_mut(&token).ok_or(Rejected::NoParent(token.0))
}

/// Records a proof that was obtained after the entry `after`. A new boot that reported before that entry is over too;
/// one that reported later may have started after the power was read.
pub(super) fn prove(state: &mut State, at: LogIndex, token: Token, proof: Proof, after: LogIndex) -> Vec<Event> {
    let clock = state.protects_hosts().then(|| state.clock());
    let Some(fence) = state.fences.get_mut(&token) else { return Vec::new() };
    fence.stage = Stage::Proven { at, proof: proof.clone() };
    fence.executor = None;
    let (name, boot) = (fence.host.clone(), fence.boot);
    if let Some(host) = state.hosts.get_mut(&name) {
        host.state = HostState::Fenced { token };
        fence.control.proven = clock.unwrap_or_default();
        fence.control.stays_off = host.life.order.take().is_some() || host.announced_stop() == Some(StopKind::Host);
        host.life.cancelled = false;
    }
    let facts = state.hosts.get_mut(&name).and_then(|host| host.agent.as_mut());
    let is_over = |facts: &&mut AgentFacts| Some(facts.boot) != boot && facts.boot_at < after;
    facts.into_iter().filter(is_over).for_each(AgentFacts::end_all_boots);
    let mut events = recovery::open(state, at, &name, token);
    events.push(Event::HostFenced { host: name, token, proof });
    events
}

/// Returns the attempts to make now.
pub(super) fn work(state: &State) -> Vec<Work> {
    let open = state.fences.values().filter(|fence| !matches!(fence.stage, Stage::Proven { .. }));
    let settings = state.settings();
    // The attempt in flight at a pause goes on to its result: its order may have been sent.
    let is_in_flight =
        |fence: &Fence| fence.permits.last().is_some_and(|permit| !permit.ended && state.clock() < permit.ends);
    open.filter(|fence| !fence.skips(fence.level))
        .filter(|fence| state.fence_hold(fence).is_none() || is_in_flight(fence))
        .filter_map(|fence| {
            let host = state.hosts.get(&fence.host).filter(|host| !fence.is_outlived(host, &settings))?;
            let level = host.enrolment.as_ref()?.levels.get(usize::from(fence.level))?;
            Some(Work::Fence(FenceWork {
                token: fence.token,
                host: fence.host.clone(),
                level: fence.level,
                attempt: fence.attempt,
                not_before: fence.not_before,
                executor: fence.executor,
                identity: host.agent.as_ref().and_then(|agent| agent.system_uuid),
                devices: level.devices.clone(),
            }))
        })
        .collect()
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
