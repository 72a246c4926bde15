//! `quorumfence cert revoke`

use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::access::{Revoke, revocable};
use quorumfence_node_pki::identity::Peer;

use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `cert revoke`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The agent or person as 'cert list' shows it, such as host1.agent or anna.operator. For a person of single sign-on,
    /// such as sso:anna.operator, it ends all logins.
    #[arg(value_parser = revocable)]
    member: Peer,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, args.why.as_str())?;
    Revoke::Certificates(args.member).run(&mut context).await?.print(globals.output)
}
