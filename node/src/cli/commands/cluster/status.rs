//! `quorumfence cluster status`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::controller::{Answers, ControllerView, leads};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;

use crate::cli::{Globals, TableArgs};

/// Arguments of `cluster status`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let mut answers = poll_all(client).await;
        // The context may be older than some members.
        let peers = best(&answers)?.members.iter().filter_map(|member| member.peer.as_ref());
        let others = client.among(peers.filter(|peer| !answers.contains_key(&ControllerId(peer.id))));
        answers.extend(poll_all(&others).await);
        let best = best(&answers)?;
        Ok(best.members.iter().map(|member| ControllerView::of(member, best, &answers)).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}

async fn poll_all(client: &Client) -> Answers {
    let request = pb::ReadRequest { local: true };
    client.each(|mut client| async move { Ok(client.status(request).await?.into_inner()) }).await
}

/// Returns the best-informed reply: the leader's, or else the newest.
fn best(answers: &Answers) -> Result<&pb::StatusReply, Failure> {
    answers.values().flatten().max_by_key(|reply| (leads(reply), reply.term, reply.applied)).ok_or_else(|| {
        let failures = answers.iter().filter_map(|(id, answer)| Some((id, answer.as_ref().err()?)));
        if let Some((_, refusal)) = failures.clone().find(|(_, failure)| failure.exit != Exit::Unreachable) {
            return refusal.clone();
        }
        let causes = failures.map(|(id, failure)| format!("{id}: {}", failure.message)).collect();
        let message = "no controller answers; check that one runs and that this machine can reach it";
        Failure { causes, ..Failure::new(Exit::Unreachable, message) }
    })
}
