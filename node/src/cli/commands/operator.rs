//! `quorumfence operator`: operators' certificates and context files.

mod issue;
mod join;

use std::path::Path;

use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure};
use serde::Serialize;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Join as an operator or a read-only user with a join token, and write your context file.
    Join(join::Args),
    /// Issue an operator's context file on a controller's machine, when no join token can be created.
    Issue(issue::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Join(args) => join::run(args, globals).await,
            Self::Issue(args) => issue::run(args, globals),
        }
    }
}

/// A person who can reach the cluster.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Person {
    member: String,
    cluster: String,
    context: std::path::PathBuf,
}

impl Printed for Person {
    const KIND: &'static str = "Operator";
}

fn welcome(people: &[Person]) -> String {
    let message = |person: &Person| {
        format!(
            "You are {} of cluster {}. {} holds a secret key; keep it to yourself.\n",
            person.member,
            person.cluster,
            person.context.display()
        )
    };
    people.iter().map(message).collect()
}

/// Refuses to overwrite a context, before a join token is spent.
fn refuse_existing(context: &Path) -> Result<(), Failure> {
    if !context.exists() {
        return Ok(());
    }
    let message = format!(
        "{} exists already, so nothing was done; name another file with --context, or move this one away",
        context.display()
    );
    Err(Failure::new(Exit::Conflict, message))
}
