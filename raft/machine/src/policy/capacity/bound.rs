//! A lower bound on the losses that a segment survives, for fleets with too many combinations to play.
//!
//! The planner parks a guest only if every host that could run it is lost, closed by a hard rule, or too full. Filling a
//! host that far takes displaced guests, and k hosts have only so many. So if more hosts are left than those guests can
//! fill, the guest finds a place, in whatever order hosts die and guests are placed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::guest::CanStart;
use crate::policy::planner::{Layout, Planner};
use crate::policy::targets::Requirements;
use crate::state::State;
use crate::state::placement::room::{Demand, Room};

/// Past this much work nothing is proven. It takes about half a second.
const STEPS_MAX: u64 = 30_000_000;

/// Shares are fixed-point numbers, and this is 100 %: all that the displaced guests take of one resource.
const WHOLE: u128 = 1 << 32;

/// Guests that the same hosts could run. The proof is made once for each class.
struct Class {
    /// One guest that stands for the class, or all guests of a group that must run on one host.
    guests: Vec<usize>,
    /// The most that any guest of the class takes, or the sum for such a group.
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
    /// The least that one guest takes.
    smallest: u64,
}

/// Returns how many losses, up to `most`, are proven to park no guest.
pub(super) fn proven_losses(state: &State, planner: &Planner<'_>, layout: &Layout, most: usize) -> usize {
    let Some(classes) = classes(state, planner, layout) else { return 0 };
    let vcpus = Usage::of(planner, layout, |demand| demand.vcpus);
    let mut memory_by_page_size: BTreeMap<u64, Usage> = BTreeMap::new();
    let steps_end = planner.steps() + STEPS_MAX;
    // The segment survives as many losses as its weakest class.
    let mut losses = most;
    for class in classes {
        if losses == 0 || planner.steps() >= steps_end {
            return 0;
        }
        let page_kib = class.demand.page_kib;
        let of_kind = |demand: Demand| if demand.page_kib == page_kib { demand.memory_mib } else { 0 };
        let memory = memory_by_page_size.entry(page_kib).or_insert_with(|| Usage::of(planner, layout, of_kind));
        losses = class.losses_survived(planner, layout, losses, memory, &vcpus);
    }
    losses
}

/// Sorts the guests that have a place into classes. Returns `None` if guests that must run together cannot be treated
/// as one large guest.
fn classes(state: &State, planner: &Planner<'_>, layout: &Layout) -> Option<Vec<Class>> {
    let placement = &planner.segment.placement;
    let mut count_by_name: BTreeMap<&str, usize> = BTreeMap::new();
    for guest in planner.hosts.iter().flat_map(|host| state.instances_of(&host.row.id)) {
        *count_by_name.entry(&guest.name).or_default() += 1;
    }
    let mut declined = BTreeSet::new();
    for checks in planner.hosts.iter().filter_map(|host| host.row.start_checks()) {
        let noes = checks.answers.iter().filter(|(_, answer)| matches!(answer.can_start, CanStart::No(_)));
        declined.extend(noes.map(|(guest, _)| *guest));
    }
    let mut alike: BTreeMap<(Requirements<'_>, u64), Class> = BTreeMap::new();
    let mut special = Vec::new();
    for index in (0..planner.guests.len()).filter(|index| layout.place_of(*index).is_some()) {
        let guest = planner.guests[index].row;
        let shares_its_name = guest.details.is_some() && count_by_name.get(guest.name.as_str()) > Some(&1);
        // The hosts of such a guest depend on more than its requirements, so it needs a class of its own.
        let is_special = planner.has_hard_rule(index)
            || shares_its_name
            || declined.contains(&guest.id)
            || !guest.tracking.refusals.is_empty()
            || guest.recovery.is_some()
            || crate::state::pinned(guest, placement).is_some();
        if is_special {
            let class = Class::of_inseparable(planner, layout, index)?;
            // Every guest of a group yields the same class, so only the first one adds it.
            if class.guests[0] == index {
                special.push(class);
            }
            continue;
        }
        let demand = planner.guests[index].demand;
        let key = (Requirements::of(state, guest, placement), demand.page_kib);
        let class = alike.entry(key).or_insert(Class { guests: vec![index], demand });
        class.demand.memory_mib = class.demand.memory_mib.max(demand.memory_mib);
        class.demand.vcpus = class.demand.vcpus.max(demand.vcpus);
    }
    Some(alike.into_values().chain(special).collect())
}

impl Class {
    /// Returns the class of a guest and those that must run with it, if they can be treated as one large guest.
    fn of_inseparable(planner: &Planner<'_>, layout: &Layout, guest: usize) -> Option<Self> {
        let guests = planner.inseparable(layout, guest)?;
        let mut demand = Demand { memory_mib: 0, vcpus: 0, page_kib: planner.guests[guest].demand.page_kib };
        for member in guests.iter().map(|member| planner.guests[*member].demand) {
            // Memory of different page sizes cannot be added up.
            if member.page_kib != demand.page_kib {
                return None;
            }
            demand.memory_mib = demand.memory_mib.saturating_add(member.memory_mib);
            demand.vcpus += member.vcpus;
        }
        Some(Self { guests, demand })
    }

    /// Returns how many losses, up to `most`, are sure to leave a host for this class.
    fn losses_survived(
        &self,
        planner: &Planner<'_>,
        layout: &Layout,
        most: usize,
        memory: &Usage,
        vcpus: &Usage,
    ) -> usize {
        let closed: usize = self.guests.iter().map(|guest| planner.hosts_closed_by_rules(*guest)).sum();
        let survives = |rooms: &[&Room], losses: usize| {
            self.has_room_left(rooms, closed + losses, memory.of_fullest_hosts(losses), vcpus.of_fullest_hosts(losses))
        };
        let mut rooms: Vec<&Room> = Vec::new();
        for host in planner.targets.iter().copied() {
            if !layout.rooms[host].fits(self.demand) || !self.can_run_on(planner, layout, host) {
                continue;
            }
            rooms.push(&layout.rooms[host]);
            // Usually the first few hosts are enough, so the proof is tried each time that their number has doubled.
            if rooms.len().is_power_of_two() && survives(&rooms, most) {
                return most;
            }
        }
        (1..=most).rev().find(|losses| survives(&rooms, *losses)).unwrap_or(0)
    }

    fn can_run_on(&self, planner: &Planner<'_>, layout: &Layout, host: usize) -> bool {
        self.guests.iter().all(|guest| {
            // A guest's own host is not checked like the others, so it says nothing about the rest of the class.
            let is_own_host = planner.guests[*guest].row.owner == planner.hosts[host].row.id;
            !is_own_host && planner.is_eligible(layout, *guest, host)
        })
    }

    /// Returns whether the displaced guests are too few to fill all of these hosts, even if the `unusable` best ones
    /// are lost or closed by rules. A host is full when this class no longer fits.
    fn has_room_left(&self, rooms: &[&Room], unusable: usize, memory: Displaced, vcpus: Displaced) -> bool {
        // The displaced guests have all their memory to fill hosts with, and all their vCPUs if those are counted.
        let counts_vcpus = self.demand.vcpus > 0;
        let budget = if counts_vcpus { 2 * WHOLE } else { WHOLE };
        let mut costs = Vec::with_capacity(rooms.len());
        for room in rooms {
            // Filling a host costs a share of one resource, whichever share is smaller.
            let mut cost = memory.share_to_exceed(room.memory_mib(self.demand.page_kib) - self.demand.memory_mib);
            if counts_vcpus {
                cost = cost.min(vcpus.share_to_exceed(room.vcpus - self.demand.vcpus));
            }
            // A host that neither resource can fill is enough by itself.
            costs.push(if cost < WHOLE { cost } else { budget });
        }
        costs.sort_unstable_by_key(|cost| Reverse(*cost));
        let cost_to_fill_all: u128 = costs.into_iter().skip(unusable).sum();
        cost_to_fill_all >= budget
    }
}

impl Displaced {
    /// Returns the share of the total that must go to a host to take more than it has to spare, rounded down.
    fn share_to_exceed(self, spare: u64) -> u128 {
        // Guests are not divided, so at least the smallest one must go there.
        let needed = (u128::from(spare) + 1).max(self.smallest.into());
        // With one added to the total, shares reach `WHOLE` only if they need more than the guests have.
        needed * WHOLE / (u128::from(self.total) + 1)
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

    fn of_fullest_hosts(&self, count: usize) -> Displaced {
        let total = self.loads.iter().take(count).copied().fold(0, u64::saturating_add);
        Displaced { total, smallest: self.smallest }
    }
}
