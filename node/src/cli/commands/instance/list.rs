//! `quorumfence instance list`

use quorumfence_machine::Instance;
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::view::instance::InstanceView;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;

/// Arguments of `instance list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| each(client, args.local, InstanceView::of).await;
    args.display.print(globals, fetch).await
}

/// Returns every instance, with its definition.
pub(in super::super) async fn listed(client: &mut Client, local: bool) -> Result<Vec<Instance>, Failure> {
    each(client, local, from_proto).await
}

async fn each<T>(
    client: &mut Client,
    local: bool,
    read: fn(pb::Instance) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    let request = pb::ReadRequest { local };
    let mut rows =
        client.read(request, |mut client, request| async move { client.instance_list(request).await }).await?;
    let mut instances = Vec::new();
    while let Some(row) = rows.message().await? {
        instances.push(read(row)?);
    }
    Ok(instances)
}
