//! Power readings as the command line shows them.

use quorumfence_machine::{HostId, Outcome, Power};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::{dash, device, required_field};
use crate::Failure;
use crate::client::from_proto;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// One device's power reading.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = PowerReading)]
pub struct Reading {
    #[schema(value_type = String)]
    pub host: HostId,
    pub level: usize,
    pub address: String,
    pub target: String,
    /// `on`, `off` or `unknown`.
    pub power: String,
    /// Why it is unknown.
    pub cause: Option<String>,
}

impl Printed for Reading {
    const KIND: &'static str = "PowerStatus";
}

impl Listed for Reading {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("HOST", |reading| reading.host.to_string()),
        Column::new("LEVEL", |reading| reading.level.to_string()),
        Column::new("ADDRESS", |reading| device::name(&reading.address, &reading.target)),
        Column::new("POWER", |reading| reading.power.clone()),
        Column::new("CAUSE", |reading| dash(reading.cause.as_ref())),
    ];
    const NONE: &'static str = "No fencing device is enrolled.";
}

/// Converts the result of a fence test.
pub fn readings(host: &HostId, reply: pb::FenceTestReply) -> Result<Vec<Reading>, Failure> {
    let mut readings = Vec::new();
    for (level, tested) in (1..).zip(reply.levels) {
        for device in tested.devices {
            let (power, cause) = match from_proto::<_, Outcome<Power>>(required_field(device.power)?)? {
                Outcome::Observed(power) => (power.to_string(), None),
                Outcome::Refused(why) => ("unknown".into(), Some(why.to_string())),
                Outcome::Unknown(why) => ("unknown".into(), Some(why.to_string())),
            };
            readings.push(Reading {
                host: host.clone(),
                level,
                address: device.address,
                target: device.target,
                power,
                cause,
            });
        }
    }
    Ok(readings)
}
