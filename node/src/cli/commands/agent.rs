//! `quorumfence agent`: the daemon on each hypervisor host.

mod guard;
pub(super) mod join;
mod release;
mod run;
mod state_service;
mod watchdog;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::daemon::feeder;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Run this host's agent in the foreground.
    Run(run::Args),
    /// Join this machine to a cluster as a host.
    Join(join::Args),
    /// Give this host's guests libvirt's autostart back, before the package is removed.
    Release(release::Args),
    /// Manage the libvirt hook that keeps protected guests from being started twice.
    #[command(subcommand)]
    Guard(guard::Verb),
    /// Prepare this host for self-fencing, or undo that.
    #[command(subcommand)]
    Watchdog(watchdog::Verb),
    /// Read and restore guests' TPM state and UEFI variables for this host's agent. Needs root; the package starts it.
    StateService,
    /// Feed this host's watchdog and restart its BMC's timer, if its segment asks for that. Needs root; the package starts it.
    Feeder {
        /// The watchdog to use: its file, or its identity in /sys/class/watchdog. By default the first that is free and can reset the host.
        #[arg(long, value_name = "DEVICE", env = "QUORUMFENCE_WATCHDOG")]
        watchdog: Option<String>,
    },
    /// Talk to Ceph for an agent or a controller, which starts this command itself.
    #[command(hide = true)]
    CephClient,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Run(args) => run::run(args, globals).await,
            Self::Join(args) => join::run(args, globals).await,
            Self::Release(args) => release::run(args, globals).await,
            Self::Guard(verb) => verb.run(globals),
            Self::Watchdog(verb) => verb.run(globals),
            Self::StateService => state_service::run(),
            Self::Feeder { watchdog } => feeder::run_with(&watchdog.unwrap_or_default()).await.map_err(|error| {
                Failure::new(
                    Exit::Failed,
                    "cannot open the socket in /run/quorumfence-feeder; run this once, and as root",
                )
                .because(Some(&error))
            }),
            Self::CephClient => {
                quorumfence_drivers::store::ceph::serve().map_err(|error| Failure::of(Exit::Failed, &error))
            }
        }
    }
}
