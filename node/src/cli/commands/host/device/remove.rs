//! `quorumfence host device remove`

use quorumfence_machine::HostId;
use quorumfence_node_client::view::device::risk_of_leaving;
use quorumfence_node_client::{Failure, output};
use quorumfence_node_server::service::enrolment::devices::select;
use quorumfence_proto::pb::host_device_request::Change;

use super::{ChangeArgs, enrolment};
use crate::cli::Globals;
use crate::cli::confirm::confirm_by_name;

/// Arguments of `host device remove`.
#[derive(Debug, clap::Args, serde::Serialize)]
#[command(
    after_help = "Asks for confirmation if the device is the host's last, or leaves others behind in its level. Later \
    devices and levels move up, so their numbers change.\n\n\
    Example:\n  quorumfence host device remove host1 2.1"
)]
pub struct Args {
    /// The host.
    host: HostId,
    /// The device: LEVEL.NUMBER as 'host device list' shows it, or its address.
    device: String,
    #[command(flatten)]
    #[serde(skip)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    confirm_leaving(globals, &args.change, &args.host, &args.device, None).await?;
    args.change.send(globals, &args.host, Change::Remove(args.device.clone()), &args).await
}

/// Asks before a device leaves its level, for level `to` or for good, if that weakens the host's fencing.
pub(super) async fn confirm_leaving(
    globals: &Globals,
    change: &ChangeArgs,
    host: &HostId,
    wanted: &str,
    to: Option<u32>,
) -> Result<(), Failure> {
    // The controller reports a host or a device that does not exist.
    let Some(enrolment) = enrolment(&mut globals.client()?, host).await? else { return Ok(()) };
    let device = select(host, &enrolment, wanted).ok();
    let Some(meaning) = device.and_then(|device| risk_of_leaving(host, &enrolment, device, to)) else { return Ok(()) };
    if change.dry_run.is_wanted {
        return output::remark(globals.output, &format!("{meaning}\n"));
    }
    confirm_by_name(globals, host.as_str(), &meaning)
}
