//! `quorumfence host remove`

use quorumfence_machine::{HostId, HostStep};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;

use super::order::Order;
use crate::cli::Globals;
use crate::cli::confirm::{ReasonArgs, confirm_by_name};
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `host remove`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Nothing on the host is switched off or deleted. To come back, its agent must join again.\n\n\
                        Example:\n  quorumfence host remove host2 --reason decommissioned")]
pub struct Args {
    /// The host. One that is lost or may run protected guests is refused; 'quorumfence host drain' moves them.
    host: HostId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { host, why, request_id, dry_run } = args;
    let mut client = globals.client()?;
    let order = Order { host: &host, step: HostStep::Remove };
    if dry_run.is_wanted {
        return order.print_dry_run(&mut client, globals).await;
    }
    if !globals.yes {
        // A mistyped name is refused before the operator has to type it again.
        super::shown(&mut client, &host).await?;
    }
    let meaning = format!(
        "The cluster forgets host {host}, its fencing devices and the guests left on it, and revokes its agent's certificates."
    );
    confirm_by_name(globals, host.as_str(), &meaning)?;
    let at = order.send(&mut client, &request_id, why.as_str()).await?.at;
    print_change(globals.output, at, format!("host {host} removed; stop and disable its agent"))
}
