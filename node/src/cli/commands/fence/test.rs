//! `quorumfence fence test`

use quorumfence_machine::{Driver, HostId, Outcome, Power, SystemUuid};
use quorumfence_node_client::client::from_proto;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::output::columns::{Column, Listed, listing};
use quorumfence_node_client::view::host::driver;
use quorumfence_node_client::view::{age, dash, required_field};
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_proto::{convert, pb};
use serde::Serialize;

use super::super::super::Globals;

/// Arguments of `fence test`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host.
    host: HostId,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Tested {
    level: usize,
    driver: &'static str,
    address: String,
    /// Whether the device answered with a power state, and for the right machine.
    fenceable: bool,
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

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let request = pb::HostRequest { host: args.host.to_string(), local: false };
    let reply = client.read(request, |mut client, request| async move { client.fence_test(request).await }).await?;
    let mut tests = Vec::new();
    for (level, devices) in reply.levels.into_iter().enumerate() {
        for device in devices.devices {
            tests.push(tested(level + 1, device)?);
        }
    }
    output::print(globals.output, &tests, |tests| listing(globals.output, tests))?;
    let is_whole = |level: usize| tests.iter().filter(|test| test.level == level).all(|test| test.fenceable);
    if tests.iter().any(|test| is_whole(test.level)) {
        return Ok(());
    }
    let message = match tests.len() {
        0 => format!("host {} has no fencing level, so only a new boot or a person can prove it dead", args.host),
        _ => format!(
            "no fencing level of host {} has all its devices answering, so it cannot be fenced now; see the answers above",
            args.host
        ),
    };
    Err(Failure::new(Exit::Held, message))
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
