//! `quorumfence explain`: the state, votes and events behind a decision.

mod host;
mod instance;

use quorumfence_machine::Version;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::explanation::{Explained, text};
use quorumfence_node_client::{Failure, rpc};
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
    let fetch = async |client: &mut Client| {
        let request = pb::ExplainRequest { subject: Some(subject.clone()), known_version: Version::NEWEST.0 };
        let reply = rpc!(client.read, explain, request)?;
        Ok(vec![Explained::of(reply)?])
    };
    display.print(globals, fetch, |explained| explained.iter().map(|one| text(one, globals.output)).collect()).await
}
