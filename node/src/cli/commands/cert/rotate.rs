//! `quorumfence cert rotate`

use quorumfence_node_client::operation::access::RenewCertificate;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::identity::Peer;

use super::member;
use crate::cli::{ChangeArgs, Globals};

/// Arguments of `cert rotate`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller or agent as 'cert list' shows it, such as host1.agent [default: you].
    #[arg(value_parser = member)]
    member: Option<Peer>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, "")?;
    let Some(member) = args.member else {
        if args.change.is_dry_run() {
            let message =
                "your own certificate is renewed without the log, so --dry-run has nothing to show; name a member";
            return Err(Failure::new(Exit::Usage, message));
        }
        if args.change.has_request_id() {
            let message =
                "your own certificate is renewed without the log, so no request is remembered; leave --request-id out";
            return Err(Failure::new(Exit::Usage, message));
        }
        let until = context.client.rotate().await?;
        return output::write(&format!("You have a new certificate, valid until {until}.\n"));
    };
    RenewCertificate(member).run(&mut context).await?.print(globals.output)
}
