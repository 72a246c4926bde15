//! Aliases, restored states and downtime.

use quorumfence_machine::{
    Added, Alias, Change, Downtime, Label, NovaInstance, Outcome, Record, Restore, Rules, Version,
};

use super::evacuations::instances;
use super::{REQUEST, TOKEN, host, segment_id};

pub(super) fn changes() -> Vec<Change> {
    let alias = Added(Alias { name: Some("KVM-07.example".into()), imported: Some((REQUEST, 12)) });
    let [running, ..] = instances();
    let restored = [Restore::Paused, Restore::Suspended, Restore::Error, Restore::ErrorStopped];
    let restored = restored.map(|restore| NovaInstance { restore: Some(restore), ..running.clone() });
    let rules = Rules { rebuild_local_disks: true, ..Rules::of_masakari(Version::REPLACES_MASAKARI) };
    vec![
        Change::HostPlace {
            host: host(),
            segment: segment_id(),
            label: Label { alias, ..Label::default() },
            is_there: true,
        },
        Change::EvacuationPlan { token: TOKEN, instances: Outcome::Observed(restored.into()), settled: None },
        Change::SegmentRecovery { segment: segment_id(), method: None, rules: Some(rules) },
    ]
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let row = older.iter().find_map(|record| if let Record::Host(row) = record { Some(row) } else { None });
    let with = |downtime| {
        let mut row = row.expect("a host").clone();
        *row.service.downtime = downtime;
        Record::Host(row)
    };
    [Downtime::Failed, Downtime::Repaired].map(with).into()
}
