//! Findings about the present state of hosts (L4 in `deploy/docs/safety.md`).

use std::collections::{BTreeMap, BTreeSet};

use super::{
    ConnectionFacts, Finding, Findings, Inputs, Operation as Op, ProbeFailure, RESTART_GRACE, Remedy, Subject, Urgency,
    file_locks, named,
};
use crate::command::{Uncertainty, Verdict};
use crate::health::protection::{Assessment, Code, Outlook};
use crate::id::HostId;
use crate::lifecycle::{ConditionKind, HostCondition};
use crate::outcome::Power;
use crate::reaction::PartialFailure;
use crate::reason::Reason;
use crate::state::fence::limits::{LimitCache, reason_to_hold_fence};
use crate::state::{Host, HostState, Stage, State, failure_timeout};
use crate::text::one_line;
use crate::time::{ClusterTime, Millis, span};

/// Failed stores that a finding names. `doctor` has all.
const STORES_NAMED: usize = 5;

/// When so many agents are missed at once while their hosts run, the cause is hardly on each host.
const COMMON_CAUSE_HOSTS: usize = 3;

pub(super) fn check(state: &State, inputs: &Inputs, connections: &ConnectionFacts, findings: &mut Findings) {
    let clock = inputs.observations.clock;
    let mut cache = LimitCache::at(clock);
    let conditions: BTreeMap<&HostId, HostCondition> =
        state.host_conditions(clock).into_iter().map(|(host, condition)| (&host.id, condition)).collect();
    let has_common_cause = count_missed_agents(state, inputs, &conditions) >= COMMON_CAUSE_HOSTS;
    for host in state.hosts().filter(|host| host.enrolment.is_some()) {
        // A host that a site file declared is silent until its agent joins, which is no failure.
        let has_agent = host.agent_joined || host.agent.is_some();
        let condition = if has_agent { conditions.get(&host.id).copied() } else { None };
        if let Some(condition) = condition {
            let finding = of_condition(state, inputs, host, condition, clock, &mut cache);
            findings.add(if is_beyond_its_devices(state, inputs, host) {
                ask_for_confirmation(finding)
            } else if let Some((address, why)) = doubtful_ping(host, connections).filter(|_| condition.kind == ConditionKind::Degraded) {
                let advice = "If that address is not the host's own, its answers prevent the fence; drop it with {}. Otherwise \
                              restart the agent, or run {} if the host hangs.";
                let remedies = [Op::SetHost.with("--remove-ping").value(address), Op::Fence.with_reason()];
                finding.advise(advice, remedies).preface(&format!("{address} answers pings, but {why}."))
            } else if has_common_cause && condition.kind == ConditionKind::Degraded {
                advise_on_common_cause(finding)
            } else {
                finding
            });
        } else if let Some(finding) = fenced(state, host, clock) {
            findings.add(finding);
        }
        if matches!(host.state, HostState::Fenced { .. }) {
            continue;
        }

        let kind = condition.map(|condition| condition.kind);
        let mut found = Vec::from_iter(crashing_agent(inputs, host));
        found.extend(unsent_probes(inputs, host));
        // Without heartbeats, what the agent last reported is stale.
        let is_reporting = host.up_boot().is_some() || host.to_be_fenced_for(PartialFailure::Storage).is_some();
        if is_reporting && matches!(kind, None | Some(ConditionKind::Quarantined)) {
            found.extend(silent_hypervisor(state, inputs, host));
            found.extend(of_monitors(host));
            if let Some(finding) = missed_by_some(state, inputs, host) {
                found.push(if has_common_cause { advise_on_common_cause(finding) } else { finding });
            }
        }
        let is_planned = host.maintenance.is_some() || kind == Some(ConditionKind::Rebooting);
        for finding in found {
            findings.add(finding.note_unless(!is_planned));
        }
    }
}

/// Adds to the advice about each silent host which of its guests a fence would not bring back.
pub(super) fn name_unrecoverable_guests(assessment: &Assessment, findings: &mut Findings) {
    let mut unrecoverable: BTreeMap<&HostId, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
    for guest in assessment.guests.values() {
        // What prevents the fence itself is in the advice already.
        if let Outlook::Blocked(why) = guest.forecast.overall()
            && assessment.hosts.get(&guest.host).is_some_and(|host| !matches!(host.overall(), Outlook::Blocked(_)))
        {
            unrecoverable.entry(&guest.host).or_default().entry(&why.text).or_default().push(guest.name.clone());
        }
    }
    for finding in findings.listed.iter_mut().filter(|finding| matches!(finding.code, Code::Silent | Code::Off)) {
        let Subject::Host(host) = &finding.subject else { continue };
        for (why, guests) in unrecoverable.get(host).into_iter().flatten() {
            let sentence = format!("A fence would not bring back {}: {why}.", named(guests));
            *finding = finding.clone().detail(&one_line(&sentence));
        }
    }
}

/// Returns a ping address of a silent host at which another machine may be answering, and the reason for that doubt.
fn doubtful_ping<'a>(host: &'a Host, connections: &'a ConnectionFacts) -> Option<(&'a str, &'static str)> {
    if let Some(address) = connections.foreign_pings.get(&host.id) {
        return Some((address, "the host's agent did not have that address"));
    }
    let reads_off =
        host.votes.values().any(|vote| vote.evidence.power == Some(Power::Off) && vote.evidence.ping_age.is_some());
    let address = host.enrolment.as_ref()?.pings().next().filter(|_| reads_off)?;
    Some((address, "the host's BMC reads off"))
}

/// Counts the hosts that a voter does not hear, although they answer probes or the log takes them for well.
fn count_missed_agents(state: &State, inputs: &Inputs, conditions: &BTreeMap<&HostId, HostCondition>) -> usize {
    let is_missed = |host: &&Host| match conditions.get(&host.id) {
        Some(condition) => condition.kind == ConditionKind::Degraded,
        None => host.up_boot().is_some() && inputs.checks_of(host).any(|(_, checks)| checks.is_unheard),
    };
    state.hosts().filter(|host| host.maintenance.is_none()).filter(is_missed).count()
}

fn advise_on_common_cause(finding: Finding) -> Finding {
    finding.advise(
        "Several agents are missed at once, so look at the controllers and their network before any host. After a \
         controller's restart or pause the agents reconnect by themselves, which takes minutes in a large site. If their \
         number does not fall, read the logs of one controller and one agent.",
        [],
    )
}

/// Returns a finding that is worded like "host2 has been silent for 40 s".
fn host_is(code: Code, host: &Host, lasted: Option<Millis>) -> Finding {
    let condition = code.host_condition().unwrap_or(code.name());
    let text = match lasted {
        Some(lasted) => format!("{} has been {condition} for {}", host.id, span(lasted)),
        None => format!("{} is {condition}", host.id),
    };
    Finding { lasted, ..Finding::new(code, host, text).plural(format!("hosts are {condition}")) }
}

fn of_condition(
    state: &State,
    inputs: &Inputs,
    host: &Host,
    condition: HostCondition,
    clock: ClusterTime,
    cache: &mut LimitCache,
) -> Finding {
    let lasted = clock.since(condition.since);
    let is_stop = matches!(condition.kind, ConditionKind::Rebooting | ConditionKind::AgentStopped);
    let urgency = if condition.needs_person || has_failed_in_maintenance(state, host) {
        Urgency::Now
    } else if host.maintenance.is_some() || condition.kind == ConditionKind::Quarantined {
        Urgency::Note
    } else if is_stop {
        Urgency::within(state.stop_grace(host) - lasted)
    } else {
        Urgency::within(failure_timeout(state, host) + RESTART_GRACE - lasted)
    };
    let finding = host_is(condition.kind.into(), host, Some(lasted)).urgency(urgency);
    let mut finding = match condition.kind {
        ConditionKind::FencedButAlive => finding.blocking_arming().advise(
            "Its guests may be running twice. Power it off now, by hand or with {}, then check their disks.",
            [Op::Fence.with("--force --reason TEXT")],
        ),
        ConditionKind::Degraded => finding.advise(
            "The cluster will not power it off. Restart its agent; if the host hangs, run {}.",
            [Op::Fence.with_reason()],
        ),
        ConditionKind::Rebooting => {
            finding.advise("It is given time to boot. If it will not come back, run {}.", [Op::Fence.with_reason()])
        }
        ConditionKind::AgentStopped => finding
            .advise("Start its agent before the stop grace ends, or run {}.", [Op::StartMaintenance.with_reason()]),
        ConditionKind::Quarantined => finding.advise(
            "It gets guests only as a last resort. Once it is repaired, run {}.",
            [Op::SetHost.with("--end-quarantine")],
        ),
        ConditionKind::Silent | ConditionKind::Off => advise_on_silence(state, inputs, host, finding, lasted, cache),
    };
    // Arming would get a host fenced that misses heartbeats and has no fence yet.
    if !is_stop && urgency > Urgency::Note && matches!(host.state, HostState::Up { .. } | HostState::Lost { .. }) {
        finding = finding.blocking_arming();
    }
    if let Urgency::Deadline(left) = urgency
        && is_stop
        && state.planned_stop(host, clock).is_some()
    {
        finding = finding.detail(&format!("The grace of {} ends in {} min.", host.id, left.0.div_ceil(60_000)));
    }
    finding
}

/// Returns whether a host's fence is still trying devices that have failed for every controller, and has no fallback.
fn is_beyond_its_devices(state: &State, inputs: &Inputs, host: &Host) -> bool {
    let HostState::Fencing { token } = host.state else { return false };
    let Some(fence) = state.fence(&token) else { return false };
    if fence.stage == Stage::NeedsHuman || state.fence_hold(fence).is_some() || has_fallback(state, host) {
        return false;
    }
    devices_fail_everywhere(inputs, host)
}

fn devices_fail_everywhere(inputs: &Inputs, host: &Host) -> bool {
    let controllers = &inputs.observations.controllers;
    !controllers.is_empty() && controllers.values().all(|seen| seen.why_unfenceable(host).is_some())
}

/// Returns whether a host's fence is under way, and may still succeed by itself.
pub(super) fn is_being_fenced(state: &State, inputs: &Inputs, host: &Host) -> bool {
    let Some(fence) = host.fence().and_then(|token| state.fence(&token)) else { return false };
    fence.stage == Stage::Working && state.fence_hold(fence).is_none() && !is_beyond_its_devices(state, inputs, host)
}

/// A host's alarm is sent only once, so it names the step that will be needed before the fence has given up.
fn ask_for_confirmation(finding: Finding) -> Finding {
    finding.urgency(Urgency::Now).advise(
        "Its BMC or other fencing device fails, so nothing proves that it is off. If you can see that it is off, run {}. \
         {} says what the device answers.",
        [confirm_dead(), Op::TestDevices.plain()],
    )
}

fn confirm_dead() -> Remedy {
    Op::ConfirmDead.with("--reason checked")
}

fn advise_on_silence(
    state: &State,
    inputs: &Inputs,
    host: &Host,
    finding: Finding,
    lasted: Millis,
    cache: &mut LimitCache,
) -> Finding {
    if let Some(fence) = host.fence().and_then(|token| state.fence(&token))
        && state.fence_hold(fence).is_none()
    {
        return advise_on_fence(state, host, &fence.stage, finding);
    }
    let fence = Op::Fence.with("--reason dead");
    let is_disarmed = state.cluster().is_some_and(|cluster| !cluster.armed);
    let is_unprovable = devices_fail_everywhere(inputs, host) && !has_fallback(state, host);
    if (host.maintenance.is_some() && finding.needs_person()) || has_failed_in_maintenance(state, host) {
        let advice =
            "It is in maintenance, so the guests that were left on it are not recovered. If it is dead, run {}.";
        finding.advise(advice, [fence])
    } else if host.maintenance.is_some() {
        finding.advise("It is in maintenance, so it is not fenced.", [])
    } else if host.life.cancelled {
        finding
            .advise("An operator cancelled its fence, so its guests are not recovered. If it is dead, run {}.", [fence])
    } else if is_disarmed && is_unprovable {
        let advice = "The cluster is disarmed, and the host's BMC or other fencing device fails, so arming alone recovers \
                      nothing. If you can see that it is off, run {} and then {}.";
        finding.advise(advice, [Op::Arm.with("--reason outage"), confirm_dead()])
    } else if is_disarmed && cache.has_too_few_healthy(state, host) {
        let advice = "The cluster is disarmed, and too few hosts of its segment are left for it to fence one. Look for a \
                      common cause, such as a switch. If it is dead, run {} and then {}.";
        finding.advise(advice, [Op::Arm.with("--reason outage"), fence])
    } else if is_disarmed && finding.code == Code::Off {
        let advice =
            "The cluster is disarmed, so it recovers nothing. Run {} to have its guests recovered, or power it on.";
        finding.advise(advice, [Op::Arm.with("--reason outage")])
    } else if is_disarmed {
        finding.advise(
            "The cluster is disarmed, so it recovers nothing. Run {} to have the host powered off, even if it still runs, \
             and its guests recovered.",
            [Op::Arm.with("--reason outage")],
        )
    } else if !state.is_armed_for(&host.id) {
        let segment = state.segment_of(&host.id).map_or(Subject::Cluster, Subject::from);
        let advice = "HA is off for its segment, so it is not fenced. To recover its guests, run {}.";
        finding.advise(advice, [Op::SetSegment.with("--ha on").on(segment)])
    } else if host.levels().is_empty() && !has_fallback(state, host) {
        let advice = "The cluster cannot fence it. If it does not come back, power it off by hand, then run {}.";
        finding.advise(advice, [confirm_dead()])
    } else if state.cluster().is_some_and(|cluster| cluster.storm.is_some()) && finding.code == Code::Silent {
        let advice = "So many hosts have failed that the storm limit stops further fences. Look for a common cause, such as \
                      a switch. To let the cluster go on, run {}.";
        finding.advise(advice, [Op::Arm.with("--reason checked")])
    } else if is_held_by_minimum_healthy(state, host, cache) {
        let advice = "Too few hosts of its segment would be left, so the cluster does not fence it. Look for a common cause, \
                      such as a switch. If it is dead, run {}.";
        finding.advise(advice, [fence])
    } else if let Some(sentence) = fence_after_cold_start(state, host, lasted) {
        finding.advise("If you know that it is dead, run {}.", [fence]).preface(&sentence)
    } else if finding.needs_person() {
        finding.advise("{} says why it is not fenced. If it is dead, run {}.", [Op::ExplainHost.plain(), fence])
    } else if is_unprovable {
        let advice = "Its BMC or other fencing device fails too, so the cluster cannot prove that it is off. If it does not \
                      come back, its guests wait until you have seen that it is off, and run {}.";
        finding.advise(advice, [confirm_dead()])
    } else {
        finding.advise(
            "It may be fenced if this lasts, so that its guests can be recovered. If you are working on it, run {}.",
            [Op::StartMaintenance.with_reason()],
        )
    }
}

/// Says when a host is fenced that no controller has heard since its start, and which guests wait for that.
fn fence_after_cold_start(state: &State, host: &Host, lasted: Millis) -> Option<String> {
    let never_seen = host.votes.values().filter(|vote| vote.verdict == Verdict::CannotTell(Uncertainty::NeverSeen));
    let left = state.stop_grace(host) - lasted;
    if never_seen.count() == 0 || left == Millis::ZERO || !state.awaits_host_after_cold_start(host) {
        return None;
    }
    let guests = Vec::from_iter(state.guests_awaiting(&host.id).map(|id| state.guest_name(&id).to_string()));
    Some(format!(
        "It has not been heard since the controllers started, and may still be booting. If it stays silent, it is fenced \
         in {} min, and the cluster then recovers {}.",
        left.0.div_ceil(60_000),
        named(&guests)
    ))
}

/// Returns whether a host in maintenance was lost with guests on it, and has no fence.
pub(super) fn has_failed_in_maintenance(state: &State, host: &Host) -> bool {
    host.maintenance.is_some()
        && matches!(host.state, HostState::Lost { .. })
        && state.incident_of_host(&host.id).is_some_and(|incident| incident.down_guests().next().is_some())
}

fn is_held_by_minimum_healthy(state: &State, host: &Host, cache: &mut LimitCache) -> bool {
    matches!(host.state, HostState::Lost { .. })
        && matches!(reason_to_hold_fence(state, host, cache), Some(Reason::MinimumHealthy { .. }))
}

fn advise_on_fence(state: &State, host: &Host, stage: &Stage, finding: Finding) -> Finding {
    if *stage != Stage::NeedsHuman {
        if !state.protects_hosts() {
            return finding.advise("It is being fenced.", []);
        }
        return finding.advise(
            "It is being fenced, so that its protected guests can be recovered. Wait: you are told if that fails. {} would \
             stop it.",
            [Op::CancelFence.plain()],
        );
    }
    match host.levels().iter().position(|level| !level.is_usable() && !level.is_distrusted()) {
        Some(index) => finding.advise(
            "No fencing level has proven it off, and one is unused for want of a drill. Check its cables and run {}, or \
             power the host off by hand and run {}.",
            [Op::Vouch.with("--level").value(index + 1).with("--reason TEXT"), confirm_dead()],
        ),
        None => ask_for_confirmation(finding),
    }
}

/// A watchdog that does not work counts too: it has a finding of its own, which says why.
fn has_fallback(state: &State, host: &Host) -> bool {
    let Some(options) = state.fencing_options(host) else { return false };
    state.blockable_addresses(host).is_ok() || (options.watchdog.0.is_some() && host.has_drilled_watchdog())
}

fn fenced(state: &State, host: &Host, clock: ClusterTime) -> Option<Finding> {
    let HostState::Fenced { token } = host.state else { return None };
    let fence = state.fence(&token)?;
    let lasted = clock.since(fence.control.proven.max(fence.decided));
    let is_new_boot = |verdict| matches!(verdict, Verdict::Alive { boot } if Some(boot) != fence.boot);
    let has_booted = host.votes.values().any(|vote| is_new_boot(vote.verdict));
    let is_powered_on_by_cluster = state.segment_of(&host.id)?.policy.power_on
        && host.life.quarantined_until.is_none()
        && !fence.control.stays_off;

    let mut finding = host_is(Code::Fenced, host, Some(lasted));
    if host.maintenance.is_some() {
        finding.urgency = Urgency::Note;
    } else if has_booted || host.life.power.is_some() || is_powered_on_by_cluster {
        finding.urgency = Urgency::within(state.stop_grace(host) - lasted);
    }
    Some(if has_booted {
        finding.advise("It has booted again; {} says what its admission waits for.", [Op::ShowHost.plain()])
    } else if host.life.power.is_some() {
        finding.advise("Its power is being switched; {} reads it.", [Op::ReadPower.plain()])
    } else if host.maintenance.is_some() {
        finding.advise("It is in maintenance. Once it and its network work, power it on; it rejoins by itself.", [])
    } else if state.protects_hosts() && !host.levels().is_empty() {
        finding.advise("If it is still off, run {}; it rejoins by itself.", [Op::PowerOn.plain()])
    } else {
        finding.advise("Power it on by hand; it rejoins by itself.", [])
    })
}

fn crashing_agent(inputs: &Inputs, host: &Host) -> Option<Finding> {
    let (_, checks) = inputs.checks_of(host).find(|(_, checks)| checks.is_crash_looping)?;
    let finding = host_is(Code::AgentCrashing, host, checks.hypervisor_down_for);
    Some(finding.advise("Read 'journalctl --unit quorumfence-agent' on {name}.", []))
}

fn silent_hypervisor(state: &State, inputs: &Inputs, host: &Host) -> Option<Finding> {
    // libvirt answers nothing while it waits for a stalled QEMU to end.
    if host.is_stopping_stalled_guests(inputs.observations.clock) {
        return None;
    }
    // An agent that keeps crashing also reports its hypervisor as down, and has its own finding.
    let current = inputs.checks_of(host).filter(|(_, checks)| !checks.is_unheard && !checks.is_crash_looping);
    let lasted = current.filter_map(|(_, checks)| checks.hypervisor_down_for).max()?;
    let finding = host_is(Code::HypervisorDown, host, Some(lasted));
    if let Some((guest, left)) = file_locks::start_on(state, &host.id, inputs.observations.clock) {
        let starting =
            format!("It is starting {}, whose disk the file server still keeps for {}.", guest.name, guest.owner);
        let advice =
            "libvirt may answer nothing until the server gives that disk up, so wait. Its other guests keep running.";
        return Some(
            finding.urgency(Urgency::within(left.max(RESTART_GRACE - lasted))).advise(advice, []).preface(&starting),
        );
    }
    let finding = finding.urgency(Urgency::within(RESTART_GRACE - lasted));
    Some(finding.advise("Run 'virsh list' on {name}, and restart libvirtd if that fails.", []))
}

fn unsent_probes(inputs: &Inputs, host: &Host) -> Option<Finding> {
    let mut controllers = BTreeSet::new();
    let mut probes = BTreeSet::new();
    for (controller, checks) in inputs.checks_of(host) {
        for (address, failure) in &checks.failed_probes {
            if let ProbeFailure::NotSent(why) = failure {
                controllers.insert(controller.to_string());
                probes.insert(format!("{address}: {why}"));
            }
        }
    }
    if probes.is_empty() {
        return None;
    }
    let controllers = Vec::from_iter(controllers).join(", ");
    let text =
        format!("{controllers} cannot send the probe of host {} to {}", host.id, Vec::from_iter(probes).join("; "));
    Some(Finding::new(Code::ProbesNotSent, host, text).advise(
        "The controller's log has the cause. Pings need CAP_NET_RAW or net.ipv4.ping_group_range; {} lists the addresses.",
        [Op::ShowHost.plain()],
    ))
}

/// Finds voters that miss the heartbeats of a host which is heard as far as the log knows.
fn missed_by_some(state: &State, inputs: &Inputs, host: &Host) -> Option<Finding> {
    let cluster = state.cluster()?;
    let missing = inputs.checks_of(host).filter(|(id, checks)| checks.is_unheard && cluster.voters.contains(id));
    let names = Vec::from_iter(missing.map(|(id, _)| format!("{id} at {}", inputs.address(id))));
    if names.is_empty() || host.maintenance.is_some() {
        return None;
    }
    // A quorum that cannot commit never gets the votes about a dead host into the log.
    let code = if names.len() >= cluster.majority() { Code::Silent } else { Code::NotHeard };
    let names = names.join(", ");
    let finding = Finding::new(code, host, format!("host {} is not heard by {names}", host.id))
        .plural(format!("hosts are not heard by {names}"))
        .advise("Check that its agent is running and can connect to each controller.", []);
    // Agents need some seconds to reconnect to a controller that has restarted.
    Some(finding.after(RESTART_GRACE).blocking_arming())
}

fn of_monitors(host: &Host) -> Vec<Finding> {
    let Some(report) = host.monitors() else { return Vec::new() };
    let mut found = Vec::new();
    let mut add = |code, advice, does_harm, details: Vec<String>| {
        if !details.is_empty() {
            let details = Vec::from_iter(details.iter().map(|detail| format!("On {}, {detail}.", host.id)));
            found.push(host_is(code, host, None).advise(advice, []).detail(&details.join(" ")).note_unless(does_harm));
        }
    };

    // A failed service needs a person once its restarts have had their time.
    let units = report.units.iter().map(|(name, unit)| format!("{name} has failed with {}", unit.reason));
    // A name without a dot is a process that has no unit.
    let advice = if report.units.keys().any(|name| name.contains('.')) {
        "Run 'systemctl --failed' on {name}, and repair and start the unit."
    } else {
        "Repair its pod or its container on {name}."
    };
    add(Code::ServiceFailed, advice, host.life.monitors.degraded, units.collect());

    let mut lost =
        Vec::from_iter(report.lost_directories().map(|(path, why)| format!("{path} cannot be written: {why}")));
    if let Some(storage) = host.storage() {
        lost.extend(
            storage.failed().take(STORES_NAMED).map(|(store, why)| format!("the {store} cannot be used: {why}")),
        );
    }
    add(Code::StorageLost, "Repair the storage; the host recovers by itself.", true, lost);

    let advice = "Correct the cause; restart the agent if you change its configuration.";
    add(Code::MonitorError, advice, true, report.errors.clone());
    found
}
