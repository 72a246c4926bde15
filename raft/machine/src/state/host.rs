//! Hosts: their maintenance, their agents' reports, and their admission.
//!
//! To admit a host is to accept one boot of it as up. From then on that boot may receive guests, and can be lost.
//!
//! | from | to | when | in |
//! | --- | --- | --- | --- |
//! | `New` | `Up` | it is enrolled, and a majority hears it | [`admit`] |
//! | `Up` | `Lost` | it reports another boot | [`report`] |
//! | `Up` | `Lost` | a majority votes it dead, or an operator orders its fence | `vote`, `lifecycle::order` |
//! | `Lost` | `Up` | a majority hears the same boot again | `vote` |
//! | `Lost` | `Up` | it is back from a reboot that needs no fence | [`admit`] |
//! | `Lost` | `Fencing`, then `Fenced` | a fence is decided, then proven | `fence` |
//! | `Fencing` | `Lost` | the fence is withdrawn | `lifecycle::order` |
//! | `Fenced` | `Up` | it is back in a new boot | [`admit`] |
//!
//! Invariant: a fenced host is admitted only in a new boot that a majority hears, when no power-off can reach it any
//! more and it runs no second copy of a guest (rules 18, 35 and 42 in deploy/docs/safety.md).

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
    AgentFacts, Fence, Instance, RecoveryStage, Stage, State, certificates, desired, fallback, guest, instance,
    lifecycle, monitor, recovery, vote,
};
use crate::command::{AgentReport, Verdict};
use crate::event::Event;
use crate::id::{BootId, HostId, InstanceId};
use crate::lifecycle::Hold;
use crate::openstack::evacuation::Stay;
use crate::outcome::Power;
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::time::ClusterTime;
use crate::token::LogIndex;

/// Starts a host's maintenance for a reason, or ends it if there is none.
pub(super) fn set_maintenance(state: &mut State, at: LogIndex, name: &HostId, reason: Option<&str>) -> Effect {
    match reason {
        Some(reason) => start_maintenance(state, at, name, reason),
        None => end_maintenance(state, at, name),
    }
}

fn start_maintenance(state: &mut State, at: LogIndex, name: &HostId, reason: &str) -> Effect {
    let pauses_fences = state.protects_hosts();
    let host = host_mut(state, name)?;
    if host.maintenance.is_some() {
        return Ok((Reply::Done, Vec::new()));
    }
    if !pauses_fences && let HostState::Fencing { token } = host.state {
        return Err(Rejected::Invalid(format!(
            "host {name} is being fenced (token {token}); a fence that is decided is carried out. Start maintenance when 'quorumfence host show {name}' says fenced"
        )));
    }
    host.maintenance = Some(Maintenance { reason: reason.into(), since: at });
    Ok((Reply::Done, vec![Event::MaintenanceStarted { host: name.clone(), reason: reason.into() }]))
}

fn end_maintenance(state: &mut State, at: LogIndex, name: &HostId) -> Effect {
    certificates::check_heard(state, name)?;
    // The command also says that a drained or failed host of Nova may return, even if it is not in maintenance.
    servers::drain::set_drained(state, at, name, false);
    let service_returns = service::repaired(state, at, name);
    guest::targets::forget_refusals_of(state, name);

    let clock = state.clock();
    let host = host_mut(state, name)?;
    let mut events = Vec::new();
    if host.maintenance.is_some() {
        host.maintenance = None;
        // The work may have used up the grace, and the host may be booting right now.
        if host.announced_stop().is_some() {
            host.life.announced = clock;
        }
        events.push(Event::MaintenanceEnded { host: name.clone() });
    }
    events.extend(service_returns);
    Ok((Reply::Done, events))
}

fn host_mut<'a>(state: &'a mut State, name: &HostId) -> Result<&'a mut Host, Rejected> {
    state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))
}

/// Stores an agent's report, and passes it on to everything that depends on the host's inventory.
///
/// A report of another boot than the admitted one means that the admitted boot is over (rule 40 in
/// deploy/docs/safety.md): the host is lost, however healthy the new boot looks.
pub(super) fn report(state: &mut State, at: LogIndex, name: &HostId, report: &AgentReport) -> Effect {
    let report = &*state.applicable_report(name, report);
    // Another boot is known to be the later one only if its report postdates the entry that recorded the last boot.
    let may_be_over = state.new_boot_since(name, report.boot).is_some_and(|since| report.as_of < Some(since));
    if may_be_over || is_over(state, name, report.boot) {
        return Err(Rejected::WrongBoot(name.clone()));
    }
    // These come from the old inventory, so that the new one shows which of them have stopped.
    let second_copies = guest::second_copies(state, name, report.boot);
    let host = host_mut(state, name)?;
    check_same_machine(host, report)?;
    if host.agent.as_ref().is_some_and(|agent| agent.is_newer_than(report)) {
        return Ok((Reply::Done, Vec::new()));
    }

    let before = host.agent.take();
    let boot_before = before.as_ref().map(|agent| agent.boot);
    let mut facts = AgentFacts::after(before.clone(), at, report);
    if let Some(before) = &before
        && before.boot != report.boot
    {
        discount_departed_guests(state, before, &mut facts);
        guest::storage::record_dead_sessions(state, before);
        super::file_locks::host_rebooted(state, name, before.boot);
    }
    host_mut(state, name)?.agent = Some(facts);

    let mut events = Vec::new();
    if boot_before != Some(report.boot) {
        events.extend(guest::unpaired::boot_ended(state, at, name, boot_before));
    }
    let host = host_mut(state, name)?;
    if let Some(boot) = host.up_boot()
        && boot != report.boot
    {
        host.state = HostState::Lost { boot, at };
        events.push(Event::HostRebooted { host: name.clone(), boot: report.boot });
        events.extend(lifecycle::count_loss(state, name));
    } else if boot_before != Some(report.boot) {
        events.push(Event::HostBooted { host: name.clone(), boot: report.boot });
    }
    guest::targets::forget_outdated_refusals(state, name, before.as_ref());
    guest::leftovers::compare(state, name, report);
    events.extend(guest::unpaired::follow_inventory(state, at, name, report, before.as_ref()));
    events.extend(instance::apply_inventory(state, at, name, report, before.as_ref()));
    events.extend(monitor::record_new_failures(state, at, name, report, before.as_ref()));
    events.extend(guest::storage::change_events(state, name, before.as_ref()));
    events.extend(fallback::reported(state, name, before.as_ref()));
    desired::host_reported(state, name, before.as_ref());
    if report.servers().is_some() {
        events.extend(servers::reported(state, name, before.as_ref()));
        desired::servers::follow_host(state, name);
        events.extend(evacuation::retry_stranded(state));
    }
    if before.is_some_and(|before| before.boot == report.boot && !before.is_current()) {
        // The old inventory predates the host's return from being lost, and guests may have migrated meanwhile.
        events.extend(instance::reconcile_migrations(state, at, name));
    }
    events.extend(recovery::resolve_claims_by_report(state, at, name, report));
    events.extend(guest::stopped_copies(state, name, &second_copies));
    Ok((Reply::Done, events))
}

/// Refuses the report of an agent that has the host's name on another machine (rule 12 in deploy/docs/safety.md). Its
/// boot id would be taken for a proof that the host has rebooted.
fn check_same_machine(host: &Host, report: &AgentReport) -> Result<(), Rejected> {
    let name = &host.id;
    let Some(known) = host.agent.as_ref().and_then(|agent| agent.system_uuid) else { return Ok(()) };
    let Some(reported) = report.system_uuid else { return Ok(()) };
    if known == reported || host.state == HostState::New {
        return Ok(());
    }
    Err(Rejected::Invalid(format!(
        "the agent of host {name} reports from machine {reported}, and the host is machine {known}: what one machine says proves nothing about the other. If it was replaced, keep the old machine off, wait until 'quorumfence host show {name}' says fenced, and enrol the host again"
    )))
}

/// After a reboot, `facts` remembers the guests that the `ended` boot listed last, because they may have died with it.
/// This corrects that list for guests that have been seen elsewhere since.
fn discount_departed_guests(state: &State, ended: &AgentFacts, facts: &mut AgentFacts) {
    facts.keep_of_earlier_boots(|id| !had_left(state, ended, id));
    facts.demote_returned(|id| was_seen_at_owner_since(state, ended, id));
}

/// Returns whether a guest had left a boot before that ended: it got a new owner after the boot's last inventory.
fn had_left(state: &State, ended: &AgentFacts, id: &InstanceId) -> bool {
    // That inventory does not settle where a guest of a still earlier boot was, or one that was migrating.
    let is_of_earlier_boot = ended.ran_before.contains(id) || ended.came_before.contains(id);
    if is_of_earlier_boot || ended.moving.contains(id) {
        return false;
    }
    let Some(guest) = state.instances.get(id) else { return false };
    guest.token.0 > ended.list_at && !guest.is_given_by_older_list(ended.list_at)
}

/// Returns whether a guest's owner has listed it as running since the rebooted host last listed it.
fn was_seen_at_owner_since(state: &State, ended: &AgentFacts, id: &InstanceId) -> bool {
    let Some(guest) = state.instances.get(id) else { return false };
    ended.listed_until(id).is_some_and(|listed| guest.was_seen_since(listed))
}

/// Returns whether a boot is known to be over.
///
/// A report of such a boot is late. Accepting it would make the live boot look like the dead one.
fn is_over(state: &State, name: &HostId, boot: BootId) -> bool {
    let Some(host) = state.hosts.get(name) else { return false };
    let Some(agent) = &host.agent else { return false };
    if agent.earlier.contains(&boot) {
        return true;
    }
    // The boot that reported last may still be running, even if it is lost or was declared fenced.
    if agent.boot == boot {
        return false;
    }
    let is_lost = matches!(host.state, HostState::Lost { boot: lost, .. } if lost == boot);
    is_lost || state.is_fenced_boot(name, boot)
}

impl State {
    /// Returns the part of a report that applies: its guests are dropped if Nova manages them.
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
        if facts.boot == boot { None } else { Some(facts.boot_at) }
    }

    /// Returns the entry that made a host lost, until a proof ends its fence; `None` when it is not lost.
    pub(crate) fn lost_at(&self, host: &Host) -> Option<LogIndex> {
        match host.state {
            HostState::Lost { at, .. } => Some(at),
            HostState::Fencing { token } => self.fence(&token).map(|fence| fence.lost_at),
            HostState::New | HostState::Up { .. } | HostState::Fenced { .. } => None,
        }
    }

    /// Returns whether a host is lost or being fenced in this boot.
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

/// Admits a host in a boot, if that is still its latest and nothing stands in the way now that the entry is applied.
pub(super) fn admit(state: &mut State, at: LogIndex, name: &HostId, boot: BootId) -> Effect {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if host.reported_boot() != Some(boot) {
        return Err(Rejected::WrongBoot(name.clone()));
    }
    if host.up_boot() == Some(boot) {
        return Ok((Reply::Done, Vec::new()));
    }
    if let Some(reason) = admission_waits_for(state, host, clock).first() {
        return Err(Rejected::Held(reason.clone()));
    }
    let has_rebooted = host.state != HostState::New;
    let is_unfenced = host.fence().is_none();
    if is_unfenced && host.announced_stop().is_some() {
        guest::record::end_with_clean_shutdown(state, name);
    }
    // This comes first, because it reads the host's old state and the guests of its earlier boots, which are dropped next.
    recovery::store_claims(state, at, name);
    let host = host_mut(state, name)?;
    host.state = HostState::Up { boot };
    // Votes about an earlier boot do not apply to this one.
    host.votes.retain(|_, vote| vote.verdict == Verdict::Alive { boot });
    if let Some(facts) = &mut host.agent {
        facts.keep_of_earlier_boots(|_| false);
    }
    lifecycle::record_return(state, at, name);
    recovery::end_where_evacuation_is_off(state, at, name);
    certificates::record_host_alive(state, name);
    let mut events = vec![Event::HostAdmitted { host: name.clone(), boot }];
    events.extend(service::admitted(state, at, name));
    events.extend(evacuation::close(state, name, Stay::HostIsBack));
    servers::admitted(state, name);
    events.extend(instance::reconcile_migrations(state, at, name));
    if has_rebooted {
        events.extend(guest::request_starts_after_boot(state, at, name, is_unfenced));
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
        // This drops `NotEnrolled`: a host that has left its segment keeps its guests after a reboot too.
        HostState::Lost { .. } if guest::is_readmitted_in_place(state, host) => reasons.clear(),
        HostState::Fenced { token } => {
            let Some(fence) = state.fence(&token) else { return vec![Reason::WaitsForNewBoot] };
            let is_proven = matches!(fence.stage, Stage::Proven { .. });
            let is_new_boot = fence.boot != Some(agent.boot) && !agent.earlier.contains(&agent.boot);
            if !is_proven || !is_new_boot {
                reasons.push(Reason::WaitsForNewBoot);
            }
            // A power-off may arrive long after its permit has ended, and must not hit a host that has guests again.
            let is_going_off = host.life.power.is_some_and(|job| job.by_operator && job.power == Power::Off);
            if is_going_off || !fence.quiet(clock, &state.settings()) {
                reasons.push(Reason::WaitsForPermits);
            }
            // Guests could not reach their disks from a host that is still in Ceph's blocklist.
            if fallback::blocklist::may_be_listed(host) {
                reasons.push(Reason::Host(Hold::Blocklisted));
            }
            reasons.extend(guests_delaying_admission(state, host, fence, clock));
            if let Some(reason) = evacuation::awaited(state, &host.id, clock)
                && !reasons.contains(&reason)
            {
                reasons.push(reason);
            }
        }
        HostState::Up { .. } | HostState::Lost { .. } | HostState::Fencing { .. } => {
            reasons.push(Reason::WaitsForNewBoot);
        }
    }
    reasons.extend(heartbeats_missing(state, host, agent.boot));
    reasons
}

/// Counts the guests that delay a fenced host's admission: second copies on it, and its own that are being recovered.
fn guests_delaying_admission(state: &State, host: &Host, fence: &Fence, clock: ClusterTime) -> Option<Reason> {
    let mut left = BTreeSet::new();
    // The inventory of the fenced boot is void: only that of a later boot can show second copies.
    if let Some(agent) = &host.agent
        && fence.boot != Some(agent.boot)
    {
        for listed in agent.running.iter().filter_map(|id| state.instance(id)) {
            if guest::is_second_copy(state, listed, host) || guest::may_become_second_copy(listed, host) {
                left.insert(listed.id);
            }
        }
    }
    // If no host is up there is no other target, so the guests wait for this host (rule 41 in deploy/docs/safety.md).
    let is_any_host_up = state.hosts.values().any(|other| other.up_boot().is_some());
    if is_any_host_up {
        let leaving = state.instances_of(&host.id).filter(|guest| is_being_recovered_elsewhere(state, guest, clock));
        left.extend(leaving.map(|guest| guest.id));
    }
    if left.is_empty() {
        return None;
    }
    Some(Reason::WaitsForInstances { left: u32::try_from(left.len()).unwrap_or(u32::MAX) })
}

/// Returns whether a guest's recovery can go on without its fenced owner. Otherwise each would wait for the other.
fn is_being_recovered_elsewhere(state: &State, guest: &Instance, clock: ClusterTime) -> bool {
    let Some(recovery) = &guest.recovery else { return false };
    // A parked guest may be waiting for its owner's memory.
    if matches!(recovery.stage, RecoveryStage::Parked(_)) {
        return false;
    }
    if guest::is_adopted(state, guest) || guest::waits_for_owner(state, guest, clock) {
        return false;
    }
    // A start order may hold it back for another guest, which may need the owner.
    guest.assignment().is_some() || state.holding_rule(guest).is_none()
}

/// Returns a reason to wait unless a majority hears this boot. A boot that was only reported may have ended since.
fn heartbeats_missing(state: &State, host: &Host, boot: BootId) -> Option<Reason> {
    let needed = state.cluster()?.majority();
    // Votes do not count once the agent's certificates are revoked.
    let heard = if host.agent_joined {
        vote::count_votes(state, host, |vote| vote.verdict == Verdict::Alive { boot })
    } else {
        0
    };
    if heard >= needed {
        return None;
    }
    Some(Reason::WaitsForHeartbeats {
        heard: u32::try_from(heard).unwrap_or(u32::MAX),
        needed: u32::try_from(needed).unwrap_or(u32::MAX),
    })
}
