//! `quorumfence settings`: cluster-wide timings and limits.

mod apply;
mod export;
mod policy;
mod set;
mod show;

use quorumfence_node_client::Failure;

use crate::cli::{Globals, WatchArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Show the current settings.
    Show(WatchArgs),
    /// Change settings. For those without an option, use export and apply.
    Set(set::Args),
    /// Print the current settings as a file to edit and apply.
    Export(export::Args),
    /// Apply a settings file. Refused if the settings have changed since it was exported.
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
