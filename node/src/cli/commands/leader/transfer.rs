//! `quorumfence leader transfer`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::view::required_field;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_proto::pb;
use quorumfence_proto::pb::leader_transfer_request::Wish;
use serde::Serialize;

use super::super::super::Globals;
use super::super::member::listed;
use crate::cli::dry_run::{DryRun, dry_run_report};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `leader transfer`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The new leader, such as controller-2 or 2 [default: the most up-to-date voter].
    controller: Option<ControllerId>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Leader {
    id: u64,
    name: String,
    term: u64,
}

impl Printed for Leader {
    const KIND: &'static str = "Leader";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.request_id.is_wanted() && args.controller.is_none() {
        let message = "with --request-id, name the new leader: otherwise a retry could move the leadership twice";
        return Err(Failure::new(Exit::Usage, message));
    }
    let mut client = globals.client()?;
    let wish = match args.controller {
        Some(controller) => Wish::To(controller.0),
        None => Wish::AwayFrom(leading(&mut client).await?),
    };
    let mut request = pb::LeaderTransferRequest { mutation: None, wish: Some(wish) };
    if args.dry_run.is_wanted {
        return dry_run_report(&mut client, pb::foresee_request::Wish::LeaderTransfer(request))
            .await?
            .print(globals.output);
    }
    let to = args.controller.map_or_else(String::new, |controller| controller.to_string());
    request.mutation = Some(args.request_id.mutation_to(&mut client, &format!("leader transfer {to}"), "").await?);
    let reply =
        client.change(request, |mut client, request| async move { client.leader_transfer(request).await }).await?;
    let id = required_field(reply.leader)?.id;
    let leader = Leader { id, name: ControllerId(id).to_string(), term: reply.term };
    output::print(globals.output, &[leader], |leaders| {
        leaders.iter().map(|leader| format!("{} leads in term {}\n", leader.name, leader.term)).collect()
    })
}

/// Returns the current leader. The request names it, so that a retry does not move the leadership again.
async fn leading(client: &mut Client) -> Result<u64, Failure> {
    let members = listed(client, false).await?;
    let leader = members.into_iter().find(|member| member.leader).and_then(|member| member.peer);
    Ok(required_field(leader)?.id)
}
