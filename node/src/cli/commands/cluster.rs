//! `quorumfence cluster`: the cluster as a whole.

mod backup;
mod gone;
mod heritage;
mod init;
mod recover;
mod restore;
mod status;
mod successor;
mod upgrade;

use quorumfence_node_client::Failure;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Found a cluster: its authority, its first controller and an operator.
    Init(init::Args),
    /// Show each controller's term, lag, lease and health.
    ///
    /// Every controller is asked for itself, so this answers without a quorum too. Only the leader has a lease.
    Status(status::Args),
    /// Save everything that the cluster knows to a file. No key is in it in clear; keep it like one all the same.
    ///
    /// Passwords of fencing devices and definitions of instances are sealed in it, and cluster.key opens them.
    Backup(backup::Args),
    /// Use what a new release brings, once every controller runs it.
    ///
    /// Install the release on one controller after the other first. Until this command an older one can take its place again.
    Upgrade(upgrade::Args),
    /// Begin the cluster again from a backup, when every controller is lost.
    Restore(restore::Args),
    /// Go on with the one controller that is left, when the others are lost for ever.
    ///
    /// Its store is read and kept. What the others knew and this one did not is lost.
    Recover(recover::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Init(args) => init::run(args, globals),
            Self::Status(args) => status::run(args, globals).await,
            Self::Backup(args) => backup::run(args, globals).await,
            Self::Upgrade(args) => upgrade::run(args, globals).await,
            Self::Restore(args) => restore::run(args, globals).await,
            Self::Recover(args) => recover::run(args, globals).await,
        }
    }
}
