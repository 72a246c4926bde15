//! `quorumfence host device set`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::enrolment::DeviceEdit;
use quorumfence_proto::pb::host_device_request::Set;

use super::options::DeviceArgs;
use crate::cli::{ChangeArgs, Globals};

/// Arguments of `host device set`.
#[derive(Debug, clap::Args, serde::Serialize)]
#[command(
    after_help = "What you leave out stays. A controller logs in with the result before anything is stored. A new address \
    needs the password and the secrets again.\n\n\
    Examples:\n  quorumfence host device set host1 1.1 --login-timeout 11s\n  \
    quorumfence host device set host1 192.0.2.111 --unset fingerprint"
)]
pub struct Args {
    /// The host.
    host: HostId,
    /// The device: LEVEL.NUMBER as 'host device list' shows it, or its address.
    device: String,
    /// Move it to this level, from 1.
    #[arg(long, value_name = "LEVEL")]
    level: Option<u32>,
    /// Remove this option or secret, or give this timeout (such as off-timeout) its default back.
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Trust a distrusted device again. It must read On while the host sends heartbeats.
    #[arg(long)]
    trust: bool,
    #[command(flatten)]
    patch: DeviceArgs,
    #[command(flatten)]
    #[serde(skip)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { host, device, level, unset, trust, patch, change } = &args;
    let set = Set {
        device: device.clone(),
        patch: Some(patch.device()?),
        unset: unset.clone(),
        level: *level,
        trust: *trust,
    };
    change.edit_device(globals, host, DeviceEdit::Set(set), &args).await
}
