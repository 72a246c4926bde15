//! `quorumfence member`: Raft membership.

mod add;
mod demote;
mod promote;
mod remove;
mod replace;
pub(super) mod vote;

use quorumfence_node_client::Failure;
use quorumfence_node_client::view::member::MemberView;

use crate::cli::{Globals, ListArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List the controllers.
    List(ListArgs),
    /// Add a joined controller as a learner, which replicates the log but does not vote.
    Add(add::Args),
    /// Make a learner a voter.
    Promote(promote::Args),
    /// Make a voter a learner.
    Demote(demote::Args),
    /// Remove a learner, or with --demote a voter. Its id is never reused.
    Remove(remove::Args),
    /// Replace a controller, running or dead, with one that has joined.
    Replace(replace::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::List(args) => args.print::<MemberView>(globals).await,
            Self::Add(args) => add::run(args, globals).await,
            Self::Promote(args) => promote::run(args, globals).await,
            Self::Demote(args) => demote::run(args, globals).await,
            Self::Remove(args) => remove::run(args, globals).await,
            Self::Replace(args) => replace::run(args, globals).await,
        }
    }
}
