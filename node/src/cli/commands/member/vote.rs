//! Learner promotion, with an optional wait for the learner to catch up.

use std::time::Duration;

use quorumfence_machine::ControllerId;
use quorumfence_node_client::operation::member::MemberOperation;
use quorumfence_node_client::operation::{Context, Outcome, read};
use quorumfence_node_client::output::progress::Progress;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Exit, Failure};
use tokio::time::{Instant, sleep};

/// Interval between attempts while the learner catches up.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// Gives a learner a vote. With `waits`, one that is behind, or another change under way, is waited for.
///
/// All attempts share one request id, so the reason is recorded once.
pub(in crate::cli::commands) async fn give(
    context: &mut Context,
    learner: ControllerId,
    promotion: MemberOperation,
    waits: bool,
) -> Result<Outcome, Failure> {
    // A used request id is a conflict too, but none that ends.
    context.refuse_repetition().await?;
    let until = Instant::now() + context.client.limit();
    let mut progress = Progress::of(learner);
    loop {
        let refused = match promotion.run(context, learner).await {
            Err(failure) if failure.exit == Exit::Conflict && waits => failure,
            answer => return answer,
        };
        if context.is_dry_run() {
            let events = vec![format!("{learner} votes, once this has changed: {}", refused.message)];
            return Ok(Outcome::DryRun(DryRunReport { events, ..DryRunReport::default() }));
        }
        if Instant::now() >= until {
            return Err(late(learner, refused));
        }
        if progress.is_visible() {
            progress.show(&read::members(&mut context.client, false).await?);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn late(learner: ControllerId, refused: Failure) -> Failure {
    let message =
        format!("{learner} has no vote yet and stays a learner; give the same command again, with a longer --timeout");
    let mut causes = refused.causes;
    causes.insert(0, refused.message);
    Failure { causes, ..Failure::new(Exit::TimedOut, message) }
}
