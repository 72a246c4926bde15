//! `quorumfence host device remove`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::enrolment::DeviceEdit;

use crate::cli::{ChangeArgs, Globals};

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
    args.change.edit_device(globals, &args.host, DeviceEdit::Remove(args.device.clone()), &args).await
}
