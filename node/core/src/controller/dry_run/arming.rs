//! Effects of arming: compares the state before it with the projection after the leader's next decisions.

use std::collections::BTreeSet;

use quorumfence_machine::{GuestAction, Host, HostId, HostState, Instance, Power, Reason, Report, State, pinned};
use quorumfence_proto::pb;

/// What was waiting, and what was under way, before the cluster was armed.
pub(super) struct Baseline {
    armed: bool,
    /// Hosts that were lost, or whose fence was paused.
    waiting: BTreeSet<HostId>,
    /// Hosts whose power job could go on without arming.
    switching: BTreeSet<HostId>,
}

impl Baseline {
    pub(super) fn of(state: &State) -> Self {
        let is_paused = |host: &Host| host.fence().and_then(|token| state.fence_hold(state.fence(&token)?)).is_some();
        let waiting = state.hosts().filter(|host| matches!(host.state, HostState::Lost { .. }) || is_paused(host));
        let switching = state.hosts().filter(|host| state.power_work(host).is_some());
        Self {
            armed: state.cluster().is_some_and(|cluster| cluster.armed),
            waiting: waiting.map(|host| host.id.clone()).collect(),
            switching: switching.map(|host| host.id.clone()).collect(),
        }
    }

    /// Returns the effects, by host. `report` is the leader's on `after`.
    pub(super) fn effects(&self, after: &State, report: &Report) -> Vec<pb::ArmEffect> {
        let of_host = |host: &Host| {
            let fence = self.waiting.contains(&host.id).then(|| fence(after, host, report)).flatten();
            fence.or_else(|| self.power(after, host)).or_else(|| self.restart(after, host))
        };
        after.hosts().filter_map(of_host).collect()
    }

    fn power(&self, after: &State, host: &Host) -> Option<pb::ArmEffect> {
        after.power_work(host).filter(|_| !self.switching.contains(&host.id))?;
        let action = match host.life.power?.power {
            Power::Off => "power_off",
            Power::On => "power_on",
        };
        Some(effect(host, action, "", Vec::new()))
    }

    /// The guests of a host that rebooted while the cluster was disarmed start when it is armed.
    fn restart(&self, after: &State, host: &Host) -> Option<pb::ArmEffect> {
        if self.armed || !after.is_armed_for(&host.id) {
            return None;
        }
        let waits = |row: &&Instance| row.tracking.requests.iter().any(|open| open.action == GuestAction::Restart);
        let guests: Vec<String> = after.instances_of(&host.id).filter(waits).map(|row| row.name.clone()).collect();
        (!guests.is_empty()).then(|| effect(host, "restart", "", guests))
    }
}

fn fence(after: &State, host: &Host, report: &Report) -> Option<pb::ArmEffect> {
    let held = |reason: &Reason| effect(host, "held", &reason.to_string(), Vec::new());
    let fenced = |action, why| effect(host, action, why, recovered(after, host));
    Some(match host.state {
        HostState::New | HostState::Up { .. } => return None,
        HostState::Lost { .. } => {
            let reason = report.hosts.get(&host.id)?.first()?;
            // The projection ends before a device answers, but this limit lifts as soon as one does.
            if matches!(reason, Reason::FencesInFlight { .. }) {
                fenced("power_off", "after other fences, as far as the limits allow")
            } else {
                held(reason)
            }
        }
        HostState::Fencing { token } => match after.fence_hold(after.fence(&token)?) {
            Some(reason) => held(&reason),
            None => fenced(if after.may_power_off(token) { "power_off" } else { "recover" }, ""),
        },
        HostState::Fenced { .. } => fenced("recover", ""),
    })
}

/// Returns the guests that are started elsewhere once the host is fenced, if there is room.
fn recovered(state: &State, host: &Host) -> Vec<String> {
    let segment = host.segment().and_then(|id| state.segment(id));
    let Some(segment) = segment.filter(|row| row.evacuation_enabled && !row.platform.is_nova()) else {
        return Vec::new();
    };
    let is_to_run = |row: &Instance| {
        let requested = row.tracking.requests.iter().find_map(|open| open.action.power());
        row.recovery.is_some() || requested.unwrap_or(state.outlives_its_owner(row))
    };
    let moves = |row: &&Instance| row.ha_enabled && is_to_run(row) && pinned(row, &segment.placement).is_none();
    state.instances_of(&host.id).filter(moves).map(|row| row.name.clone()).collect()
}

fn effect(host: &Host, action: &str, why: &str, guests: Vec<String>) -> pb::ArmEffect {
    pb::ArmEffect { host: host.id.to_string(), action: action.into(), why: why.into(), guests }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Actor, Change, Evidence, InstanceState, Millis, Verdict, View, Vote, decide};

    use super::*;
    use crate::sample::{Log, ME, boot, host, instance, report};

    #[test]
    fn hosts_that_only_wait_for_other_fences_are_listed_as_powered_off() {
        let names = ["a", "b", "c", "d", "e", "f"];
        let (mut log, me) = (Log::of(&names), || Actor::Controller(ME));
        let vote = |name, verdict| Vote { host: host(name), verdict, evidence: Evidence::default() };
        for (name, number) in names.into_iter().zip(1..) {
            log.report(name, report(number, vec![instance(number, InstanceState::Running)]));
            log.vote(vec![vote(name, Verdict::Alive { boot: boot(number) })]);
            log.apply(me(), Change::HostAdmit { host: host(name), boot: boot(number) }).expect("it is heard");
        }
        log.vote(["a", "b", "c"].map(|name| vote(name, Verdict::Unreachable)).into());
        let (before, lost_at) = (Baseline::of(&log.state), log.last());
        for name in ["a", "b"] {
            log.apply(me(), Change::FenceDecide { host: host(name), lost_at }).expect("two may be in flight");
        }
        let effects = before.effects(&log.state, &decide(&log.state, &View::default(), Millis(0)).report);
        let describe = |it: &pb::ArmEffect| format!("{} {} {}; {}", it.action, it.host, it.guests.concat(), it.why);
        let last = "power_off c vm3; after other fences, as far as the limits allow";
        assert_eq!(Vec::from_iter(effects.iter().map(describe)), ["power_off a vm1; ", "power_off b vm2; ", last]);
    }
}
