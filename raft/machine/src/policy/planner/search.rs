//! Backtracking search for a place for every guest, and for fewer broken rules.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::plan::Rank;
use super::{Layout, Planner};

/// Steps of one search, which take some tens of milliseconds.
const STEPS_MAX: u64 = 1_000_000;

/// A guest without rules is tried on so many more hosts than there are guests. The others cannot fill them all.
const SPARE_CANDIDATES: usize = 16;

/// For each guest, the hosts that could take it if it were the only one to move.
pub(super) struct Candidates(BTreeMap<usize, Vec<usize>>);

impl Candidates {
    pub(super) fn of(planner: &Planner<'_>, layout: &Layout, guests: &[usize]) -> Self {
        let hosts_for = |guest: usize| {
            planner.count_steps(planner.targets.len());
            let with_room = planner.targets.iter().filter_map(|host| planner.plain_rank(layout, guest, *host));
            let mut ranked = Vec::from_iter(with_room);
            ranked.sort_unstable();
            let hosts = ranked.into_iter().map(|rank| rank.host);
            let allowed = hosts.filter(|host| {
                planner.cost(layout, guest, *host).is_some() && planner.is_eligible(layout, guest, *host)
            });
            let most = if planner.is_constrained(guest) { usize::MAX } else { guests.len() + SPARE_CANDIDATES };
            allowed.take(most).collect()
        };
        Self(guests.iter().map(|guest| (*guest, hosts_for(*guest))).collect())
    }

    pub(super) fn has_any(&self, guest: usize) -> bool {
        !self.0[&guest].is_empty()
    }
}

pub(super) struct Search<'s, 'a> {
    planner: &'s Planner<'a>,
    candidates: &'s Candidates,
    steps_end: u64,
    /// A layout must have fewer breaches than this. `None` takes the first that is found.
    breaches_to_beat: Option<usize>,
    best: Option<Layout>,
}

/// The guest to place next, and what the others need at least.
struct Choice {
    position: usize,
    hosts: Vec<Rank>,
    breaches_min: usize,
}

impl<'s, 'a> Search<'s, 'a> {
    pub(super) fn new(planner: &'s Planner<'a>, candidates: &'s Candidates) -> Self {
        Self { planner, candidates, steps_end: planner.steps() + STEPS_MAX, breaches_to_beat: None, best: None }
    }

    /// Returns a layout in which all these guests have a place, if one is found.
    pub(super) fn any(self, start: &Layout, guests: &[usize]) -> Option<Layout> {
        self.run(start, guests)
    }

    /// Returns a layout in which they break soft rules less often than in `known`, if one is found.
    pub(super) fn better(self, start: &Layout, guests: &[usize], known: &Layout) -> Option<Layout> {
        let mut replay = start.clone();
        let mut breaches = 0;
        for guest in guests.iter().copied() {
            let host = known.place_of(guest)?;
            breaches += self.planner.cost(&replay, guest, host)?;
            self.planner.put(&mut replay, guest, host);
        }
        if breaches == 0 { None } else { Self { breaches_to_beat: Some(breaches), ..self }.run(start, guests) }
    }

    fn run(mut self, start: &Layout, guests: &[usize]) -> Option<Layout> {
        let mut pending = guests.to_vec();
        pending.sort_by_key(|guest| {
            let row = self.planner.guests[*guest].row;
            (Reverse(row.memory_mib), row.id)
        });
        self.planner.count_steps(start.rooms.len());
        match self.descend(&mut start.clone(), &mut pending, 0) {
            ControlFlow::Break(()) | ControlFlow::Continue(()) => self.best,
        }
    }

    fn descend(&mut self, layout: &mut Layout, pending: &mut Vec<usize>, breaches: usize) -> ControlFlow<()> {
        if pending.is_empty() {
            self.best = Some(layout.clone());
            let goes_on = self.breaches_to_beat.is_some() && breaches > 0;
            self.breaches_to_beat = Some(breaches);
            return if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
        }
        if self.planner.steps() >= self.steps_end {
            return ControlFlow::Break(());
        }
        let Some(Choice { position, hosts, breaches_min }) = self.choose(layout, pending) else {
            return ControlFlow::Continue(());
        };
        let guest = pending.remove(position);
        for rank in hosts {
            if self.breaches_to_beat.is_some_and(|limit| breaches + rank.breaches + breaches_min >= limit) {
                continue;
            }
            let before = self.planner.put(layout, guest, rank.host);
            self.descend(layout, pending, breaches + rank.breaches)?;
            self.planner.take_back(layout, guest, before);
        }
        pending.insert(position, guest);
        ControlFlow::Continue(())
    }

    /// Returns the guest with the fewest hosts left, the largest among equals; `None` if they cannot all fit any more.
    fn choose(&self, layout: &Layout, pending: &[usize]) -> Option<Choice> {
        let mut usable: Vec<(usize, u64)> = Vec::new();
        let mut breaches_min = 0;
        let mut choice: Option<Choice> = None;
        for (position, guest) in pending.iter().copied().enumerate() {
            let hosts = self.options(layout, guest);
            let least = hosts.iter().map(|rank| rank.breaches).min()?;
            breaches_min += least;
            let page_kib = self.planner.guests[guest].demand.page_kib;
            usable.extend(hosts.iter().map(|rank| (rank.host, page_kib)));
            if choice.as_ref().is_none_or(|choice| hosts.len() < choice.hosts.len()) {
                choice = Some(Choice { position, hosts, breaches_min: least });
            }
        }
        // Memory that none of them can use any more is lost.
        usable.sort_unstable();
        usable.dedup();
        let free: u128 =
            usable.into_iter().map(|(host, page_kib)| u128::from(layout.rooms[host].memory_mib(page_kib))).sum();
        let needed: u128 = pending.iter().map(|guest| u128::from(self.planner.guests[*guest].demand.memory_mib)).sum();
        let mut choice = choice.filter(|_| needed <= free)?;
        choice.breaches_min = breaches_min - choice.breaches_min;
        if self.breaches_to_beat.is_some() {
            choice.hosts.sort_unstable();
        } else {
            // Spreading has failed, so the tightest fit comes first.
            choice.hosts.sort_unstable_by_key(|rank| Rank { free_mib: Reverse(u64::MAX - rank.free_mib.0), ..*rank });
        }
        Some(choice)
    }

    fn options(&self, layout: &Layout, guest: usize) -> Vec<Rank> {
        let hosts = &self.candidates.0[&guest];
        self.planner.count_steps(hosts.len());
        let ranks = hosts.iter().filter_map(|host| {
            let rank = self.planner.plain_rank(layout, guest, *host)?;
            Some(Rank { breaches: self.planner.cost(layout, guest, *host)?, ..rank })
        });
        ranks.collect()
    }
}
