//! Host problems: what `status`, `host list`, `doctor` and the metrics report about a host (L4).
//!
//! Conditions come from the log. Whether the hypervisor and fencing devices answer, and whether probes can be sent,
//! is what the answering controller has observed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorumfence_machine::protection::Observations;
use quorumfence_machine::{
    ClusterTime, ConditionKind, Host, HostCondition, HostId, HostState, Level, Millis, Outcome, Stage, State, Trust,
    Verdict, WallMillis,
};
use quorumfence_node_core::controller::HostHealth;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_raft::Clock;

use super::Node;
use super::hosts::{FallbackFaults, fallback_time};

/// Hosts that a group names. `host list` has all.
const HOSTS_NAMED: usize = 5;

/// Failed stores that a problem names. `doctor -o json` has all.
const STORES_NAMED: usize = 5;

/// A restart of libvirtd, as in a package upgrade, is over within this time.
const HYPERVISOR_RESTART: Millis = Millis(30_000);

const CONFIRM_DEAD: &str = "No fencing level has proven it off. Repair the device ('quorumfence fence test {host}'), or power \
    the host off by hand and run 'quorumfence host confirm-dead {host} --reason TEXT'.";

const VOUCH_OR_CONFIRM_DEAD: &str = "No fencing level has proven it off, and one is unused for want of a drill. Check its \
    cables and run 'quorumfence fence vouch {host} --level LEVEL --reason TEXT', or power the host off by hand and run \
    'quorumfence host confirm-dead {host} --reason TEXT'.";

/// A kind of problem, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProblemKind {
    Condition(ConditionKind),
    Fenced,
    AgentCrashing,
    HypervisorDown,
    Unfenceable,
    DeviceDistrusted,
    LevelUnconfirmed,
    ProbesNotSent,
    NoFencingDevice,
    ServiceFailed,
    StorageLost,
    MonitorError,
}

impl ProblemKind {
    /// Returns its name in metrics and in JSON.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Condition(kind) => kind.name(),
            Self::Fenced => "fenced",
            Self::AgentCrashing => "agent_crashing",
            Self::HypervisorDown => "hypervisor_down",
            Self::Unfenceable => "unfenceable",
            Self::DeviceDistrusted => "device_distrusted",
            Self::LevelUnconfirmed => "level_unconfirmed",
            Self::ProbesNotSent => "probes_not_sent",
            Self::NoFencingDevice => "no_fencing_device",
            Self::ServiceFailed => "service_failed",
            Self::StorageLost => "storage_lost",
            Self::MonitorError => "monitor_error",
        }
    }

    /// Returns the rest of a sentence that begins with "The host is".
    fn text(self) -> &'static str {
        match self {
            Self::Condition(ConditionKind::FencedButAlive) => "running although declared fenced",
            Self::Condition(ConditionKind::Silent) => "silent",
            Self::Condition(ConditionKind::Off) => "off and not recovered",
            Self::Condition(ConditionKind::Degraded) => "degraded (running, but the agent does not report)",
            Self::Condition(ConditionKind::Rebooting) => "rebooting",
            Self::Condition(ConditionKind::AgentStopped) => "without an agent (planned stop)",
            Self::Condition(ConditionKind::Quarantined) => "quarantined (lost three times in an hour)",
            Self::Fenced => "fenced",
            Self::AgentCrashing => "degraded (the agent keeps crashing)",
            Self::HypervisorDown => "degraded (the hypervisor does not answer)",
            Self::Unfenceable => "unfenceable (no usable fencing level answers)",
            Self::DeviceDistrusted => {
                "enrolled with a distrusted fencing device (it read off while the host ran, or failed a drill)"
            }
            Self::LevelUnconfirmed => "enrolled with a fencing level that is neither drilled nor vouched for",
            Self::ProbesNotSent => "unfenceable when silent (a probe cannot be sent)",
            Self::NoFencingDevice => "unfenceable (no fencing device)",
            Self::ServiceFailed => "degraded (a service has failed)",
            Self::StorageLost => "cut off from shared storage",
            Self::MonitorError => "not monitored as configured",
        }
    }
}

/// One problem of one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) kind: ProblemKind,
    pub(crate) lasted: Option<Millis>,
    pub(crate) needs_person: bool,
    /// What to do; `{host}` stands for the host's name.
    advice: &'static str,
    /// Sentences about this host alone, each after a space. They follow the advice.
    details: String,
}

impl Problem {
    pub(crate) fn message(&self, host: &HostId) -> pb::HostProblem {
        pb::HostProblem {
            kind: self.kind.name().into(),
            for_ms: self.lasted.map(|lasted| lasted.0),
            needs_person: self.needs_person,
            text: self.kind.text().into(),
            advice: self.advice.replace("{host}", host.as_str()) + self.details.as_str(),
        }
    }
}

/// The hosts that have problems, each with its worst first.
pub(crate) type Problems = BTreeMap<HostId, Vec<Problem>>;

/// The clocks that durations are measured on.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Now {
    cluster: ClusterTime,
    wall: WallMillis,
}

impl Now {
    /// Only the leader's cluster clock advances between entries, so a follower's durations may be too short.
    pub(crate) fn at<E: Environment>(node: &Node<E>) -> Self {
        let replica = node.controller.replica();
        let cluster = replica.cluster_time().or_else(|| replica.read(|state| Some(state.cluster()?.clock)));
        Self { cluster: cluster.unwrap_or_default(), wall: node.clock.wall() }
    }

    /// Takes the clocks of an assessment, which has asked the leader.
    pub(crate) fn of(observations: &Observations) -> Self {
        Self { cluster: observations.clock, wall: observations.wall }
    }
}

pub(crate) fn of_all(state: &State, health_by_host: &BTreeMap<HostId, HostHealth>, now: Now) -> Problems {
    let conditions = state.host_conditions(now.cluster).into_iter();
    let conditions: BTreeMap<&HostId, HostCondition> = conditions.map(|(host, found)| (&host.id, found)).collect();
    let unseen = HostHealth::default();
    let found = state.hosts().filter_map(|host| {
        let health = health_by_host.get(&host.id).unwrap_or(&unseen);
        let problems = find(state, host, conditions.get(&host.id).copied(), health, now);
        (!problems.is_empty()).then(|| (host.id.clone(), problems))
    });
    found.collect()
}

pub(crate) fn of_host(state: &State, host: &Host, health: &HostHealth, now: Now) -> Vec<Problem> {
    find(state, host, state.host_condition(host, now.cluster), health, now)
}

/// Returns one group for each problem and advice, so the answer does not grow with the number of hosts.
pub(crate) fn grouped(problems: &Problems) -> Vec<pb::HostProblemGroup> {
    let mut groups: BTreeMap<_, Vec<(&HostId, &Problem)>> = BTreeMap::new();
    for (host, problems) in problems {
        for problem in problems {
            groups.entry((!problem.needs_person, problem.kind, problem.advice)).or_default().push((host, problem));
        }
    }
    let groups = groups.into_values().map(|mut hosts| {
        hosts.sort_by_key(|(_, problem)| Reverse(problem.lasted));
        pb::HostProblemGroup {
            problem: hosts.first().map(|(host, problem)| problem.message(host)),
            count: u32::try_from(hosts.len()).unwrap_or(u32::MAX),
            hosts: hosts.iter().take(HOSTS_NAMED).map(|(host, _)| host.to_string()).collect(),
        }
    });
    groups.collect()
}

fn find(state: &State, host: &Host, condition: Option<HostCondition>, health: &HostHealth, now: Now) -> Vec<Problem> {
    // A host that a site file declared is silent until its agent joins, which is no failure.
    let condition = condition.filter(|_| host.agent_joined || host.agent.is_some());
    if host.enrolment.is_none() {
        return Vec::new();
    }
    let logged = condition.map(|condition| Problem {
        kind: ProblemKind::Condition(condition.kind),
        lasted: Some(now.cluster.since(condition.since)),
        needs_person: condition.needs_person,
        advice: advice(state, host, condition),
        details: grace_left(state, host, condition, now)
            .map(|left| format!(" The grace of {} ends in {} min.", host.id, left.0.div_ceil(60_000)))
            .unwrap_or_default(),
    });
    let mut problems = Vec::from_iter(logged.or_else(|| fenced(state, host, now)));
    let kind = condition.map(|condition| condition.kind);
    // A BMC that shares its port with the host loses its link during a reboot.
    let is_planned = host.maintenance.is_some() || kind == Some(ConditionKind::Rebooting);
    let mut add = |kind, lasted, is_due: bool, advice| {
        problems.push(Problem { kind, lasted, needs_person: is_due && !is_planned, advice, details: String::new() });
    };
    if host.devices().any(|device| device.trust() == Trust::Distrusted) {
        let advice = "No fence uses its level. Find it with 'quorumfence host device list {host}'; correct it, or if it was right \
                      after all, run 'quorumfence host device set {host} DEVICE --trust'.";
        add(ProblemKind::DeviceDistrusted, None, true, advice);
    }
    if matches!(host.state, HostState::Fenced { .. }) {
        return problems;
    }
    // Without heartbeats, the last reported hypervisor status is stale.
    let has_heartbeats = host.up_boot().is_some() && kind.is_none_or(|kind| kind == ConditionKind::Quarantined);
    if health.crash_looping {
        let advice = "Read 'journalctl --unit quorumfence-agent' on {host}.";
        add(ProblemKind::AgentCrashing, health.hypervisor_down_for, true, advice);
    } else if let Some(lasted) = health.hypervisor_down_for.filter(|_| has_heartbeats) {
        let advice = "Run 'virsh list' on {host}, and restart libvirtd if that fails.";
        add(ProblemKind::HypervisorDown, Some(lasted), lasted > HYPERVISOR_RESTART, advice);
    }
    if has_no_means_of_fencing(state, host) {
        let advice = "Add one with 'quorumfence host enrol {host} --bmc ADDRESS --user USER --password-file FILE'.";
        add(ProblemKind::NoFencingDevice, None, false, advice);
    } else if let Some(since) = health.readiness.as_ref().and_then(|readiness| readiness.unfenceable_since) {
        let advice = if host.levels().iter().any(Level::is_usable) {
            "'quorumfence fence test {host}' shows what each device answers; repair it or the route to it."
        } else {
            "Each of its levels is unconfirmed or distrusted; 'quorumfence host device list {host}' shows which."
        };
        add(ProblemKind::Unfenceable, Some(Millis(now.wall.0.saturating_sub(since.0))), true, advice);
    }
    let unconfirmed =
        Vec::from_iter(host.levels().iter().filter(|level| level.needs_confirmation() && !level.is_distrusted()));
    if state.confirms_levels() && !unconfirmed.is_empty() {
        let advice = "Find it with 'quorumfence host device list {host}'. Check the cables and run 'quorumfence fence vouch {host} \
                      --level LEVEL --reason TEXT', or drill it while the host is up.";
        add(ProblemKind::LevelUnconfirmed, None, unconfirmed.iter().any(|level| host.relies_on(level)), advice);
    }
    if probes(host, health).any(|(_, outcome)| matches!(outcome, Outcome::Refused(_))) {
        add(ProblemKind::ProbesNotSent, None, true, "'quorumfence doctor' names the controllers and the cause.");
    }
    problems.extend(of_monitors(host, is_planned).into_iter().filter(|_| has_heartbeats));
    problems.sort_by_key(|problem| (!problem.needs_person, problem.kind));
    problems
}

/// A fallback that does not work has a finding of its own, which says why.
fn has_no_means_of_fencing(state: &State, host: &Host) -> bool {
    host.levels().is_empty() && fallback_time(state, host, &FallbackFaults::default()).is_none()
}

/// A failed service or lost storage needs a person once the restarts have had their time.
fn of_monitors(host: &Host, is_planned: bool) -> Vec<Problem> {
    let Some(report) = host.monitors() else { return Vec::new() };
    let id = &host.id;
    let units = report.units.iter().map(|(name, unit)| format!(" On {id}, {name} has failed with {}.", unit.reason));
    let lost = report.lost_directories().map(|(path, why)| format!(" On {id}, {path} cannot be written: {why}."));
    let stores = host.storage().into_iter().flat_map(|storage| storage.failed()).take(STORES_NAMED);
    let lost = lost.chain(stores.map(|(store, why)| format!(" On {id}, the {store} cannot be used: {why}.")));
    let errors = report.errors.iter().map(|error| format!(" On {id}, {error}."));
    let found: [(_, _, _, String); 3] = [
        (
            ProblemKind::ServiceFailed,
            host.life.monitors.degraded,
            "Run 'systemctl --failed' on {host}, and repair and start the unit.",
            units.collect(),
        ),
        (ProblemKind::StorageLost, true, "Repair the storage; the host recovers by itself.", lost.collect()),
        (
            ProblemKind::MonitorError,
            true,
            "Correct the cause; restart the agent if you change its configuration.",
            errors.collect(),
        ),
    ];
    let found = found.into_iter().filter(|(.., details)| !details.is_empty());
    found
        .map(|(kind, is_due, advice, details)| Problem {
            kind,
            lasted: None,
            needs_person: is_due && !is_planned,
            advice,
            details,
        })
        .collect()
}

/// Returns the last results of the probes that the host still has.
pub(crate) fn probes<'a>(host: &'a Host, health: &'a HostHealth) -> impl Iterator<Item = &'a (String, Outcome<bool>)> {
    let enrolled = || host.enrolment.iter().flat_map(|enrolment| enrolment.pings().chain(enrolment.health_checks()));
    health.probes.iter().filter(move |(address, _)| enrolled().any(|known| known == address))
}

fn fenced(state: &State, host: &Host, now: Now) -> Option<Problem> {
    let HostState::Fenced { token } = host.state else { return None };
    let fence = state.fence(&token)?;
    let lasted = now.cluster.since(fence.control.proven.max(fence.decided));
    let powers_on = state.segment(host.segment()?)?.policy.power_on && host.life.quarantined_until.is_none();
    let is_new_boot = |verdict| matches!(verdict, Verdict::Alive { boot } if Some(boot) != fence.boot);
    let (needs_person, advice) = if host.votes.values().any(|vote| is_new_boot(vote.verdict)) {
        (false, "It has booted again; 'quorumfence host show {host}' says what its admission waits for.")
    } else if host.life.power.is_some() {
        (false, "Its power is being switched; 'quorumfence host power status {host}' reads it.")
    } else {
        let is_expected =
            host.maintenance.is_some() || (powers_on && !fence.control.stays_off && lasted < state.stop_grace(host));
        let can_switch = state.protects_hosts() && !host.enrolment.as_ref()?.levels.is_empty();
        let advice = if can_switch {
            "If it is still off, run 'quorumfence host power on {host}'; it rejoins by itself."
        } else {
            "Power it on by hand; it rejoins by itself."
        };
        (!is_expected, advice)
    };
    Some(Problem { kind: ProblemKind::Fenced, lasted: Some(lasted), needs_person, advice, details: String::new() })
}

/// Maintenance holds a fence for as long as it lasts, so the grace does not matter then.
fn grace_left(state: &State, host: &Host, condition: HostCondition, now: Now) -> Option<Millis> {
    let is_stop = matches!(condition.kind, ConditionKind::Rebooting | ConditionKind::AgentStopped);
    state.planned_stop(host, now.cluster).filter(|_| is_stop && host.maintenance.is_none())?;
    Some(state.stop_grace(host) - now.cluster.since(host.life.announced))
}

fn advice(state: &State, host: &Host, condition: HostCondition) -> &'static str {
    match condition.kind {
        ConditionKind::FencedButAlive => {
            "Its guests may be running twice. Power it off now, by hand or with 'quorumfence host fence {host} --force \
             --reason TEXT', then check their disks."
        }
        ConditionKind::Degraded => {
            "The cluster will not power it off. Restart its agent; if the host hangs, run 'quorumfence host fence {host} \
             --reason TEXT'."
        }
        ConditionKind::Rebooting => {
            "It is given time to boot. If it will not come back, run 'quorumfence host fence {host} --reason TEXT'."
        }
        ConditionKind::AgentStopped => {
            "Start its agent before the stop grace ends, or run 'quorumfence host maintenance on {host} --reason TEXT'."
        }
        ConditionKind::Quarantined => {
            "It gets guests only as a last resort. Once it is repaired, run 'quorumfence host set {host} --end-quarantine'."
        }
        ConditionKind::Silent | ConditionKind::Off => advice_for_silence(state, host, condition.needs_person),
    }
}

fn advice_for_silence(state: &State, host: &Host, needs_person: bool) -> &'static str {
    let fence = host.fence().and_then(|token| state.fence(&token)).filter(|fence| state.fence_hold(fence).is_none());
    let can_vouch = host.levels().iter().any(|level| !level.is_usable() && !level.is_distrusted());
    match fence {
        Some(fence) if fence.stage == Stage::NeedsHuman && can_vouch => VOUCH_OR_CONFIRM_DEAD,
        Some(fence) if fence.stage == Stage::NeedsHuman => CONFIRM_DEAD,
        Some(_) if !state.protects_hosts() => "It is being fenced.",
        Some(_) => "It is being fenced; 'quorumfence fence cancel {host}' stops that.",
        None if host.maintenance.is_some() && needs_person => {
            "It is in maintenance, so the guests that were left on it are not recovered. If it is dead, run 'quorumfence \
             host fence {host} --reason TEXT'."
        }
        None if host.maintenance.is_some() => "It is in maintenance, so it is not fenced.",
        None if host.life.cancelled => {
            "An operator cancelled its fence, so its guests are not recovered. If it is dead, run 'quorumfence host fence \
             {host} --reason TEXT'."
        }
        None if state.cluster().is_some_and(|cluster| !cluster.armed) => {
            "The cluster is disarmed; 'quorumfence arm --reason TEXT --dry-run' shows what arming would do."
        }
        None if !state.is_armed_for(&host.id) => "HA is off for its segment, so it is not fenced. Check the host.",
        None if has_no_means_of_fencing(state, host) => {
            "The cluster cannot fence it. If it does not come back, power it off by hand, then run 'quorumfence host \
             confirm-dead {host} --reason TEXT'."
        }
        None if needs_person => {
            "'quorumfence explain host {host}' says why it is not fenced. If it is dead, run 'quorumfence host fence {host} \
             --reason TEXT'."
        }
        None => "It may be fenced if this lasts; 'quorumfence host maintenance on {host} --reason TEXT' prevents that.",
    }
}

#[cfg(test)]
mod tests;
