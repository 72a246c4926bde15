//! Watchlist: the hosts that a controller has to judge. In a healthy site there are none.
//!
//! A host is *settled* while it is up, its heartbeats are on time, and every vote in the log says so. No vote, probe or
//! witness is due for such a host. It comes back onto the list when an entry concerns it, when a heartbeat says
//! something new, or when its next heartbeat is overdue.
//!
//! A silent host stays on the list, but its verdict is made again only when it may have changed (`rests.rs`).
//!
//! Invariant: each function of [`Watched`] gives the same result for the listed hosts as for all hosts.

use std::sync::{Arc, OnceLock};

use super::liveness::{late_after, live_host_may_need_vote};
use super::rests::Rests;
use super::watch::{Census, Watch};
use crate::command::{Verdict, Vote};
use crate::id::{ControllerId, HostId};
use crate::policy::{Heartbeat, HostObservation, Outage, View};
use crate::state::{Agenda, Host, Settings, State};
use crate::time::Millis;
use crate::token::LogIndex;

/// The hosts that are not settled.
#[derive(Debug, Default)]
pub struct Watchlist {
    /// A settled host's deadline is the time of its last heartbeat, so that it holds for any setting.
    agenda: Agenda,
    watch: Arc<Watch>,
    /// The last outage that the watch has.
    outage: Option<Outage>,
    rests: Rests,
}

/// The hosts to judge at one moment, by name, each with its observation.
#[derive(Debug)]
pub struct Watched<'a> {
    pub(super) state: &'a State,
    pub(super) view: &'a View,
    pub(super) now: Millis,
    pub(super) hosts: Vec<(&'a Host, &'a HostObservation)>,
    /// The verdict on each of `hosts` that rests. Empty if none does.
    pub(super) resting: Vec<Option<Verdict>>,
    pub(super) watch: Arc<Watch>,
    census: OnceLock<Census>,
}

impl Watchlist {
    /// Notes that a host's last heartbeat in the view has changed.
    pub fn heard(&mut self, host: &HostId, before: Option<Heartbeat>, after: Heartbeat) {
        match before {
            Some(before) if before.boot == after.boot && before.stop == after.stop => {
                self.agenda.postpone(host, before.at, after.at);
            }
            Some(_) | None => self.agenda.add(host),
        }
    }

    /// Notes a period in which this controller may not have heard hosts, such as a pause or an election.
    pub fn interrupted(&mut self, from: Millis, until: Millis) {
        Arc::make_mut(&mut self.watch).add_gap(from, until);
        self.rests.wake_all();
    }

    /// Notes that this controller has refused an agent with a host's name.
    pub fn refused(&mut self, host: &HostId, now: Millis) {
        Arc::make_mut(&mut self.watch).note_refusal(host, now);
        self.rests.wake(host);
    }

    /// Notes that a host's BMC has answered. Call it before the view gets that reading.
    pub fn bmc_answered(&mut self, view: &View, host: &HostId, at: Millis) {
        if self.watch.returns.is_return(view, host, at) {
            Arc::make_mut(&mut self.watch).returns.note(view, host, at);
            self.rests.wake(host);
        }
    }

    /// Returns whether a host lost its power together with others, has just got it back, and is given time to boot.
    pub fn is_booting(&self, state: &State, view: &View, host: &Host, now: Millis) -> bool {
        self.watch.returns.is_booting(state, view, host, now)
    }

    /// Leaves the silent hosts out of later [`Watched::changed_votes`] for as long as their verdicts stay the same.
    ///
    /// `watched` is the result of the last update, and `due` what the caller has kept of its changed votes. A caller that
    /// has dropped a vote must [wake](Self::wake) that host when its reason ends.
    pub fn rest(&mut self, watched: &Watched<'_>, me: ControllerId, due: &[Vote]) {
        self.rests.begin(watched, me, due);
    }

    /// Has a resting host judged again.
    pub fn wake(&mut self, host: &HostId) {
        self.rests.wake(host);
    }

    /// Brings the list up to date, and returns its hosts.
    pub fn update<'a>(&mut self, state: &'a State, view: &'a View, me: ControllerId, now: Millis) -> Watched<'a> {
        if self.watch.start.is_none() {
            let mut watch = Watch::of(view);
            watch.start = Some((me, state.cluster().map_or(LogIndex(0), |cluster| cluster.applied)));
            self.watch = Arc::new(watch);
        }
        if let Some(outage) = view.outage.filter(|outage| self.outage.replace(*outage) != Some(*outage)) {
            self.interrupted(outage.since, outage.seen);
        }
        let overdue_until = now - on_time_for(&state.settings());
        self.agenda.add_changed(state);
        self.agenda.add_overdue(overdue_until);
        let mut hosts = Vec::new();
        let mut dismissed = Vec::new();
        let mut all = self.agenda.is_crowded(state).then(|| view.of_hosts(state).peekable());
        for id in self.agenda.hosts() {
            let found = match &mut all {
                Some(all) => {
                    while all.next_if(|(host, _)| host.id < *id).is_some() {}
                    all.next_if(|(host, _)| host.id == *id)
                }
                None => state.host(id).map(|host| (host, view.observation_of(id))),
            };
            let Some((host, observed)) = found else {
                dismissed.push((id.clone(), None));
                continue;
            };
            match observed.heartbeat {
                Some(beat) if beat.at > overdue_until && is_agreed(state, me, host, beat) => {
                    dismissed.push((id.clone(), Some(beat.at)));
                }
                Some(_) | None => hosts.push((host, observed)),
            }
        }
        for (id, last_heartbeat) in dismissed {
            self.agenda.dismiss(&id, last_heartbeat);
        }
        let mut watched = Watched::of(state, view, now, hosts, Arc::clone(&self.watch));
        self.rests.update(&mut watched);
        watched
    }
}

impl<'a> Watched<'a> {
    /// Returns every host.
    pub fn all(state: &'a State, view: &'a View, now: Millis) -> Self {
        Self::of(state, view, now, view.of_hosts(state).collect(), Arc::new(Watch::of(view)))
    }

    pub(super) fn of(
        state: &'a State,
        view: &'a View,
        now: Millis,
        hosts: Vec<(&'a Host, &'a HostObservation)>,
        watch: Arc<Watch>,
    ) -> Self {
        Self { state, view, now, hosts, resting: Vec::new(), watch, census: OnceLock::new() }
    }

    /// Returns the hosts, and the verdicts on those that rest.
    pub(super) fn with_rests(&self) -> impl Iterator<Item = (&'a Host, &'a HostObservation, Option<Verdict>)> {
        let verdicts = self.resting.iter().copied().chain(std::iter::repeat(None));
        self.hosts.iter().zip(verdicts).map(|(&(host, observed), verdict)| (host, observed, verdict))
    }

    pub(super) fn census(&self) -> &Census {
        self.census.get_or_init(|| Census::of(self.state, self.view, &self.watch, self.now))
    }

    /// Returns the hosts whose probes are due more often than the sweep's, because their heartbeats are late.
    pub fn to_probe(&self) -> Vec<(&'a Host, &'a HostObservation)> {
        let limit = probe_after(&self.state.settings());
        self.hosts.iter().copied().filter(|(_, observed)| self.now - self.view.last_heard(observed) > limit).collect()
    }
}

/// Probes begin early, so that their results are there when a host becomes suspect.
fn probe_after(settings: &Settings) -> Millis {
    Millis(settings.suspect_after.0 / 2)
}

/// Returns the longest silence to which nothing reacts.
fn on_time_for(settings: &Settings) -> Millis {
    probe_after(settings).min(late_after(settings.heartbeat_interval))
}

/// Returns whether the log says what a heartbeat says. That depends only on the host's own row.
fn is_agreed(state: &State, me: ControllerId, host: &Host, beat: Heartbeat) -> bool {
    if host.enrolment.is_none() {
        // Nobody votes on it.
        return true;
    }
    beat.stop.is_none()
        && host.up_boot() == Some(beat.boot)
        && host.votes.values().all(|vote| vote.verdict == Verdict::Alive { boot: beat.boot })
        && !live_host_may_need_vote(state, me, host, beat)
}
