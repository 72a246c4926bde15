//! `quorumfence fence cancel`

use quorumfence_machine::{HostId, HostStep};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;

use super::super::host::order::Order;
use super::super::host::{record, shown};
use crate::cli::Globals;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `fence cancel`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "No new attempt starts. The fence is withdrawn once no earlier power-off order can still arrive; if an attempt \
                        succeeds meanwhile, the host is fenced as usual. A host that stays silent stays lost, and its instances are not \
                        recovered until 'quorumfence host fence' or 'quorumfence host confirm-dead'.\n\n\
                        Example:\n  quorumfence fence cancel host2 --reason \"only its switch is down\""
)]
pub struct Args {
    /// The host; it must be lost, being fenced or in a drill.
    host: HostId,
    /// The reason, recorded with your name in the audit trail.
    #[arg(long, default_value = "no reason given", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { host, reason, request_id, dry_run } = args;
    let mut client = globals.client()?;
    let order = Order { host: &host, step: HostStep::Cancel { reason } };
    if dry_run.is_wanted {
        return order.print_dry_run(&mut client, globals).await;
    }
    let is_drill = record(&shown(&mut client, &host).await?)?.life.drill.is_some();
    let at = order.send(&mut client, &request_id, "").await?.at;
    let message = if is_drill {
        format!(
            "drill of host {host} cancelled; if a power-off was sent, the power returns once none can arrive any more"
        )
    } else {
        format!("fence of host {host} cancelled: no new attempt starts, but one that has begun may still power it off")
    };
    print_change(globals.output, at, message)
}
