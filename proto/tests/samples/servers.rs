//! Samples of what cluster version 5 adds about Nova's servers.

use std::sync::Arc;

use quorumfence_machine::{
    Added, CephPool, Change, ClusterTime, DownServer, Ending, Event, EventRecord, GuestEvent, HostDetails, HostServers,
    LogIndex, Outcome, PoolImages, Record, RestartEnding, ServerList, ServiceStep, Stay, Store, TargetAttempt,
    TargetFailures,
};

use super::{INSTANCE, TOKEN, host};

fn attempt() -> TargetAttempt {
    TargetAttempt { migration: 42, target: host(), has_failed: true, fault: "Unauthorized".into() }
}

pub(super) fn changes() -> Vec<Change> {
    let outcome = Outcome::Observed(Ending::Stranded(Box::new(attempt())));
    vec![
        Change::EvacuationResult {
            token: TOKEN,
            instance: INSTANCE,
            intent: LogIndex(4711),
            outcome,
            is_settled: true,
        },
        Change::HostService { host: host(), step: ServiceStep::Migrate(INSTANCE) },
        Change::HostService { host: host(), step: ServiceStep::Drained },
    ]
}

/// Returns the first older record of each kind that has room for something new, with that added.
pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let kinds: [fn(Record) -> Option<Record>; 5] = [
        with_servers,
        with_target_failures,
        with_restart,
        |record| with_event(record, GuestEvent::EvacuationFailed("Unauthorized".into())),
        |record| with_event(record, GuestEvent::MigrationAsked),
    ];
    kinds.map(|extend| older.iter().cloned().find_map(extend).expect("there is such a record")).into()
}

fn with_servers(record: Record) -> Option<Record> {
    let Record::Host(mut row) = record else { return None };
    let store = Store::Ceph(CephPool { pool: "vms".into(), ..CephPool::default() });
    let pools = vec![PoolImages { store, images: [(INSTANCE, "db_disk".into())].into() }];
    let listed = ServerList { running: [INSTANCE].into(), moving: [INSTANCE].into(), pools, ..ServerList::default() };
    *row.agent.as_mut()?.details =
        Some(Arc::new(HostDetails { servers: Added(Some(listed)), ..HostDetails::default() }));
    let down = DownServer {
        name: "db".into(),
        why: Some(Stay::FailedTooOften),
        fault: "Unauthorized".into(),
        restart: Some(RestartEnding::KeepsCrashing),
    };
    *row.service.servers = HostServers {
        departed: [INSTANCE].into(),
        serves_since: Some(ClusterTime(90_000)),
        ran_before: [INSTANCE].into(),
        down: [(INSTANCE, down)].into(),
        is_drained: true,
        unlike: Added::default(),
    };
    Some(Record::Host(row))
}

fn with_target_failures(record: Record) -> Option<Record> {
    let Record::Evacuation(mut row) = record else { return None };
    let failures = TargetFailures { count: 2, open: Some((LogIndex(4712), attempt())) };
    *row.evacuees.values_mut().next()?.target_failures = failures;
    Some(Record::Evacuation(row))
}

fn with_restart(record: Record) -> Option<Record> {
    let Record::Notification(mut row) = record else { return None };
    *row.restart.as_mut()?.after_host_failure = true;
    Some(Record::Notification(row))
}

fn with_event(record: Record, what: GuestEvent) -> Option<Record> {
    let Record::Event(row) = record else { return None };
    Some(Record::Event(EventRecord { event: Event::InstanceChanged { instance: INSTANCE, host: host(), what }, ..row }))
}
