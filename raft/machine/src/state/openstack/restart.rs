//! Restarts of instances that a monitor saw crash. Each is a part of its notification, and ends with it.
//!
//! ```text
//! report ─▶ mark ─▶ back-off ─▶ intent ─▶ reboot ─▶ runs ─ crashed too often ─▶ intent ─▶ migration ─▶ end
//! ```
//!
//! A call whose answer is lost is not repeated while it may still arrive; Nova's actions after the mark show whether it
//! has. An instance is only started where Nova has it, and no fence waits for a restart.

use std::collections::{BTreeMap, BTreeSet};

use super::evacuation::{self, LATE_CALL};
use super::{notification, servers};
use crate::added::Added;
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::openstack::notification::{Finding, Notice, NoticeKind};
use crate::openstack::restart::{Remedy, Restart, RestartEnding, RestartStep};
use crate::openstack::rules::Rules;
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::{Host, Notification, State};
use crate::switches::RecoverySwitch;
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::LogIndex;
use crate::work::{RestartWork, Work};

/// The `event` and `vir_domain_event` with which masakari-monitors report a crash. They also report every shutdown.
const CRASHES: [(&str, &str); 3] =
    [("LIFECYCLE", "STOPPED_FAILED"), ("QEMU_GUEST_AGENT_ERROR", "STOPPED_FAILED"), ("IO_ERROR", "IO_ERROR_REPORT")];

/// A restart counts against an instance for so long.
const COUNTS_FOR: Millis = Millis(3_600_000);

/// The second restart waits for so long, and each later one twice as long, up to 160 s.
const BACK_OFF: Millis = Millis(10_000);
const DOUBLINGS_MAX: u32 = 4;

/// Between a call that was not taken and the next one. A refused login is tried again after a minute.
const RETRY_PAUSE: Millis = Millis(30_000);

/// Calls for one remedy before it is given up.
const CALLS_MAX: u32 = 5;

/// A reboot for an older report would surprise the guest's user.
const LIFE_MAX: Millis = Millis(1_800_000);

/// Restarts that are worked on at once, and that wait: when storage fails, every instance is reported.
const WORKED_ON_MAX: usize = 16;
const OPEN_MAX: usize = 500;

/// Concurrent restarts on one host. If its `nova-compute` died with the guests, their reboots hang.
const ON_ONE_HOST_MAX: usize = 4;

/// Returns the instance of which a report says that it crashed.
pub(in crate::state) fn crashed(notice: &Notice) -> Option<InstanceId> {
    let detail = |name: &str| notice.details.get(name).map(String::as_str);
    let is_crash =
        notice.kind == NoticeKind::Instance && CRASHES.contains(&(detail("event")?, detail("vir_domain_event")?));
    detail("instance_uuid").filter(|_| is_crash)?.parse().ok()
}

/// Returns the restart that a report asks for, if the host's segment restarts instances or it went down with its host.
pub(in crate::state) fn begin(state: &State, at: LogIndex, clock: ClusterTime, notice: &Notice) -> Option<Restart> {
    let rules = &state.segment_of(&notice.host)?.rules;
    let instance = crashed(notice)?;
    let after_host_failure = servers::waits_for_restart(state, &notice.host, instance);
    (rules.restart_instances || after_host_failure).then_some(())?;
    let before = restarts_before(state, instance, clock);
    let back_off = before.checked_sub(1).map_or(Millis::ZERO, |more| BACK_OFF.times(1 << more.min(DOUBLINGS_MAX)));
    Some(Restart {
        instance,
        moves: before == rules.max_restart_attempts && !after_host_failure,
        remedy: Remedy::Reboot,
        mark: None,
        last_step: at,
        calls: 0,
        not_before: clock.after(back_off),
        rebooted: None,
        after_host_failure: Added(after_host_failure),
    })
}

/// Returns why a new restart is refused. An instance gets its attempts, one with a migration, and its attempts again.
pub(in crate::state) fn excess(state: &State, row: &Notification) -> Option<Finding> {
    let instance = row.restart.as_ref()?.instance;
    let mut attempts = state.segment_of(&row.notice.host)?.rules.max_restart_attempts;
    if state.is_switched_on(&row.notice.host, RecoverySwitch::OwnRestartAttempts) {
        // Only Nova knows the server's own number, so its mark decides.
        attempts = attempts.max(Restart::OWN_ATTEMPTS_MAX);
    }
    let ending = if row.wall.0.saturating_sub(row.notice.generated.0) >= LIFE_MAX.0 {
        RestartEnding::TooOld
    } else if restarts_before(state, instance, row.clock) > attempts.saturating_mul(2) {
        RestartEnding::KeepsCrashing
    } else {
        open(state).nth(OPEN_MAX - 1).map(|_| RestartEnding::TooMany)?
    };
    Some(Finding::Instance { instance, ending })
}

fn restarts_before(state: &State, instance: InstanceId, clock: ClusterTime) -> u32 {
    let restarts = state.notifications.group(&notification::Group::Restarting(instance));
    restarts.map(|row| u32::from(counts_against(row, clock).is_some())).sum()
}

/// Returns whether a restart of an instance has ended since an entry, so that an inventory as of that entry is stale.
pub(in crate::state) fn has_ended_since(state: &State, instance: InstanceId, as_of: Option<LogIndex>) -> bool {
    let settled =
        state.notifications.group(&notification::Group::Restarting(instance)).filter(|row| row.settled.is_some());
    let mut restarts = settled.filter_map(|row| row.restart.as_ref());
    restarts.any(|restart| restart.rebooted.is_some() && Some(restart.last_step) > as_of)
}

pub(in crate::state) fn is_open(state: &State, instance: InstanceId) -> bool {
    state.notifications.group(&notification::Group::Restarting(instance)).any(|row| row.settled.is_none())
}

/// Returns the instance that a report had rebooted within the last hour.
pub(in crate::state) fn counts_against(row: &Notification, clock: ClusterTime) -> Option<InstanceId> {
    let restart = row.restart.as_ref().filter(|_| clock.since(row.clock) < COUNTS_FOR)?;
    restart.rebooted.map(|_| restart.instance)
}

/// Returns when the crash of a report was over, as far as is known here.
pub(in crate::state) fn over_at(row: &Notification) -> Option<WallMillis> {
    let restart = row.restart.as_ref()?;
    let by_others = row.settled.as_ref().filter(|settled| settled.finding == ended(restart, RestartEnding::LeftAlone));
    restart.rebooted.or(by_others.map(|settled| settled.wall))
}

fn open(state: &State) -> impl Iterator<Item = (&Notification, &Restart)> {
    state.open_notifications().filter_map(|row| Some((row, row.restart.as_ref()?)))
}

impl State {
    /// Returns how the last restart of a server has ended, if it began at a time or later.
    pub(crate) fn last_restart_ending(&self, instance: InstanceId, since: ClusterTime) -> Option<RestartEnding> {
        let last = self.notifications.group(&notification::Group::Restarting(instance)).last()?;
        let Finding::Instance { ending, .. } = last.settled.as_ref()?.finding else { return None };
        if last.clock >= since { Some(ending) } else { None }
    }

    /// Returns whether instances on a host may be restarted at this moment.
    pub fn restarts_on(&self, host: &HostId) -> bool {
        self.may_restart(host, false)
    }

    /// Returns whether a restart may call Nova at this moment.
    pub fn may_restart(&self, host: &HostId, after_host_failure: bool) -> bool {
        rules_in_force(self, host, after_host_failure).is_some() && self.host(host).is_some_and(Host::is_available)
    }
}

/// Returns the restart rules of a host, unless restarts are held back. A lost host may return, so its restarts wait.
fn rules_in_force<'a>(state: &'a State, name: &HostId, after_host_failure: bool) -> Option<&'a Rules> {
    let (host, segment) = (state.host(name)?, state.segment_of(name)?);
    let is_on = state.cluster()?.armed
        && segment.policy.enabled
        && segment.evacuation_enabled
        && (segment.rules.restart_instances || after_host_failure);
    (is_on && host.maintenance.is_none() && host.fence().is_none()).then_some(&segment.rules)
}

/// Returns what ends a restart whatever Nova says.
pub(in crate::state) fn finding(state: &State, row: &Notification, clock: ClusterTime) -> Option<Finding> {
    let restart = row.restart.as_ref()?;
    let is_unneeded = *restart.after_host_failure
        && restart.rebooted.is_none()
        && !servers::waits_for_restart(state, &row.notice.host, restart.instance);
    let ending = match rules_in_force(state, &row.notice.host, *restart.after_host_failure) {
        None if state.host(&row.notice.host).and_then(Host::fence).is_some() => RestartEnding::HostFailed,
        None => RestartEnding::Held,
        Some(_) if is_unneeded => RestartEnding::LeftAlone,
        Some(_) => (clock.since(row.clock) >= LIFE_MAX).then_some(RestartEnding::Expired)?,
    };
    Some(ended(restart, ending))
}

/// Whatever keeps an instance from being moved, it has been restarted.
fn ended(restart: &Restart, ending: RestartEnding) -> Finding {
    let stays = restart.remedy == Remedy::Migrate && ending != RestartEnding::Moved;
    Finding::Instance { instance: restart.instance, ending: if stays { RestartEnding::NotMoved } else { ending } }
}

pub(in crate::state) fn step(
    state: &mut State,
    (at, wall): (LogIndex, WallMillis),
    id: LogIndex,
    after: LogIndex,
    step: &RestartStep,
) -> Effect {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let found = open(state).find(|(row, restart)| (row.at, restart.last_step) == (id, after));
    let (row, before) = found.ok_or(Rejected::NoParent(after))?;
    let mut restart = Restart { last_step: at, ..before.clone() };
    let (mut reply, mut ending) = (Reply::Done, None);
    match step {
        RestartStep::Mark(mark) => restart.mark = Some(mark.clone()),
        RestartStep::MarkWithAttempts(mark, attempts) => {
            let earlier = restarts_before(state, restart.instance, row.clock);
            restart.mark = Some(mark.clone());
            restart.moves = earlier == *attempts && !*restart.after_host_failure;
            ending = (earlier > attempts.saturating_mul(2)).then_some(RestartEnding::KeepsCrashing);
        }
        RestartStep::Intent(life) => {
            evacuation::check_life(state, *life)?;
            let is_allowed = state.may_restart(&row.notice.host, *restart.after_host_failure);
            if restart.mark.is_none() || !is_allowed || finding(state, row, clock).is_some() {
                return Err(Rejected::Conflict(format!("{} is not to be restarted now", restart.instance)));
            }
            if clock < restart.not_before {
                return Err(Rejected::Held(Reason::WaitsForPermits));
            }
            restart.calls = restart.calls.saturating_add(1);
            restart.not_before = clock.after(*life).after(LATE_CALL);
            restart.rebooted.get_or_insert(wall);
            reply = Reply::Permit(at);
        }
        RestartStep::NotTaken => {
            restart.not_before = clock.after(RETRY_PAUSE);
            restart.rebooted.take_if(|_| restart.remedy == Remedy::Reboot);
            ending = (restart.calls >= CALLS_MAX).then_some(RestartEnding::Refused);
        }
        RestartStep::Runs(_) if restart.rebooted.is_none() => ending = Some(RestartEnding::LeftAlone),
        RestartStep::Runs(mark) if restart.moves => {
            let (remedy, mark) = (Remedy::Migrate, Some(mark.clone()));
            restart = Restart { remedy, mark, calls: 0, not_before: clock, ..restart };
        }
        RestartStep::Runs(_) => ending = Some(RestartEnding::Restarted),
        RestartStep::End(seen) => ending = Some(*seen),
    }
    let finding = ending.map(|ending| ended(&restart, ending));
    state.notifications.get_mut(&id).ok_or(Rejected::NoParent(id))?.restart = Some(restart);
    let event = finding.and_then(|finding| notification::close(state, id, wall, finding));
    Ok((reply, event.into_iter().filter(emits_event).collect()))
}

/// Returns whether an event is kept. A guest whose disk fails is reported endlessly, and would push fences out.
pub(in crate::state) fn emits_event(event: &Event) -> bool {
    use RestartEnding::{Gone, Held, LeftAlone, NotOptedIn, TooMany, TooOld};
    let Event::NotificationSettled { finding: Finding::Instance { ending, .. }, .. } = event else { return false };
    ![NotOptedIn, Gone, LeftAlone, Held, TooMany, TooOld].contains(ending)
}

/// Returns the oldest restarts, one of each instance.
pub(in crate::state) fn work(state: &State) -> impl Iterator<Item = Work> {
    let mut instances = BTreeSet::new();
    let first = open(state).filter(move |(_, restart)| instances.insert(restart.instance));
    let mut hosts = BTreeMap::new();
    let in_turn = first.filter(move |(row, _)| {
        *hosts.entry(&row.notice.host).and_modify(|count| *count += 1).or_insert(1) <= ON_ONE_HOST_MAX
    });
    let allowed = in_turn.filter(|(row, restart)| state.may_restart(&row.notice.host, *restart.after_host_failure));
    let work = allowed.filter_map(|(row, restart)| {
        let host = row.notice.host.clone();
        let mut rules = state.segment_of(&host)?.rules.clone();
        // The survey of its host has read its tags.
        rules.process_all_instances |= *restart.after_host_failure;
        Some(Work::Restart(RestartWork {
            notification: row.at,
            host,
            crashed: row.notice.generated,
            restart: restart.clone(),
            rules,
        }))
    });
    work.take(WORKED_ON_MAX)
}
