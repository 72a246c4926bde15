//! Fence drills in the state: an empty host in maintenance is switched off and on through each fencing level.
//!
//! | phase | ends when | in | next |
//! | --- | --- | --- | --- |
//! | `Ready` | the leader finds that a quorum remains without the host | [`advance`] | `Off` |
//! | `Off` | the one attempt to power off has a result, good or bad | [`result`] | `On` |
//! | `On` | the power is restored | [`result`] | `Booting`, or the end if something has failed |
//! | `Booting` | the host is admitted in a new boot | [`advance`] | `Ready` for the next level, or the end |
//!
//! Just before the power returns, the module `verdict` checks that the level has stopped this host and no other.
//!
//! Invariant: once a power-off was permitted, the drill tries to restore the power before it ends, also if it fails or
//! is cancelled. It does so only when that power-off cannot arrive any more (rule 18 in deploy/docs/safety.md).

mod verdict;

use self::verdict::{judge, refute};
use super::{power, store_with_event, store_without_event};
use crate::command::{Change, Verdict};
use crate::device::{DrillRecord, Trust, Wiring};
use crate::drill::{Drill, DrillFailure, DrillPhase};
use crate::event::Event;
use crate::fallback::FallbackStep;
use crate::id::{BootId, ControllerId};
use crate::lifecycle::{HostEvent, HostStep, ORDER_LIFE};
use crate::outcome::{Outcome, Power, Refusal};
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::fence;
use crate::state::fence::access::{self, VoteCount};
use crate::state::silence::silence_min;
use crate::state::{Host, State};
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::LogIndex;
use crate::version::Version;
use crate::work::PowerWork;

/// Pause before each power-on through the BMC, which has to boot after its outlets came back.
const BMC_BOOT_PAUSE: Millis = Millis(30_000);

/// The power-on through the BMC is tried this often. Ten minutes are more than a BMC needs to boot.
const BMC_TRIES: u32 = 20;

/// Refuses a change that would pull a host away from under its drill.
pub(in crate::state) fn check_undisturbed(state: &State, change: &Change) -> Result<(), Rejected> {
    let (Change::HostEnrol { host, .. }
    | Change::DeviceCredentials { host, .. }
    | Change::HostRelease { host }
    | Change::HostMaintenance { host, reason: None }
    | Change::Host {
        host,
        step:
            HostStep::Fence { .. }
            | HostStep::PowerOn
            | HostStep::Remove
            | HostStep::Drill { .. }
            | HostStep::Fallback(FallbackStep::Drill),
    }) = change
    else {
        return Ok(());
    };
    let is_in_drill = state.host(host).is_some_and(|host| host.life.drill.is_some() || host.watchdog_drill().is_some());
    if !is_in_drill {
        return Ok(());
    }
    Err(Rejected::Conflict(format!(
        "host {host} is in a fence drill; wait until that has ended, or stop it with 'quorumfence fence cancel {host}'"
    )))
}

/// Starts a drill of one level, or of all levels in turn.
pub(super) fn start(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    level: Option<u8>,
    assume_empty: bool,
) -> Result<Vec<Event>, Rejected> {
    let name = &host.id;
    let levels = u8::try_from(power::level_count(&host)?).unwrap_or(u8::MAX);
    access::check_armed(state, &host).map_err(Rejected::Held)?;
    if level.is_some_and(|level| level >= levels) {
        return Err(Rejected::Invalid(format!("host {name} has {levels} fencing level(s)")));
    }
    let boot = check_start(state, &host, assume_empty)
        .map_err(|why| Rejected::Conflict(format!("host {name} cannot be drilled: {why}")))?;
    let first_level = level.unwrap_or(0);
    let last_level = level.unwrap_or(levels - 1);
    host.life.drill = Some(begin_level(state, at, first_level, last_level, boot));
    Ok(store_with_event(state, host, HostEvent::DrillStarted { level: first_level }))
}

/// Returns the boot that a drill would switch off, or the reason why the host cannot be drilled.
fn check_start(state: &State, host: &Host, assume_empty: bool) -> Result<BootId, String> {
    let name = &host.id;
    if host.maintenance.is_none() {
        return Err(format!("it is not in maintenance; run 'quorumfence host drain {name}' first"));
    }
    let boot = match host.up_boot() {
        Some(boot) if host.life.power.is_none() && VoteCount::of(state, host, state.clock()).is_heard() => boot,
        Some(_) | None => {
            return Err("it must be up and sending heartbeats, or nothing shows that it was switched off".into());
        }
    };
    if !is_empty(host) {
        return Err(
            "it may run guests, which 'quorumfence instance list' shows; move or stop them, also unprotected ones"
                .into(),
        );
    }
    if state.platform(name).is_nova() && !assume_empty {
        return Err("only Nova knows whether it runs instances; check that it has none, then add --assume-empty".into());
    }
    Ok(boot)
}

/// Returns the drill of one level in its first phase.
fn begin_level(state: &State, at: LogIndex, level: u8, last_level: u8, boot: BootId) -> Drill {
    Drill {
        level,
        last_level,
        phase: DrillPhase::Ready,
        at,
        since: state.clock(),
        boot,
        permit: None,
        quiet_from: None,
        not_before: state.clock(),
        failed: 0,
        off_took: Millis::ZERO,
        failure: None,
    }
}

/// Returns whether a host's inventory is current and lists no guest.
pub(in crate::state) fn is_empty(host: &Host) -> bool {
    host.agent.as_ref().is_some_and(|agent| agent.is_current() && agent.running.is_empty() && agent.moving.is_empty())
}

/// Returns whether a drill may cut its host's power, leaving its boot and the quorum aside.
pub(crate) fn may_power_off(state: &State, host: &Host) -> bool {
    state.is_armed_for(&host.id) && is_empty(host)
}

/// Returns whether the boot that the drill switches off is over.
fn has_rebooted(host: &Host, drill: &Drill) -> bool {
    host.reports_another_boot_than(drill.boot)
}

/// Returns the boot in which the host is up, if that is not the one that the drill switches off.
fn admitted_new_boot(host: &Host, drill: &Drill) -> Option<BootId> {
    host.up_boot().filter(|boot| *boot != drill.boot)
}

/// Returns whether a majority hears the boot that the drill took for switched off.
fn is_heard_again(state: &State, host: &Host, drill: &Drill) -> bool {
    if !state.confirms_levels() || has_rebooted(host, drill) {
        return false;
    }
    let alive_votes = host.votes.values().filter(|vote| vote.verdict == Verdict::Alive { boot: drill.boot }).count();
    state.cluster().is_some_and(|cluster| alive_votes >= cluster.majority())
}

/// Returns whether the leader must end the phase: the power-off was held back too long, or the wait for a boot is over.
pub(crate) fn is_due(state: &State, host: &Host, drill: &Drill, clock: ClusterTime) -> bool {
    let waited = clock.since(drill.since);
    match drill.phase {
        DrillPhase::Ready => waited >= ORDER_LIFE,
        DrillPhase::Off => waited >= ORDER_LIFE && !may_power_off(state, host),
        DrillPhase::On => false,
        DrillPhase::Booting => {
            admitted_new_boot(host, drill).is_some()
                || is_heard_again(state, host, drill)
                || waited >= state.stop_grace(host)
        }
    }
}

/// Returns the power order that the drill's phase needs now, if any.
pub(super) fn work(state: &State, host: &Host, drill: &Drill) -> Option<PowerWork> {
    let (power, level) = match drill.phase {
        DrillPhase::Off if may_power_off(state, host) => (Power::Off, drill.level),
        DrillPhase::On => (Power::On, drill.level),
        // A host may stay off when its outlets come back.
        DrillPhase::Booting if drill.failed < BMC_TRIES && !has_rebooted(host, drill) => {
            (Power::On, power::bmc_level(state, host, drill.level)?)
        }
        DrillPhase::Ready | DrillPhase::Off | DrillPhase::Booting => return None,
    };
    Some(PowerWork {
        host: host.id.clone(),
        job: drill.at,
        power,
        not_before: drill.not_before,
        identity: host.agent.as_ref().and_then(|agent| agent.system_uuid),
        devices: host.levels().get(usize::from(level))?.devices.clone(),
        is_drill: true,
    })
}

/// Ends the phase that began at `after`, unless it has ended already. The leader checks that a quorum remains before it
/// proposes this.
pub(super) fn advance(state: &mut State, at: LogIndex, wall: WallMillis, host: Host, after: LogIndex) -> Vec<Event> {
    let Some(drill) = host.life.drill.filter(|drill| drill.at == after) else { return Vec::new() };
    let is_wait_over = is_due(state, &host, &drill, state.clock());
    match drill.phase {
        DrillPhase::Ready | DrillPhase::Off if is_wait_over => abort(state, at, host, drill, DrillFailure::Held),
        // A reboot before the power-off would later be taken for its effect.
        DrillPhase::Ready if admitted_new_boot(&host, &drill).is_some() => {
            abort(state, at, host, drill, DrillFailure::Held)
        }
        DrillPhase::Ready => {
            // `Off` keeps the entry that began `Ready`, so that `Host::ordered_off_at` does not change.
            let drill = enter(state, drill.at, drill, DrillPhase::Off);
            store_drill(state, host, drill, Some(HostEvent::PowerRequested(Power::Off)))
        }
        DrillPhase::Booting if is_wait_over => end_wait_for_boot(state, at, wall, host, drill),
        DrillPhase::Off | DrillPhase::On | DrillPhase::Booting => Vec::new(),
    }
}

/// Passes the level if the host is back in a new boot, and fails the drill otherwise.
fn end_wait_for_boot(state: &mut State, at: LogIndex, wall: WallMillis, mut host: Host, drill: Drill) -> Vec<Event> {
    if let Some(boot) = admitted_new_boot(&host, &drill) {
        return pass_level(state, at, wall, host, drill, boot);
    }
    if is_heard_again(state, &host, &drill) {
        // The host was silent for another reason. If the drill went on waiting, any later reboot would pass it.
        refute(state, at, &mut host, drill.level);
        return fail(state, host, drill, DrillFailure::StillRuns);
    }
    fail(state, host, drill, DrillFailure::NoReturn)
}

/// Trusts and confirms the drilled level, and begins the next one if there is any.
fn pass_level(
    state: &mut State,
    at: LogIndex,
    wall: WallMillis,
    mut host: Host,
    drill: Drill,
    new_boot: BootId,
) -> Vec<Event> {
    let Drill { level, last_level, off_took, .. } = drill;
    let boot_took = state.clock().since(drill.since);
    if let Some(drilled) = host.levels_mut().get_mut(usize::from(level)) {
        for device in &mut drilled.devices {
            let status = &mut device.details.status;
            status.drill = Some(DrillRecord { at: wall, off_took, boot_took });
            status.trust = Trust::Trusted;
            status.as_of = at;
        }
        if state.confirms_levels() {
            drilled.set_wiring(Wiring::Drilled);
        }
    }
    let mut events = vec![host.event(HostEvent::DrillPassed { level, off_took, boot_took })];
    if level < last_level {
        host.life.drill = Some(begin_level(state, at, level + 1, last_level, new_boot));
        events.push(host.event(HostEvent::DrillStarted { level: level + 1 }));
    } else {
        host.life.drill = None;
    }
    state.hosts.insert(host.id.clone(), host);
    events
}

/// Ends a drill early. If a power-off may have been sent, the power is restored first.
pub(super) fn abort(state: &mut State, at: LogIndex, host: Host, mut drill: Drill, why: DrillFailure) -> Vec<Event> {
    drill.failure.get_or_insert(why);
    match drill.phase {
        DrillPhase::Off if drill.quiet_from.is_some() => {
            let drill = enter(state, at, drill, DrillPhase::On);
            store_drill(state, host, drill, Some(HostEvent::PowerRequested(Power::On)))
        }
        DrillPhase::On => store_drill(state, host, drill, None),
        DrillPhase::Ready | DrillPhase::Off | DrillPhase::Booting => fail(state, host, drill, why),
    }
}

/// Permits one attempt at the power order of the drill's phase.
pub(super) fn grant(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    mut drill: Drill,
    executor: ControllerId,
    life: Millis,
) -> Effect {
    let clock = state.clock();
    if clock < drill.not_before {
        return Err(Rejected::Held(Reason::WaitsForPermits));
    }
    fence::Request { executor, level: drill.level, life }.check(state)?;
    let mut events = Vec::new();
    if drill.phase == DrillPhase::Off {
        let last_arrival = clock.after(life + late_delivery(state, &host, drill.level));
        drill.quiet_from = drill.quiet_from.max(Some(last_arrival));
    } else if drill.phase == DrillPhase::On && drill.failure.is_none() && drill.failed == 0 {
        // This is the last chance to see what stopped with the level. It comes before the new permit is recorded,
        // because the verdict asks whether there was an earlier one.
        events = judge(state, at, &mut host, &mut drill);
    }
    drill.permit = Some(at);
    events.extend(store_drill(state, host, drill, None));
    Ok((Reply::Permit(at), events))
}

/// Returns how long after the end of its permit a power-off may still take effect at a level.
fn late_delivery(state: &State, host: &Host, level: u8) -> Millis {
    let usual = state.settings().late_delivery;
    let Some(level) = host.levels().get(usize::from(level)) else { return usual };
    let slowest = level.devices.iter().filter_map(|device| device.details.budget.off).max();
    usual.max(slowest.unwrap_or_default())
}

/// Applies the outcome of the drill's power order.
pub(super) fn result(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    mut drill: Drill,
    outcome: &Outcome<()>,
) -> Vec<Event> {
    let clock = state.clock();
    let settings = state.settings();
    let power = if drill.phase == DrillPhase::Off { Power::Off } else { Power::On };
    let succeeded = *outcome == Outcome::Observed(());
    let what =
        if succeeded { HostEvent::PowerChanged(power) } else { HostEvent::PowerFailed { power, why: outcome.clone() } };
    // A refused password is not tried again, because BMCs lock accounts.
    let ends_attempts = succeeded || *outcome == Outcome::Refused(Refusal::Credentials);
    drill.permit = None;
    // Every attempt is counted here. A new phase begins at zero again.
    drill.failed = drill.failed.saturating_add(1);
    match drill.phase {
        DrillPhase::Ready | DrillPhase::Off => {
            drill.off_took = clock.since(drill.since);
            drill.failure = if succeeded { None } else { Some(DrillFailure::PowerOff) };
            if *outcome == Outcome::Refused(Refusal::StillRuns) && state.version() >= Version::TIMES_DRILLS {
                // The host's own BMC read On while the level was off.
                drill.failure = Some(DrillFailure::StillRuns);
                refute(state, at, &mut host, drill.level);
            }
            // A power-off that failed may still have taken effect, so the power is restored either way.
            let drill = enter(state, at, drill, DrillPhase::On);
            store_drill(state, host, drill, Some(what))
        }
        DrillPhase::On if succeeded && drill.failure.is_none() => {
            let mut drill = enter(state, at, drill, DrillPhase::Booting);
            drill.not_before = clock.after(BMC_BOOT_PAUSE);
            store_drill(state, host, drill, Some(what))
        }
        DrillPhase::On
            if power::may_repeat_power_on(state, outcome)
                && power::POWER_ON_PAUSE.times(drill.failed.into()) <= power::POWER_ON_TIME =>
        {
            drill.not_before = clock.after(power::POWER_ON_PAUSE);
            store_drill(state, host, drill, None)
        }
        DrillPhase::On if ends_attempts || drill.failed >= settings.attempts_per_level => {
            let why = match drill.failure {
                Some(earlier_failure) if succeeded => earlier_failure,
                Some(DrillFailure::PowerOff) => DrillFailure::PowerOff,
                // A host that may be left off matters more than why the drill was cut short.
                Some(_) | None => DrillFailure::PowerOn,
            };
            let mut events = vec![host.event(what)];
            events.extend(fail(state, host, drill, why));
            events
        }
        DrillPhase::On => {
            drill.not_before = clock.after(settings.retry_pause);
            store_drill(state, host, drill, None)
        }
        DrillPhase::Booting => {
            if ends_attempts {
                // With its tries used up, the BMC gets no further order, and the drill only waits for the host.
                drill.failed = BMC_TRIES;
            }
            drill.not_before = clock.after(BMC_BOOT_PAUSE);
            store_drill(state, host, drill, None)
        }
    }
}

/// Returns the drill at the beginning of a phase.
fn enter(state: &State, at: LogIndex, drill: Drill, phase: DrillPhase) -> Drill {
    let now = state.clock();
    let not_before = if phase == DrillPhase::On {
        // The power returns only when no power-off can arrive, and the voters have had time to miss the heartbeats.
        let missed_by = now.after(silence_min(&state.settings()).times(3));
        drill.quiet_from.unwrap_or(now).max(missed_by)
    } else {
        now
    };
    Drill { phase, at, since: now, not_before, permit: None, failed: 0, ..drill }
}

fn store_drill(state: &mut State, mut host: Host, drill: Drill, what: Option<HostEvent>) -> Vec<Event> {
    host.life.drill = Some(drill);
    match what {
        Some(what) => store_with_event(state, host, what),
        None => store_without_event(state, host),
    }
}

fn fail(state: &mut State, mut host: Host, drill: Drill, why: DrillFailure) -> Vec<Event> {
    host.life.drill = None;
    store_with_event(state, host, HostEvent::DrillFailed { level: drill.level, why })
}
