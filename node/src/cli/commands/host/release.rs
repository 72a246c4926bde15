//! `quorumfence host release`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::host::HostOperation;

use super::super::super::Globals;
use super::super::super::confirm::ReasonArgs;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `host release`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host. Refused while it is lost or its instances are being recovered.
    host: HostId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.request_id.context(globals, &args.dry_run, args.why.as_str())?;
    HostOperation::Release.run(&mut context, &args.host).await?.print(globals.output)
}
