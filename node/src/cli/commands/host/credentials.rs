//! `quorumfence host credentials`

use std::path::PathBuf;

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::canonical_text;
use quorumfence_node_client::operation::enrolment::SetCredentials;
use quorumfence_proto::pb;

use super::enrol::{address, password};
use crate::cli::{ChangeArgs, Globals};

/// Arguments of `host credentials`.
#[derive(Debug, clap::Args, serde::Serialize)]
#[command(
    after_help = "The new account is stored only after a successful login to the BMC. To keep the host fenceable \
                  throughout, create a second account at the BMC, run this, and remove the first account."
)]
pub struct Args {
    /// The host; it must be enrolled.
    host: HostId,
    /// The BMC to change, if the host has several.
    #[arg(long, value_name = "ADDRESS[:623]")]
    bmc: Option<String>,
    /// The new user name [default: unchanged].
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// A file with the account's password, or - for standard input.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    password_file: PathBuf,
    #[command(flatten)]
    #[serde(skip)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let request = pb::HostCredentialsRequest {
        mutation: None,
        host: args.host.to_string(),
        address: args.bmc.as_deref().map(address).transpose()?,
        user: args.user.clone(),
        password: password(&args.password_file)?,
    };
    let mut context =
        args.change.context(globals, "")?.patient().identified_by(canonical_text("host credentials", &args));
    SetCredentials(request).run(&mut context).await?.print(globals.output)
}
