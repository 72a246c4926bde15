//! Fence drills in the state. [`crate::Drill`] has the phases.

mod verdict;

use self::verdict::{judge, refute};
use super::{power, store_with_event};
use crate::policy::access::{self, VoteCount};
use crate::policy::silence_min;
use crate::state::apply::Effect;
use crate::state::{Host, State, fence};
use crate::{
    BootId, Change, ClusterTime, ControllerId, Device, Drill, DrillFailure, DrillPhase, DrillRecord, Event, HostEvent,
    HostStep, LogIndex, Millis, ORDER_LIFE, Outcome, Power, PowerWork, Reason, Refusal, Rejected, Reply, Trust,
    Verdict, WallMillis, Wiring,
};

/// Pause before each power-on through the BMC, which has to boot after its outlets came back.
const BMC_BOOT_PAUSE: Millis = Millis(30_000);

/// How often that is tried. Ten minutes are more than a BMC needs to boot.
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
            | HostStep::Fallback(crate::FallbackStep::Drill),
    }) = change
    else {
        return Ok(());
    };
    if state.host(host).is_none_or(|host| host.life.drill.is_none() && host.watchdog_drill().is_none()) {
        return Ok(());
    }
    Err(Rejected::Conflict(format!(
        "host {host} is in a fence drill; wait until that has ended, or stop it with 'quorumfence fence cancel {host}'"
    )))
}

pub(super) fn start(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    level: Option<u8>,
    assume_empty: bool,
) -> Result<Vec<Event>, Rejected> {
    let (name, levels) = (&host.id, u8::try_from(power::level_count(&host)?).unwrap_or(u8::MAX));
    access::check_armed(state, &host).map_err(Rejected::Held)?;
    let refuse = |why: String| Err(Rejected::Conflict(format!("host {name} cannot be drilled: {why}")));
    if level.is_some_and(|level| level >= levels) {
        return Err(Rejected::Invalid(format!("host {name} has {levels} fencing level(s)")));
    }
    if host.maintenance.is_none() {
        return refuse(format!("it is not in maintenance; run 'quorumfence host drain {name}' first"));
    }
    let is_idle = host.life.power.is_none() && VoteCount::of(state, &host, state.clock()).is_heard();
    let Some(boot) = host.up_boot().filter(|_| is_idle) else {
        return refuse("it must be up and sending heartbeats, or nothing shows that it was switched off".into());
    };
    if !is_empty(&host) {
        return refuse(
            "it may run guests, which 'quorumfence instance list' shows; move or stop them, also unprotected ones"
                .into(),
        );
    }
    if state.platform(name).is_nova() && !assume_empty {
        return refuse(
            "only Nova knows whether it runs instances; check that it has none, then add --assume-empty".into(),
        );
    }
    let first = level.unwrap_or(0);
    host.life.drill = Some(ready(state, at, first, level.unwrap_or(levels - 1), boot));
    Ok(store_with_event(state, host, HostEvent::DrillStarted { level: first }))
}

fn ready(state: &State, at: LogIndex, level: u8, last_level: u8, boot: BootId) -> Drill {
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

pub(in crate::state) fn is_empty(host: &Host) -> bool {
    host.agent.as_ref().is_some_and(|agent| agent.is_current() && agent.running.is_empty() && agent.moving.is_empty())
}

/// Returns whether a drill may cut its host's power, leaving the quorum aside.
pub(crate) fn may_power_off(state: &State, host: &Host) -> bool {
    state.is_armed_for(&host.id) && is_empty(host)
}

/// Returns whether the boot that the drill switches off is over.
fn has_rebooted(host: &Host, drill: &Drill) -> bool {
    host.agent.as_ref().is_some_and(|agent| agent.boot != drill.boot)
}

/// Returns whether a majority hears the boot that the drill took for switched off.
fn is_heard_again(state: &State, host: &Host, drill: &Drill) -> bool {
    let hearing = host.votes.values().filter(|vote| vote.verdict == Verdict::Alive { boot: drill.boot }).count();
    state.confirms_levels()
        && !has_rebooted(host, drill)
        && state.cluster().is_some_and(|cluster| hearing >= cluster.majority())
}

/// Returns whether the leader should end the phase, other than by beginning the power-off.
pub(crate) fn is_due(state: &State, host: &Host, drill: &Drill, clock: ClusterTime) -> bool {
    let waited = clock.since(drill.since);
    match drill.phase {
        DrillPhase::Ready => waited >= ORDER_LIFE,
        DrillPhase::Off => waited >= ORDER_LIFE && !may_power_off(state, host),
        DrillPhase::On => false,
        DrillPhase::Booting => {
            host.up_boot().is_some_and(|boot| boot != drill.boot)
                || is_heard_again(state, host, drill)
                || waited >= state.stop_grace(host)
        }
    }
}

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
        devices: host.enrolment.as_ref()?.levels.get(usize::from(level))?.devices.clone(),
        is_drill: true,
    })
}

/// Ends the phase that began at `after`, unless it has ended already.
pub(super) fn advance(
    state: &mut State,
    at: LogIndex,
    wall: WallMillis,
    mut host: Host,
    after: LogIndex,
) -> Vec<Event> {
    let Some(drill) = host.life.drill.filter(|drill| drill.at == after) else { return Vec::new() };
    let returned = host.up_boot().filter(|boot| *boot != drill.boot);
    match (drill.phase, is_due(state, &host, &drill, state.clock()), returned) {
        (DrillPhase::Ready, false, None) => {
            let drill = enter(state, drill.at, drill, DrillPhase::Off);
            update(state, host, drill, Some(HostEvent::PowerRequested(Power::Off)))
        }
        (DrillPhase::Ready | DrillPhase::Off, true, _) | (DrillPhase::Ready, false, Some(_)) => {
            abort(state, at, host, drill, DrillFailure::Held)
        }
        // It was silent for another reason. If the drill went on waiting, any later reboot would pass it.
        (DrillPhase::Booting, true, None) if is_heard_again(state, &host, &drill) => {
            refute(state, at, &mut host, drill.level);
            fail(state, host, drill, DrillFailure::StillRuns)
        }
        (DrillPhase::Booting, true, None) => fail(state, host, drill, DrillFailure::NoReturn),
        (DrillPhase::Booting, true, Some(boot)) => {
            let (level, off_took, boot_took) = (drill.level, drill.off_took, state.clock().since(drill.since));
            for device in devices(&mut host, level) {
                device.details.status.drill = Some(DrillRecord { at: wall, off_took, boot_took });
                (device.details.status.trust, device.details.status.as_of) = (Trust::Trusted, at);
            }
            if state.confirms_levels()
                && let Some(drilled) = host.levels_mut().get_mut(usize::from(level))
            {
                drilled.set_wiring(Wiring::Drilled);
            }
            host.life.drill = (level < drill.last_level).then(|| ready(state, at, level + 1, drill.last_level, boot));
            let next = host.life.drill.map(|next| host.event(HostEvent::DrillStarted { level: next.level }));
            let mut events = store_with_event(state, host, HostEvent::DrillPassed { level, off_took, boot_took });
            events.extend(next);
            events
        }
        (DrillPhase::Off | DrillPhase::Booting, false, _) | (DrillPhase::On, ..) => Vec::new(),
    }
}

/// Ends a drill early. If a power-off may have been sent, the power is restored first.
pub(super) fn abort(state: &mut State, at: LogIndex, host: Host, mut drill: Drill, why: DrillFailure) -> Vec<Event> {
    drill.failure.get_or_insert(why);
    match drill.phase {
        DrillPhase::Off if drill.quiet_from.is_some() => {
            let drill = enter(state, at, drill, DrillPhase::On);
            update(state, host, drill, Some(HostEvent::PowerRequested(Power::On)))
        }
        DrillPhase::On => update(state, host, drill, None),
        DrillPhase::Ready | DrillPhase::Off | DrillPhase::Booting => fail(state, host, drill, why),
    }
}

pub(super) fn grant(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    mut drill: Drill,
    (executor, life): (ControllerId, Millis),
) -> Effect {
    let (clock, settings) = (state.clock(), state.settings());
    if clock < drill.not_before {
        return Err(Rejected::Held(Reason::WaitsForPermits));
    }
    fence::Request { executor, level: drill.level, life }.check(state)?;
    let mut events = Vec::new();
    if drill.phase == DrillPhase::Off {
        let late = devices(&mut host, drill.level).filter_map(|device| device.details.budget.off);
        let late = late.fold(settings.late_delivery, Millis::max);
        drill.quiet_from = drill.quiet_from.max(Some(clock.after(life + late)));
    } else if drill.phase == DrillPhase::On && drill.failure.is_none() && drill.failed == 0 {
        events = judge(state, at, &mut host, &mut drill);
    }
    drill.permit = Some(at);
    events.extend(update(state, host, drill, None));
    Ok((Reply::Permit(at), events))
}

pub(super) fn result(
    state: &mut State,
    at: LogIndex,
    host: Host,
    mut drill: Drill,
    outcome: &Outcome<()>,
) -> Vec<Event> {
    let (clock, settings) = (state.clock(), state.settings());
    let power = if drill.phase == DrillPhase::Off { Power::Off } else { Power::On };
    let is_done = *outcome == Outcome::Observed(());
    let what =
        if is_done { HostEvent::PowerChanged(power) } else { HostEvent::PowerFailed { power, why: outcome.clone() } };
    let is_final = *outcome == Outcome::Refused(Refusal::Credentials);
    (drill.permit, drill.failed) = (None, drill.failed.saturating_add(1));
    match drill.phase {
        DrillPhase::Ready | DrillPhase::Off => {
            drill.off_took = clock.since(drill.since);
            drill.failure = (!is_done).then_some(DrillFailure::PowerOff);
            let drill = enter(state, at, drill, DrillPhase::On);
            update(state, host, drill, Some(what))
        }
        DrillPhase::On if is_done && drill.failure.is_none() => {
            let drill =
                Drill { not_before: clock.after(BMC_BOOT_PAUSE), ..enter(state, at, drill, DrillPhase::Booting) };
            update(state, host, drill, Some(what))
        }
        DrillPhase::On if is_done || is_final || drill.failed >= settings.attempts_per_level => {
            // A host that may be left off matters more than why the drill was cut short.
            let is_left_off = !is_done && drill.failure.is_none_or(|why| why != DrillFailure::PowerOff);
            let why = drill.failure.filter(|_| !is_left_off).unwrap_or(DrillFailure::PowerOn);
            [vec![host.event(what)], fail(state, host, drill, why)].concat()
        }
        DrillPhase::On => update(state, host, Drill { not_before: clock.after(settings.retry_pause), ..drill }, None),
        DrillPhase::Booting => {
            let failed = if is_done || is_final { BMC_TRIES } else { drill.failed };
            update(state, host, Drill { failed, not_before: clock.after(BMC_BOOT_PAUSE), ..drill }, None)
        }
    }
}

fn enter(state: &State, at: LogIndex, drill: Drill, phase: DrillPhase) -> Drill {
    let since = state.clock();
    // Before the power returns, the voters need time to miss the host's heartbeats.
    let missed = since.after(silence_min(&state.settings()).times(3));
    let not_before = if phase == DrillPhase::On { drill.quiet_from.unwrap_or(since).max(missed) } else { since };
    Drill { phase, at, since, not_before, permit: None, failed: 0, ..drill }
}

fn update(state: &mut State, mut host: Host, drill: Drill, what: Option<HostEvent>) -> Vec<Event> {
    host.life.drill = Some(drill);
    let events = Vec::from_iter(what.map(|what| host.event(what)));
    state.hosts.insert(host.id.clone(), host);
    events
}

fn fail(state: &mut State, mut host: Host, drill: Drill, why: DrillFailure) -> Vec<Event> {
    host.life.drill = None;
    store_with_event(state, host, HostEvent::DrillFailed { level: drill.level, why })
}

fn devices(host: &mut Host, level: u8) -> impl Iterator<Item = &mut Device> {
    let level = host.enrolment.as_mut().and_then(|enrolment| enrolment.levels.get_mut(usize::from(level)));
    level.into_iter().flat_map(|level| &mut level.devices)
}
