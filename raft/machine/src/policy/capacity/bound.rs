//! A lower bound on the losses that a segment survives, for fleets with too many combinations to play.
//!
//! The planner parks a guest only if every host that could run it is lost, closed by a hard rule, or too full. Filling a
//! host that far takes displaced guests, and k hosts have only so many. So if more hosts are left than those guests can
//! fill, the guest finds a place, in whatever order hosts die and guests are placed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::State;
use crate::policy::eligibility::Requirements;
use crate::policy::planner::{Layout, Planner};
use crate::policy::room::{Demand, Room};

/// Past this much work nothing is proven. It takes about half a second.
const STEPS_MAX: u64 = 30_000_000;

/// Stands for all of one resource that the displaced guests take.
const WHOLE: u128 = 1 << 32;

/// Guests that the same hosts could run, with the most that any of them takes.
struct Class {
    /// One of the guests, or several that must run on one host.
    guests: Vec<usize>,
    demand: Demand,
}

/// What the guests take of one resource.
struct Usage {
    /// The sum for each host, largest first.
    loads: Vec<u64>,
    /// The least that a guest takes, if it takes any.
    smallest: u64,
}

/// The most that the guests of some lost hosts take of one resource.
#[derive(Clone, Copy)]
struct Displaced {
    total: u64,
    /// As in [`Usage`].
    smallest: u64,
}

/// Returns how many losses, up to `most`, are proven to park no guest.
pub(super) fn proven_losses(state: &State, planner: &Planner<'_>, layout: &Layout, most: usize) -> usize {
    let Some(classes) = classes(state, planner, layout) else { return 0 };
    let vcpus = Usage::of(planner, layout, |demand| demand.vcpus);
    let mut memories: BTreeMap<u64, Usage> = BTreeMap::new();
    let steps_end = planner.steps() + STEPS_MAX;
    let mut losses = most;
    for class in classes {
        if losses == 0 || planner.steps() >= steps_end {
            return 0;
        }
        let page_kib = class.demand.page_kib;
        let of_kind = |demand: Demand| if demand.page_kib == page_kib { demand.memory_mib } else { 0 };
        let memory = memories.entry(page_kib).or_insert_with(|| Usage::of(planner, layout, of_kind));
        losses = class.losses(planner, layout, losses, |losses| (memory.of_hosts(losses), vcpus.of_hosts(losses)));
    }
    losses
}

/// Returns `None` if guests that must run together cannot be taken for one large guest.
fn classes(state: &State, planner: &Planner<'_>, layout: &Layout) -> Option<Vec<Class>> {
    let placement = &planner.segment.placement;
    let mut names: BTreeMap<&str, usize> = BTreeMap::new();
    for row in planner.hosts.iter().flat_map(|host| state.instances_of(&host.row.id)) {
        *names.entry(&row.name).or_default() += 1;
    }
    let mut alike: BTreeMap<(Requirements<'_>, u64), Class> = BTreeMap::new();
    let mut special = Vec::new();
    for guest in (0..planner.guests.len()).filter(|guest| layout.place_of(*guest).is_some()) {
        let row = planner.guests[guest].row;
        let mut demand = planner.guests[guest].demand;
        let is_namesake = row.details.is_some() && names.get(row.name.as_str()) > Some(&1);
        if planner.has_hard_rule(guest)
            || is_namesake
            || row.recovery.is_some()
            || crate::pinned(row, placement).is_some()
        {
            let guests = planner.inseparable(layout, guest)?;
            for other in guests.iter().filter(|other| **other != guest).map(|other| planner.guests[*other].demand) {
                demand.memory_mib = demand.memory_mib.saturating_add(other.memory_mib);
                demand.vcpus += other.vcpus;
                (other.page_kib == demand.page_kib).then_some(())?;
            }
            special.extend((guests[0] == guest).then_some(Class { guests, demand }));
            continue;
        }
        let key = (Requirements::of(state, row, placement), demand.page_kib);
        let class = alike.entry(key).or_insert(Class { guests: vec![guest], demand });
        class.demand.memory_mib = class.demand.memory_mib.max(demand.memory_mib);
        class.demand.vcpus = class.demand.vcpus.max(demand.vcpus);
    }
    Some(alike.into_values().chain(special).collect())
}

impl Class {
    /// Returns how many losses, up to `most`, leave it a host. `displaced` gives the memory and vCPUs of so many hosts.
    fn losses(
        &self,
        planner: &Planner<'_>,
        layout: &Layout,
        most: usize,
        displaced: impl Fn(usize) -> (Displaced, Displaced),
    ) -> usize {
        let closed: usize = self.guests.iter().map(|guest| planner.hosts_closed_by_rules(*guest)).sum();
        let mut rooms: Vec<&Room> = Vec::new();
        for host in planner.targets.iter().copied().filter(|host| layout.rooms[*host].fits(self.demand)) {
            // A guest's own host is not checked like the others, so it says nothing about the rest of the class.
            let is_own = |guest: &usize| planner.guests[*guest].row.owner == planner.hosts[host].row.id;
            if !self.guests.iter().all(|guest| !is_own(guest) && planner.is_eligible(layout, *guest, host)) {
                continue;
            }
            rooms.push(&layout.rooms[host]);
            // Usually the first few hosts are enough, and the others need no check.
            if rooms.len().is_power_of_two() && self.has_host(&rooms, closed + most, displaced(most)) {
                return most;
            }
        }
        (1..=most).rev().find(|losses| self.has_host(&rooms, closed + losses, displaced(*losses))).unwrap_or(0)
    }

    /// Returns whether the displaced guests cannot fill all of these hosts, even without the best ones.
    fn has_host(&self, rooms: &[&Room], without: usize, (memory, vcpus): (Displaced, Displaced)) -> bool {
        let resources = if self.demand.vcpus == 0 { 1 } else { 2 };
        let shares = rooms.iter().map(|room| {
            let of_memory = memory.share(room.memory_mib(self.demand.page_kib) - self.demand.memory_mib);
            let of_vcpus = if resources == 1 { WHOLE } else { vcpus.share(room.vcpus - self.demand.vcpus) };
            // A host is filled by the resource that takes less, and one that neither can fill is enough by itself.
            Some(of_memory.min(of_vcpus)).filter(|share| *share < WHOLE).unwrap_or(resources * WHOLE)
        });
        let mut shares = Vec::from_iter(shares);
        shares.sort_unstable_by_key(|share| Reverse(*share));
        shares.into_iter().skip(without).sum::<u128>() >= resources * WHOLE
    }
}

impl Displaced {
    /// Returns the share of it that it takes to exceed what a host has to spare, rounded down. That takes a whole guest.
    fn share(self, spare: u64) -> u128 {
        (u128::from(spare) + 1).max(self.smallest.into()) * WHOLE / (u128::from(self.total) + 1)
    }
}

impl Usage {
    fn of(planner: &Planner<'_>, layout: &Layout, amount: impl Fn(Demand) -> u64) -> Self {
        let mut loads = vec![0_u64; planner.hosts.len()];
        for (index, guest) in planner.guests.iter().enumerate() {
            if let Some(host) = layout.place_of(index) {
                loads[host] = loads[host].saturating_add(amount(guest.demand));
            }
        }
        loads.sort_unstable_by_key(|load| Reverse(*load));
        let amounts = planner.guests.iter().map(|guest| amount(guest.demand));
        Self { loads, smallest: amounts.filter(|amount| *amount > 0).min().unwrap_or(0) }
    }

    fn of_hosts(&self, count: usize) -> Displaced {
        let total = self.loads.iter().take(count).copied().fold(0, u64::saturating_add);
        Displaced { total, smallest: self.smallest }
    }
}
