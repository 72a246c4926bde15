//! Samples of the failures that agents' monitors report, and of their remedies.

use std::sync::Arc;

use quorumfence_machine::{
    ClusterTime, ControllerId, Crashes, Event, Failure, FaultKind, Finding, GuestAction, GuestDetails, GuestEvent,
    GuestFault, HostDetails, HostEvent, LogIndex, Millis, MonitorEvent, MonitorReport, MonitorState, Record, TagChange,
    Token, Uncertainty, UnitFault, UnitRestarts, Verdict,
};

use super::{INSTANCE, host};

fn failures() -> Vec<Failure> {
    vec![Failure::Guest(INSTANCE, FaultKind::Hung), Failure::Unit("a.service".into()), Failure::Directory("/s".into())]
}

pub(super) fn events() -> Vec<Event> {
    let tag = GuestAction::Tag(TagChange { max_restarts: Some(0), heartbeat: Some(true), ..TagChange::default() });
    let requested = [GuestAction::AfterCrash(Millis(10_000)), GuestAction::Reset, GuestAction::Evict, tag]
        .map(GuestEvent::Requested);
    let faults = [FaultKind::Crashed, FaultKind::Hung, FaultKind::IoError].map(GuestEvent::Fault);
    let of_guests =
        requested.into_iter().chain(faults).chain([GuestEvent::KeepsCrashing(3), GuestEvent::ProvenStopped]);
    let of_hosts = failures().into_iter().map(|what| MonitorEvent::Failed { what, reason: "why".into() });
    let of_hosts = of_hosts.chain([
        MonitorEvent::UnitRestarted("a.service".into()),
        MonitorEvent::Degraded,
        MonitorEvent::Recovered,
    ]);
    let of_guests = of_guests.map(|what| Event::InstanceChanged { instance: INSTANCE, host: host(), what });
    let vote = |why| Event::VoteCast { controller: ControllerId(1), host: host(), verdict: Verdict::CannotTell(why) };
    let settled = |finding| Event::NotificationSettled { notification: LogIndex(4), host: host(), finding };
    let others = [
        vote(Uncertainty::Writing),
        vote(Uncertainty::Dumping),
        settled(Finding::Resolved),
        settled(Finding::Degraded),
    ];
    of_guests
        .chain(others)
        .chain(of_hosts.map(|what| Event::HostChanged { host: host(), what: HostEvent::Monitor(what) }))
        .collect()
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let row = older.iter().find_map(|record| if let Record::Instance(row) = record { Some(row) } else { None });
    let mut row = row.expect("an instance").clone();
    let stopped = Some(Token(LogIndex(9)));
    row.tracking.crashes = Crashes { restarts: 3, since: ClusterTime(7), was_evicted: true, stopped, is_parked: true };
    *row.details = Some(Arc::new(GuestDetails { max_restarts: Some(0), heartbeat: true, ..GuestDetails::default() }));

    let mut hosts = older.iter().filter_map(|record| if let Record::Host(host) = record { Some(host) } else { None });
    let mut host = hosts.find(|host| host.agent.is_some()).expect("a host with an agent").clone();
    let restarts = UnitRestarts { count: 2, first: ClusterTime(3), last: ClusterTime(4), failure: 5 };
    host.life.monitors = MonitorState {
        units: [("a.service".into(), restarts)].into(),
        unnotified: failures().into_iter().map(|failure| (ClusterTime(6), failure)).collect(),
        changed: ClusterTime(7),
        degraded: true,
        disabled: true,
    };
    let monitors = MonitorReport {
        guests: [(INSTANCE, GuestFault { kind: FaultKind::IoError, since: Some(Millis(8)) })].into(),
        units: [("a.service".into(), UnitFault { failure: 5, reason: "why".into() })].into(),
        directories: [("/s".into(), "lost".into()), ("/t".into(), String::new())].into(),
        errors: vec!["wrong".into()],
    };
    let bmc_address = quorumfence_machine::Added(Some([192, 0, 2, 111].into()));
    *host.agent.as_mut().expect("it was chosen so").details =
        Some(Arc::new(HostDetails { monitors, bmc_address, ..HostDetails::default() }));
    vec![Record::Instance(row), Record::Host(host)]
}
