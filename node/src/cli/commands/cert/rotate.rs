//! `quorumfence cert rotate`

use quorumfence_node_client::operation::access::RenewCertificate;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::identity::Peer;

use super::super::super::Globals;
use super::member;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `cert rotate`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller or agent as 'cert list' shows it, such as host1.agent [default: you].
    #[arg(value_parser = member)]
    member: Option<Peer>,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.request_id.context(globals, &args.dry_run, "")?;
    let Some(member) = args.member else {
        if args.dry_run.is_wanted {
            let message =
                "your own certificate is renewed without the log, so --dry-run has nothing to show; name a member";
            return Err(Failure::new(Exit::Usage, message));
        }
        if args.request_id.is_wanted() {
            let message =
                "your own certificate is renewed without the log, so no request is remembered; leave --request-id out";
            return Err(Failure::new(Exit::Usage, message));
        }
        let until = context.client.rotate().await?;
        return output::write(&format!("You have a new certificate, valid until {until}.\n"));
    };
    RenewCertificate(member).run(&mut context).await?.print(globals.output)
}
