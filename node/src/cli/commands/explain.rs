//! `quorumfence explain`: the state, votes and events behind a decision.

mod host;
mod instance;

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::view::explanation::text;
use quorumfence_proto::pb;

use crate::cli::{Globals, WatchArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Explain a host's state, with its votes, fences and events.
    Host(host::Args),
    /// Explain an instance's state and placement, with its events.
    Instance(instance::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Host(args) => host::run(args, globals).await,
            Self::Instance(args) => instance::run(args, globals).await,
        }
    }
}

async fn explain(subject: pb::explain_request::Subject, display: &WatchArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| read::explanation(client, subject.clone()).await;
    display.print(globals, fetch, |explained| explained.iter().map(|one| text(one, globals.output)).collect()).await
}
