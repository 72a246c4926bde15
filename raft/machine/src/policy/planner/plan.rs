//! The stages of a plan: one pass that takes the best host for each guest, and searches where that is not enough.
//!
//! | stage | runs if | what it does |
//! | --- | --- | --- |
//! | first pass | always | It gives each guest its best host in turn. |
//! | second pass | a guest found no host | It does that again, without the guests that no host could take. |
//! | search | the second pass failed | It backtracks until all of those guests fit. |
//! | selection | the search failed | It decides by priority which guests are left over. |
//! | improvement | the goal is `Best`, and soft rules are broken | It backtracks to break fewer. |
//!
//! Invariant: no stage puts a guest on a host that lacks room, is not eligible, or would break a hard rule.

use std::cmp::Reverse;

use super::answers::Prospect;
use super::search::{Candidates, Search};
use super::{Layout, Planner, Undo};
use crate::id::InstanceId;

/// Steps of all searches that decide which guests are left over. Higher priorities spend them first.
const SELECTION_STEPS: u64 = 4_000_000;

/// What a plan is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    /// It is carried out, so it should break few soft rules.
    Best,
    /// It only tells whether the guests fit.
    Fit,
}

/// How good a host is for a guest. The lowest is the best, and earlier fields count more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// The host has just refused the guest.
    pub(super) is_shunned: bool,
    /// What the host has said about the guest.
    pub(super) prospect: Prospect,
    /// The host is not the target that an earlier plan chose.
    pub(super) leaves_queue: bool,
    /// The host cannot also take the guests that must run with this one.
    pub(super) splits_group: bool,
    /// The guest would break soft rules this often.
    pub(super) breaches: usize,
    /// The host is in quarantine or is being drained.
    pub(super) is_last_resort: bool,
    /// The host is not the guest's own, or the guest does not prefer its own.
    pub(super) is_foreign: bool,
    /// The host's place in the order of the recovery method.
    pub(super) pool: (usize, u8),
    pub(super) free_mib: Reverse<u64>,
    pub(super) host: usize,
}

impl Rank {
    fn beats(self, best: Option<Self>) -> bool {
        match best {
            Some(best) => self < best,
            None => true,
        }
    }
}

/// A guest's claim to scarce room. The lowest comes first, and earlier fields count more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Precedence {
    priority: Reverse<u16>,
    /// Its host is not proven dead yet.
    is_anticipated: bool,
    /// Guests that can return to their own host come first, so that others do not take their room there.
    has_no_own_host: bool,
}

/// A guest's turn in a pass. Guests that belong together go one after the other, as one large guest, so all fields but
/// the last describe the whole group.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    precedence: Option<Precedence>,
    memory_mib: Reverse<u64>,
    first_member: Option<InstanceId>,
    guest: InstanceId,
}

impl Planner<'_> {
    /// Places guests that are on no host. Returns those that are left over.
    ///
    /// Which guests of a priority get a place does not depend on those of lower priorities.
    pub(crate) fn plan(&self, layout: &mut Layout, guests: &[usize], goal: Goal) -> Vec<usize> {
        let mut undo = Vec::new();
        let first_pass = self.place_with_undo(layout, guests, &mut undo);
        if let Some(breaches) = first_pass
            && (breaches == 0 || goal == Goal::Fit)
        {
            return Vec::new();
        }
        // The later stages begin with the layout as it was. It is rebuilt here because most plans end above, and so
        // need no copy of it.
        let mut start = layout.clone();
        for placement in undo.into_iter().rev() {
            self.take_back(&mut start, placement);
        }
        let candidates = Candidates::of(self, &start, guests);
        let (mut placed, mut left_over): (Vec<usize>, Vec<usize>) =
            guests.iter().partition(|guest| candidates.has_any(**guest));
        if first_pass.is_none() {
            *layout = start.clone();
            if self.place_in_one_pass(layout, &placed).is_none() {
                match Search::new(self, &candidates).any(&start, &placed) {
                    Some(found) => *layout = found,
                    None => left_over.extend(self.select(layout, &start, &candidates, &mut placed)),
                }
            }
        }
        if goal == Goal::Best
            && let Some(better) = Search::new(self, &candidates).better(&start, &placed, layout)
        {
            *layout = better;
        }
        left_over
    }

    /// Gives each guest its best host in turn. Returns the breaches of soft rules, or `None` once a guest has no host.
    fn place_in_one_pass(&self, layout: &mut Layout, guests: &[usize]) -> Option<usize> {
        self.place_with_undo(layout, guests, &mut Vec::new())
    }

    /// Does the work of [`Self::place_in_one_pass`], and records in `undo` how to take each placement back.
    fn place_with_undo(&self, layout: &mut Layout, guests: &[usize], undo: &mut Vec<Undo>) -> Option<usize> {
        let mut order = guests.to_vec();
        order.sort_by_cached_key(|guest| self.turn(layout, *guest));
        let mut breaches = 0;
        for guest in order {
            let host = self.best_host(layout, guest)?;
            breaches += self.cost(layout, guest, host)?;
            undo.push(self.put(layout, guest, host));
        }
        Some(breaches)
    }

    fn turn(&self, layout: &Layout, guest: usize) -> Turn {
        let group = match self.together(guest) {
            Some(rule) => rule.guests.as_slice(),
            None => std::slice::from_ref(&guest),
        };
        let unplaced = group.iter().copied().filter(|member| layout.place_of(*member).is_none());
        let memories = unplaced.clone().map(|member| self.guests[member].demand.memory_mib);
        Turn {
            precedence: unplaced.clone().map(|member| self.precedence(member)).min(),
            memory_mib: Reverse(memories.fold(0, u64::saturating_add)),
            first_member: unplaced.map(|member| self.guests[member].row.id).min(),
            guest: self.guests[guest].row.id,
        }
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
        order.sort_by_key(|index| {
            let guest = self.guests[*index].row;
            (self.precedence(*index), guest.memory_mib, guest.id)
        });
        *layout = start.clone();
        let steps_end = self.steps() + SELECTION_STEPS;
        let mut left_over = Vec::new();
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
                } else if self.steps() < steps_end
                    && let Some(rearranged) = Search::new(self, candidates).any(start, guests)
                {
                    *layout = rearranged;
                } else {
                    guests.pop();
                    left_over.push(guest);
                }
            }
        }
        left_over
    }

    fn precedence(&self, guest: usize) -> Precedence {
        let guest = &self.guests[guest];
        Precedence {
            priority: Reverse(guest.row.priority),
            is_anticipated: guest.is_anticipated,
            has_no_own_host: guest.own.is_none(),
        }
    }

    /// Returns the best host that a guest can go to as the layout is.
    pub(in crate::policy) fn best_host(&self, layout: &Layout, guest: usize) -> Option<usize> {
        self.count_steps(self.targets.len());
        let mut best: Option<Rank> = None;
        let mut best_prospect_left = Prospect::Good;
        if let Some(promising) = self.promising_hosts(guest) {
            for host in promising {
                best = self.rank_if_better(layout, guest, host, best).or(best);
            }
            best_prospect_left = Prospect::Unknown;
        }
        for host in self.targets.iter().copied() {
            // The targets are sorted by free memory, so the rest can often be skipped.
            if let Some(best) = best
                && best <= self.rank_bound(guest, host, best_prospect_left)
            {
                break;
            }
            best = self.rank_if_better(layout, guest, host, best).or(best);
        }
        best.map(|rank| rank.host)
    }

    /// Returns the rank of a target that can take a guest and beats the best so far.
    fn rank_if_better(&self, layout: &Layout, guest: usize, host: usize, best: Option<Rank>) -> Option<Rank> {
        let mut rank = self.plain_rank(layout, guest, host)?;
        // Rules and eligibility are costly, so they are checked only for a host that could still be the best.
        if !rank.beats(best) {
            return None;
        }
        rank.breaches = self.cost(layout, guest, host)?;
        if !rank.beats(best) || !self.is_eligible(layout, guest, host) {
            return None;
        }
        if let Some(group) = self.together(guest)
            && !self.takes_all(layout, &group.guests, host)
        {
            rank.splits_group = group.is_hard;
            rank.breaches += 1;
        }
        if rank.beats(best) { Some(rank) } else { None }
    }

    /// Returns a rank that neither this target nor a later one can beat.
    fn rank_bound(&self, guest: usize, host: usize, prospect: Prospect) -> Rank {
        let guest = &self.guests[guest];
        // The order of the targets says nothing about their huge pages.
        let free_mib = if guest.demand.page_kib == 0 { self.hosts[host].most_free_mib } else { u64::MAX };
        Rank {
            is_shunned: false,
            prospect,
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
        let pool = self.pool_rank(layout, index, host)?;
        Some(Rank {
            is_shunned: guest.shunned == Some(host),
            prospect: Prospect::of(guest.row, self.hosts[host].row),
            leaves_queue: guest.queued != Some(host),
            splits_group: false,
            breaches: 0,
            is_last_resort: self.hosts[host].is_last_resort,
            // A guest's own host has its newest state (rule 41 in deploy/docs/safety.md).
            is_foreign: !guest.prefers_own || guest.own != Some(host),
            pool,
            free_mib: Reverse(room.memory_mib(guest.demand.page_kib)),
            host,
        })
    }

    /// Returns whether a host could take all of these guests that have no place yet.
    fn takes_all(&self, layout: &Layout, guests: &[usize], host: usize) -> bool {
        let mut room = layout.rooms[host].clone();
        for guest in guests.iter().copied().filter(|guest| layout.place_of(*guest).is_none()) {
            let demand = self.guests[guest].demand;
            if !room.fits(demand) || self.cost(layout, guest, host).is_none() || !self.is_eligible(layout, guest, host)
            {
                return false;
            }
            room.take(demand);
        }
        true
    }
}
