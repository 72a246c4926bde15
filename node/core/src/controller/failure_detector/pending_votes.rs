//! Pending votes: keeps a changed verdict from being proposed again while its entry is in flight.

use std::collections::BTreeMap;

use quorumfence_machine::{ControllerId, HostId, LogIndex, Millis, State, Verdict, Vote, changed_votes};

/// Votes in one command: what one entry carries without delaying the next.
const VOTES_MAX: usize = 1024;

/// A proposal without a known outcome is repeated after this long.
const PENDING_MAX: Millis = Millis(2000);

/// A committed vote that is not yet applied here is repeated after this long, because a voter that is silent for half a
/// minute stops counting. Repeating sooner would only fill the log while the local disk is slow.
const COMMITTED_MAX: Millis = Millis(15_000);

/// The verdicts of this controller that are proposed and not applied here.
#[derive(Debug, Default)]
pub(crate) struct PendingVotes {
    pending: BTreeMap<HostId, Pending>,
}

#[derive(Debug)]
struct Pending {
    verdict: Verdict,
    /// The entry, once it is known.
    at: Option<LogIndex>,
    since: Millis,
}

impl PendingVotes {
    /// Returns the votes to propose, and remembers them as proposed. None unless `me` is a voter.
    pub(crate) fn changed(&mut self, state: &State, me: ControllerId, judged: Vec<Vote>, now: Millis) -> Vec<Vote> {
        let Some(cluster) = state.cluster().filter(|cluster| cluster.voters.contains(&me)) else {
            self.pending.clear();
            return Vec::new();
        };
        let applied = cluster.applied;
        self.pending.retain(|_, pending| match pending.at {
            None => now - pending.since < PENDING_MAX,
            Some(at) => at > applied && now - pending.since < COMMITTED_MAX,
        });
        let mut votes = changed_votes(state, me, judged);
        votes.retain(|vote| self.pending.get(&vote.host).is_none_or(|pending| pending.verdict != vote.verdict));
        votes.truncate(VOTES_MAX);
        for vote in &votes {
            self.pending.insert(vote.host.clone(), Pending { verdict: vote.verdict, at: None, since: now });
        }
        votes
    }

    /// Records the entry that committed these votes. They stay pending until it is applied here.
    pub(crate) fn committed(&mut self, votes: &[Vote], at: LogIndex) {
        for vote in votes {
            if let Some(pending) = self.pending.get_mut(&vote.host).filter(|pending| pending.verdict == vote.verdict) {
                pending.at = Some(at);
            }
        }
    }

    /// Forgets the proposals without an answer. They may hang on a leader that is gone.
    pub(crate) fn forget_unanswered(&mut self) {
        self.pending.retain(|_, pending| pending.at.is_some());
    }

    /// Forgets a proposal that failed or whose outcome is unknown: what differs is proposed again.
    pub(crate) fn failed(&mut self, votes: &[Vote]) {
        for vote in votes {
            if self.pending.get(&vote.host).is_some_and(|pending| pending.at.is_none()) {
                self.pending.remove(&vote.host);
            }
        }
    }
}

#[cfg(test)]
mod tests;
