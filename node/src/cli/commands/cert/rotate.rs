//! `quorumfence cert rotate`

use quorumfence_machine::{CertificatesEnd, Change};
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::{end, member};
use crate::cli::dry_run::{DryRun, print_dry_run};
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
    let mut client = globals.client()?;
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
        let until = client.rotate().await?;
        return output::write(&format!("You have a new certificate, valid until {until}.\n"));
    };
    let change = Change::CertificatesEnd { of: member.clone().into(), end: CertificatesEnd::Renewed };
    if args.dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let mutation = args.request_id.mutation(&mut client, &change, "").await?;
    let at = end(&mut client, &member, pb::CertificatesEnd::Renewed, mutation).await?;
    print_change(globals.output, at, format!("{member} renews its certificate as soon as it receives the request"))
}
