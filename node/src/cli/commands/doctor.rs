//! `quorumfence doctor`

mod openstack;

use quorumfence_node_client::client::Client;
use quorumfence_node_client::doctor::{Devices, examine};
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::{Exit, Failure};

use crate::cli::{Globals, WatchArgs};

/// Arguments of `doctor`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Args {
    #[command(subcommand)]
    of: Option<Subject>,
    #[command(flatten)]
    display: WatchArgs,
}

/// Subcommands of `doctor`.
#[derive(Debug, clap::Subcommand)]
enum Subject {
    /// Check that OpenStack permits the calls that a recovery needs, and list the servers that would not be evacuated.
    /// Changes nothing.
    #[command(name = "openstack")]
    OpenStack(openstack::Args),
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if let Some(Subject::OpenStack(args)) = args.of {
        return openstack::run(&args, globals).await;
    }
    let refusal = std::cell::Cell::new(None);
    let fetch = async |client: &mut Client| {
        let _waiting = waiting("asking every controller what it sees");
        let diagnosis = examine(client, Devices::TestDoubtful).await?;
        refusal.set(diagnosis.refusal());
        Ok(vec![diagnosis])
    };
    args.display.print(globals, fetch, |all| all.iter().map(|one| one.text(globals.output)).collect()).await?;
    refusal.take().map_or(Ok(()), |message| Err(Failure::new(Exit::Held, message)))
}
