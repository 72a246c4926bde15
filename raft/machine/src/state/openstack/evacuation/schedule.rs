//! Evacuation scheduler: which Nova calls are due, within the concurrency limit.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Candidates, Evacuation, Evacuee, has_reserve, may_begin, may_list, tags};
use crate::{ClusterTime, EvacuateWork, Millis, NovaState, State, SurveyWork, Token, Work};

/// Evacuations in flight at once, over all hosts. Nova carries them out one after the other on each target, so more
/// only wait there.
const IN_FLIGHT_MAX: usize = 8;

/// No machine boots and starts its guests within this time. After a longer wait for a reserved host or for tags, the
/// executor first checks that the host is still dead.
const PLAN_IS_FRESH: Millis = Millis(30_000);

/// Returns what Nova is to be asked now.
pub(crate) fn work(state: &State) -> Vec<Work> {
    let surveys = state.evacuations.values().filter(|row| row.planned_at.is_none() && may_list(state, row));
    let surveys = surveys.map(|row| {
        let takes_down = may_begin(state, row);
        let rules = state.segment_of(&row.host).map(|segment| segment.rules.clone()).unwrap_or_default();
        Work::Survey(SurveyWork {
            token: row.fence,
            host: row.host.clone(),
            takes_down,
            rules,
            not_before: row.not_before,
        })
    });
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    let evacuations = next(state).map(|(row, evacuee)| {
        let intent = evacuee.intent();
        let is_late = (evacuee.is_wanted || has_reserve(state, row)) && clock.since(row.not_before) > PLAN_IS_FRESH;
        let not_before = evacuee.not_before.max(evacuee.quiet_from);
        Work::Evacuate(EvacuateWork {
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
            not_before: if intent.is_some() { ClusterTime::default() } else { not_before },
            intent,
        })
    });
    surveys.chain(tags::work(state)).chain(evacuations).collect()
}

/// Returns the scheduled instances: those in flight, and others up to the limit, one per server group.
pub(super) fn next(state: &State) -> impl Iterator<Item = (&Evacuation, &Evacuee)> {
    let all = || state.evacuations.values().flat_map(|row| row.evacuees.values().map(move |evacuee| (row, evacuee)));
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    let begun: Vec<(&Evacuation, &Evacuee)> = all().filter(|(_, evacuee)| evacuee.intent().is_some()).collect();
    let in_flight = begun.iter().filter(|(_, evacuee)| !evacuee.hangs(clock)).count();
    let mut groups: BTreeSet<&str> = begun.iter().filter_map(|(_, row)| row.instance.group.as_deref()).collect();
    let open = state.evacuations.values().filter(|row| may_begin(state, row));
    let open: BTreeMap<Token, Candidates<'_>> = open.map(|row| (row.fence, Candidates::of(state, &row.host))).collect();
    let has_target = |row: &Evacuation, evacuee: &Evacuee| {
        let may_write = state.host(&row.host).is_some_and(|host| host.may_write_server(evacuee.instance.id));
        !may_write && open.get(&row.fence).is_some_and(|candidates| candidates.is_open(evacuee))
    };
    let mut due: Vec<(&Evacuation, &Evacuee)> =
        all().filter(|(row, evacuee)| evacuee.needs_target() && has_target(row, evacuee)).collect();
    due.sort_by_key(|(_, evacuee)| {
        let instance = &evacuee.instance;
        (evacuee.not_before.max(evacuee.quiet_from), Reverse(instance.priority), instance.id)
    });
    due.retain(|(_, evacuee)| evacuee.instance.group.as_deref().is_none_or(|group| groups.insert(group)));
    due.truncate(IN_FLIGHT_MAX.saturating_sub(in_flight));
    begun.into_iter().chain(due)
}
