//! `quorumfence instance`: what runs on the hosts.

mod explain;
mod list;
mod show;

use super::super::{Failure, Globals};
pub(super) use list::listed;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List the instances.
    List(list::Args),
    /// Tell what would become of a server of Nova if its host died, and which tag decides.
    Explain(explain::Args),
    /// Show one instance.
    Show(show::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Explain(args) => explain::run(args, globals).await,
            Self::List(args) => list::run(args, globals).await,
            Self::Show(args) => show::run(args, globals).await,
        }
    }
}
