//! Samples of what cluster version 5 adds about fencing.

use quorumfence_machine::{
    Change, ClusterTime, Enrolment, Event, FenceDevices, HostEvent, HostStep, Level, PasswordRetry, PowerPhase, Record,
    Trust, Wiring,
};

use super::devices::outlet;
use super::{enrolment, host};

pub(super) fn changes() -> Vec<Change> {
    let levels = [Wiring::Unconfirmed, Wiring::Vouched, Wiring::Drilled].map(|wiring| {
        let mut device = outlet(Trust::Trusted);
        *device.details.status.wiring = wiring;
        Level { devices: vec![device] }
    });
    let step = HostStep::Vouch { devices: levels[0].names(), reason: "cables traced".into() };
    let enrolment = Enrolment { levels: levels.into(), ..enrolment() };
    vec![Change::Host { host: host(), step }, Change::HostEnrol { host: host(), enrolment }]
}

pub(super) fn events() -> Vec<Event> {
    let vouched = HostEvent::Vouched { devices: "pdu-a.example plug=3".into(), reason: "cables traced".into() };
    [vouched, HostEvent::DrillSilenced { other: host() }].map(|what| Event::HostChanged { host: host(), what }).into()
}

/// Returns a fence of `older` with all that it can learn, and a host in each phase of a power-on.
pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let mut fence = older.iter().find(|record| matches!(record, Record::Fence(_))).expect("a fence").clone();
    if let Record::Fence(row) = &mut fence {
        let retries = [(1, PasswordRetry { refusals: 2, not_before: ClusterTime(3) })].into();
        *row.devices = FenceDevices {
            switched: ["a".into()].into(),
            proved: ["b".into()].into(),
            retries,
            ..FenceDevices::default()
        };
    }
    let host = older.iter().find(|record| matches!(record, Record::Host(row) if row.life.power.is_some()));
    let hosts = [PowerPhase::Outlets, PowerPhase::Bmc].map(|phase| {
        let mut host = host.expect("a host with a power job").clone();
        if let Record::Host(row) = &mut host
            && let Some(job) = &mut row.life.power
        {
            *job.phase = phase;
        }
        host
    });
    [fence].into_iter().chain(hosts).collect()
}
