//! `quorumfence cluster`: the cluster as a whole.

mod backup;
mod dead;
mod init;
mod key;
mod rebuild;
mod recover;
mod restore;
mod status;
mod trust;
mod upgrade;

use quorumfence_node_client::Failure;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create a cluster: its CA, its first controller and its first operator.
    Init(init::Args),
    /// Show each controller's term, lag, lease and health.
    ///
    /// Each controller is asked directly, so this works without a quorum. Only the leader has a lease.
    Status(status::Args),
    /// Save the cluster's state to a file, or verify such a file.
    ///
    /// Passwords, notification targets, definitions, TPM state and UEFI variables in it are encrypted with cluster.key.
    /// It has no unencrypted key, but keep it private. A restore also needs a saved copy of a controller's data
    /// directory.
    Backup(backup::Args),
    /// Enable a new release's features, once every controller runs it.
    ///
    /// First install the release on one controller at a time. After this command you cannot downgrade.
    Upgrade(upgrade::Args),
    /// Restore the cluster from a backup, after losing all controllers.
    Restore(restore::Args),
    /// Rebuild the cluster from one surviving controller, after losing the quorum permanently.
    ///
    /// The controller must be stopped. Its old store is kept. Changes that only the other controllers had are lost.
    Recover(recover::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Init(args) => init::run(args, globals).await,
            Self::Status(args) => status::run(args, globals).await,
            Self::Backup(args) => backup::run(args, globals).await,
            Self::Upgrade(args) => upgrade::run(args, globals).await,
            Self::Restore(args) => restore::run(args, globals).await,
            Self::Recover(args) => recover::run(args, globals).await,
        }
    }
}
