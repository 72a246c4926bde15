//! Notifications: a monitor's report, and what the quorum finds by itself.
//!
//! No report fences or evacuates anything. All that is needed to settle one is replicated, so a new leader settles
//! those that its predecessor accepted.

use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::{restart, service};
use crate::command::Verdict;
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::openstack::notification::{Finding, Notice, NoticeKind};
use crate::openstack::restart::Restart;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::indexed::Grouped;
use crate::state::silence::silence_min;
use crate::state::{Digest, Fence, Host, HostState, Stage, State, digest, failure_timeout, monitor, recovery};
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// Notifications that are kept once they are settled: one page of the Masakari API. The oldest go first, and those
/// about hosts, those with a restart and the others are counted apart: monitors send many of the last.
const SETTLED_MAX: usize = 1000;

/// Equal reports within this many milliseconds are duplicates: each monitor of a cluster sends its own.
const REPEATED_WITHIN: u64 = 180_000;

/// An open notification expires after this long, which leaves an operator time to reset a limit, for example.
const LIFE_MAX: Millis = Millis(86_400_000);

/// A monitor's report, and its result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The entry that created it, which is also its id.
    pub at: LogIndex,
    /// What was reported.
    pub notice: Notice,
    /// When it was accepted, by the leader's wall clock.
    pub wall: WallMillis,
    /// The same on the cluster's clock.
    pub clock: ClusterTime,
    /// Its result; `None` while it is open.
    pub settled: Option<Settled>,
    /// The restart that it asked for.
    pub restart: Option<Restart>,
}

/// `restart` is hashed only when present, so that older releases compute the same digest.
impl Hash for Notification {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self { at, notice, wall, clock, settled, restart } = self;
        (at, notice, wall, clock, settled).hash(state);
        restart.iter().for_each(|restart| restart.hash(state));
    }
}

/// The result of a notification.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Settled {
    /// What was found.
    pub finding: Finding,
    /// The fence of the host that it was about, if there was one.
    pub fence: Option<Token>,
    /// When it was settled, by the leader's wall clock.
    pub wall: WallMillis,
}

/// Secondary index keys of notifications. When a rack fails thousands arrive, and none may scan the settled ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::state) enum Group {
    Open,
    /// Each of these is held to [`SETTLED_MAX`].
    Settled {
        is_about_a_host: bool,
        has_restart: bool,
    },
    /// Those with the same digest of host, kind and details, whatever their time.
    Content(Digest),
    Restarting(InstanceId),
}

impl Group {
    fn by_content(Notice { host, kind, generated: _, details }: &Notice) -> Self {
        Self::Content(digest::of(&(host, kind, details)))
    }
}

impl Grouped<Group> for Notification {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let (is_about_a_host, has_restart) = (self.notice.kind.is_about_a_host(), self.restart.is_some());
        let stage = self.settled.as_ref().map_or(Group::Open, |_| Group::Settled { is_about_a_host, has_restart });
        let restarting = self.restart.as_ref().map(|restart| Group::Restarting(restart.instance));
        [stage, Group::by_content(&self.notice)].into_iter().chain(restarting)
    }
}

pub(in crate::state) fn create(state: &mut State, at: LogIndex, wall: WallMillis, notice: &Notice) -> Effect {
    let host = &notice.host;
    if !state.hosts.contains(host) {
        return Err(Rejected::UnknownHost(host.clone()));
    }
    let crashed = restart::crashed(notice);
    let alike = state.notifications.group(&Group::by_content(notice));
    // A monitor's first report is no duplicate of the notification that a fence made.
    let is_reported = |row: &Notification| !state.fence_behind(row).is_some_and(|fence| made(fence, row));
    let is_of_earlier_run = |row: &Notification| {
        row.settled.is_some()
            && crashed.is_some_and(|id| state.has_run_between(id, row.notice.generated, notice.generated))
    };
    let is_duplicate_of =
        |row: &Notification| repeats(row, notice, crashed) && is_reported(row) && !is_of_earlier_run(row);
    if alike.chain(state.open_notifications()).any(is_duplicate_of) {
        return Err(Rejected::Conflict(format!("the same was reported of host {host} a short time ago")));
    }
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let restart = restart::begin(state, at, clock, notice);
    let row = Notification { at, notice: notice.clone(), wall, clock, settled: None, restart };
    let excess = restart::excess(state, &row);
    state.notifications.insert(at, row);
    let is_acted_on = service::reported(state, at, notice);
    let mut events = vec![Event::HostReported { host: host.clone(), kind: notice.kind }];
    events.extend(match excess {
        Some(finding) => close(state, at, wall, finding),
        None => try_settle(state, at, wall),
    });
    forget_oldest(state, clock);
    // Events for ignored reports would push fences out of the history.
    events.retain(|event| is_acted_on || restart::emits_event(event) || notice.kind.is_about_a_host());
    Ok((Reply::Done, events))
}

/// Shows the proven failure of a Nova host as Masakari would: with a notification, unless a monitor has sent one, and
/// as out of service.
pub(in crate::state) fn record_failure(state: &mut State, at: LogIndex, wall: WallMillis, events: &[Event]) {
    let fenced =
        events.iter().find_map(|event| if let Event::HostFenced { host, .. } = event { Some(host) } else { None });
    let Some(host) =
        fenced.filter(|host| state.version() >= Version::REPLACES_MASAKARI && state.platform(host).is_nova())
    else {
        return;
    };
    service::failed(state, host);
    if state.reported_dead().any(|reported| reported == host)
        || state.host(host).is_some_and(|row| row.maintenance.is_some())
    {
        return;
    }
    let details = [("event", "STOPPED"), ("host_status", "NORMAL"), ("cluster_status", "OFFLINE")];
    let details = details.map(|(key, value)| (key.into(), value.into())).into();
    record(state, at, wall, Notice { host: host.clone(), kind: NoticeKind::HostStopped, generated: wall, details });
}

/// Stores a notification of the cluster's own, which causes no action.
pub(in crate::state) fn record(state: &mut State, at: LogIndex, wall: WallMillis, notice: Notice) {
    let clock = state.clock();
    state.notifications.insert(at, Notification { at, notice, wall, clock, settled: None, restart: None });
    forget_oldest(state, clock);
}

/// Returns whether the proof of a fence made a notification.
fn made(fence: &Fence, row: &Notification) -> bool {
    matches!(fence.stage, Stage::Proven { at, .. } if at == row.at)
}

/// One open report per host failure or crash is enough, however many monitors there are. A crash after a reboot is new.
fn repeats(row: &Notification, notice: &Notice, crashed: Option<InstanceId>) -> bool {
    let (earlier, later) = (row.notice.generated, notice.generated);
    let restart = row.restart.as_ref().filter(|restart| Some(restart.instance) == crashed);
    if restart.and_then(|_| restart::over_at(row)).is_some_and(|over| later > over.max(earlier)) {
        return false;
    }
    let is_open = row.settled.is_none() && (notice.kind == NoticeKind::HostStopped || restart.is_some());
    let is_near = earlier.0.abs_diff(later.0) < REPEATED_WITHIN;
    let is_alike = (is_open || is_near) && row.notice.kind == notice.kind && row.notice.host == notice.host;
    is_alike && (is_open || row.notice.details == notice.details)
}

pub(in crate::state) fn settle(state: &mut State, wall: WallMillis, id: LogIndex) -> Effect {
    let row = state.notifications.get(&id).ok_or(Rejected::NoParent(id))?;
    if row.settled.is_some() {
        return Ok((Reply::Done, Vec::new()));
    }
    match try_settle(state, id, wall) {
        Some(event) => Ok((Reply::Done, vec![event])),
        None => Err(Rejected::Conflict(format!("what came of notification {id} is not known yet"))),
    }
}

fn try_settle(state: &mut State, id: LogIndex, wall: WallMillis) -> Option<Event> {
    let clock = state.cluster()?.clock;
    let finding = state.finding(state.notifications.get(&id)?, clock)?;
    close(state, id, wall, finding)
}

pub(in crate::state) fn close(state: &mut State, id: LogIndex, wall: WallMillis, finding: Finding) -> Option<Event> {
    let fence = state.fence_behind(state.notifications.get(&id)?).map(|fence| fence.token);
    let row = state.notifications.get_mut(&id)?;
    row.settled = Some(Settled { finding, fence, wall });
    let host = row.notice.host.clone();
    if let Finding::Instance { instance, ending } = finding {
        super::servers::restart_ended(state, &host, instance, ending);
    }
    Some(Event::NotificationSettled { host, notification: id, finding })
}

fn forget_oldest(state: &mut State, clock: ClusterTime) {
    for (is_about_a_host, has_restart) in [(false, false), (false, true), (true, false), (true, true)] {
        let settled = Group::Settled { is_about_a_host, has_restart };
        let excess = state.notifications.count(&settled).saturating_sub(SETTLED_MAX);
        let oldest = state.notifications.group(&settled).take(excess);
        let over = oldest.filter(|row| restart::counts_against(row, clock).is_none());
        for id in over.map(|row| row.at).collect::<Vec<_>>() {
            state.notifications.remove(&id);
        }
    }
}

impl State {
    /// Returns the notifications that are kept, oldest first.
    pub fn notifications(&self) -> impl DoubleEndedIterator<Item = &Notification> {
        self.notifications.values()
    }

    /// Returns the notifications that are not settled, oldest first.
    pub(crate) fn open_notifications(&self) -> impl Iterator<Item = &Notification> {
        self.notifications.group(&Group::Open)
    }

    /// Returns a notification.
    pub fn notification(&self, id: &LogIndex) -> Option<&Notification> {
        self.notifications.get(id)
    }

    /// Returns the fence of the host that a notification is about: the one that it was in, or the last one since.
    pub fn fence_behind(&self, row: &Notification) -> Option<&Fence> {
        if let Some(settled) = &row.settled {
            return settled.fence.and_then(|token| self.fence(&token));
        }
        let host = self.host(&row.notice.host).filter(|_| row.notice.kind == NoticeKind::HostStopped)?;
        let of_host = self.fences().filter(|fence| fence.host == host.id);
        of_host.filter(|fence| fence.token.0 > row.at || Some(fence.token) == host.fence() || made(fence, row)).last()
    }

    /// Returns the hosts of which an open notification says that they stopped.
    pub(crate) fn reported_dead(&self) -> impl Iterator<Item = &HostId> {
        self.open_notifications().filter(|row| row.notice.kind == NoticeKind::HostStopped).map(|row| &row.notice.host)
    }

    /// Returns the result of an open notification; `None` while that is not certain.
    ///
    /// The report itself proves nothing. A host is alive if it is still voted so after twice the time that silence
    /// takes to show in the votes.
    pub(crate) fn finding(&self, row: &Notification, clock: ClusterTime) -> Option<Finding> {
        let age = clock.since(row.clock);
        let expired = (age >= LIFE_MAX).then_some(Finding::Expired);
        if let Some(failure) = monitor::notice::failure_of(self, &row.notice).filter(|_| row.restart.is_none()) {
            return monitor::notice::finding(self, &row.notice.host, &failure).or(expired);
        }
        match row.notice.kind {
            NoticeKind::HostStarted => return Some(Finding::HostStarted),
            NoticeKind::Process if service::acts_on(self, &row.notice) => {
                let is_updated = self.host(&row.notice.host)?.service.errand.is_none();
                return is_updated.then_some(Finding::NovaKnows).or(expired);
            }
            NoticeKind::Process if service::needs_no_update(self, &row.notice) => return Some(Finding::NovaKnows),
            NoticeKind::Instance if row.restart.is_some() => return restart::finding(self, row, clock),
            NoticeKind::Process | NoticeKind::Instance => return Some(Finding::NotActedOn),
            NoticeKind::HostStopped => {}
        }
        let host = self.host(&row.notice.host);
        let Some((host, segment)) = host.and_then(|host| Some((host, self.segment(host.segment()?)?))) else {
            return Some(Finding::NotWatched);
        };
        if !segment.evacuation_enabled || !segment.policy.enabled {
            return Some(Finding::EvacuationDisabled);
        }
        if let Some(fence) = self.fence_behind(row) {
            let moved = recovery::totals(self, fence);
            let is_unlisted = self.version() >= Version::REPLACES_MASAKARI
                && self.evacuations.get(&fence.token).is_some_and(|row| row.planned_at.is_none());
            return moved
                .map(|moved| if is_unlisted { Finding::Parked { parked: 0 } } else { moved.finding() })
                .or(expired);
        }
        match host.state {
            HostState::New => Some(Finding::NotWatched),
            HostState::Lost { .. } | HostState::Up { .. } if host.maintenance.is_some() => Some(Finding::Maintenance),
            HostState::Up { .. } if age >= self.time_to_notice(host).times(2) && self.is_heard(host) => {
                Some(Finding::HostLives)
            }
            HostState::Up { .. } | HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => {
                expired
            }
        }
    }

    /// From cluster version 4 on, votes show silence long before the segment's threshold.
    fn time_to_notice(&self, host: &Host) -> Millis {
        if self.protects_hosts() { silence_min(&self.settings()) } else { failure_timeout(self, host) }
    }

    /// Returns whether a majority votes a host alive in its admitted boot.
    pub(crate) fn is_heard(&self, host: &Host) -> bool {
        let alive = host.up_boot().map(|boot| Verdict::Alive { boot });
        self.cluster().is_some_and(|cluster| {
            let heard =
                host.votes.iter().filter(|(voter, vote)| cluster.voters.contains(voter) && Some(vote.verdict) == alive);
            heard.count() >= cluster.majority()
        })
    }
}
