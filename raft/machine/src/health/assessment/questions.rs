//! Which hosts are asked whether they could start a guest, and what a missing answer means for its forecast.

use std::collections::{BTreeMap, BTreeSet};

use super::Gap;
use crate::health::protection::Code;
use crate::health::{Finding, Operation as Op, UNKNOWN_GRACE};
use crate::id::{HostId, InstanceId, SegmentId};
use crate::policy::planner::{Layout, Planner};
use crate::state::{Host, Instance, State};

/// Up to this many hosts, each host of a segment is asked about each guest, also about the stopped ones.
const SMALL_SEGMENT: usize = 8;

/// The guests that each host is asked about.
pub(super) type Questions = BTreeMap<HostId, BTreeSet<InstanceId>>;

pub(super) fn ask_small_segments(state: &State, questions: &mut Questions) {
    let mut members: BTreeMap<&SegmentId, Vec<&HostId>> = BTreeMap::new();
    for host in state.hosts() {
        if let Some(segment) = host.segment() {
            members.entry(segment).or_default().push(&host.id);
        }
    }
    for hosts in members.values().filter(|hosts| hosts.len() <= SMALL_SEGMENT) {
        let guests = hosts.iter().flat_map(|host| state.instances_of(host));
        let guests = guests.filter(|guest| guest.ha_enabled && guest.record().is_some() && !guest.tracking.undefined);
        let guests = BTreeSet::from_iter(guests.map(|guest| guest.id));
        for &host in hosts {
            questions.entry(host.clone()).or_default().extend(&guests);
        }
    }
}

/// Asks the host on which a plan has put a guest, and a few spares.
pub(super) fn ask_planned(planner: &Planner<'_>, layout: &Layout, index: usize, questions: &mut Questions) {
    let guest = planner.guests[index].row;
    if guest.record().is_none() {
        return;
    }
    let Some(target) = layout.place_of(index) else { return };
    for host in planner.spares(layout, index).into_iter().chain([target]) {
        questions.entry(planner.hosts[host].row.id.clone()).or_default().insert(guest.id);
    }
}

/// Checks that a guest's target has said yes. The planner also takes a host that has not answered.
pub(super) fn check_answer(guest: &Instance, target: &Host) -> Result<(), Gap> {
    let Some(why) = target.why_start_is_unknown(guest) else { return Ok(()) };
    let text = format!("{} would start on {}, which {why}", guest.name, target.id);
    let advice = "{} has each host's answer. Remove the cause, or check that by hand and accept this finding.";
    let finding = Finding::new(Code::StartUnchecked, guest, text).advise(advice, [Op::ShowGuest.plain()]);
    Err(Gap::unknown(finding.after(UNKNOWN_GRACE)))
}
