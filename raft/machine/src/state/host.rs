//! Hosts: enrolment, agents' facts, admission.

mod enrolment;
mod group;
mod record;

use std::borrow::Cow;
use std::collections::BTreeSet;

pub(super) use self::enrolment::{Login, change_login, enrol, restart_on_levels};
pub(super) use self::group::Group;
pub use self::record::{CastVote, Host, HostState, Maintenance};
use super::apply::Effect;
use super::openstack::{evacuation, servers, service};
use super::{
    AgentFacts, Fence, Instance, RecoveryStage, Stage, State, certificates, fallback, guest, instance, lifecycle,
    monitor, recovery,
};
use crate::{
    AgentReport, BootId, ClusterTime, ControllerId, Event, Hold, HostId, InstanceId, LogIndex, Power, Reason, Rejected,
    Reply, Stay, Verdict,
};

pub(super) fn set_maintenance(state: &mut State, at: LogIndex, name: &HostId, reason: Option<&str>) -> Effect {
    let (pauses_fences, clock) = (state.protects_hosts(), state.clock());
    if reason.is_none() {
        certificates::check_heard(state, name)?;
    }
    let returns = if reason.is_none() {
        servers::drain::set_drained(state, at, name, false);
        service::repaired(state, at, name)
    } else {
        None
    };
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if let (Some(_), None, HostState::Fencing { token }) = (reason, &host.maintenance, host.state)
        && !pauses_fences
    {
        return Err(Rejected::Invalid(format!(
            "host {name} is being fenced (token {token}); a fence that is decided is carried out. Start maintenance when 'quorumfence host show {name}' says fenced"
        )));
    }
    let event = match (reason, &host.maintenance) {
        (Some(reason), None) => {
            host.maintenance = Some(Maintenance { reason: reason.into(), since: at });
            Event::MaintenanceStarted { host: name.clone(), reason: reason.into() }
        }
        (None, Some(_)) => {
            host.maintenance = None;
            // The work may have used up the grace, and the host may be booting right now.
            if host.announced_stop().is_some() {
                host.life.announced = clock;
            }
            Event::MaintenanceEnded { host: name.clone() }
        }
        (Some(_), Some(_)) | (None, None) => return Ok((Reply::Done, Vec::from_iter(returns))),
    };
    Ok((Reply::Done, std::iter::once(event).chain(returns).collect()))
}

/// A report of another boot than the admitted one means that the admitted boot is over (rule 40 in
/// deploy/docs/safety.md): the host is lost, however healthy the new boot looks. The report must come from the same
/// machine, not from an agent with this name elsewhere (rule 12). It must also postdate the entry that recorded the
/// last boot, which proves that its boot is the later one.
pub(super) fn report(state: &mut State, at: LogIndex, name: &HostId, report: &AgentReport) -> Effect {
    let report = &*state.applicable_report(name, report);
    let may_be_over = state.new_boot_since(name, report.boot).is_some_and(|since| report.as_of < Some(since));
    if may_be_over || is_over(state, name, report.boot) {
        return Err(Rejected::WrongBoot(name.clone()));
    }
    let second_copies = guest::second_copies(state, name, report.boot);
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let machine = host.agent.as_ref().and_then(|agent| agent.system_uuid);
    if let (Some(known), Some(reported)) = (machine, report.system_uuid)
        && known != reported
        && host.state != HostState::New
    {
        return Err(Rejected::Invalid(format!(
            "the agent of host {name} reports from machine {reported}, and the host is machine {known}: what one machine says proves nothing about the other. If it was replaced, keep the old machine off, wait until 'quorumfence host show {name}' says fenced, and enrol the host again"
        )));
    }
    if host.agent.as_ref().is_some_and(|agent| agent.is_newer_than(report)) {
        return Ok((Reply::Done, Vec::new()));
    }
    let mut events = Vec::new();
    let before = host.agent.take();
    let boot_before = before.as_ref().map(|agent| agent.boot);
    let mut facts = AgentFacts::after(before.clone(), at, report);
    if let Some(before) = before.as_ref().filter(|before| before.boot != report.boot) {
        // An instance that got a new owner since had left when the boot ended, unless it was still migrating.
        let is_left = |id: &InstanceId| {
            let row = state.instances.get(id).filter(|row| row.token.0 > before.list_at);
            row.is_some_and(|row| !row.is_given_by_older_list(before.list_at))
        };
        let is_of_earlier = |id: &InstanceId| before.ran_before.contains(id) || before.came_before.contains(id);
        facts.keep_of_earlier_boots(|id| is_of_earlier(id) || before.moving.contains(id) || !is_left(id));
        let was_back = |id: &InstanceId| {
            let listed = before.listed_until(id);
            state.instances.get(id).zip(listed).is_some_and(|(row, listed)| row.was_seen_since(listed))
        };
        facts.demote_returned(was_back);
    }
    host.agent = Some(facts);
    if let Some(boot) = host.up_boot()
        && boot != report.boot
    {
        host.state = HostState::Lost { boot, at };
        events.push(Event::HostRebooted { host: name.clone(), boot: report.boot });
        events.extend(lifecycle::count_loss(state, name));
    } else if boot_before != Some(report.boot) {
        events.push(Event::HostBooted { host: name.clone(), boot: report.boot });
    }
    events.extend(instance::inventory(state, at, name, report, before.as_ref()));
    events.extend(monitor::reported(state, at, name, report, before.as_ref()));
    events.extend(guest::storage::events(state, name, before.as_ref()));
    events.extend(fallback::reported(state, name, before.as_ref()));
    if report.servers().is_some() {
        events.extend(servers::reported(state, name, before.as_ref()));
        events.extend(evacuation::retry_stranded(state));
    }
    if before.is_some_and(|before| before.boot == report.boot && !before.is_current()) {
        events.extend(instance::settle(state, at, name));
    }
    events.extend(recovery::settle_deaths(state, at, name, report));
    events.extend(guest::stopped_copies(state, name, &second_copies));
    Ok((Reply::Done, events))
}

/// Returns whether a boot is known to be over: the agent has reported another since, and this one before or it is lost
/// or fenced.
///
/// A report of such a boot is late. Accepting it would make the live boot look like the dead one.
fn is_over(state: &State, name: &HostId, boot: BootId) -> bool {
    let Some(host) = state.hosts.get(name) else { return false };
    let reported_since = host.agent.as_ref().is_some_and(|agent| agent.boot != boot);
    let reported_before = host.agent.as_ref().is_some_and(|agent| agent.earlier.contains(&boot));
    let lost = matches!(host.state, HostState::Lost { boot: lost, .. } if lost == boot);
    reported_before || (reported_since && (lost || state.is_fenced_boot(name, boot)))
}

impl State {
    /// Returns the part of a report that applies: instances are dropped if Nova manages them.
    pub fn applicable_report<'a>(&self, host: &HostId, report: &'a AgentReport) -> Cow<'a, AgentReport> {
        if report.instances.is_empty() || !self.platform(host).is_nova() {
            return Cow::Borrowed(report);
        }
        Cow::Owned(AgentReport { instances: Vec::new(), ..report.clone() })
    }

    /// Returns the entry that a report of this boot must postdate, if the log has another boot.
    ///
    /// A report may be arbitrarily late: one controller may hold that of a short-lived boot while the others already
    /// see the next. A boot whose agent knows of the last boot's first report is the later one.
    pub fn new_boot_since(&self, host: &HostId, boot: BootId) -> Option<LogIndex> {
        let facts = self.host(host)?.agent.as_ref()?;
        (facts.boot != boot).then_some(facts.boot_at)
    }

    /// Returns the entry that made a host lost, until a proof ends its fence; `None` when it is not lost.
    pub(crate) fn lost_at(&self, host: &Host) -> Option<LogIndex> {
        match host.state {
            HostState::Lost { at, .. } => Some(at),
            HostState::Fencing { token } => self.fence(&token).map(|fence| fence.lost_at),
            HostState::New | HostState::Up { .. } | HostState::Fenced { .. } => None,
        }
    }

    /// Returns whether a host is lost, and this is the boot that was.
    pub(super) fn is_lost_in(&self, host: &Host, boot: BootId) -> bool {
        match host.state {
            HostState::Lost { boot: lost, .. } => lost == boot,
            HostState::Fencing { token } => self.fence(&token).is_none_or(|fence| fence.boot == Some(boot)),
            HostState::New | HostState::Up { .. } | HostState::Fenced { .. } => false,
        }
    }

    /// Returns whether a fence of this host was decided against this boot: it is over, or about to be.
    pub(crate) fn is_fenced_boot(&self, host: &HostId, boot: BootId) -> bool {
        self.fences.values().any(|fence| fence.host == *host && fence.boot == Some(boot))
    }
}

pub(super) fn admit(state: &mut State, at: LogIndex, name: &HostId, boot: BootId) -> Effect {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if host.agent.as_ref().is_none_or(|agent| agent.boot != boot) {
        return Err(Rejected::WrongBoot(name.clone()));
    }
    if host.up_boot() == Some(boot) {
        return Ok((Reply::Done, Vec::new()));
    }
    if let Some(reason) = admission_waits_for(state, host, clock).first() {
        return Err(Rejected::Held(reason.clone()));
    }
    let has_booted = host.state != HostState::New;
    let is_unfenced = host.fence().is_none();
    recovery::remember_deaths(state, at, name);
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    host.state = HostState::Up { boot };
    // Votes about an earlier boot do not apply to this one.
    host.votes.retain(|_, vote| vote.verdict == Verdict::Alive { boot });
    if let Some(facts) = &mut host.agent {
        facts.keep_of_earlier_boots(|_| false);
    }
    lifecycle::record_return(state, at, name);
    recovery::end_where_evacuation_is_off(state, at, name);
    certificates::heard(state, name);
    let mut events = vec![Event::HostAdmitted { host: name.clone(), boot }];
    events.extend(service::admitted(state, at, name));
    events.extend(evacuation::close(state, name, Stay::HostIsBack));
    servers::admitted(state, name);
    events.extend(instance::settle(state, at, name));
    if has_booted {
        events.extend(guest::admitted(state, at, name, is_unfenced));
    }
    Ok((Reply::Done, events))
}

/// Returns what still stands between a host and its admission; empty when it may be admitted in its present boot.
pub(crate) fn admission_waits_for(state: &State, host: &Host, clock: ClusterTime) -> Vec<Reason> {
    let mut reasons = Vec::new();
    if host.enrolment.is_none() {
        reasons.push(Reason::NotEnrolled);
    }
    let Some(agent) = &host.agent else {
        reasons.push(Reason::WaitsForNewBoot);
        return reasons;
    };
    match host.state {
        HostState::New => {}
        // A host that has left its segment keeps its guests too.
        HostState::Lost { .. } if guest::is_readmitted_in_place(state, host) => reasons.clear(),
        HostState::Fenced { token } => {
            let settings = state.settings();
            let Some(fence) = state.fence(&token) else { return vec![Reason::WaitsForNewBoot] };
            let proven = matches!(fence.stage, Stage::Proven { .. });
            if !proven || fence.boot == Some(agent.boot) || agent.earlier.contains(&agent.boot) {
                reasons.push(Reason::WaitsForNewBoot);
            }
            let is_going_off = host.life.power.is_some_and(|job| job.by_operator && job.power == Power::Off);
            if is_going_off || !fence.quiet(clock, &settings) {
                reasons.push(Reason::WaitsForPermits);
            }
            reasons.extend(fallback::blocklist::may_be_listed(host).then_some(Reason::Host(Hold::Blocklisted)));
            reasons.extend(instances_left(state, host, fence, clock));
            let awaited = evacuation::awaited(state, &host.id, clock).filter(|reason| !reasons.contains(reason));
            reasons.extend(awaited);
        }
        HostState::Up { .. } | HostState::Lost { .. } | HostState::Fencing { .. } => {
            reasons.push(Reason::WaitsForNewBoot);
        }
    }
    reasons.extend(heartbeats_missing(state, host, agent.boot));
    reasons
}

/// Parked instances do not delay admission: they may be waiting for this host's memory.
///
/// If no host is up there is no other target, so the instances wait for this host (rule 41 in deploy/docs/safety.md).
///
/// The inventory of the fenced boot is void: only that of a later boot can show second copies.
fn instances_left(state: &State, host: &Host, fence: &Fence, clock: ClusterTime) -> Option<Reason> {
    let returned = host.agent.as_ref().filter(|agent| fence.boot != Some(agent.boot));
    let is_copy = |row| guest::is_second_copy(state, row, host) || guest::may_become_second_copy(row, host);
    let is_stray = |id: &&InstanceId| state.instance(id).is_some_and(is_copy);
    let strays: BTreeSet<InstanceId> =
        returned.into_iter().flat_map(|agent| &agent.running).filter(is_stray).copied().collect();
    let on_its_way = |row: &&Instance| {
        let stage = row.recovery.as_ref().map(|recovery| &recovery.stage);
        stage.is_some_and(|stage| !matches!(stage, RecoveryStage::Parked(_)))
    };
    let owned = state
        .instances_of(&host.id)
        .filter(on_its_way)
        .filter(|row| !guest::is_adopted(state, row) && !guest::waits_for_owner(state, row, clock))
        // What it waits for may need this host.
        .filter(|row| row.assignment().is_some() || state.holding_rule(row).is_none())
        .map(|row| row.id)
        .collect();
    let nobody_up = state.hosts.values().all(|other| other.up_boot().is_none());
    let left = if nobody_up { strays.len() } else { strays.union(&owned).count() };
    (left > 0).then(|| Reason::WaitsForInstances { left: u32::try_from(left).unwrap_or(u32::MAX) })
}

fn heartbeats_missing(state: &State, host: &Host, boot: BootId) -> Option<Reason> {
    let cluster = state.cluster()?;
    let alive = Verdict::Alive { boot };
    let counts = |voter: &ControllerId, vote: &CastVote| cluster.voters.contains(voter) && vote.verdict == alive;
    // Votes do not count once the agent's certificates are revoked.
    let heard = host.votes.iter().filter(|(voter, vote)| host.agent_joined && counts(voter, vote)).count();
    (heard < cluster.majority()).then(|| Reason::WaitsForHeartbeats {
        heard: u32::try_from(heard).unwrap_or(u32::MAX),
        needed: u32::try_from(cluster.majority()).unwrap_or(u32::MAX),
    })
}
