//! `quorumfence host set`

use quorumfence_machine::{HostId, HostStep};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;

use super::edit::{self, EditArgs};
use super::order::Order;
use crate::cli::Globals;
use crate::cli::dry_run::{DryRun, dry_run_report};
use crate::cli::request_id::RequestIdArgs;

const CHANGES: [&str; 9] =
    ["segment", "ping", "health", "remove_ping", "remove_health", "no_ping", "no_health", "no_bmc", "end_quarantine"];

/// Arguments of `host set`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true).args(CHANGES))]
#[command(override_usage = "quorumfence host set <HOST> <OPTIONS>")]
#[command(
    after_help = "--ping and --health add to the host's probes. To change fencing devices, use 'quorumfence host device'.\n\n\
                        Examples:\n  quorumfence host set host1 --ping 198.51.100.11\n  \
                        quorumfence host set host1 --remove-ping 192.0.2.11 --ping 192.0.2.21"
)]
pub struct Args {
    /// The host.
    host: HostId,
    #[command(flatten)]
    edit: EditArgs,
    /// End the quarantine of a host that was lost too often, so that it is an ordinary target again.
    #[arg(long, conflicts_with = "edit")]
    end_quarantine: bool,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { host, edit, end_quarantine, request_id, dry_run } = args;
    let mut client = globals.client()?;
    if end_quarantine {
        let order = Order { host: &host, step: HostStep::EndQuarantine };
        if dry_run.is_wanted {
            return order.print_dry_run(&mut client, globals).await;
        }
        let at = order.send(&mut client, &request_id, "").await?.at;
        return print_change(globals.output, at, format!("host {host} is not quarantined"));
    }
    let mut request = pb::HostEnrolRequest { add_probes: true, ..edit.request(&host) };
    if dry_run.is_wanted {
        return dry_run_report(&mut client, Wish::HostEnrol(request)).await?.print(globals.output);
    }
    request.mutation = Some(request_id.mutation_of(&mut client, &format!("host set {host}"), &edit).await?);
    let edited = edit::send(&mut client, globals, &host, request).await?;
    let message = if edited.differences.is_empty() {
        format!("host {host} is set as asked")
    } else {
        format!("host {host}: {}", edited.differences.join("; "))
    };
    print_change(globals.output, edited.at, message)
}
