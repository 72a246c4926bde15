//! Loss plans: where each libvirt guest would start once its host is fenced. This is the costly part of an assessment.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::questions::{self, Questions};
use super::{Estimate, Gap};
use crate::command::{Destination, Parking};
use crate::guest::{GuestFile, StateKind};
use crate::health::protection::Code;
use crate::health::{Finding, Operation as Op, UNKNOWN_GRACE};
use crate::id::{HostId, InstanceId, SegmentId};
use crate::placement::PlacementRule;
use crate::policy::losses::{self, Search};
use crate::policy::planner::{Layout, Planner};
use crate::policy::recovery::loss;
use crate::policy::targets::recovery_obstacle;
use crate::segment::Segment;
use crate::state::placement::eligibility::unavailable;
use crate::state::{Host, Instance, Obstacle, State, pinned, store_needs};
use crate::store::Store;
use crate::time::Millis;
use crate::token::LogIndex;

/// From the order until a guest's process runs.
const START_TIME: Millis = Millis(2000);

/// The plan of each protected guest that runs.
#[derive(Debug, Clone, Default)]
pub struct LossPlans {
    guests: BTreeMap<InstanceId, Plan>,
    questions: Questions,
    /// Some losses were not planned, because the steps ran out.
    pub(super) is_cut_short: bool,
    /// The entry, and the policy, for which they were made.
    as_of: LogIndex,
    segments: BTreeMap<SegmentId, Segment>,
    rules: Vec<PlacementRule>,
    /// The hosts on which they have put a guest.
    targets: BTreeSet<HostId>,
}

#[derive(Debug, Clone)]
pub(crate) struct Plan {
    from: HostId,
    pub(crate) destination: Destination,
    /// From the proof on.
    pub(super) estimate: Estimate,
}

impl LossPlans {
    /// Returns the guests that a host should be asked about.
    pub fn questions_for(&self, host: &HostId) -> &BTreeSet<InstanceId> {
        static NONE: BTreeSet<InstanceId> = BTreeSet::new();
        self.questions.get(host).unwrap_or(&NONE)
    }

    /// Returns whether a segment or a rule has changed since they were made, or a target takes no guests any more.
    pub fn are_outdated(&self, state: &State) -> bool {
        if self.as_of == state.last_entry() {
            return false;
        }
        let is_gone = |id| state.host(id).is_none_or(|target| unavailable(target).is_some());
        state.segments().any(|segment| !self.hold_for(state, segment)) || self.targets.iter().any(is_gone)
    }

    pub(super) fn hold_for(&self, state: &State, segment: &Segment) -> bool {
        let Some(then) = self.segments.get(&segment.id) else { return false };
        // The planner reads nothing else of a segment.
        then.method == segment.method
            && then.evacuation_enabled == segment.evacuation_enabled
            && then.placement == segment.placement
            && then.policy.planning == segment.policy.planning
            && state.rules().eq(&self.rules)
    }

    /// Returns whether the target of a guest's plan could still take it, apart from room.
    pub(super) fn is_target_fit(&self, state: &State, segment: &Segment, guest: &Instance, plan: &Plan) -> bool {
        let Destination::Host { host, .. } = &plan.destination else { return true };
        if self.as_of == state.last_entry() {
            return true;
        }
        let Some(target) = state.host(host) else { return false };
        unavailable(target).is_none() && recovery_obstacle(state, segment, guest, target).is_none()
    }

    /// Returns a guest's plan, unless it has moved since.
    pub(crate) fn of(&self, guest: &Instance) -> Option<&Plan> {
        self.guests.get(&guest.id).filter(|plan| plan.from == guest.owner)
    }
}

/// Plans the loss of each single host.
///
/// It takes up to seconds, so it MUST NOT run where a fence or an entry could wait for it.
pub fn plan_losses(state: &State, unusable_targets: &BTreeSet<HostId>) -> LossPlans {
    let mut plans = plan(state, None, unusable_targets);
    questions::ask_small_segments(state, &mut plans.questions);
    plans
}

/// Plans the loss of these hosts at once.
pub(super) fn plan_loss(state: &State, lost: &BTreeSet<HostId>, unusable_targets: &BTreeSet<HostId>) -> LossPlans {
    plan(state, Some(lost), unusable_targets)
}

fn plan(state: &State, together: Option<&BTreeSet<HostId>>, unusable_targets: &BTreeSet<HostId>) -> LossPlans {
    let mut plans = LossPlans {
        as_of: state.last_entry(),
        segments: state.segments().map(|segment| (segment.id.clone(), segment.clone())).collect(),
        rules: state.rules().cloned().collect(),
        ..LossPlans::default()
    };
    let search = losses::plan(state, together, unusable_targets, &mut |planner, layout, guests| {
        record(state, planner, layout, guests, &mut plans);
    });
    plans.is_cut_short = search == Search::CutShort;
    plans
}

/// Records what a plan means for these guests.
fn record(state: &State, planner: &Planner<'_>, layout: &Layout, mut guests: Vec<usize>, plans: &mut LossPlans) {
    let starts_max = u64::from(state.settings().starts_per_host_max.max(1));
    let mut starts: BTreeMap<&HostId, u64> = BTreeMap::new();
    let mut waits = StartWaits::new(state, planner, layout, &guests);
    guests.sort_by_key(|guest| Reverse(planner.guests[*guest].row.priority));
    for index in guests {
        let guest = planner.guests[index].row;
        questions::ask_planned(planner, layout, index, &mut plans.questions);
        let estimate = match planner.host_of(layout, index) {
            Some(target) => {
                // A target starts only so many guests at a time, those of high priority first.
                let earlier = starts.entry(&target.id).or_default();
                let time = START_TIME.times(1 + *earlier / starts_max)
                    + waits.of(guest.id)
                    + state.lock_time(guest, &target.id);
                *earlier += 1;
                plans.targets.insert(target.id.clone());
                check_storage(state, planner.segment, guest, target)
                    .and(questions::check_answer(guest, target))
                    .map(|()| time)
            }
            None => {
                let lack = loss::explain_unplaced(planner, layout, index);
                Err(Gap::certain(match pinned(guest, &planner.segment.placement) {
                    Some(why) => stays(guest, planner.segment, &why),
                    None => left_over(state, guest, planner.parking(layout, index), &lack),
                }))
            }
        };
        let destination = loss::destination(state, planner, layout, index);
        let plan = Plan { from: guest.owner.clone(), destination, estimate };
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

fn stays(guest: &Instance, segment: &Segment, why: &Obstacle) -> Finding {
    let finding = Finding::new(Code::Pinned, guest, format!("{} stays on {}: {why}", guest.name, guest.owner));
    let Obstacle::LocalState(files) = why else {
        let advice = if *why == Obstacle::DefinitionOutdated {
            "Its agent sends it within seconds. If it does not, read that agent's log."
        } else {
            "A copy arrives within seconds of a guest's first start. If none does, see 'systemctl status \
             quorumfence-state' on its host."
        };
        return finding.advise(advice, []).after(UNKNOWN_GRACE);
    };
    // Both options replace their lists, so the remedies repeat what those have.
    let folders = files.iter().filter_map(shareable_path);
    let mut share = Op::SetSegment.plain().on(segment);
    for path in BTreeSet::from_iter(segment.placement.shared_storage.iter().map(String::as_str).chain(folders)) {
        share = share.with("--shared-storage").value(path);
    }
    let mut kinds: BTreeSet<StateKind> = files.iter().map(|file| file.kind).collect();
    kinds.extend(guest.details.iter().flat_map(|details| &details.may_lose));
    let kinds = Vec::from_iter(kinds.into_iter().map(StateKind::name)).join(",");
    let give_up = Op::SetGuest.with("--may-lose").value(kinds);
    if files.iter().all(|file| shareable_path(file).is_none()) {
        return finding.advise("To recover it without that state, use {}.", [give_up]);
    }
    finding.advise(
        "If all hosts share the path, say so with {}. To recover it without that state, use {}.",
        [share, give_up],
    )
}

/// Returns the path that would declare a file shared. The folder of a device node also holds the host's own disks.
fn shareable_path(file: &GuestFile) -> Option<&str> {
    let path = Path::new(&file.path);
    if file.kind == StateKind::Device || !path.is_absolute() {
        return None;
    }
    let folder = path.parent()?.to_str()?;
    Some(if path.starts_with("/dev") || folder == "/" { &file.path } else { folder })
}

fn left_over(state: &State, guest: &Instance, why: Parking, lack: &str) -> Finding {
    let Instance { name, owner, .. } = guest;
    if why == Parking::NoRoom {
        return Finding::new(Code::NoRoom, guest, format!("{name} would find no room if {owner} died: {lack}"))
            .advise("Add a host or bring one back, or switch protection off for guests of low priority.", []);
    }
    let text = format!("{name} would find no host that can start it if {owner} died: {lack}");
    let finding = Finding::new(Code::NoTarget, guest, text);
    match guest.tracking.refusals.keys().filter(|host| *host != owner).find_map(|host| state.host(host)) {
        Some(refuser) => finding.advise(
            "{} says what each host lacks. Once a host that has refused it is repaired, say so with {}.",
            [Op::ShowGuest.plain(), Op::EndMaintenance.with_reason().on(refuser)],
        ),
        None => {
            finding.advise("Mend that on one of these hosts; {} has all of their answers.", [Op::ShowGuest.plain()])
        }
    }
}

/// Checks that a guest's target is known to have its storage. The planner passes a store that a host cannot check.
fn check_storage(state: &State, segment: &Segment, guest: &Instance, target: &Host) -> Result<(), Gap> {
    let unchecked = |why: &str| {
        Finding::new(Code::StorageUnchecked, guest, format!("{} would start on {}, {why}", guest.name, target.id))
    };
    let outdated =
        |why| unchecked(why).advise("Upgrade all controllers and agents, and run {}.", [Op::Upgrade.plain()]);
    let Some(details) = guest.details.as_ref() else {
        return Err(Gap::unknown(outdated("and the cluster does not know what it needs there")));
    };
    let element = &details.notes.unknown_element;
    if !element.is_empty() {
        let finding = unchecked(&format!("and the cluster cannot check the storage that its <{element}> names"));
        let advice = "Make sure by hand that every host has it, and accept this finding.";
        return Err(Gap::unknown(finding.advise(advice, [])));
    }
    for need in store_needs(guest, &segment.placement, state.host(&guest.owner)) {
        let store = &need.store;
        let Some(report) = target.storage() else {
            return Err(Gap::unknown(outdated("which does not check its storage")));
        };
        let Some(reading) = report.stores.get(store) else {
            let finding = unchecked(&format!("which has not checked the {store} yet")).after(UNKNOWN_GRACE);
            return Err(Gap::unknown(finding.advise("Its agent does so within seconds.", [])));
        };
        let has_trouble = reading.is_identified() && !reading.problem.is_empty();
        if has_trouble && need.is_written && matches!(store, Store::Folder { .. }) {
            let finding = unchecked(&format!("where writes to the {store} may fail: {}", reading.problem));
            return Err(Gap::unknown(finding.advise("Make room there.", [])));
        }
        if !reading.is_identified() {
            let finding = unchecked(&format!("which cannot check the {store}: {}", reading.problem));
            let advice = "Remove the cause. Or make sure by hand that all hosts have the same storage there, and accept this finding.";
            return Err(Gap::unknown(finding.advise(advice, [])));
        }
    }
    Ok(())
}
