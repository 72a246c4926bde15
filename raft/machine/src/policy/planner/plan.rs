//! The stages of a plan: one pass that takes the best host for each guest, and searches where that is not enough.

use std::cmp::Reverse;

use super::search::{Candidates, Search};
use super::{Layout, Place, Planner};
use crate::Reserve;

/// Steps of all searches that decide which guests are left over. Higher priorities spend them first.
const SELECTION_STEPS: u64 = 4_000_000;

/// What a plan is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::policy) enum Goal {
    /// It is carried out, so it should break few soft rules.
    Best,
    /// It only tells whether the guests fit.
    Fit,
}

/// How good a host is for a guest. The lowest is the best, and earlier fields count more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    pub(super) is_shunned: bool,
    pub(super) leaves_queue: bool,
    /// It cannot also take the guests that must run with this one.
    pub(super) splits_group: bool,
    pub(super) breaches: usize,
    pub(super) is_last_resort: bool,
    pub(super) is_foreign: bool,
    pub(super) pool: (usize, u8),
    pub(super) free_mib: Reverse<u64>,
    pub(super) host: usize,
}

impl Planner<'_> {
    /// Places guests that are on no host. Returns those that are left over.
    ///
    /// Which guests of a priority get a place does not depend on those of lower priorities.
    pub(in crate::policy) fn plan(&self, layout: &mut Layout, guests: &[usize], goal: Goal) -> Vec<usize> {
        let mut undo = Vec::new();
        let first_pass = self.place_with_undo(layout, guests, &mut undo);
        if first_pass.is_some_and(|breaches| breaches == 0 || goal == Goal::Fit) {
            return Vec::new();
        }
        // Most plans end above, and so need no copy of the layout.
        let mut start = layout.clone();
        for (guest, before) in undo.into_iter().rev() {
            self.take_back(&mut start, guest, before);
        }
        let candidates = Candidates::of(self, &start, guests);
        let (mut placed, mut left): (Vec<usize>, Vec<usize>) =
            guests.iter().partition(|guest| candidates.has_any(**guest));
        if first_pass.is_none() {
            *layout = start.clone();
            if self.place_in_one_pass(layout, &placed).is_none() {
                match Search::new(self, &candidates).any(&start, &placed) {
                    Some(found) => *layout = found,
                    None => left.extend(self.select(layout, &start, &candidates, &mut placed)),
                }
            }
        }
        if goal == Goal::Best
            && let Some(better) = Search::new(self, &candidates).better(&start, &placed, layout)
        {
            *layout = better;
        }
        left
    }

    /// Gives each guest its best host in turn. Returns the breaches of soft rules, or `None` once a guest has no host.
    fn place_in_one_pass(&self, layout: &mut Layout, guests: &[usize]) -> Option<usize> {
        self.place_with_undo(layout, guests, &mut Vec::new())
    }

    /// The same, and notes for each guest that it places what takes it back.
    fn place_with_undo(
        &self,
        layout: &mut Layout,
        guests: &[usize],
        undo: &mut Vec<(usize, (Place, Reserve))>,
    ) -> Option<usize> {
        let mut order = guests.to_vec();
        // Guests that belong together go one after the other, as one large guest.
        order.sort_by_cached_key(|guest| {
            let group = self.together(*guest).map_or(std::slice::from_ref(guest), |group| &group.guests);
            let members = group.iter().filter(|member| layout.place_of(**member).is_none());
            let memory =
                members.clone().map(|member| self.guests[*member].demand.memory_mib).fold(0, u64::saturating_add);
            let id = members.clone().map(|member| self.guests[*member].row.id).min();
            (members.map(|member| self.precedence(*member)).min(), Reverse(memory), id, self.guests[*guest].row.id)
        });
        order.into_iter().try_fold(0, |breaches, guest| {
            let host = self.best_host(layout, guest)?;
            let cost = self.cost(layout, guest, host)?;
            undo.push((guest, self.put(layout, guest, host)));
            Some(breaches + cost)
        })
    }

    /// Adds the guests in order of priority, and rearranges the earlier ones where that makes room. Of a priority that
    /// does not fit as a whole the smallest come first, so that few stay down.
    ///
    /// Leaves those that fit in `guests`, and returns the others.
    fn select(
        &self,
        layout: &mut Layout,
        start: &Layout,
        candidates: &Candidates,
        guests: &mut Vec<usize>,
    ) -> Vec<usize> {
        let mut order = std::mem::take(guests);
        order.sort_by_key(|guest| {
            let row = self.guests[*guest].row;
            (self.precedence(*guest), row.memory_mib, row.id)
        });
        *layout = start.clone();
        let steps_end = self.steps() + SELECTION_STEPS;
        let mut left = Vec::new();
        for peers in order.chunk_by(|one, other| self.precedence(*one) == self.precedence(*other)) {
            let mut with_all = layout.clone();
            if self.place_in_one_pass(&mut with_all, peers).is_some() {
                *layout = with_all;
                guests.extend(peers);
                continue;
            }
            for guest in peers.iter().copied() {
                guests.push(guest);
                if let Some(host) = self.best_host(layout, guest) {
                    self.put(layout, guest, host);
                    continue;
                }
                match (self.steps() < steps_end).then(|| Search::new(self, candidates).any(start, guests)).flatten() {
                    Some(found) => *layout = found,
                    None => left.extend(guests.pop()),
                }
            }
        }
        left
    }

    /// Within a priority, a host's own guests get its room first.
    fn precedence(&self, guest: usize) -> (Reverse<u16>, bool, bool) {
        let guest = &self.guests[guest];
        (Reverse(guest.row.priority), guest.is_anticipated, guest.own.is_none())
    }

    /// Returns the best host that a guest can go to as the layout is.
    pub(in crate::policy) fn best_host(&self, layout: &Layout, guest: usize) -> Option<usize> {
        self.count_steps(self.targets.len());
        let mut best: Option<Rank> = None;
        for host in self.targets.iter().copied() {
            if best.is_some_and(|best| best <= self.rank_bound(guest, host)) {
                break;
            }
            // Rules and eligibility are costly, so they are checked only for a host that could be the best.
            let beats_best = |rank: &Rank| best.is_none_or(|best| *rank < best);
            let Some(rank) = self.plain_rank(layout, guest, host).filter(beats_best) else { continue };
            let Some(breaches) = self.cost(layout, guest, host) else { continue };
            let mut rank = Rank { breaches, ..rank };
            if !beats_best(&rank) || !self.is_eligible(layout, guest, host) {
                continue;
            }
            if let Some(group) = self.together(guest).filter(|group| !self.takes_all(layout, &group.guests, host)) {
                rank.splits_group = group.is_hard;
                rank.breaches += 1;
            }
            if beats_best(&rank) {
                best = Some(rank);
            }
        }
        best.map(|rank| rank.host)
    }

    /// Returns a rank that neither this target nor a later one can beat.
    fn rank_bound(&self, guest: usize, host: usize) -> Rank {
        let guest = &self.guests[guest];
        // The order of the targets says nothing about their huge pages.
        let free_mib = if guest.demand.page_kib == 0 { self.hosts[host].most_free_mib } else { u64::MAX };
        Rank {
            is_shunned: false,
            leaves_queue: guest.queued.is_none(),
            splits_group: false,
            breaches: 0,
            is_last_resort: false,
            is_foreign: !guest.prefers_own || guest.own.is_none(),
            pool: (0, 0),
            free_mib: Reverse(free_mib),
            host,
        }
    }

    /// Returns the rank of a target apart from rules; `None` if it has no room, or the recovery method does not use it.
    pub(super) fn plain_rank(&self, layout: &Layout, index: usize, host: usize) -> Option<Rank> {
        let guest = &self.guests[index];
        let room = &layout.rooms[host];
        if !room.fits(guest.demand) || layout.is_lost[host] {
            return None;
        }
        Some(Rank {
            is_shunned: guest.shunned == Some(host),
            leaves_queue: guest.queued != Some(host),
            splits_group: false,
            breaches: 0,
            is_last_resort: self.hosts[host].is_last_resort,
            // It has their newest state (rule 41 in deploy/docs/safety.md).
            is_foreign: !guest.prefers_own || guest.own != Some(host),
            pool: self.pool_rank(layout, index, host)?,
            free_mib: Reverse(room.memory_mib(guest.demand.page_kib)),
            host,
        })
    }

    /// Returns whether a host could take all of these guests that have no place yet.
    fn takes_all(&self, layout: &Layout, guests: &[usize], host: usize) -> bool {
        let mut room = layout.rooms[host].clone();
        guests.iter().copied().filter(|guest| layout.place_of(*guest).is_none()).all(|guest| {
            let demand = self.guests[guest].demand;
            let fits = room.fits(demand);
            room.take(demand);
            fits && self.cost(layout, guest, host).is_some() && self.is_eligible(layout, guest, host)
        })
    }
}
