//! `quorumfence instance move`

use quorumfence_machine::{HostId, Millis};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::drain::plan::Status;
use quorumfence_node_client::operation::migration::{DEFAULT_URI, LiveOptions, Move};
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::view::desired::GuestView;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure, duration};

use super::Guest;
use super::request::Request;
use crate::cli::Globals;

/// Arguments of `instance move`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    request: Request,
    /// The target. The default is the host with the most free memory that can run the guest and keeps its rules.
    #[arg(long, value_name = "HOST")]
    to: Option<HostId>,
    #[command(flatten)]
    live: LiveArgs,
}

/// Arguments of every command that migrates running guests.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct LiveArgs {
    /// How the host's libvirt daemon reaches a target's: qemu+ssh, qemu+tls or qemu+tcp, with {host} for the target's
    /// name.
    #[arg(long, value_name = "TEMPLATE", default_value = DEFAULT_URI)]
    uri: String,
    /// Abort a migration that takes longer; its guest stays where it is.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration::millis)]
    migration_timeout: Millis,
    /// Encrypt memory and disks on their way, as 'virsh migrate --tls' does.
    #[arg(long)]
    tls: bool,
    /// Migrate even if libvirt does not recognise the shared storage as coherent, as 'virsh migrate --unsafe' does.
    #[arg(long = "unsafe")]
    allow_unsafe: bool,
}

impl From<LiveArgs> for LiveOptions {
    fn from(LiveArgs { uri, migration_timeout, tls, allow_unsafe }: LiveArgs) -> Self {
        Self { uri, timeout: migration_timeout, tls, allow_unsafe }
    }
}

pub(super) async fn run(Args { request, to, live }: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = request.context(globals)?;
    let guest = request.instance;
    let (outcome, requested) = Move { guest: guest.clone(), to, options: live.into() }.run(&mut context).await?;
    let Some((at, requested)) = outcome.log_index().zip(requested).filter(|_| !request.no_wait) else {
        return outcome.print(globals.output);
    };
    let name = guest.find(&mut context.client).await?.name;
    let is_offline = requested.is_offline;
    let progress = waiting("waiting for the guest's hosts");
    let status = requested.wait(&mut context.client).await?;
    drop(progress);
    let Status::Moved { to } = status else { return Err(Failure::new(Exit::Failed, status.sentence(&name, &[]))) };
    let state = if !is_offline {
        "running"
    } else if should_run(&mut context.client, &guest).await {
        "being started"
    } else {
        "stopped"
    };
    print_change(globals.output, at, format!("{name} is {state} on {to}"))
}

/// The guest has moved either way, so a failure to read this changes only the words.
async fn should_run(client: &mut Client, guest: &Guest) -> bool {
    let Ok(views) = GuestView::read(client, guest, false).await else { return false };
    views.iter().filter_map(|view| view.desired.as_ref()).any(|desired| desired.state == "running")
}
