//! Learner promotion, with an optional wait for the learner to catch up.

use std::time::Duration;

use quorumfence_machine::ControllerId;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::progress::Progress;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use tokio::time::{Instant, sleep};

use super::list::listed;

/// Interval between attempts while the learner catches up.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// Which vote a learner gets.
#[derive(Debug, Clone, Copy)]
pub(super) enum Vote {
    /// An additional vote.
    Another,
    /// This voter's, which becomes a learner in the same change.
    Of(ControllerId),
}

/// Whether to wait for a learner that is behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CatchUp {
    None,
    Wait,
}

/// Gives a learner a vote. One that is behind, or another change under way, is waited for.
///
/// All attempts share one request id, so the reason is recorded once.
pub(super) async fn give(
    client: &mut Client,
    learner: ControllerId,
    vote: Vote,
    mutation: pb::Mutation,
    catch_up: CatchUp,
) -> Result<pb::MutationReply, Failure> {
    let until = Instant::now() + client.limit();
    let mut progress = Progress::of(learner);
    loop {
        let refused = match try_promote(client, learner, vote, mutation.clone()).await {
            Err(failure) if failure.exit == Exit::Conflict && catch_up == CatchUp::Wait => failure,
            answer => return answer,
        };
        if Instant::now() >= until {
            return Err(late(learner, refused));
        }
        if progress.is_visible() {
            progress.show(&listed(client, false).await?);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn try_promote(
    client: &mut Client,
    learner: ControllerId,
    vote: Vote,
    mutation: pb::Mutation,
) -> Result<pb::MutationReply, Failure> {
    match vote {
        Vote::Another => {
            let request = pb::MemberRequest { mutation: Some(mutation), controller: learner.0 };
            client.change(request, |mut client, request| async move { client.member_promote(request).await }).await
        }
        Vote::Of(old) => {
            let request = pb::MemberReplaceRequest { mutation: Some(mutation), old: old.0, new: learner.0 };
            client.change(request, |mut client, request| async move { client.member_replace(request).await }).await
        }
    }
}

fn late(learner: ControllerId, refused: Failure) -> Failure {
    let message =
        format!("{learner} has no vote yet and stays a learner; give the same command again, with a longer --timeout");
    let mut causes = refused.causes;
    causes.insert(0, refused.message);
    Failure { exit: Exit::TimedOut, message, causes }
}
