//! `quorumfence host confirm-dead`

use std::time::Duration;

use quorumfence_machine::{BootId, Change, HostId};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::{convert, pb};

use super::super::super::Globals;
use super::super::super::confirm::{confirm_by_name, require_terminal_or_yes};
use super::wait_until;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `host confirm-dead`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "This does not power the host off: your confirmation replaces the proof. If the BMC works, use 'quorumfence host fence' instead. \
                        If the host turns out to be running, the cluster alerts and tries to power it off.\n\n\
                        Example:\n  quorumfence host confirm-dead host2 --reason \"both power cords pulled\""
)]
pub struct Args {
    /// The host. Make sure that it is off. It need only have been silent for a few seconds.
    host: HostId,
    /// How you know that it is off; recorded with your name in the audit trail.
    #[arg(long)]
    reason: String,
    /// Wait until the host counts as fenced, at most for --timeout.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

/// A confirmation is about the host's current boot, so reading that boot must not take long.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the host's last reported boot. The confirmation is refused if the host boots again before it arrives.
async fn current_boot(client: &mut Client, host: &HostId) -> Result<Option<Vec<u8>>, Failure> {
    let limit = client.limit();
    client.set_limit(limit.min(READ_TIMEOUT));
    let request = pb::HostRequest { host: host.to_string(), local: false };
    let reply = client.read(request, |mut client, request| async move { client.host_show(request).await }).await;
    client.set_limit(limit);
    let agent = reply?.host.and_then(|report| report.host).and_then(|host| host.agent);
    Ok(agent.map(|agent| agent.boot))
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let meaning = format!(
        "Its instances will start on other hosts. If host {} still runs, they run twice and their disks are destroyed.",
        args.host
    );
    if !args.dry_run.is_wanted {
        require_terminal_or_yes(globals, &meaning)?;
    }
    let mut client = globals.client()?;
    let boot = current_boot(&mut client, &args.host).await?;
    if args.dry_run.is_wanted {
        let malformed = |error: convert::Error| Failure::of(Exit::Failed, &error);
        let boot = boot.map(|boot| convert::uuid(boot, "boot")).transpose().map_err(malformed)?.map(BootId);
        let change = Change::HostConfirmDead { host: args.host, reason: args.reason, boot };
        return print_dry_run(&mut client, globals, change).await;
    }
    confirm_by_name(globals, args.host.as_str(), &meaning)?;
    // The request id omits the boot, so that a repeated command cannot confirm a later boot.
    let change = Change::HostConfirmDead { host: args.host.clone(), reason: args.reason.clone(), boot: None };
    let mutation = Some(args.request_id.mutation(&mut client, &change, &args.reason).await?);
    let request = pb::HostConfirmDeadRequest { mutation, host: args.host.to_string(), boot };
    let reply =
        client.change(request, |mut client, request| async move { client.host_confirm_dead(request).await }).await?;
    if args.wait {
        wait_until(&mut client, &args.host, "fenced").await?;
    }
    print_change(globals.output, reply.at, format!("host {} is confirmed dead; its instances are recovered", args.host))
}
