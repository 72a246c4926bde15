//! `quorumfence host device list`

use quorumfence_machine::{Host, HostId};
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::view::device::DeviceView;
use quorumfence_node_client::view::required_field;
use quorumfence_proto::pb;

use super::super::super::status;
use super::super::shown;
use crate::cli::Globals;
use crate::cli::listing::TableArgs;

/// Arguments of `host device list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host [default: all hosts].
    host: Option<HostId>,
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let cluster = status::cluster(client).await?;
        let reports = match &args.host {
            Some(host) => vec![required_field(shown(client, host).await?.host)?],
            None => {
                let request = pb::ReadRequest { local: false };
                client.read(request, |mut client, request| async move { client.host_list(request).await }).await?.hosts
            }
        };
        let mut devices = Vec::new();
        for report in reports {
            let host: Host = from_proto(required_field(report.host)?)?;
            devices.extend(DeviceView::all(&host, report.readiness.as_ref(), &cluster)?);
        }
        Ok(devices)
    };
    args.display.print(globals, fetch).await
}
