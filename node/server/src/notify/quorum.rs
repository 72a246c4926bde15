//! Reports a past loss of the quorum. Nothing can be committed while it lasts; a dead man's switch covers that time.

use std::time::Duration;

use quorumfence_machine::protection::FindingChange;
use quorumfence_machine::{Change, Millis, State, Version};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Clock;
use tokio::time::sleep;

use super::commit;
use crate::service::Node;
use crate::service::protection::observe::{self, Leadership};

const INTERVAL: Duration = Duration::from_millis(500);

/// An election takes less. A leader that has led for longer was not elected just now.
const ELECTION: Millis = Millis(10_000);

/// There was no quorum to lose before it.
const FOUNDING_TERM: u64 = 1;

/// Time for the others to notice the new leader.
const SETTLE: Duration = Duration::from_secs(2);

/// Returns the report of a controller that knows a leader again in this term.
///
/// `without` is how long it knew none; `None` if it has known none since its start.
fn report(term: u64, without: Option<Millis>, seen: &[Leadership], now: Millis) -> Option<FindingChange> {
    // Otherwise this controller was only cut off from the quorum.
    let is_just_elected = seen.iter().filter_map(|one| one.leads_since).any(|since| now - since < ELECTION);
    let were_all_restarted = seen.iter().all(|one| one.first_term.is_none_or(|first| first == term));
    // A leader whose followers come back goes on in its term, which may still be the first.
    let was_lost = without.map_or(were_all_restarted && term > FOUNDING_TERM, |lasted| lasted >= ELECTION);
    (is_just_elected && was_lost).then_some(FindingChange::QuorumRegained { term, lasted: without })
}

/// Never returns.
pub(super) async fn run<E: Environment>(node: &Node<E>) {
    let (replica, observer) = (node.controller.replica(), &node.assessor.observer);
    // When it last knew a leader, and whether it has been without one since.
    let (mut last_led, mut is_without) = (None, true);
    loop {
        sleep(INTERVAL).await;
        // The borrow must end before `status` borrows too: a writer between the two would block both for ever.
        let leadership = replica.leadership().borrow().clone();
        let term = replica.status().term.0;
        let now = node.clock.now();
        let leads = leadership.lead_term.is_some();
        if !leads && leadership.leader.is_none_or(|leader| leader.id == replica.id()) {
            observer.note_no_leader();
            is_without = true;
            continue;
        }
        observer.note_leader(term, leads, now);
        let without = last_led.replace(now).map(|last| now - last);
        let is_wanted =
            |state: &State| state.version() >= Version::RECORDS_FINDINGS && state.notify_targets().next().is_some();
        if std::mem::take(&mut is_without) && replica.read(is_wanted) {
            // In a rolling restart, those that remember an earlier leader may be restarted next.
            observe::ask_answering(node).await;
            let mut seen = observer.leaderships();
            sleep(SETTLE).await;
            observe::ask_answering(node).await;
            seen.extend(observer.leaderships());
            // After a restart of all, the leader reports. A follower may only have been the last of a rolling one.
            if (leads || without.is_some())
                && let Some(change) = report(term, without, &seen, node.clock.now())
            {
                commit(node, Change::Finding(change)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_without_any_leader_is_reported() {
        let is_reported = |without: Option<u64>, led_for: u64, first_term_of_other| {
            let leader =
                Leadership { first_term: Some(first_term_of_other), leads_since: Some(Millis(100_000 - led_for)) };
            report(7, without.map(Millis), &[leader], Millis(100_000)).is_some()
        };
        assert!(is_reported(Some(60_000), 2000, 3));
        assert!(!is_reported(Some(3000), 2000, 3), "an election");
        assert!(!is_reported(Some(60_000), 50_000, 3), "this one was cut off");
        assert!(is_reported(None, 2000, 7));
        assert!(!is_reported(None, 2000, 3), "only this one was restarted");
        let founder = Leadership { first_term: Some(1), leads_since: Some(Millis::ZERO) };
        assert_eq!(report(1, None, &[founder], Millis(2000)), None);
        let lasted = Some(Millis(12_000));
        assert_eq!(
            report(1, lasted, &[founder], Millis(2000)),
            Some(FindingChange::QuorumRegained { term: 1, lasted })
        );
    }
}
