//! Tests of fencing devices as the command line shows them.

use quorumfence_machine::{Driver, Outcome, Power, SystemUuid};
use quorumfence_proto::{convert, pb};
use serde::Serialize;

use super::host::driver;
use super::{age, dash, required_field};
use crate::client::from_proto;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};
use crate::{Exit, Failure};

/// The test result of one fencing device.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Tested {
    pub level: usize,
    driver: &'static str,
    address: String,
    /// Whether the device answered with a power state, and for the right machine.
    pub fenceable: bool,
    answer: String,
    identity: Option<SystemUuid>,
    suite: Option<u32>,
    took_ms: u64,
}

impl Printed for Tested {
    const KIND: &'static str = "FenceTest";
}

impl Listed for Tested {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("LEVEL", |test| test.level.to_string()),
        Column::new("DRIVER", |test| test.driver.to_string()),
        Column::new("ADDRESS", |test| test.address.clone()),
        Column::new("ANSWER", |test| test.answer.clone()),
        Column::new("MACHINE", |test| dash(test.identity)),
        Column::new("SUITE", |test| dash(test.suite)),
        Column::new("TOOK", |test| age(Some(test.took_ms))),
    ];
    const NONE: &'static str = "No fencing device is enrolled.";
}

impl Tested {
    /// Converts a controller's reply into one result for each device. Levels count from 1.
    pub fn list(reply: pb::FenceTestReply) -> Result<Vec<Self>, Failure> {
        let mut tests = Vec::new();
        for (level, devices) in reply.levels.into_iter().enumerate() {
            for device in devices.devices {
                tests.push(tested(level + 1, device)?);
            }
        }
        Ok(tests)
    }
}

fn tested(level: usize, device: pb::DeviceTest) -> Result<Tested, Failure> {
    let malformed = |error: convert::Error| Failure::of(Exit::Failed, &error);
    let power: Outcome<Power> = from_proto(required_field(device.power)?)?;
    let kind: Driver = convert::number::<pb::Driver, _>(device.driver, "driver").map_err(malformed)?;
    let identity =
        device.identity.map(|identity| convert::uuid(identity, "identity")).transpose().map_err(malformed)?;
    Ok(Tested {
        level,
        driver: driver(kind),
        address: device.address,
        fenceable: matches!(power, Outcome::Observed(_)),
        answer: match power {
            Outcome::Observed(power) => format!("power is {power}"),
            Outcome::Refused(refusal) => format!("refused: {refusal}"),
            Outcome::Unknown(doubt) => format!("unknown: {doubt}"),
        },
        identity: identity.map(SystemUuid),
        suite: device.suite,
        took_ms: device.took_ms,
    })
}
