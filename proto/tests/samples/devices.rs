//! Samples of what cluster version 4 adds about fencing devices and drills.

use quorumfence_machine::{
    Added, Budget, Change, ClusterTime, Device, DeviceDetails, DeviceStatus, Doubt, Drill, DrillFailure, DrillPhase,
    DrillRecord, Driver, Enrolment, Event, HostEvent, HostStep, Level, LogIndex, Millis, Outcome, Power, Record,
    Refusal, Trust, WallMillis,
};

use super::{BOOT, MACHINE, enrolment, host};

const FAILURES: [DrillFailure; 6] = [
    DrillFailure::Cancelled,
    DrillFailure::Held,
    DrillFailure::PowerOff,
    DrillFailure::StillRuns,
    DrillFailure::PowerOn,
    DrillFailure::NoReturn,
];

/// The outcomes that [`super::outcomes`] lacks, because release 0.1.0 did.
const OUTCOMES: [Outcome<()>; 4] = [
    Outcome::Refused(Refusal::Certificate),
    Outcome::Refused(Refusal::Untrusted),
    Outcome::Refused(Refusal::StillRuns),
    Outcome::Unknown(Doubt::NoEffect),
];

pub(super) fn outlet(trust: Trust) -> Device {
    let drill = DrillRecord { at: WallMillis(1_700_000_000_001), off_took: Millis(2), boot_took: Millis(3) };
    let details = DeviceDetails {
        driver_name: "agent".into(),
        target: "plug=3".into(),
        options: [("agent".into(), "fence_apc_snmp".into()), ("plug".into(), "3".into())].into(),
        sealed_secrets: [("community".into(), vec![0, 1, 255])].into(),
        budget: Budget { login: Some(Millis(4)), answer: Some(Millis(5)), off: Some(Millis(6)) },
        bound: Some(MACHINE),
        status: DeviceStatus { trust, drill: Some(drill), as_of: LogIndex(7), wiring: Added::default() },
    };
    Device {
        driver: Driver::Named,
        address: "pdu-a.example".into(),
        user: String::new(),
        sealed_password: Vec::new(),
        suite: None,
        identity: None,
        details: Added(details),
    }
}

pub(super) fn changes() -> Vec<Change> {
    let devices = [Trust::Trusted, Trust::Unverified, Trust::Distrusted].map(outlet).into();
    let enrolment = Enrolment { levels: vec![Level { devices }], ..enrolment() };
    let steps = [
        HostStep::Drill { level: Some(0), assume_empty: true },
        HostStep::Drill { level: None, assume_empty: false },
        HostStep::DrillAdvance { after: LogIndex(8) },
        HostStep::DeviceRead { device: "pdu-a.example plug=3".into(), power: Power::Off, as_of: LogIndex(9) },
    ];
    let results = OUTCOMES.map(|outcome| HostStep::PowerResult { permit: LogIndex(10), outcome });
    let steps = steps.into_iter().chain(results).map(|step| Change::Host { host: host(), step });
    steps.chain([Change::HostEnrol { host: host(), enrolment }]).collect()
}

pub(super) fn events() -> Vec<Event> {
    let happened = [
        HostEvent::DeviceTrusted { device: "192.0.2.7:623".into() },
        HostEvent::DeviceDistrusted { device: "192.0.2.7:623".into() },
        HostEvent::DrillStarted { level: 1 },
        HostEvent::DrillPassed { level: 1, off_took: Millis(2), boot_took: Millis(3) },
    ];
    let failed = FAILURES.map(|why| HostEvent::DrillFailed { level: 1, why });
    happened.into_iter().chain(failed).map(|what| Event::HostChanged { host: host(), what }).collect()
}

/// Returns the first host of `older` in each phase of a drill.
pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let row = older.iter().find_map(|record| if let Record::Host(row) = record { Some(row) } else { None });
    let drilled = |(phase, failure)| {
        let mut row = row.expect("a host").clone();
        row.life.drill = Some(Drill {
            level: 1,
            last_level: 2,
            phase,
            at: LogIndex(3),
            since: ClusterTime(4),
            boot: BOOT,
            permit: Some(LogIndex(5)),
            quiet_from: Some(ClusterTime(6)),
            not_before: ClusterTime(7),
            failed: 8,
            off_took: Millis(9),
            failure,
        });
        Record::Host(row)
    };
    let phases = [DrillPhase::Ready, DrillPhase::Off, DrillPhase::On, DrillPhase::Booting];
    phases.into_iter().zip([None, None, Some(FAILURES[3]), Some(FAILURES[0])]).map(drilled).collect()
}
