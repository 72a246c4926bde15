//! Loss plans: where each libvirt guest would start once its host is fenced. This is the costly part of an assessment.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::of_guest;
use crate::policy::eligibility::{Obstacle, pinned, store_needs};
use crate::policy::planner::{Goal, Layout, Planner};
use crate::policy::recovery::loss;
use crate::protection::{Code, Finding, Outlook};
use crate::{Destination, Host, HostId, Instance, InstanceId, Millis, Parking, Segment, State};

/// From the order until a guest's process runs.
const START_TIME: Millis = Millis(2000);

/// How long a dead host's lock can last on NFS 4.
const NFS_LOCK_TIME: Millis = Millis(90_000);

/// Steps that the searches of one segment may take, which is some seconds, beside one pass for each loss.
const SEARCH_STEPS: u64 = 500_000_000;

/// The plan of each protected guest that runs.
#[derive(Debug, Clone, Default)]
pub struct LossPlans {
    guests: BTreeMap<InstanceId, Plan>,
    /// Some losses were not planned, because the steps ran out.
    pub(super) is_cut_short: bool,
}

#[derive(Debug, Clone)]
pub(in crate::policy) struct Plan {
    from: HostId,
    pub(in crate::policy) destination: Destination,
    /// What the hosts lack, if it finds no place.
    pub(in crate::policy) lack: Option<String>,
    /// From the proof on.
    pub(super) outlook: Outlook,
}

impl LossPlans {
    /// Returns a guest's plan, unless it has moved since.
    pub(in crate::policy) fn of(&self, guest: &Instance) -> Option<&Plan> {
        self.guests.get(&guest.id).filter(|plan| plan.from == guest.owner)
    }
}

/// Plans the loss of each single host.
///
/// It takes up to seconds, so it MUST NOT run where a fence or an entry could wait for it.
pub fn plan_losses(state: &State, hypervisors_down: &BTreeSet<HostId>) -> LossPlans {
    plan(state, None, hypervisors_down)
}

/// Plans the loss of these hosts at once.
pub(in crate::policy) fn plan_loss(
    state: &State,
    lost: &BTreeSet<HostId>,
    hypervisors_down: &BTreeSet<HostId>,
) -> LossPlans {
    plan(state, Some(lost), hypervisors_down)
}

fn plan(state: &State, together: Option<&BTreeSet<HostId>>, hypervisors_down: &BTreeSet<HostId>) -> LossPlans {
    let mut plans = LossPlans::default();
    let mut by_segment: BTreeMap<&crate::SegmentId, Vec<&Instance>> = BTreeMap::new();
    let is_lost = |host: &HostId| together.is_some_and(|lost| lost.contains(host));
    let has_no_order = |guest: &Instance| guest.assignment().is_none_or(|order| is_lost(&order.host));
    for guest in state.instances().filter(|guest| loss::is_recovered(guest) && has_no_order(guest)) {
        let Some(segment) = state.segment_of(&guest.owner).filter(|_| loss::without_recovery(state, guest).is_none())
        else {
            continue;
        };
        let Some(owner) = state.host(&guest.owner).filter(|_| !segment.platform.is_nova()) else { continue };
        if together.is_none() || is_lost(&owner.id) || is_due(guest, owner) {
            by_segment.entry(&segment.id).or_default().push(guest);
        }
    }
    let unheard = loss::unheard_hosts(state, hypervisors_down);
    for (segment, guests) in by_segment.into_iter().filter_map(|(id, guests)| Some((state.segment(id)?, guests))) {
        let requests = Vec::from_iter(guests.into_iter().map(loss::request));
        let excluded = |host: &Host| unheard.get(&host.id).copied();
        let planner = Planner::new(state, segment, &requests, &excluded, loss::eligibility(state, segment));
        plan_segment(state, &planner, together, &mut plans);
    }
    plans
}

/// Returns whether a guest needs a place already, so that it competes with those of the next loss.
fn is_due(guest: &Instance, owner: &Host) -> bool {
    guest.recovery.is_some() || (owner.up_boot().is_none() && owner.admitted_boot().is_some())
}

fn plan_segment(state: &State, planner: &Planner<'_>, together: Option<&BTreeSet<HostId>>, plans: &mut LossPlans) {
    let mut due = Vec::new();
    let mut by_host: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, guest) in planner.guests.iter().enumerate() {
        let Some(host) = planner.index_of(&guest.row.owner) else { continue };
        if is_due(guest.row, planner.hosts[host].row) {
            due.push(index);
        }
        by_host.entry(host).or_default().push(index);
    }
    let losses = match together {
        Some(lost) => vec![Vec::from_iter(lost.iter().filter_map(|host| planner.index_of(host)))],
        None => by_host.keys().map(|host| vec![*host]).collect(),
    };
    let steps_max = SEARCH_STEPS + 4 * (planner.hosts.len() as u64) * (planner.guests.len() as u64);
    let mut layout = planner.layout.clone();
    for lost in losses {
        if planner.steps() > steps_max {
            plans.is_cut_short = true;
            return;
        }
        let own = Vec::from_iter(lost.iter().filter_map(|host| by_host.get(host)).flatten().copied());
        let all = Vec::from_iter(BTreeSet::from_iter(own.iter().chain(&due).copied()));
        let displaced = layout.lose(&lost);
        layout.lift(&all);
        planner.plan(&mut layout, &all, Goal::Best);
        record(state, planner, &layout, own, plans);
        layout.restore(&planner.layout, &lost, &[all, displaced].concat());
    }
    assert!(layout == planner.layout, "a plan changes only the places of its guests, and the hosts that take them");
}

/// Records what a plan means for these guests.
fn record(state: &State, planner: &Planner<'_>, layout: &Layout, mut guests: Vec<usize>, plans: &mut LossPlans) {
    let starts_max = u64::from(state.settings().starts_per_host_max.max(1));
    let mut starts: BTreeMap<&HostId, u64> = BTreeMap::new();
    let mut waits = StartWaits::new(state, planner, layout, &guests);
    guests.sort_by_key(|guest| Reverse(planner.guests[*guest].row.priority));
    for index in guests {
        let guest = planner.guests[index].row;
        let target = planner.host_of(layout, index);
        let lack = target.is_none().then(|| loss::explain_unplaced(planner, layout, index));
        let outlook = match target {
            None => Outlook::Blocked(Arc::new(match pinned(guest, &planner.segment.placement) {
                Some(why) => stays(guest, &why),
                None => left_over(guest, planner.parking(layout, index), lack.as_deref().unwrap_or_default()),
            })),
            Some(target) => {
                let earlier = starts.entry(&target.id).or_default();
                let time = START_TIME.times(1 + *earlier / starts_max) + waits.of(guest.id) + lock_time(guest);
                *earlier += 1;
                Outlook::After(time).then(&storage(state, planner.segment, guest, target))
            }
        };
        let destination = loss::destination(state, planner, layout, index);
        let plan = Plan { from: guest.owner.clone(), destination, lack, outlook };
        plans.guests.insert(guest.id, plan);
    }
}

/// How long start orders would hold back the guests of one loss.
struct StartWaits<'a> {
    state: &'a State,
    lost: BTreeSet<&'a HostId>,
    placed: BTreeSet<InstanceId>,
    known: BTreeMap<InstanceId, Millis>,
}

impl<'a> StartWaits<'a> {
    fn new(state: &'a State, planner: &'a Planner<'_>, layout: &Layout, guests: &[usize]) -> Self {
        let placed = guests.iter().filter(|guest| planner.host_of(layout, **guest).is_some());
        Self {
            state,
            lost: guests.iter().map(|guest| &planner.guests[*guest].row.owner).collect(),
            placed: placed.map(|guest| planner.guests[*guest].row.id).collect(),
            known: BTreeMap::new(),
        }
    }

    /// Start orders have no cycles, so the recursion ends.
    fn of(&mut self, guest: InstanceId) -> Millis {
        if let Some(known) = self.known.get(&guest) {
            return *known;
        }
        let state = self.state;
        let mut longest = Millis::ZERO;
        for (order, is_open) in state.start_orders_of(guest) {
            let lost = Vec::from_iter(state.awaited(order).filter(|other| self.lost.contains(&other.owner)));
            if is_open && lost.is_empty() {
                continue;
            }
            let all_return = lost.iter().all(|other| self.placed.contains(&other.id));
            // Nobody knows how long a guest agent takes to answer.
            let own =
                if is_open && all_return && !order.needs_agent { START_TIME + order.delay } else { order.timeout };
            let before = lost.iter().map(|other| self.of(other.id)).max().unwrap_or_default();
            longest = longest.max(before + own);
        }
        self.known.insert(guest, longest);
        longest
    }
}

/// Returns how long the dead host's lock on a guest's disks can last.
fn lock_time(guest: &Instance) -> Millis {
    let is_on_nfs = guest.details.iter().flat_map(|details| &details.files).any(|file| file.mount.contains(":/"));
    if is_on_nfs { NFS_LOCK_TIME } else { Millis::ZERO }
}

fn stays(guest: &Instance, why: &Obstacle) -> Finding {
    let advice = if matches!(why, Obstacle::NoStateCopy(..)) {
        "A copy arrives within seconds of a guest's first start. If none does, see 'systemctl status quorumfence-state' on its \
         host."
    } else if *why == Obstacle::DefinitionOutdated {
        "Its agent sends it within seconds. If it does not, read that agent's log."
    } else {
        "If all hosts share the path, say so with 'quorumfence segment set SEGMENT --shared-storage PATH'. To recover it \
         without that state, use 'quorumfence instance set GUEST --may-lose KINDS'."
    };
    of_guest(Code::Pinned, (guest.id, &guest.name), &format!("stays on {}: {why}", guest.owner), advice)
}

fn left_over(guest: &Instance, why: Parking, lack: &str) -> Finding {
    let (code, what, advice) = if why == Parking::NoRoom {
        (
            Code::NoRoom,
            "would find no room",
            "Add a host or bring one back, or switch protection off for guests of low priority.",
        )
    } else {
        (
            Code::NoTarget,
            "would find no host that can start it",
            "'quorumfence instance show GUEST' says what each host lacks.",
        )
    };
    of_guest(code, (guest.id, &guest.name), &format!("{what} if {} died: {lack}", guest.owner), advice)
}

/// Returns whether a guest could write on its target. The planner passes a store that a host cannot check.
fn storage(state: &State, segment: &Segment, guest: &Instance, target: &Host) -> Outlook {
    let id = &target.id;
    let named = (guest.id, guest.name.as_str());
    let unchecked = |what: String, advice: &str| {
        Outlook::Unknown(Arc::new(of_guest(
            Code::StorageUnchecked,
            named,
            &format!("would start on {id}, {what}"),
            advice,
        )))
    };
    let upgrade = "Upgrade all controllers and agents, and run 'quorumfence cluster upgrade'.";
    if guest.details.is_none() {
        return unchecked("and the cluster does not know what it needs there".into(), upgrade);
    }
    let mut outlook = Outlook::After(Millis::ZERO);
    for need in store_needs(guest, &segment.placement, state.host(&guest.owner)) {
        let store = &need.store;
        let next = match target.storage().map(|report| report.stores.get(store)) {
            None => unchecked("which does not check its storage".into(), upgrade),
            Some(None) => {
                unchecked(format!("which has not checked the {store} yet"), "Its agent does so within seconds.")
            }
            Some(Some(reading)) if reading.identity.is_empty() => unchecked(
                format!("which cannot check the {store}: {}", reading.problem),
                "Remove the cause. Or make sure by hand that all hosts have the same storage there, and accept this finding.",
            ),
            Some(Some(_)) => continue,
        };
        outlook = outlook.then(&next);
    }
    outlook
}
