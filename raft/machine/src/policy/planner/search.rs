//! Backtracking search for a place for every guest, and for fewer broken rules.
//!
//! The search takes the guest that has the fewest hosts left, and tries each of them. It gives a branch up when a guest
//! has no host, when the free memory cannot hold the remaining guests, or when the branch cannot break fewer soft rules
//! than the best layout so far. Its steps are limited, so it can miss a layout that exists.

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
        let mut candidates = BTreeMap::new();
        for guest in guests.iter().copied() {
            planner.count_steps(planner.targets.len());
            let with_room = planner.targets.iter().filter_map(|host| planner.plain_rank(layout, guest, *host));
            let mut ranked = Vec::from_iter(with_room);
            ranked.sort_unstable();
            let hosts_max = if planner.is_constrained(guest) { usize::MAX } else { guests.len() + SPARE_CANDIDATES };
            let mut hosts = Vec::new();
            for Rank { host, .. } in ranked {
                if hosts.len() == hosts_max {
                    break;
                }
                if planner.cost(layout, guest, host).is_some() && planner.is_eligible(layout, guest, host) {
                    hosts.push(host);
                }
            }
            candidates.insert(guest, hosts);
        }
        Self(candidates)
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

/// The guest to place next.
struct Choice {
    /// Its position among the pending guests.
    position: usize,
    /// The hosts to try for it, in this order.
    hosts: Vec<Rank>,
    /// The other pending guests will break soft rules at least this often.
    breaches_of_others: usize,
}

impl<'s, 'a> Search<'s, 'a> {
    pub(super) fn new(planner: &'s Planner<'a>, candidates: &'s Candidates) -> Self {
        Self { planner, candidates, steps_end: planner.steps() + STEPS_MAX, breaches_to_beat: None, best: None }
    }

    /// Returns a layout in which all these guests have a place, if one is found.
    pub(super) fn any(self, start: &Layout, guests: &[usize]) -> Option<Layout> {
        self.run(start, guests)
    }

    /// Returns a layout in which these guests break soft rules less often than in `known`, if one is found.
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
        pending.sort_by_key(|index| {
            let guest = self.planner.guests[*index].row;
            (Reverse(guest.memory_mib), guest.id)
        });
        self.planner.count_steps(start.rooms.len());
        match self.descend(&mut start.clone(), &mut pending, 0) {
            ControlFlow::Break(()) | ControlFlow::Continue(()) => self.best,
        }
    }

    /// Tries the ways to place the `pending` guests, after those placed so far have broken soft rules `breaches` times.
    ///
    /// `Break` ends the whole search. After `Continue`, `layout` and `pending` are as they were.
    fn descend(&mut self, layout: &mut Layout, pending: &mut Vec<usize>, breaches: usize) -> ControlFlow<()> {
        if pending.is_empty() {
            self.best = Some(layout.clone());
            let seeks_better = self.breaches_to_beat.is_some() && breaches > 0;
            self.breaches_to_beat = Some(breaches);
            return if seeks_better { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
        }
        if self.planner.steps() >= self.steps_end {
            return ControlFlow::Break(());
        }
        let Some(Choice { position, hosts, breaches_of_others }) = self.choose(layout, pending) else {
            return ControlFlow::Continue(());
        };
        let guest = pending.remove(position);
        for rank in hosts {
            if let Some(limit) = self.breaches_to_beat
                && breaches + rank.breaches + breaches_of_others >= limit
            {
                continue;
            }
            let undo = self.planner.put(layout, guest, rank.host);
            self.descend(layout, pending, breaches + rank.breaches)?;
            self.planner.take_back(layout, undo);
        }
        pending.insert(position, guest);
        ControlFlow::Continue(())
    }

    /// Returns the guest with the fewest hosts left, the largest among equals; `None` if they cannot all fit any more.
    fn choose(&self, layout: &Layout, pending: &[usize]) -> Option<Choice> {
        let mut usable_memory = Vec::new();
        let mut breaches_of_all = 0;
        let mut most_constrained: Option<(usize, Vec<Rank>)> = None;
        for (position, guest) in pending.iter().copied().enumerate() {
            let hosts = self.hosts_left(layout, guest);
            breaches_of_all += fewest_breaches(&hosts)?;
            let page_kib = self.planner.guests[guest].demand.page_kib;
            usable_memory.extend(hosts.iter().map(|rank| (rank.host, page_kib)));
            match &most_constrained {
                // `pending` is sorted by size, so the first among equals is the largest.
                Some((_, fewest)) if fewest.len() <= hosts.len() => {}
                Some(_) | None => most_constrained = Some((position, hosts)),
            }
        }
        if !self.has_enough_memory(layout, pending, usable_memory) {
            return None;
        }
        let (position, mut hosts) = most_constrained?;
        if self.breaches_to_beat.is_some() {
            hosts.sort_unstable();
        } else {
            // The pass that prefers the emptiest host has failed, so the tightest fit comes first.
            hosts.sort_unstable_by_key(|rank| Rank { free_mib: Reverse(u64::MAX - rank.free_mib.0), ..*rank });
        }
        let breaches_of_others = breaches_of_all - fewest_breaches(&hosts)?;
        Some(Choice { position, hosts, breaches_of_others })
    }

    /// Returns whether the pending guests together fit into the memory that at least one of them can still use.
    /// `usable` names that memory by host and page size.
    fn has_enough_memory(&self, layout: &Layout, pending: &[usize], mut usable: Vec<(usize, u64)>) -> bool {
        usable.sort_unstable();
        usable.dedup();
        let free: u128 =
            usable.into_iter().map(|(host, page_kib)| u128::from(layout.rooms[host].memory_mib(page_kib))).sum();
        let needed: u128 = pending.iter().map(|guest| u128::from(self.planner.guests[*guest].demand.memory_mib)).sum();
        needed <= free
    }

    /// Returns the candidates of a guest that still have room for it, and on which it breaks no hard rule.
    fn hosts_left(&self, layout: &Layout, guest: usize) -> Vec<Rank> {
        let candidates = &self.candidates.0[&guest];
        self.planner.count_steps(candidates.len());
        let mut ranks = Vec::new();
        for host in candidates.iter().copied() {
            if let Some(rank) = self.planner.plain_rank(layout, guest, host)
                && let Some(breaches) = self.planner.cost(layout, guest, host)
            {
                ranks.push(Rank { breaches, ..rank });
            }
        }
        ranks
    }
}

/// Returns the fewest breaches on any of these hosts, or `None` if there is no host.
fn fewest_breaches(hosts: &[Rank]) -> Option<usize> {
    hosts.iter().map(|rank| rank.breaches).min()
}
