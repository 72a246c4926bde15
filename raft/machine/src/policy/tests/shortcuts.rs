//! Every shortcut that looks at some hosts only, compared with its definition, which looks at all.
//!
//! The rig makes the comparison for each entry of every test, and `state/tests/property.rs` for arbitrary logs.

use crate::command::Vote;
use crate::id::{BootId, ControllerId, HostId};
use crate::lifecycle::StopKind;
use crate::outcome::Power;
use crate::policy::mass_failure::SilentHosts;
use crate::policy::quorum::SurvivingVoters;
use crate::policy::verdict::VerdictInput;
use crate::policy::{Decision, HostObservation, PowerReading, View, Watched, Watchlist, admission, fencing, lifecycle};
use crate::state::fence::limits::LimitCache;
use crate::state::{SegmentStorageIndex, State, UnlistedHosts, fallback, may_run_on};
use crate::time::Millis;

const ME: ControllerId = ControllerId(1);

/// What a controller keeps from one look to the next.
#[derive(Default)]
pub(crate) struct Follower {
    pub(crate) now: Millis,
    view: View,
    watchlist: Watchlist,
    unlisted: UnlistedHosts,
    storage: SegmentStorageIndex,
}

impl Follower {
    /// Returns one that has just heard every agent, and is up to date.
    pub(crate) fn of(state: &State) -> Self {
        let mut follower = Self { now: Millis(1_000_000), ..Self::default() };
        follower.hear_all(state);
        follower.watchlist.update(state, &follower.view, ME, follower.now);
        follower.unlisted.update(state);
        follower.storage.update(state);
        follower
    }

    pub(crate) fn hear_all(&mut self, state: &State) {
        for host in state.hosts() {
            if let Some(agent) = &host.agent {
                self.hear(&host.id, agent.boot, None);
            }
        }
    }

    pub(crate) fn hear(&mut self, host: &HostId, boot: BootId, stop: Option<StopKind>) {
        let before = self.view.observation_of(host).heartbeat;
        self.view.heard(host, boot, self.now, Millis(2500));
        self.view.announced(host, self.now, stop);
        self.watchlist.heard(host, before, self.view.hosts[host].heartbeat.unwrap());
    }

    /// Returns the evidence on a host, for a change that the watchlist is not told of.
    pub(crate) fn evidence(&mut self, host: &HostId) -> &mut HostObservation {
        self.view.hosts.entry(host.clone()).or_default()
    }

    pub(crate) fn read_power(&mut self, host: &HostId, power: Power) {
        self.watchlist.bmc_answered(&self.view, host, self.now);
        self.view.read_power(host, PowerReading { at: self.now, power });
    }

    pub(crate) fn pause(&mut self, lasts: Millis) {
        self.watchlist.interrupted(self.now, self.now + lasts);
        self.now = self.now + lasts;
        self.view.since = self.now;
    }

    pub(crate) fn refuse(&mut self, host: &HostId) {
        self.watchlist.refused(host, self.now);
    }

    /// Forgets all evidence.
    pub(crate) fn restart(&mut self) {
        *self = Self { now: self.now, view: View { since: self.now, ..View::default() }, ..Self::default() };
    }

    /// Returns the votes that are due, after it has compared them with those of a new judgement on every host. Lets the
    /// other silent hosts rest.
    pub(crate) fn judge(&mut self, state: &State) -> Vec<Vote> {
        let some = self.watchlist.update(state, &self.view, ME, self.now);
        let all = Watched::of(state, &self.view, self.now, self.view.of_hosts(state).collect(), some.watch.clone());
        let settings = state.settings();
        for (host, observed, resting) in some.with_rests().filter(|(.., resting)| resting.is_some()) {
            assert_eq!(resting, VerdictInput::new(&all, &settings, host, observed).verdict());
        }
        let (due, outage) = (some.changed_votes(ME), some.outage());
        assert_eq!((&due, outage), (&all.changed_votes(ME), all.outage()));
        self.watchlist.rest(&some, ME, &due);
        self.view.outage = outage.or(self.view.outage);
        due
    }

    /// Returns how many hosts rest.
    pub(crate) fn resting(&mut self, state: &State) -> usize {
        self.watchlist.update(state, &self.view, ME, self.now).resting.iter().flatten().count()
    }

    /// Returns the number of hosts that it had to judge.
    pub(crate) fn compare(&mut self, state: &State) -> usize {
        assert_eq!(self.unlisted.update(state), state.unlisted());
        assert_eq!(self.storage.update(state), state.segment_storage());
        compare_indexes(state, &self.view, self.now);

        let some = self.watchlist.update(state, &self.view, ME, self.now);
        let all = Watched::all(state, &self.view, self.now);
        assert_eq!(
            some.changed_votes(ME),
            crate::policy::changed_votes(state, ME, crate::policy::judge(state, &self.view, self.now))
        );
        assert_eq!(some.outage(), all.outage());
        assert_eq!(some.suspects(), all.suspects());
        assert_eq!(some.storage_witnesses(), all.storage_witnesses());
        assert_eq!(some.to_probe(), all.to_probe());
        some.hosts.len()
    }
}

/// No decision and no work is due for a host that the indexes leave out.
fn compare_indexes(state: &State, view: &View, now: Millis) {
    let clock = state.clock();
    for host in state.hosts() {
        if state.hosts_to_decide_on().all(|listed| listed.id != host.id) {
            let mut decision = Decision::default();
            let mut survivors = SurvivingVoters::of(state, view);
            let silent = SilentHosts::new(state, view, now, clock);
            fencing::decide(state, host, &silent, &mut LimitCache::at(clock), &mut survivors, &mut decision);
            lifecycle::decide(state, host, clock, &mut survivors, &mut decision);
            admission::decide(state, host, view, now, clock, &mut decision);
            assert_eq!(decision.changes, []);
            assert_eq!((state.power_work(host), host.fence()), (None, None));
        }
        if state.hosts_that_may_need_fallbacks().all(|listed| listed.id != host.id) {
            assert_eq!(fallback::next_transition(state, host, clock), None);
        }
        if let Some(agent) = &host.agent
            && host.up_boot().is_some()
        {
            assert!(agent.running.iter().all(|id| may_run_on(state, *id).any(|found| found.id == host.id)));
        }
    }
}
