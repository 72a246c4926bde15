//! The planner: chooses hosts for a set of guests at once. Recoveries, drains, moves, restores, `whatif` and the number
//! of hosts that may be lost all use it, so they cannot disagree. `deploy/docs/guests/placement.md` describes its choices.
//!
//! It is pure, counts in integers, and limits its work in steps and not in time.
//!
//! A [`Planner`] holds what a plan does not change: the hosts, the guests and the rules. A [`Layout`] says where each
//! guest is and how much room is left. A caller copies the planner's layout, takes guests off their hosts with
//! [`Layout::lift`] or [`Layout::lose`], and has [`Planner::plan`] place them again.
//!
//! In the planner, a `host` or a `guest` of type `usize` is an index into `Planner::hosts` or `Planner::guests`.

mod answers;
mod constraint;
mod explain;
mod plan;
mod search;

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use self::constraint::Constraint;
pub(crate) use self::plan::Goal;
use crate::id::{HostId, InstanceId};
use crate::openstack::service::Reserve;
use crate::placement::PlacementRule;
use crate::segment::Segment;
use crate::state::placement::eligibility::unavailable;
use crate::state::placement::room::{Demand, Room};
use crate::state::{Host, Instance, State};

/// Returns why a host cannot run a guest, whatever room it has, as the rest of a sentence that begins with its name.
pub(super) type Eligibility<'a> = Box<dyn Fn(&Instance, &Host) -> Option<String> + 'a>;

/// Returns the caller's own reason why a host takes no guests, such as "sends no heartbeats".
pub(super) type Excluded<'a> = &'a dyn Fn(&Host) -> Option<&'static str>;

/// A guest that the planner may place, and what its caller prefers for it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(super) row: &'a Instance,
    /// The guest's own host, which may take it even if the recovery method would not use that host.
    pub(super) own: Option<&'a HostId>,
    /// Whether that host comes before the others.
    pub(super) prefers_own: bool,
    /// The host that has just refused it, which comes last.
    pub(super) shunned: Option<&'a HostId>,
    /// Its host is not proven dead yet, so it chooses after the others of its priority.
    pub(super) is_anticipated: bool,
}

/// The hosts of one segment, the guests that may move, and the rules about them.
pub(crate) struct Planner<'a> {
    pub(crate) segment: &'a Segment,
    /// All hosts of the segment, sorted by name.
    pub(crate) hosts: Vec<Target<'a>>,
    /// The guests, in the order of their requests.
    pub(crate) guests: Vec<Guest<'a>>,
    /// The hosts that take guests, most free memory first.
    pub(super) targets: Vec<usize>,
    /// Where the guests are before any is planned.
    pub(crate) layout: Layout,
    constraints: Vec<Constraint<'a>>,
    eligibility: Eligibility<'a>,
    /// The targets that have said yes to each guest, after [`Planner::index_answers`].
    willing: Option<BTreeMap<InstanceId, Vec<usize>>>,
    /// The work so far, in comparisons of a guest with a host.
    steps: Cell<u64>,
}

/// A host of the segment.
pub(crate) struct Target<'a> {
    pub(crate) row: &'a Host,
    /// Why it takes no guests.
    unavailable: Option<&'static str>,
    /// It is in quarantine or is being drained, which is still better than no host.
    is_last_resort: bool,
    /// Its free memory when the targets were sorted. No layout leaves it more.
    most_free_mib: u64,
}

/// A [`Request`] with indexes in place of names.
pub(crate) struct Guest<'a> {
    pub(crate) row: &'a Instance,
    pub(super) demand: Demand,
    own: Option<usize>,
    prefers_own: bool,
    shunned: Option<usize>,
    /// The target that an earlier plan chose for it, where it waits for its turn to start.
    queued: Option<usize>,
    is_anticipated: bool,
    /// The rules about it, as indexes into `Planner::constraints`.
    constraints: Vec<usize>,
}

/// One arrangement of the guests on the hosts. `places` has an entry for each guest, and the other lists have one for
/// each host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(super) rooms: Vec<Room>,
    reserves: Vec<Reserve>,
    is_lost: Vec<bool>,
    places: Vec<Place>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Place {
    /// The host that it is on, or was on last.
    host: usize,
    is_there: bool,
}

/// The values that [`Planner::put`] has replaced, and that [`Planner::take_back`] puts back.
struct Undo {
    guest: usize,
    place: Place,
    reserve: Reserve,
}

impl<'a> Target<'a> {
    fn of(host: &'a Host, excluded: Excluded<'_>) -> Self {
        let is_draining = host.open_relocation().is_some_and(|open| open.kind.is_drain());
        Self {
            row: host,
            unavailable: excluded(host).or_else(|| unavailable(host)),
            is_last_resort: host.life.quarantined_until.is_some() || is_draining,
            most_free_mib: 0,
        }
    }
}

impl<'a> Request<'a> {
    pub(super) fn of(row: &'a Instance) -> Self {
        Self { row, own: None, prefers_own: false, shunned: None, is_anticipated: false }
    }
}

impl<'a> Planner<'a> {
    /// Returns a planner for guests whose owners are in the segment, under the cluster's rules.
    pub(crate) fn new(
        state: &'a State,
        segment: &'a Segment,
        requests: &[Request<'a>],
        excluded: Excluded<'_>,
        eligibility: Eligibility<'a>,
    ) -> Self {
        let mut planner = Self::without_rules(state, segment, requests, excluded, eligibility);
        let rules = requests.iter().flat_map(|request| state.rules_of(request.row.id));
        let rules: BTreeMap<_, &PlacementRule> = rules.map(|rule| (&rule.id, rule)).collect();
        planner.constrain(state, rules.into_values());
        planner
    }

    pub(super) fn without_rules(
        state: &'a State,
        segment: &'a Segment,
        requests: &[Request<'a>],
        excluded: Excluded<'_>,
        eligibility: Eligibility<'a>,
    ) -> Self {
        let members = state.hosts().filter(|host| host.segment() == Some(&segment.id));
        let hosts = Vec::from_iter(members.map(|host| Target::of(host, excluded)));
        let layout = Layout {
            rooms: hosts.iter().map(|host| Room::of(state, segment, host.row, None)).collect(),
            reserves: hosts.iter().map(|host| host.row.service.reserve.clone()).collect(),
            is_lost: vec![false; hosts.len()],
            places: Vec::new(),
        };
        let mut planner = Self {
            segment,
            hosts,
            guests: Vec::new(),
            targets: Vec::new(),
            layout,
            constraints: Vec::new(),
            eligibility,
            willing: None,
            steps: Cell::new(0),
        };
        // `Room::of` leaves out guests in recovery, but one that is being started takes room on its target.
        for guest in state.instances_in_recovery() {
            if let Some(assignment) = guest.assignment()
                && let Some(target) = planner.index_of(&assignment.host)
            {
                planner.layout.rooms[target].take(Demand::of(guest, segment));
            }
        }
        planner.list_targets();
        for request in requests {
            planner.add(request);
        }
        planner
    }

    /// Assumes that every host that has an agent is up and empty.
    pub(super) fn assume_ideal_hosts(&mut self) {
        for (host, room) in self.hosts.iter_mut().zip(&mut self.layout.rooms) {
            host.unavailable = if host.row.agent.is_none() { Some("has not reported yet") } else { None };
            *room = Room::of_empty(self.segment, host.row);
        }
        self.list_targets();
    }

    fn list_targets(&mut self) {
        for (host, room) in self.hosts.iter_mut().zip(&self.layout.rooms) {
            host.most_free_mib = room.memory_mib(0);
        }
        self.targets = (0..self.hosts.len()).filter(|host| self.hosts[*host].unavailable.is_none()).collect();
        self.targets.sort_by_key(|host| Reverse(self.hosts[*host].most_free_mib));
    }

    /// Adds a guest on the host that runs it or is starting it. A guest that waits for a target is on no host.
    pub(super) fn add(&mut self, request: &Request<'a>) {
        let guest = request.row;
        let holder = match guest.assignment() {
            Some(assignment) => &assignment.host,
            None => &guest.owner,
        };
        let host = self.index_of(holder).or_else(|| self.index_of(&guest.owner)).expect("its owner is in the segment");
        self.layout.places.push(Place { host, is_there: guest.holder().is_some() });
        let own = request.own.and_then(|own| self.available(own));
        // A host that is back takes its own guests, whatever was planned while it was away.
        let queued = if guest.recovery.is_some() && own.is_none() { guest.tracking.queued_for.as_ref() } else { None };
        self.guests.push(Guest {
            row: guest,
            demand: Demand::of(guest, self.segment),
            own,
            prefers_own: request.prefers_own,
            shunned: request.shunned.and_then(|host| self.index_of(host)),
            queued: queued.and_then(|host| self.available(host)),
            is_anticipated: request.is_anticipated,
            constraints: Vec::new(),
        });
    }

    pub(crate) fn index_of(&self, name: &HostId) -> Option<usize> {
        self.hosts.binary_search_by(|host| host.row.id.cmp(name)).ok()
    }

    /// Returns a host's index if it takes guests.
    pub(super) fn available(&self, name: &HostId) -> Option<usize> {
        self.index_of(name).filter(|host| self.hosts[*host].unavailable.is_none())
    }

    pub(crate) fn steps(&self) -> u64 {
        self.steps.get()
    }

    pub(super) fn count_steps(&self, steps: usize) {
        self.steps.set(self.steps.get().saturating_add(steps as u64));
    }

    /// Returns where a host stands in the recovery method's order for a guest; `None` if the method does not use it.
    ///
    /// The first number ranks the host's pool (the ordinary or the reserved hosts), and the second the host in it.
    fn pool_rank(&self, layout: &Layout, guest: usize, host: usize) -> Option<(usize, u8)> {
        let from = &self.hosts[layout.places[guest].host].row.id;
        let rank = self.segment.method.rank(&layout.reserves[host], from);
        // A guest's own host may always take it, and then ranks behind every pool.
        if rank.is_none() && self.guests[guest].own == Some(host) {
            return Some((usize::MAX, 0));
        }
        rank
    }

    /// Returns whether a target could run a guest, if it had room and the other guests did not matter.
    pub(super) fn is_eligible(&self, layout: &Layout, guest: usize, host: usize) -> bool {
        /// The checks of mounts, networks and stores take about as long as this many plain comparisons.
        const STEPS: usize = 100;
        self.count_steps(STEPS);
        let target = self.hosts[host].row;
        !layout.is_lost[host]
            && self.pool_rank(layout, guest, host).is_some()
            && !self.constraints_of(guest).any(|rule| rule.is_hard && rule.kind.excludes(target))
            && (self.eligibility)(self.guests[guest].row, target).is_none()
    }

    /// Puts a guest on a host that has room for it. Returns what undoes that.
    fn put(&self, layout: &mut Layout, guest: usize, host: usize) -> Undo {
        let undo = Undo { guest, place: layout.places[guest], reserve: layout.reserves[host].clone() };
        layout.rooms[host].take(self.guests[guest].demand);
        // A reserved host stands in for the host that its first guest comes from.
        if layout.reserves[host] == Reserve::Reserved {
            layout.reserves[host] = Reserve::StandsIn(self.hosts[undo.place.host].row.id.clone());
        }
        layout.places[guest] = Place { host, is_there: true };
        undo
    }

    fn take_back(&self, layout: &mut Layout, undo: Undo) {
        let Undo { guest, place, reserve } = undo;
        let host = layout.places[guest].host;
        layout.rooms[host].give_back(self.guests[guest].demand);
        layout.reserves[host] = reserve;
        layout.places[guest] = place;
    }

    /// Returns the host that a guest is on.
    pub(crate) fn host_of(&self, layout: &Layout, guest: usize) -> Option<&'a Host> {
        layout.place_of(guest).map(|host| self.hosts[host].row)
    }
}

impl Layout {
    pub(crate) fn place_of(&self, guest: usize) -> Option<usize> {
        let place = self.places[guest];
        if place.is_there { Some(place.host) } else { None }
    }

    /// Takes guests off their hosts. Their room there stays taken.
    pub(crate) fn lift(&mut self, guests: &[usize]) {
        for guest in guests {
            self.places[*guest].is_there = false;
        }
    }

    /// Takes hosts away, and returns the guests that were on them.
    pub(crate) fn lose(&mut self, hosts: &[usize]) -> Vec<usize> {
        for host in hosts {
            self.is_lost[*host] = true;
        }
        let mut displaced = Vec::new();
        for (guest, place) in self.places.iter().enumerate() {
            if place.is_there && self.is_lost[place.host] {
                displaced.push(guest);
            }
        }
        self.lift(&displaced);
        displaced
    }

    /// Makes this a copy of `start` again, after these hosts were lost and these guests displaced or planned.
    ///
    /// A whole new copy for the loss of each host would take time that grows with the square of the fleet.
    pub(crate) fn restore(&mut self, start: &Self, lost: &[usize], guests: &[usize]) {
        for host in lost {
            self.is_lost[*host] = start.is_lost[*host];
        }
        for guest in guests {
            let host = self.places[*guest].host;
            self.rooms[host].clone_from(&start.rooms[host]);
            self.reserves[host].clone_from(&start.reserves[host]);
            self.places[*guest] = start.places[*guest];
        }
    }

    pub(super) fn is_lost(&self, host: usize) -> bool {
        self.is_lost[host]
    }
}
