//! `quorumfence authority rotate`

use std::path::PathBuf;
use std::time::SystemTime;

use quorumfence_node_client::operation::access::RotateAuthority;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::external_ca;
use quorumfence_proto::pb;

use crate::cli::{ChangeArgs, Globals};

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
    change: ChangeArgs,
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
    let mut context = args.change.context(globals, "")?;
    RotateAuthority(brought).run(&mut context).await?.print(globals.output)
}
