//! Failover capacity: how many hosts a segment can lose, together or in turn, before a guest is parked.
//!
//! The figure never errs high. First [`bound`] proves by counting that some number of losses is survived. Then a
//! [`Trial`] adds one loss at a time, and lets the planner play every combination and order of hosts, until a guest is
//! parked or the steps run out.

mod bound;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::planner::{Goal, Layout, Planner, Request};
use super::recovery::loss;
use crate::id::{HostId, SegmentId};
use crate::placement::LOSSES_MAX;
use crate::segment::Segment;
use crate::state::{Host, HostState, Instance, Record, State};
use crate::version::Version;

/// Steps for playing the losses of two or more hosts, which take some tenths of a second. Single losses are always
/// played to the end.
const STEPS_MAX: u64 = 20_000_000;

/// How many hosts of a segment may be lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capacity {
    /// Hosts that are up and not in maintenance.
    pub hosts: usize,
    /// Guests on them that take part in recovery.
    pub protected: usize,
    /// Any so many hosts may be lost, [`LOSSES_MAX`] at most, and every such guest finds a place.
    pub losses: usize,
    /// The smallest loss that is known to exceed the capacity, if any.
    pub shortfall: Option<Shortfall>,
}

/// A loss of hosts that exceeds the capacity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortfall {
    /// The hosts, in the order in which they are lost, and the largest first among those that are lost at once.
    pub lost: Vec<HostId>,
    /// Guests that would be parked.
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
        let mut counted: usize = 0;
        let mut healthy: usize = 0;
        for host in hosts.into_iter().filter(|host| host.segment() == Some(&self.id) && host.state != HostState::New) {
            // A host in maintenance is left out. Older cluster versions count it as unhealthy instead.
            if host.maintenance.is_none() || version < Version::PROTECTS_HOSTS {
                counted += 1;
            }
            if is_in_service(host) {
                healthy += 1;
            }
        }
        let needed = (counted * usize::from(self.minimum_healthy_percent)).div_ceil(100);
        healthy.saturating_sub(needed)
    }
}

/// Returns how many losses a segment has room for, of these hosts and guests of the whole cluster. It knows no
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
    let requests = guests_to_recover(state, segment);
    let excluded = |host: &Host| unheard.get(&host.id).copied();
    let planner = Planner::new(state, segment, &requests, &excluded, loss::eligibility(state, segment));
    let layout = layout_after_pending_recoveries(&planner);
    let hosts = hosts_largest_first(&planner, &layout);
    let places = (0..requests.len()).filter_map(|guest| planner.host_of(&layout, guest));
    let protected = places.filter(|host| is_in_service(host)).count();

    let most = hosts.len().min(LOSSES_MAX);
    let proven = if protected == 0 { most } else { bound::proven_losses(state, &planner, &layout, most) };
    let (losses, failure) = Trial { planner: &planner, hosts: &hosts, steps_end: u64::MAX }.run(&layout, proven, most);

    let mut capacity = Capacity { hosts: hosts.len(), protected, losses, shortfall: None };
    let Some(FailedLoss { limit, parked }) = failure else {
        return Tolerance { capacity, is_exact: losses == hosts.len(), limit: None };
    };
    let lost = limit.lost.concat();
    let is_exact = lost.len() == losses + 1;
    capacity.shortfall = Some(Shortfall { lost, parked });
    Tolerance { capacity, is_exact, limit: Some(limit) }
}

/// Returns the guests of a segment that are being recovered, or would be if their host died.
fn guests_to_recover<'a>(state: &'a State, segment: &Segment) -> Vec<Request<'a>> {
    let mut requests = Vec::new();
    for host in state.hosts().filter(|host| host.segment() == Some(&segment.id)) {
        for guest in state.instances_of(&host.id) {
            // A host in maintenance is not fenced, so no new recovery begins for its guests.
            if host.maintenance.is_some() && guest.recovery.is_none() {
                continue;
            }
            if loss::is_recovered(state, guest) {
                requests.push(loss::request(guest));
            }
        }
    }
    requests
}

/// Places the guests of hosts that are lost already, because they get their room before any further loss.
fn layout_after_pending_recoveries(planner: &Planner<'_>) -> Layout {
    let mut lost = Vec::new();
    for (index, host) in planner.hosts.iter().enumerate() {
        match host.row.state {
            HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => lost.push(index),
            HostState::New | HostState::Up { .. } => {}
        }
    }
    let mut layout = planner.layout.clone();
    layout.lose(&lost);
    let waiting = Vec::from_iter((0..planner.guests.len()).filter(|guest| layout.place_of(*guest).is_none()));
    planner.plan(&mut layout, &waiting, Goal::Best);
    layout
}

/// Returns the hosts that are in service. A host's size is its free memory and that of its protected guests.
fn hosts_largest_first(planner: &Planner<'_>, layout: &Layout) -> Vec<usize> {
    let mut sizes_mib = Vec::from_iter(layout.rooms.iter().map(|room| room.memory_mib(0)));
    for (index, guest) in planner.guests.iter().enumerate() {
        if let Some(host) = layout.place_of(index) {
            sizes_mib[host] = sizes_mib[host].saturating_add(guest.demand.memory_mib);
        }
    }
    let mut hosts = Vec::from_iter((0..planner.hosts.len()).filter(|host| is_in_service(planner.hosts[*host].row)));
    hosts.sort_by_key(|host| Reverse(sizes_mib[*host]));
    hosts
}

fn is_in_service(host: &Host) -> bool {
    host.up_boot().is_some() && host.maintenance.is_none()
}

/// Plays losses with the planner.
struct Trial<'s, 'a> {
    planner: &'s Planner<'a>,
    /// Largest first, so that a loss that is too much is found early.
    hosts: &'s [usize],
    /// The trial gives up when the planner has counted so many steps.
    steps_end: u64,
}

/// A loss that leaves guests without a host.
struct FailedLoss {
    limit: Limit,
    /// The number of those guests.
    parked: usize,
}

/// The reason why a trial ends before it has played every loss of some number of hosts.
enum Stop {
    Failed(FailedLoss),
    OutOfSteps,
}

impl Trial<'_, '_> {
    /// Returns how many losses are survived, from `proven` up to `most`, and a loss that is not if it finds one.
    fn run(mut self, layout: &Layout, proven: usize, most: usize) -> (usize, Option<FailedLoss>) {
        for count in proven + 1..=most {
            // Single losses are played to the end. All larger ones share one budget, which begins with the first.
            if count > 1 {
                self.steps_end = self.steps_end.min(self.planner.steps() + STEPS_MAX);
            }
            match self.play_every_loss(layout, count) {
                Ok(()) => {}
                Err(Stop::Failed(failure)) => return (count - 1, Some(failure)),
                Err(Stop::OutOfSteps) => return (count - 1, self.lose_largest(layout, count + 1, most)),
            }
        }
        (most, None)
    }

    /// Looks cheaply for a loss that is too much: it loses only the largest hosts, from `least` up to `most` of them.
    fn lose_largest(&self, layout: &Layout, least: usize, most: usize) -> Option<FailedLoss> {
        for count in least..=most {
            if let Err(failure) = self.recover(layout, &self.hosts[..count], Goal::Fit) {
                return Some(failure);
            }
        }
        None
    }

    /// Plays every way to lose `count` more hosts: some at once, and the rest after their guests were recovered.
    fn play_every_loss(&self, layout: &Layout, count: usize) -> Result<(), Stop> {
        let alive = Vec::from_iter(self.hosts.iter().copied().filter(|host| !layout.is_lost(*host)));
        for at_once in (1..=count).rev() {
            each_subset(&alive, at_once, &mut Vec::new(), &mut |lost| self.play_loss(layout, lost, count - at_once))?;
        }
        Ok(())
    }

    /// Plays the loss of these hosts at once, followed by every way to lose `further` hosts.
    fn play_loss(&self, layout: &Layout, lost: &[usize], further: usize) -> Result<(), Stop> {
        if self.planner.steps() >= self.steps_end {
            return Err(Stop::OutOfSteps);
        }
        if further == 0 {
            self.recover(layout, lost, Goal::Fit).map_err(Stop::Failed)?;
            return Ok(());
        }
        // The next loss finds the guests where a real recovery would have put them, so the goal is `Best`.
        let recovered = self.recover(layout, lost, Goal::Best).map_err(Stop::Failed)?;
        let mut result = self.play_every_loss(&recovered, further);
        if let Err(Stop::Failed(failure)) = &mut result {
            failure.limit.lost.insert(0, self.names(lost));
        }
        result
    }

    /// Returns the layout after these hosts were lost and all their guests were recovered.
    fn recover(&self, before: &Layout, lost: &[usize], goal: Goal) -> Result<Layout, FailedLoss> {
        /// What a plan costs besides its comparisons: copies of the layout, and sorting.
        const OVERHEAD_STEPS: usize = 200;
        let planner = self.planner;
        planner.count_steps(OVERHEAD_STEPS + planner.hosts.len() + planner.guests.len());
        let mut layout = before.clone();
        let displaced = layout.lose(lost);
        let parked = planner.plan(&mut layout, &displaced, goal);
        let most_important = parked.iter().copied().min_by_key(|guest| Reverse(planner.guests[*guest].row.priority));
        let Some(guest) = most_important else { return Ok(layout) };
        let name = planner.guests[guest].row.name.clone();
        let limit =
            Limit { lost: vec![self.names(lost)], guest: name, lack: loss::explain_unplaced(planner, &layout, guest) };
        Err(FailedLoss { limit, parked: parked.len() })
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
