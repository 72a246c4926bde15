//! Instances of Nova whose tags could not be read.

use quorumfence_machine::{
    Change, ClusterTime, Evacuation, Evacuee, Event, ForceDownIntent, LogIndex, NovaInstance, Outcome, Platform,
    Record, Stay,
};

use super::evacuations::instances;
use super::{INSTANCE, TOKEN, host, outcomes};

fn unread() -> NovaInstance {
    let [running, ..] = instances();
    NovaInstance { tags_unread: true, ..running }
}

pub(super) fn changes() -> Vec<Change> {
    let plan = Change::EvacuationPlan { token: TOKEN, instances: Outcome::Observed(vec![unread()]), settled: None };
    let said = outcomes(true).into_iter().chain([Outcome::Observed(false)]);
    said.map(|takes_part| Change::EvacuationTags { token: TOKEN, instance: INSTANCE, takes_part })
        .chain([plan])
        .collect()
}

pub(super) fn events() -> Vec<Event> {
    vec![Event::InstanceStays { instance: INSTANCE, host: host(), token: TOKEN, why: Stay::TagsUnread }]
}

pub(super) fn records() -> Vec<Record> {
    vec![Record::Evacuation(Evacuation {
        fence: TOKEN,
        host: host(),
        planned_at: Some(LogIndex(4725)),
        failures: 0,
        trouble: None,
        not_before: ClusterTime(0),
        quiet_from: ClusterTime(0),
        teller: ForceDownIntent::default(),
        evacuees: [(INSTANCE, Evacuee { is_wanted: true, ..Evacuee::of(&unread(), Platform::Nova) })].into(),
    })]
}
