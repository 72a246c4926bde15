//! `quorumfence location`: groups of segments that inherit a policy.

use quorumfence_machine::{Inheritable, LocationId};
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::location::LocationOperation;
use quorumfence_node_client::view::location::LocationView;

use super::policy::{self, InheritableArgs};
use crate::cli::{ChangeArgs, Globals, ListArgs, ReasonArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create a location.
    #[command(after_help = "Example:\n  quorumfence location create dc1 --failure-threshold 4\n  \
                            quorumfence segment set rack1 --location dc1")]
    Create(ValueArgs),
    /// List the locations.
    List(ListArgs),
    /// Change a location, and the segments that inherit from it.
    #[command(
        after_help = "A segment that has set a value itself keeps it: one with its own --ha on still fences.\n\n\
                            Example:\n  quorumfence location set dc1 --ha off --reason \"core switch upgrade\""
    )]
    Set(ValueArgs),
    /// Delete a location that has no segment.
    #[command(after_help = "Take its segments out first, with 'quorumfence segment set SEGMENT --no-location'.")]
    Delete(Target),
}

/// Arguments of every change of a location.
#[derive(Debug, clap::Args)]
pub struct Target {
    /// The location's name.
    location: LocationId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Arguments of `location create` and `location set`.
#[derive(Debug, clap::Args)]
pub struct ValueArgs {
    #[command(flatten)]
    values: InheritableArgs,
    #[command(flatten)]
    target: Target,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Create(args) => args.target.run(LocationOperation::Create(args.values.given()), globals).await,
            Self::List(args) => args.print::<LocationView>(globals).await,
            Self::Set(args) if args.values.given() == Inheritable::default() => Err(policy::nothing_to_set("location")),
            Self::Set(args) => args.target.run(LocationOperation::Set(args.values.given()), globals).await,
            Self::Delete(target) => target.run(LocationOperation::Delete, globals).await,
        }
    }
}

impl Target {
    async fn run(self, operation: LocationOperation, globals: &Globals) -> Result<(), Failure> {
        let mut context = self.change.context(globals, self.why.as_str())?;
        operation.run(&mut context, &self.location).await?.print(globals.output)
    }
}
