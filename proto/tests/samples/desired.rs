//! Samples of desired states, which cluster version 7 adds.

use quorumfence_machine::desired::{AnnouncedStop, DesiredState, GuestOutage, GuestRun, ReconcileStep, StartAttempts};
use quorumfence_machine::incident::{Incident, IncidentCause};
use quorumfence_machine::{
    BootId, Change, ClusterTime, Event, EventRecord, GuestEvent, InstanceId, InstanceState, Intent, Millis,
    OutageCause, Record, StopKind, WallMillis,
};

use super::{host, other_host};

const GUEST: InstanceId = InstanceId([7; 16]);

pub(super) fn changes() -> [Change; 2] {
    use ReconcileStep::{DismissServer, Evict, GiveUp, ListServer, Park, Report, Start};
    let steps = [Start, Evict, Park, GiveUp(other_host()), Report, ListServer("db".into()), DismissServer];
    [Change::Reconcile(steps.map(|step| (GUEST, step)).into()), Change::LastHeard(vec![(7, WallMillis(1))])]
}

fn stopped(intent: Intent) -> DesiredState {
    DesiredState {
        instance: GUEST,
        is_server: false,
        intent,
        since: WallMillis(1),
        seen: InstanceState::Stopped,
        last_run: None,
        announced_stop: None,
        outage: None,
    }
}

fn down(cause: OutageCause) -> DesiredState {
    let attempts = StartAttempts {
        asked: 7,
        last: ClusterTime(8),
        failing_since: Some(ClusterTime(9)),
        is_blocked: true,
        has_host_changed: true,
        targets: [(other_host(), ClusterTime(10))].into(),
    };
    DesiredState {
        is_server: true,
        last_run: Some(GuestRun { host: host(), boot: BootId([2; 16]), libvirt_run: 3, began: WallMillis(4) }),
        announced_stop: Some(AnnouncedStop { kind: StopKind::Host, sent: Millis(5), logged: WallMillis(6) }),
        outage: Some(GuestOutage {
            cause,
            began: WallMillis(11),
            noticed: ClusterTime(12),
            attempts,
            moves_tried: 13,
            moves: 14,
        }),
        ..stopped(Intent::Started)
    }
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    use OutageCause::*;
    let intents = [
        Intent::FoundRunning,
        Intent::Autostart,
        Intent::FoundStopped,
        Intent::StopRequested,
        Intent::ShutDown,
        Intent::Undefined,
    ];
    let causes = [
        Crash,
        Hang,
        HostBoot,
        Autostart,
        Restart,
        Recovery,
        IoError,
        Stall,
        LostStorage,
        LostUplink,
        NotRestarted,
        KeepsCrashing,
        NotRecovered,
        SavedOnLostHost,
        Unexplained,
        MigratedAway,
        LostDefinition,
        Unconfirmed,
        LostInMigration,
    ];
    let mut records =
        Vec::from_iter(intents.map(stopped).into_iter().chain(causes.map(down)).map(Record::DesiredState));

    for cause in [IncidentCause::FailedStart, IncidentCause::LostUplink, IncidentCause::GuestDown] {
        records.push(Record::Incident(Incident::new(7, host(), cause, WallMillis(1))));
    }
    let Some(Record::Event(any)) = older.iter().find(|record| matches!(record, Record::Event(_))) else {
        panic!("an event")
    };
    let event = Event::InstanceChanged { instance: GUEST, host: host(), what: GuestEvent::Down(HostBoot) };
    records.push(Record::Event(EventRecord { event, ..any.clone() }));
    records
}
