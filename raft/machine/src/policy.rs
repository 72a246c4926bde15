//! Policy: each controller's votes from its evidence, and the leader's decisions from the state.
//!
//! Retries, back-off, escalation, ordering and waiting are decided here and nowhere else, so that they are simulated.
//!
//! | function | runs on | result |
//! | --- | --- | --- |
//! | [`judge`] | every controller | its votes on which hosts are alive |
//! | [`decide`] | the leader | the changes to propose, and why others are held back |
//!
//! Neither changes anything. A vote or a change takes effect only when it is committed and applied.

mod admission;
mod bmc_heartbeat;
mod capacity;
mod condition;
mod custody;
mod disks;
pub(crate) mod drain;
mod fallback;
mod feasibility;
mod fencing;
pub(crate) mod inventory;
mod lifecycle;
mod liveness;
pub(crate) mod losses;
mod mass_failure;
mod openstack;
pub(crate) mod planner;
mod power_return;
mod quorum;
mod reaction;
pub(crate) mod reconciler;
pub(crate) mod recovery;
mod relocation;
mod report;
mod rests;
mod start_order;
mod storage;
pub(crate) mod targets;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod verdict;
mod view;
mod watch;
mod watchlist;
mod what_if;

pub use bmc_heartbeat::{TIMER_INTERVAL, TIMER_STOPPED_AFTER, TimerEvidence};
pub use capacity::{Capacity, Limit, Shortfall, Tolerance, capacity, tolerances};
pub use disks::DiskIndex;
pub use drain::{DrainStep, plan_drain, plan_move, plan_restore};
pub use feasibility::check_feasible;
pub use liveness::{changed_votes, judge, judge_changes, late_after, outage, suspects};
pub use quorum::{lost_host_of, successors};
pub use reconciler::ServerStanding;
pub(crate) use recovery::loss::parked_reasons;
pub use report::{Decision, Report};
pub use storage::{STORAGE_SILENCE, StorageEvidence, WATCHED_MAX, storage_witnesses};
pub use verdict::ANSWER_FRESH;
pub use view::{Heartbeat, HostObservation, Outage, PowerReading, View};
pub use watchlist::{Watched, Watchlist};
pub use what_if::{Loss, what_if, what_if_without};

use self::mass_failure::SilentHosts;
use self::quorum::SurvivingVoters;
use crate::command::Change;
use crate::id::InstanceId;
use crate::lifecycle::HostStep;
use crate::state::fence::limits::LimitCache;
use crate::state::monitor::{self, StorageCensus};
use crate::state::{Host, RECONNECT_TIME, Settings, State};
use crate::time::Millis;

/// Decides what the leader proposes, and reports why the rest is held back.
///
/// `now` is on the clock of `view`. The same state and view give the same decision.
pub fn decide(state: &State, view: &View, now: Millis) -> Decision {
    decide_with_servers(state, view, now, &|_| ServerStanding::Unknown)
}

/// Like [`decide`], for a leader that has a copy of Nova's list of servers.
pub fn decide_with_servers(
    state: &State,
    view: &View,
    now: Millis,
    standing: &dyn Fn(InstanceId) -> ServerStanding,
) -> Decision {
    let mut decision = Decision::default();
    let Some(cluster) = state.cluster() else { return decision };
    let clock = view.cluster_time(cluster.clock, now);
    if cluster.rearm.is_due(clock) {
        decision.propose(Change::Rearm);
    }
    let settings = state.settings();
    let heard = |host: &Host| is_healthy(host, view, &settings, now);
    let healthy = |host: &Host| heard(host) && !state.is_rebooting(&host.id);
    // Start orders come first: a gate must close before the admission of a host whose guests it holds back.
    start_order::decide(state, &healthy, clock, &mut decision);
    let mut cache = LimitCache::at(clock);
    // Fences, drills and watchdogs share one count of the voters, so that together they leave a quorum.
    let mut survivors = SurvivingVoters::of(state, view);
    let silent = SilentHosts::new(state, view, now, clock);
    for host in state.hosts_to_decide_on() {
        fencing::decide(state, host, &silent, &mut cache, &mut survivors, &mut decision);
        lifecycle::decide(state, host, clock, &mut survivors, &mut decision);
        admission::decide(state, host, view, now, clock, &mut decision);
    }
    fallback::decide(state, view, (now, clock), &mut survivors, &mut decision);
    let mut census = StorageCensus::default();
    for host in state.hosts_with_monitor_work() {
        if monitor::is_due(state, host, clock, &mut census) {
            decision.propose(Change::Host { host: host.id.clone(), step: HostStep::Monitor });
        }
    }
    recovery::decide(state, &healthy, clock, &mut decision);
    reconciler::decide(state, &healthy, standing, clock, &mut decision);
    // A controller that has just started has not heard from every host yet, so a drain could miss targets.
    if now - view.since > RECONNECT_TIME {
        reaction::decide(state, &view.hypervisors_down, clock, &mut decision);
        relocation::decide(state, &heard, clock, &mut decision);
    }
    openstack::decide(state, &mut decision);
    for notification in state.open_notifications() {
        if state.finding(notification, clock).is_some() {
            decision.propose(Change::NotificationSettle { notification: notification.at });
        }
    }
    decision
}

impl State {
    /// Returns whether [`decide`] may have to place guests, which takes long in a large segment.
    pub fn may_need_planner(&self) -> bool {
        self.instances_in_recovery().any(|guest| guest.assignment().is_none())
            || self.relocating_hosts().next().is_some()
            || self.may_give_up_a_guest()
            || self.hosts_with_partial_failures().next().is_some()
    }
}

/// Returns whether a host sends heartbeats of its admitted boot, has announced no stop, and has a hypervisor that answers.
fn is_healthy(host: &Host, view: &View, settings: &Settings, now: Millis) -> bool {
    let Some(observed) = view.hosts.get(&host.id) else { return false };
    let Some(beat) = verdict::fresh_heartbeat(observed, settings, now) else { return false };
    host.up_boot() == Some(beat.boot) && !view.hypervisors_down.contains(&host.id)
}

impl Decision {
    fn propose(&mut self, change: Change) {
        self.changes.push(change);
    }
}
