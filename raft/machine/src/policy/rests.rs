//! Rests: the verdicts on silent hosts that need not be made again yet.
//!
//! A silent host on which no vote is due *rests*. It wakes when its row or its evidence changes, when something changes
//! that all verdicts depend on, or at the next moment at which the time alone could change its verdict.
//!
//! Invariant: a resting host has the verdict that a new judgement would give.

use std::collections::BTreeMap;

use super::verdict::{VerdictInput, fresh_heartbeat};
use super::watch::Census;
use crate::command::{Verdict, Vote};
use crate::id::{BootId, ControllerId, HostId};
use crate::policy::{HostObservation, Watched};
use crate::segment::Segment;
use crate::state::{Host, HostState, Settings};
use crate::time::Millis;
use crate::token::LogIndex;
use crate::version::Version;

/// The hosts that rest.
#[derive(Debug, Default)]
pub(super) struct Rests {
    hosts: BTreeMap<HostId, Rest>,
    circumstances: Option<Circumstances>,
    /// The last entry that the rests take into account.
    as_of: Option<LogIndex>,
}

#[derive(Debug)]
struct Rest {
    verdict: Verdict,
    /// A copy, so that no writer of evidence has to remember to wake the host.
    observed: HostObservation,
    until: Millis,
    census: Option<Census>,
}

/// What all verdicts depend on, besides the gaps in the controller's watch.
#[derive(Debug, PartialEq, Eq)]
struct Circumstances {
    version: Version,
    settings: Settings,
    segments: Vec<Segment>,
    since: Millis,
    boot: Option<BootId>,
    hears_dumps: bool,
}

impl Rests {
    pub(super) fn wake(&mut self, host: &HostId) {
        self.hosts.remove(host);
    }

    pub(super) fn wake_all(&mut self) {
        self.hosts.clear();
    }

    /// Lets the silent hosts rest that have none of the `due` votes, which are sorted by host.
    pub(super) fn begin(&mut self, watched: &Watched<'_>, me: ControllerId, due: &[Vote]) {
        let settings = watched.state.settings();
        let had_rests = !self.hosts.is_empty();
        for (host, observed, _) in watched.with_rests().filter(|(.., resting)| resting.is_none()) {
            let is_silent = fresh_heartbeat(observed, &settings, watched.now).is_none();
            if is_silent && due.binary_search_by_key(&&host.id, |vote| &vote.host).is_err() {
                let rest = Rest::of(&VerdictInput::new(watched, &settings, host, observed), me);
                self.hosts.extend(rest.map(|rest| (host.id.clone(), rest)));
            }
        }
        if !had_rests && !self.hosts.is_empty() {
            self.circumstances = Some(Circumstances::of(watched));
            self.as_of = Some(watched.state.last_entry());
        }
    }

    /// Ends the rests that are over, and gives the hosts that still rest their verdicts.
    pub(super) fn update(&mut self, watched: &mut Watched<'_>) {
        if self.hosts.is_empty() {
            return;
        }
        let as_of = self.as_of.replace(watched.state.last_entry());
        match watched.state.hosts_changed_after(as_of) {
            Some(changed) if self.circumstances == Some(Circumstances::of(watched)) => {
                changed.into_iter().for_each(|host| self.wake(host));
            }
            Some(_) | None => return self.wake_all(),
        }
        watched.resting = self.verdicts(watched);
        // A controller that misses most hosts takes its dead votes back (rule 21).
        if watched.resting.contains(&Some(Verdict::Unreachable)) && watched.most_are_late() {
            self.wake_all();
            watched.resting.clear();
        }
    }

    /// Both lists are sorted by name, so they are merged without lookups.
    fn verdicts(&mut self, watched: &Watched<'_>) -> Vec<Option<Verdict>> {
        let mut verdicts = vec![None; watched.hosts.len()];
        let mut listed = watched.hosts.iter().zip(&mut verdicts).peekable();
        self.hosts.retain(|id, rest| {
            while listed.next_if(|((host, _), _)| host.id < *id).is_some() {}
            let Some(((_, observed), verdict)) = listed.next_if(|((host, _), _)| host.id == *id) else { return false };
            *verdict = rest.lasts(watched, observed).then_some(rest.verdict);
            verdict.is_some()
        });
        verdicts
    }
}

impl Rest {
    fn of(input: &VerdictInput<'_>, me: ControllerId) -> Option<Self> {
        if depends_on_fence(input.host, input.observed) {
            return None;
        }
        let verdict = input.verdict()?;
        // A dead vote may be withheld for a while, and is repeated for as long as its host is up.
        let is_cast = input.host.votes.get(&me).is_some_and(|cast| cast.verdict == verdict);
        if verdict.is_dead() && (!is_cast || input.host.up_boot().is_some()) {
            return None;
        }
        let until = input.holds_until.get();
        (until > input.now).then(|| Self {
            verdict,
            observed: input.observed.clone(),
            until,
            census: input.census.get(),
        })
    }

    fn lasts(&self, watched: &Watched<'_>, observed: &HostObservation) -> bool {
        watched.now <= self.until
            && self.observed == *observed
            && self.census.is_none_or(|census| census == *watched.census())
    }
}

/// Returns whether a host's verdict reads the records of fences, which can change while its row does not.
fn depends_on_fence(host: &Host, observed: &HostObservation) -> bool {
    match host.state {
        HostState::New => false,
        HostState::Up { boot } | HostState::Lost { boot, .. } => {
            observed.heartbeat.is_some_and(|beat| beat.boot != boot)
        }
        HostState::Fencing { .. } | HostState::Fenced { .. } => true,
    }
}

impl Circumstances {
    fn of(watched: &Watched<'_>) -> Self {
        let Watched { state, view, .. } = *watched;
        Self {
            version: state.version(),
            settings: state.settings(),
            segments: state.segments().cloned().collect(),
            since: view.since,
            boot: view.boot,
            hears_dumps: view.hears_dumps,
        }
    }
}
