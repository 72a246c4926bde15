//! `quorumfence cert`: the members' certificates.

mod list;
mod revoke;
mod rotate;

use quorumfence_node_client::client::Client;
use quorumfence_node_client::{Failure, rpc};
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;

use crate::cli::{Globals, ListArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List controllers, agents and operators with the certificate that each last presented.
    List(ListArgs),
    /// Revoke all certificates of an agent or operator. The name can join again with a new token.
    Revoke(revoke::Args),
    /// Renew a member's key and certificate now, without a restart.
    Rotate(rotate::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::List(args) => list::run(args, globals).await,
            Self::Revoke(args) => revoke::run(args, globals).await,
            Self::Rotate(args) => rotate::run(args, globals).await,
        }
    }
}

fn member(text: &str) -> Result<Peer, String> {
    text.parse().map_err(|error: quorumfence_node_pki::identity::Error| error.to_string())
}

/// Returns every member's certificate.
async fn listed(client: &mut Client, local: bool) -> Result<Vec<pb::CertificateReport>, Failure> {
    let reply = rpc!(client.read, certificate_list, pb::ReadRequest { local })?;
    Ok(reply.certificates)
}
