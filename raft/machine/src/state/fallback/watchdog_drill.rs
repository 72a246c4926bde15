//! Watchdog drills: the lease of an empty host in maintenance is granted and revoked as in a fence, and the host must
//! come back in a new boot.

use super::{event, lease, update};
use crate::policy::access::{self, VoteCount};
use crate::state::lifecycle::drill;
use crate::state::{Host, State};
use crate::{
    ClusterTime, DrilledWatchdog, Event, FallbackEvent, HostId, LeaseStage, LogIndex, ORDER_LIFE, Rejected, WallMillis,
    WatchdogDrill,
};

impl Host {
    /// Returns the drill of its watchdog that is under way.
    pub fn watchdog_drill(&self) -> Option<&WatchdogDrill> {
        self.fallbacks()?.drill.as_ref()
    }

    /// Returns whether it runs nothing, as far as its agent can see.
    fn is_without_guests(&self) -> bool {
        let servers = self.agent.as_ref().and_then(|agent| agent.servers());
        drill::is_empty(self) && servers.is_none_or(|all| all.running.is_empty() && all.moving.is_empty())
    }
}

pub(super) fn start(state: &mut State, at: LogIndex, host: &Host) -> Result<Vec<Event>, Rejected> {
    let name = &host.id;
    access::check_armed(state, host).map_err(Rejected::Held)?;
    let refuse = |why: &str| Err(Rejected::Conflict(format!("the watchdog of host {name} cannot be drilled: {why}")));
    if state.fencing_options(host).is_none_or(|options| options.watchdog.0.is_none()) {
        return refuse("its segment has no self-fencing; run 'quorumfence segment set SEGMENT --watchdog-fencing DIR'");
    }
    let is_idle = host.life.power.is_none() && VoteCount::of(state, host, state.clock()).is_heard();
    let Some(boot) = host.up_boot().filter(|_| is_idle) else { return refuse("it must be up and sending heartbeats") };
    let Some(feeder) = host.feeder() else {
        return refuse("its agent reaches no feeder; see 'systemctl status quorumfence-feeder' there");
    };
    if let Some(problem) = [&feeder.problem, &feeder.directory_problem].into_iter().find(|text| !text.is_empty()) {
        return refuse(problem);
    }
    if feeder.driver.is_empty() || feeder.directory_id.is_empty() {
        return refuse("its feeder is still examining the device and the mailbox directory; try again in a moment");
    }
    if state.mailbox_peers(host, &feeder.directory_id).next().is_none() {
        return refuse("no other host that is up sees the same mailbox directory; mount it on all hosts");
    }
    // These come last, so that nobody empties a host whose watchdog cannot be used anyway.
    if !host.is_without_guests() {
        return refuse(&format!("it runs a guest; move it with 'quorumfence host drain {name}', or stop it"));
    }
    if host.maintenance.is_none() {
        return refuse(&format!("it is not in maintenance; run 'quorumfence host drain {name}'"));
    }
    let drill = WatchdogDrill { at, began: state.clock(), boot, driver: feeder.driver.clone() };
    update(state, name, |fallbacks| (fallbacks.drill, fallbacks.lease) = (Some(drill), None));
    Ok(event(state, name, FallbackEvent::DrillStarted))
}

/// Returns how a host's drill ends now, if it does.
pub(super) fn ending(state: &State, host: &Host, clock: ClusterTime) -> Option<Result<(), &'static str>> {
    let drill = host.watchdog_drill()?;
    let closed = host.lease().filter(|lease| lease.stage == LeaseStage::Closed);
    let has_rebooted = host.agent.as_ref().is_some_and(|agent| agent.boot != drill.boot);
    if host.announced_stop().is_some() {
        return Some(Err("its agent was stopped or the host shut down, so nothing shows that the watchdog works"));
    }
    if has_rebooted {
        return Some(closed.map(drop).ok_or("the host rebooted before its lease was revoked"));
    }
    if !state.is_armed_for(&host.id) || !host.is_without_guests() {
        return Some(Err("the cluster was disarmed, or the host got a guest"));
    }
    let failure = match (closed, host.lease().map(|lease| lease.stage)) {
        (Some(lease), _) if clock.since(lease.since) < lease.wait() + state.stop_grace(host) => return None,
        (Some(_), _) => "the host did not come back in a new boot, so it may be off",
        _ if clock.since(drill.began) < ORDER_LIFE => return None,
        (None, Some(LeaseStage::Armed)) => "no quorum would be left without the host",
        (None, Some(LeaseStage::Revoked)) => "no other host could overwrite its mailbox",
        (None, _) => "its feeder did not arm the watchdog; 'journalctl -u quorumfence-feeder' there says why",
    };
    Some(Err(failure))
}

pub(super) fn end(state: &mut State, date: WallMillis, host: &Host, ending: Result<(), &str>) -> Vec<Event> {
    if let Err(why) = ending {
        return fail(state, &host.id, why);
    }
    let driver = host.watchdog_drill().map(|drill| drill.driver.clone()).unwrap_or_default();
    update(state, &host.id, |fallbacks| {
        (fallbacks.drill, fallbacks.lease) = (None, None);
        fallbacks.drilled = Some(DrilledWatchdog { driver: driver.clone(), date });
    });
    event(state, &host.id, FallbackEvent::DrillPassed(driver))
}

/// Ends a host's drill, if it has one. The release spares the host if it is still running.
pub(in crate::state) fn fail(state: &mut State, name: &HostId, why: &str) -> Vec<Event> {
    if state.host(name).and_then(Host::watchdog_drill).is_none() {
        return Vec::new();
    }
    update(state, name, |fallbacks| fallbacks.drill = None);
    let mut events = lease::release(state, name);
    events.extend(event(state, name, FallbackEvent::DrillFailed(why.into())));
    events
}
