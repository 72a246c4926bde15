//! `quorumfence cert revoke`

use quorumfence_machine::{CertificatesEnd, Change};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::certificate::holder;
use quorumfence_node_client::view::print_change;
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::super::confirm::{ReasonArgs, confirm_by_name};
use super::{end, listed, member};
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `cert revoke`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The agent or person as 'cert list' shows it, such as host1.agent or anna.operator.
    #[arg(value_parser = member)]
    member: Peer,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { member, why, request_id, dry_run } = args;
    let change = Change::CertificatesEnd { of: member.clone().into(), end: CertificatesEnd::Refused };
    if dry_run.is_wanted {
        return print_dry_run(&mut globals.client()?, globals, change).await;
    }
    let meaning = match &member {
        // The log refuses this, and says what to do instead.
        Peer::Controller(_) => None,
        Peer::Agent(host) => {
            Some(format!("The controllers will reject the agent of {host} and its heartbeats until it joins again."))
        }
        Peer::Operator(name) | Peer::Reader(name) => Some(format!("{name} will have no access until they join again.")),
    };
    if let Some(meaning) = meaning {
        confirm_by_name(globals, &member.to_string(), &meaning)?;
    }
    let mut client = globals.client()?;
    // Only for a hint: a thief who exhausts this name's rate limit for lists must not block the revocation.
    let known =
        listed(&mut client, false).await.and_then(|rows| rows.iter().map(holder).collect::<Result<Vec<_>, _>>());
    let mutation = request_id.mutation(&mut client, &change, why.as_str()).await?;
    let at = end(&mut client, &member, pb::CertificatesEnd::Refused, mutation).await?;
    // Not every operator is in the log, so an unknown name may still be right.
    let doubt = if known.ok().is_none_or(|known| known.contains(&member)) {
        ""
    } else {
        "; that name was not in 'quorumfence cert list', so check its spelling"
    };
    print_change(globals.output, at, format!("{member} is revoked{doubt}"))
}
