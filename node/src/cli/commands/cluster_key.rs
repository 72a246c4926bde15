//! `quorumfence cluster-key`: the key that encrypts the cluster's secrets.

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::access::RotateClusterKey;
use quorumfence_node_client::view::cluster_key::{ClusterKeyView, facts};
use quorumfence_node_client::view::fetch::Fetch;

use crate::cli::{ChangeArgs, Globals, ReasonArgs, WatchArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Show the key's fingerprint, and how far its rotation has come.
    Show(WatchArgs),
    /// Replace the key, without a restart.
    ///
    /// The controllers share a new key and encrypt all stored secrets with it. That waits for every controller, and goes
    /// on after a crash. Older backups can still be restored.
    Rotate(RotateArgs),
}

/// Arguments of `cluster-key rotate`.
#[derive(Debug, clap::Args)]
pub struct RotateArgs {
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Show(display) => {
                let view = async |client: &mut Client| ClusterKeyView::fetch(client, false).await;
                display.print(globals, view, |shown| shown.iter().map(facts).collect()).await
            }
            Self::Rotate(args) => {
                let mut context = args.change.context(globals, args.why.as_str())?;
                RotateClusterKey.run(&mut context).await?.print(globals.output)
            }
        }
    }
}
