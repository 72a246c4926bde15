//! `quorumfence member`: the controllers that decide.

mod add;
mod demote;
mod list;
mod promote;
mod remove;
mod replace;
mod vote;

pub(super) use list::listed;
use quorumfence_node_client::Failure;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List the controllers.
    List(list::Args),
    /// Make a joined controller a learner, which follows the log.
    Add(add::Args),
    /// Make a learner a voter.
    Promote(promote::Args),
    /// Make a voter a learner.
    Demote(demote::Args),
    /// Take a learner out of the cluster, or with --demote a voter. Its id is never given again.
    Remove(remove::Args),
    /// Let a controller that joined take the place of another, dead or alive.
    Replace(replace::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::List(args) => list::run(args, globals).await,
            Self::Add(args) => add::run(args, globals).await,
            Self::Promote(args) => promote::run(args, globals).await,
            Self::Demote(args) => demote::run(args, globals).await,
            Self::Remove(args) => remove::run(args, globals).await,
            Self::Replace(args) => replace::run(args, globals).await,
        }
    }
}
