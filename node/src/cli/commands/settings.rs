//! `quorumfence settings`: the cluster's policy.

mod apply;
mod export;
mod policy;
mod set;
mod show;

use quorumfence_node_client::Failure;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Show the settings in force.
    Show(show::Args),
    /// Change settings.
    Set(set::Args),
    /// Print the settings in force as a file to change and to apply.
    Export(export::Args),
    /// Put a file's settings in force, unless somebody changed them since it was exported.
    Apply(apply::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Show(args) => show::run(args, globals).await,
            Self::Set(args) => set::run(args, globals).await,
            Self::Export(args) => export::run(args, globals).await,
            Self::Apply(args) => apply::run(args, globals).await,
        }
    }
}
