//! Evacuation scheduler: which Nova calls are due, within the concurrency limit.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{Candidates, Evacuation, Evacuee, has_reserve, may_begin, may_list, tags};
use crate::openstack::evacuation::{NovaState, Stay};
use crate::openstack::rules::Rules;
use crate::state::State;
use crate::time::{ClusterTime, Millis};
use crate::version::Version;
use crate::work::{EvacuateWork, SurveyWork, Work};

/// No machine boots and starts its guests within this time. After a longer wait for a reserved host or for tags, the
/// executor first checks that the host is still dead.
const PLAN_IS_FRESH: Millis = Millis(30_000);

/// Returns what Nova is to be asked now.
pub(crate) fn work(state: &State) -> Vec<Work> {
    let mut work = Vec::new();
    for row in state.evacuations.values() {
        if row.planned_at.is_none() && may_list(state, row) {
            work.push(Work::Survey(survey(state, row)));
        }
    }
    work.extend(tags::work(state));
    for (row, evacuee) in next(state) {
        work.push(Work::Evacuate(evacuation(state, row, evacuee)));
    }
    if state.version() >= Version::FINISHES_EVACUATIONS {
        for (row, evacuee) in all_evacuees(state) {
            if evacuee.stays() == Some(Stay::Unclear) {
                work.push(Work::Watch(evacuation(state, row, evacuee)));
            }
        }
    }
    work
}

fn survey(state: &State, row: &Evacuation) -> SurveyWork {
    SurveyWork {
        token: row.fence,
        host: row.host.clone(),
        takes_down: may_begin(state, row),
        rules: match state.segment_of(&row.host) {
            Some(segment) => segment.rules.clone(),
            None => Rules::default(),
        },
        not_before: row.not_before,
    }
}

fn evacuation(state: &State, row: &Evacuation, evacuee: &Evacuee) -> EvacuateWork {
    let intent = evacuee.intent();
    let may_have_waited = evacuee.is_wanted || has_reserve(state, row);
    let is_late = may_have_waited && state.clock().since(row.not_before) > PLAN_IS_FRESH;
    EvacuateWork {
        token: row.fence,
        instance: evacuee.instance.id,
        host: row.host.clone(),
        last_migration: evacuee.instance.last_migration,
        harmless_to: evacuee.instance.harmless_to,
        takes_disk: evacuee.instance.has_local_disk,
        was_stopped: evacuee.instance.state == NovaState::Stopped,
        restore: evacuee.instance.restore,
        rebuilds_disks: state.segment_of(&row.host).is_some_and(|segment| segment.rules.rebuild_local_disks),
        is_retry: evacuee.not_before != ClusterTime::default() || evacuee.told.is_some() || is_late,
        // What was begun is read back at once.
        not_before: if intent.is_some() { ClusterTime::default() } else { earliest_call(evacuee) },
        intent,
    }
}

fn earliest_call(evacuee: &Evacuee) -> ClusterTime {
    evacuee.not_before.max(evacuee.quiet_from)
}

fn all_evacuees(state: &State) -> impl Iterator<Item = (&Evacuation, &Evacuee)> {
    state.evacuations.values().flat_map(|row| row.evacuees.values().map(move |evacuee| (row, evacuee)))
}

/// Returns the scheduled instances: those in flight, and others up to their segment's limit, one per server group.
///
/// The evacuations of all hosts count against that limit, because they share Nova.
pub(super) fn next(state: &State) -> Vec<(&Evacuation, &Evacuee)> {
    let mut scheduled = Vec::from_iter(all_evacuees(state).filter(|(_, evacuee)| evacuee.intent().is_some()));
    let mut in_flight = scheduled.iter().filter(|(_, evacuee)| !evacuee.hangs(state.clock())).count();
    let mut busy_groups =
        BTreeSet::from_iter(scheduled.iter().filter_map(|(_, evacuee)| evacuee.instance.group.as_ref()));
    for (row, evacuee) in due(state) {
        if in_flight >= state.evacuation_limits(&row.host).at_once() {
            continue;
        }
        // Nova would choose the same host for two members of an anti-affinity group, and then fail both.
        if let Some(group) = &evacuee.instance.group
            && !busy_groups.insert(group)
        {
            continue;
        }
        scheduled.push((row, evacuee));
        in_flight += 1;
    }
    scheduled
}

/// Returns the instances that wait only for their turn, in their order.
fn due(state: &State) -> Vec<(&Evacuation, &Evacuee)> {
    let mut due = Vec::new();
    for row in state.evacuations.values().filter(|row| may_begin(state, row)) {
        let Some(host) = state.host(&row.host) else { continue };
        let candidates = Candidates::of(state, &row.host);
        for evacuee in row.evacuees.values() {
            // A host that is only blocklisted in Ceph may still write a server's other disks.
            if evacuee.needs_target() && !host.may_write_server(evacuee.instance.id) && candidates.is_open(evacuee) {
                due.push((row, evacuee));
            }
        }
    }
    due.sort_by_key(|(_, evacuee)| (earliest_call(evacuee), Reverse(evacuee.instance.priority), evacuee.instance.id));
    due
}
