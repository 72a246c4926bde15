//! `quorumfence cert`: the members' certificates.

mod revoke;
mod rotate;

use quorumfence_node_client::Failure;
use quorumfence_node_client::view::certificate::CertificateView;
use quorumfence_node_pki::identity::Peer;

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
            Self::List(args) => args.print::<CertificateView>(globals).await,
            Self::Revoke(args) => revoke::run(args, globals).await,
            Self::Rotate(args) => rotate::run(args, globals).await,
        }
    }
}

fn member(text: &str) -> Result<Peer, String> {
    text.parse().map_err(|error: quorumfence_node_pki::identity::Error| error.to_string())
}
