//! Failover capacity: how many hosts a segment can lose, together or in turn, before a guest is parked.
//!
//! The figure never errs high. A bound proves as many losses as it can, and the planner plays each further one in every
//! order for as long as that is cheap.

mod bound;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::planner::{Goal, Layout, Planner};
use super::recovery::loss;
use crate::{Host, HostId, HostState, Instance, Record, Segment, SegmentId, State, Version};

/// More losses are not tried: the storm limit trips first.
pub const LOSSES_MAX: usize = 8;

/// Steps for playing the losses of two or more hosts, which take some tenths of a second. Single losses are always
/// played to the end.
const STEPS_MAX: u64 = 20_000_000;

/// How many hosts of a segment may be lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capacity {
    /// Hosts that are up and not in maintenance.
    pub hosts: usize,
    /// Instances on them that take part in recovery.
    pub protected: usize,
    /// Any so many hosts may be lost, [`LOSSES_MAX`] at most, and every such instance finds a place.
    pub losses: usize,
    /// The smallest loss that is known to exceed the capacity, if any.
    pub shortfall: Option<Shortfall>,
}

/// A loss of hosts that exceeds the capacity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortfall {
    /// The hosts, in the order in which they are lost, and the largest first among those that are lost at once.
    pub lost: Vec<HostId>,
    /// Instances that would be parked.
    pub parked: usize,
}

/// A [`Capacity`], and what limits it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tolerance {
    /// The figure.
    pub capacity: Capacity,
    /// Whether one more loss is known to be too many. If not, the figure is a lower bound.
    pub is_exact: bool,
    /// The guest that the shortfall would leave down.
    pub limit: Option<Limit>,
}

/// A loss, and the most important guest that it would leave down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limit {
    /// The hosts. Those of one list are lost at once.
    pub lost: Vec<Vec<HostId>>,
    /// The guest's name.
    pub guest: String,
    /// What it would be lacking.
    pub lack: String,
}

impl Segment {
    /// Returns how many more of these hosts may be lost before the segment's minimum healthy share holds a fence back.
    pub fn losses_allowed<'a>(&self, hosts: impl IntoIterator<Item = &'a Host>, version: Version) -> usize {
        let (mut counted, mut healthy) = (0, 0);
        for host in hosts.into_iter().filter(|host| host.segment() == Some(&self.id) && host.state != HostState::New) {
            counted += usize::from(host.maintenance.is_none() || version < Version::PROTECTS_HOSTS);
            healthy += usize::from(host.maintenance.is_none() && host.up_boot().is_some());
        }
        healthy.saturating_sub((counted * usize::from(self.minimum_healthy_percent)).div_ceil(100))
    }
}

/// Returns how many losses a segment has room for, of these hosts and instances of the whole cluster. It knows no
/// rules; [`tolerances`] does.
pub fn capacity(segment: &Segment, hosts: &[Host], instances: &[Instance]) -> Capacity {
    let records = hosts.iter().cloned().map(Record::Host).chain(instances.iter().cloned().map(Record::Instance));
    let state = State::from_records(records.chain([Record::Segment(segment.clone())]));
    tolerance(&state, segment, &BTreeMap::new()).capacity
}

/// Returns how many losses each libvirt segment has room for. [`Segment::losses_allowed`] is the other limit.
///
/// It takes up to seconds, so it MUST NOT run where a fence or an entry could wait for it.
pub fn tolerances(state: &State, hypervisors_down: &BTreeSet<HostId>) -> BTreeMap<SegmentId, Tolerance> {
    let unheard = loss::unheard_hosts(state, hypervisors_down);
    let segments = state.segments().filter(|segment| !segment.platform.is_nova());
    segments.map(|segment| (segment.id.clone(), tolerance(state, segment, &unheard))).collect()
}

fn tolerance(state: &State, segment: &Segment, unheard: &BTreeMap<&HostId, &'static str>) -> Tolerance {
    // A host in maintenance is not fenced, so the planner has no say in what becomes of its guests.
    let members = state.hosts().filter(|host| host.segment() == Some(&segment.id));
    let guests = members.flat_map(|host| {
        state.instances_of(&host.id).filter(|row| row.recovery.is_some() || host.maintenance.is_none())
    });
    let requests = Vec::from_iter(guests.filter(|row| loss::is_recovered(row)).map(loss::request));
    let excluded = |host: &Host| unheard.get(&host.id).copied();
    let planner = Planner::new(state, segment, &requests, &excluded, loss::eligibility(state, segment));

    // The guests of hosts that are lost already come first.
    let mut layout = planner.layout.clone();
    let is_lost = |host: &Host| !matches!(host.state, HostState::New | HostState::Up { .. });
    layout.lose(&Vec::from_iter((0..planner.hosts.len()).filter(|host| is_lost(planner.hosts[*host].row))));
    let waiting = Vec::from_iter((0..requests.len()).filter(|guest| layout.place_of(*guest).is_none()));
    planner.plan(&mut layout, &waiting, Goal::Best);

    let mut weights = Vec::from_iter(layout.rooms.iter().map(|room| room.memory_mib(0)));
    let mut hosts = Vec::from_iter((0..planner.hosts.len()).filter(|host| may_be_lost(planner.hosts[*host].row)));
    let mut protected = 0;
    for (guest, host) in (0..requests.len()).filter_map(|guest| Some((guest, layout.place_of(guest)?))) {
        weights[host] = weights[host].saturating_add(planner.guests[guest].demand.memory_mib);
        protected += usize::from(may_be_lost(planner.hosts[host].row));
    }
    hosts.sort_by_key(|host| Reverse(weights[*host]));

    let most = hosts.len().min(LOSSES_MAX);
    let proven = if protected == 0 { most } else { bound::proven_losses(state, &planner, &layout, most) };
    let (losses, failure) = Trial { planner: &planner, hosts: &hosts, steps_end: u64::MAX }.run(&layout, proven, most);
    let shortfall = failure.as_ref().map(|(limit, parked)| Shortfall { lost: limit.lost.concat(), parked: *parked });
    Tolerance {
        is_exact: losses == hosts.len() || shortfall.as_ref().is_some_and(|loss| loss.lost.len() == losses + 1),
        capacity: Capacity { hosts: hosts.len(), protected, losses, shortfall },
        limit: failure.map(|(limit, _)| limit),
    }
}

fn may_be_lost(host: &Host) -> bool {
    host.up_boot().is_some() && host.maintenance.is_none()
}

/// Plays losses with the planner.
struct Trial<'s, 'a> {
    planner: &'s Planner<'a>,
    /// Largest first, so that a loss that is too much is found early.
    hosts: &'s [usize],
    steps_end: u64,
}

/// Why the losses of some number of hosts are not all survived.
enum Stop {
    /// With the number of guests that are parked.
    Parked(Limit, usize),
    OutOfSteps,
}

impl Trial<'_, '_> {
    /// Returns how many losses are survived, beginning with those that are proven, and a loss that is not.
    fn run(mut self, layout: &Layout, proven: usize, most: usize) -> (usize, Option<(Limit, usize)>) {
        for count in proven + 1..=most {
            if count > 1 {
                self.steps_end = self.steps_end.min(self.planner.steps() + STEPS_MAX);
            }
            match self.lose(layout, count) {
                Ok(()) => {}
                Err(Stop::Parked(limit, parked)) => return (count - 1, Some((limit, parked))),
                Err(Stop::OutOfSteps) => return (count - 1, self.lose_largest(layout, count + 1, most)),
            }
        }
        (most, None)
    }

    fn lose_largest(&self, layout: &Layout, least: usize, most: usize) -> Option<(Limit, usize)> {
        (least..=most).find_map(|count| match self.recover(layout, &self.hosts[..count], Goal::Fit) {
            Err(Stop::Parked(limit, parked)) => Some((limit, parked)),
            Ok(_) | Err(Stop::OutOfSteps) => None,
        })
    }

    /// Plays every way to lose so many more hosts: some at once, and the rest after their guests were recovered.
    fn lose(&self, layout: &Layout, count: usize) -> Result<(), Stop> {
        let alive = Vec::from_iter(self.hosts.iter().copied().filter(|host| !layout.is_lost(*host)));
        for size in (1..=count).rev() {
            each_subset(&alive, size, &mut Vec::new(), &mut |lost| {
                if self.planner.steps() >= self.steps_end {
                    return Err(Stop::OutOfSteps);
                }
                if size == count {
                    return self.recover(layout, lost, Goal::Fit).map(drop);
                }
                let mut rest = self.lose(&self.recover(layout, lost, Goal::Best)?, count - size);
                if let Err(Stop::Parked(limit, _)) = &mut rest {
                    limit.lost.insert(0, self.names(lost));
                }
                rest
            })?;
        }
        Ok(())
    }

    fn recover(&self, before: &Layout, lost: &[usize], goal: Goal) -> Result<Layout, Stop> {
        /// What a plan costs besides its comparisons: copies of the layout, and sorting.
        const OVERHEAD_STEPS: usize = 200;
        let planner = self.planner;
        planner.count_steps(OVERHEAD_STEPS + planner.hosts.len() + planner.guests.len());
        let mut layout = before.clone();
        let displaced = layout.lose(lost);
        let left = planner.plan(&mut layout, &displaced, goal);
        let Some(guest) = left.iter().copied().min_by_key(|guest| Reverse(planner.guests[*guest].row.priority)) else {
            return Ok(layout);
        };
        let name = planner.guests[guest].row.name.clone();
        let limit = Limit { lost: vec![self.names(lost)], guest: name, lack: loss::lack(planner, &layout, guest) };
        Err(Stop::Parked(limit, left.len()))
    }

    fn names(&self, hosts: &[usize]) -> Vec<HostId> {
        hosts.iter().map(|host| self.planner.hosts[*host].row.id.clone()).collect()
    }
}

/// Visits `chosen` together with each choice of `size` of the items, until a visit fails.
fn each_subset(
    items: &[usize],
    size: usize,
    chosen: &mut Vec<usize>,
    visit: &mut dyn FnMut(&[usize]) -> Result<(), Stop>,
) -> Result<(), Stop> {
    if size == 0 {
        return visit(chosen);
    }
    for (place, item) in items.iter().enumerate() {
        chosen.push(*item);
        each_subset(&items[place + 1..], size - 1, chosen, visit)?;
        chosen.pop();
    }
    Ok(())
}

impl Limit {
    /// Names the loss and the guest.
    pub fn summary(&self) -> String {
        let at_once = self.lost.iter().map(|hosts| Vec::from_iter(hosts.iter().map(HostId::as_str)).join(" and "));
        let lost = Vec::from_iter(at_once).join(", then of ");
        format!("the loss of {lost} would leave {} down", self.guest)
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.summary(), self.lack)
    }
}
