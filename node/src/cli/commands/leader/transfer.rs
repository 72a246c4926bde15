//! `quorumfence leader transfer`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::operation::member::TransferLeader;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output};
use serde::Serialize;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `leader transfer`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The new leader, such as controller-2 or 2 [default: the most up-to-date voter].
    controller: Option<ControllerId>,
    #[command(flatten)]
    change: ChangeArgs,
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
    if args.change.has_request_id() && args.controller.is_none() {
        let message = "with --request-id, name the new leader: otherwise a retry could move the leadership twice";
        return Err(Failure::new(Exit::Usage, message));
    }
    let to = args.controller.map_or_else(String::new, |controller| controller.to_string());
    let mut context = args.change.context(globals, "")?.identified_by(format!("leader transfer {to}"));
    let (outcome, leader) = TransferLeader(args.controller).run(&mut context).await?;
    let Some((id, term)) = leader else { return outcome.print(globals.output) };
    let leader = Leader { id: id.0, name: id.to_string(), term };
    output::print(globals.output, &[leader], |leaders| {
        leaders.iter().map(|leader| format!("{} leads in term {}\n", leader.name, leader.term)).collect()
    })
}
