//! Tests of fencing devices as the command line shows them.

use quorumfence_machine::{Outcome, Power, Refusal, SystemUuid};
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

use super::{age, dash, device, required_field};
use crate::client::from_proto;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};
use crate::{Exit, Failure};

/// The test result of one fencing device.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tested {
    pub level: usize,
    pub driver: String,
    pub address: String,
    pub target: String,
    /// Whether the device answered with a power state, and for the right machine.
    pub fenceable: bool,
    /// Whether its level still needs a drill or an operator's word before a fence uses it.
    pub unconfirmed: bool,
    pub answer: String,
    /// The driver's words about a failure.
    pub error: Option<String>,
    pub restore_policy: Option<String>,
    #[schema(value_type = Option<String>)]
    pub identity: Option<SystemUuid>,
    pub suite: Option<u32>,
    pub took_ms: u64,
    /// What the device says about its maker and its firmware.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
}

impl Printed for Tested {
    const KIND: &'static str = "FenceTest";
}

impl Listed for Tested {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("LEVEL", |test| test.level.to_string()),
        Column::new("DRIVER", |test| test.driver.clone()),
        Column::new("ADDRESS", |test| device::name(&test.address, &test.target)),
        Column::new("ANSWER", |test| test.answer.clone()),
        Column::new("MACHINE", |test| dash(test.identity)),
        Column::new("SUITE", |test| dash(test.suite)),
        Column::new("TOOK", |test| age(Some(test.took_ms))),
    ];
    const NONE: &'static str = "No fencing device is enrolled.";
}

impl Tested {
    /// Returns the device's name with its driver's words, if it failed.
    pub fn cause(&self) -> Option<String> {
        Some(format!("{}: {}", device::name(&self.address, &self.target), self.error.as_ref()?))
    }

    /// Converts a controller's reply into one result for each device. Levels count from 1.
    pub fn list(reply: pb::FenceTestReply) -> Result<Vec<Self>, Failure> {
        let mut tests = Vec::new();
        for (level, devices) in reply.levels.into_iter().enumerate() {
            for device in devices.devices {
                tests.push(tested(level + 1, devices.unconfirmed, device)?);
            }
        }
        Ok(tests)
    }
}

fn tested(level: usize, unconfirmed: bool, device: pb::DeviceTest) -> Result<Tested, Failure> {
    let malformed = |error: convert::Error| Failure::of(Exit::Failed, &error);
    let power: Outcome<Power> = from_proto(required_field(device.power)?)?;
    let objection = device.objection.map(|why| convert::number::<pb::Refusal, Refusal>(why, "objection"));
    let objection = objection.transpose().map_err(malformed)?;
    // Release 0.1.0 sends no name.
    let unnamed = if device.driver() == pb::Driver::Laboratory { "laboratory" } else { "ipmi" };
    let identity =
        device.identity.map(|identity| convert::uuid(identity, "identity")).transpose().map_err(malformed)?;
    Ok(Tested {
        level,
        unconfirmed,
        driver: if device.driver_name.is_empty() { unnamed.into() } else { device.driver_name },
        address: device.address,
        target: device.target,
        fenceable: matches!(power, Outcome::Observed(_)) && objection.is_none(),
        answer: device::answer(&power, None)
            + &objection.map(|why| format!("; {}", device::objection(why))).unwrap_or_default(),
        error: device.error,
        restore_policy: device.restore_policy,
        identity: identity.map(SystemUuid),
        suite: device.suite,
        took_ms: device.took_ms,
        model: device.model,
    })
}
