//! `quorumfence host device add`

use quorumfence_machine::HostId;
use quorumfence_node_client::operation::enrolment::DeviceEdit;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use quorumfence_proto::pb::host_device_request::Add;

use super::options::DeviceArgs;
use crate::cli::{ChangeArgs, Globals};

/// Arguments of `host device add`.
#[derive(Debug, clap::Args, serde::Serialize)]
#[command(
    after_help = "A controller logs in to the device and reads its power before anything is stored. Levels are tried in \
    order, and all devices of one level must be off: put every power feed of the host into the same level.\n\n\
    Examples:\n  \
    quorumfence host device add host1 --driver redfish --address 192.0.2.111 --user fence --password-file host1.password\n  \
    quorumfence host device add host1 --level 2 --agent fence_apc_snmp --address pdu-a --option plug=3 \
    --secret-file community=pdu.community"
)]
pub struct Args {
    /// The host; it must be enrolled.
    host: HostId,
    /// ipmi, redfish or agent. --agent implies the last.
    #[arg(long, value_name = "DRIVER", required_unless_present = "agent")]
    driver: Option<String>,
    /// The level that it joins, from 1 [default: a new last level; an outlet joins the host's other outlets].
    #[arg(long, value_name = "LEVEL")]
    level: Option<u32>,
    #[command(flatten)]
    device: DeviceArgs,
    #[command(flatten)]
    #[serde(skip)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let driver_name = args.driver.clone().unwrap_or_else(|| "agent".into());
    if driver_name != "agent" && (args.device.names_an_agent() || !args.device.has_address()) {
        return Err(Failure::new(Exit::Usage, format!("--driver {driver_name} needs --address, and takes no --agent")));
    }
    let device = pb::ClearDevice { driver: pb::Driver::Named.into(), driver_name, ..args.device.device()? };
    args.change
        .edit_device(globals, &args.host, DeviceEdit::Add(Add { device: Some(device), level: args.level }), &args)
        .await
}
