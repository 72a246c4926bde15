//! `quorumfence authority rotate`

use std::path::PathBuf;
use std::time::SystemTime;

use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::external_ca;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;

use super::super::super::Globals;
use crate::cli::dry_run::{DryRun, dry_run_report};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `authority rotate`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Your own CA certificate (PEM), used for this cluster only. By default the cluster generates one.
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// The CA's private key (PEM). Every controller keeps a copy.
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let own = args
        .ca_cert
        .zip(args.ca_key)
        .map(|(certificate, key)| external_ca::read(&certificate, &key, SystemTime::now()));
    let brought = own.transpose().map_err(|error| Failure::of(Exit::Usage, &error))?.map(|own| pb::ClearAuthority {
        ca_pem: own.certificate_pem().into(),
        ca_key_pem: String::from_utf8_lossy(own.key_pem().expose()).into_owned(),
    });
    let mut request = pb::AuthorityRotateRequest { mutation: None, brought };
    let mut client = globals.client()?;
    if args.dry_run.is_wanted {
        return dry_run_report(&mut client, Wish::AuthorityRotate(request)).await?.print(globals.output);
    }
    let certificate = request.brought.as_ref().map_or("", |own| &own.ca_pem);
    request.mutation = Some(args.request_id.mutation_of(&mut client, "authority rotate", &certificate).await?);
    let reply =
        client.change(request, |mut client, request| async move { client.authority_rotate(request).await }).await?;
    let message = "the new authority is in use; take a backup. 'quorumfence authority show' lists who has yet to renew";
    print_change(globals.output, reply.at, message)
}
