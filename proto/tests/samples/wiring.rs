//! Samples of what cluster version 5 adds about fencing.

use quorumfence_machine::{Change, Enrolment, Event, HostEvent, HostStep, Level, Trust, Wiring};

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
