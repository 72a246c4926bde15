//! Disagreement between controllers: their states have different digests at one log index (S8 in
//! deploy/docs/safety.md).
//!
//! The state of a majority of the voters counts as right. Learners do not count, since they may have copied a wrong
//! state from the leader.

use std::collections::{BTreeMap, BTreeSet};

use super::protection::Code;
use super::{Finding, Findings, Inputs, Operation as Op, Subject};
use crate::id::ControllerId;
use crate::names::named;
use crate::state::{Cluster, Digest, State};

/// The digests that some members had after one entry. A member that gave none is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DigestComparison {
    digests: BTreeMap<ControllerId, Digest>,
}

impl DigestComparison {
    /// Returns the comparison of these digests, which must all be of the same entry.
    pub fn new(digests: BTreeMap<ControllerId, Digest>) -> Self {
        Self { digests }
    }

    /// Returns whether two of the digests differ.
    pub fn shows_difference(&self) -> bool {
        BTreeSet::from_iter(self.digests.values()).len() > 1
    }

    /// Returns the comparison that counts after a newer one. `members` are the present voters and learners.
    ///
    /// A difference stands until all who took part have been compared again, or have left. Otherwise the alarm would
    /// end when somebody merely stops the controller that differs (rule 57).
    #[must_use]
    pub fn followed_by(&self, newer: Self, members: &BTreeSet<ControllerId>) -> Self {
        let known = self.among(members);
        let is_repeated = known.digests.keys().all(|id| newer.digests.contains_key(id));
        if known.shows_difference() && !is_repeated { known } else { newer }
    }

    fn among(&self, members: &BTreeSet<ControllerId>) -> Self {
        let mut comparison = self.clone();
        comparison.digests.retain(|id, _| members.contains(id));
        comparison
    }

    /// Returns the digest that a majority of all voters has.
    fn digest_of_majority(&self, cluster: &Cluster) -> Option<Digest> {
        let of_voters = Vec::from_iter(cluster.voters.iter().filter_map(|id| self.digests.get(id).copied()));
        let voters_with = |digest: &Digest| of_voters.iter().filter(|other| *other == digest).count();
        of_voters.iter().copied().find(|digest| voters_with(digest) >= cluster.majority())
    }

    fn names_with(&self, digest: Digest) -> String {
        let members = self.digests.iter().filter(|(_, own)| **own == digest);
        named(&Vec::from_iter(members.map(|(id, _)| id.to_string())))
    }
}

pub(super) fn check(state: &State, inputs: &Inputs, comparison: &DigestComparison, findings: &mut Findings) {
    let Some(cluster) = state.cluster() else { return };
    let comparison = comparison.among(&inputs.members.keys().copied().collect());
    if !comparison.shows_difference() {
        return;
    }
    let Some(right) = comparison.digest_of_majority(cluster) else {
        findings.add(without_majority(&comparison));
        return;
    };
    for (id, digest) in &comparison.digests {
        if *digest != right {
            findings.add(outvoted(*id, &comparison.names_with(right)));
        }
    }
}

/// The removal comes first: a member that joins copies the leader's state, and this controller may be the leader.
fn outvoted(id: ControllerId, others: &str) -> Finding {
    let text = format!("{id} has applied the same log as the others ({others}), but its state differs from theirs");
    let advice = "Remove it with {}. Then stop it, move its data directory away, and join it again with a token from {}. \
                  Keep the old directory for a bug report.";
    let remedies = [Op::RemoveMember.with_reason().with("--demote"), Op::CreateToken.with("--role controller")];
    Finding::new(Code::StateDiffers, id, text).advise(advice, remedies).blocking_arming()
}

fn without_majority(comparison: &DigestComparison) -> Finding {
    let members = named(&Vec::from_iter(comparison.digests.keys().map(ControllerId::to_string)));
    let text = format!(
        "the states of these controllers differ after the same log, and no majority shows which is right: {members}"
    );
    let advice = "Start every voter that is down, and install this release on all, so that a majority can be compared. \
                  If this finding stays, compare each controller's hosts and guests with the real ones, as \
                  /usr/share/doc/quorumfence/deploy/docs/findings.md#state_differs describes, and remove those that are wrong.";
    Finding::new(Code::StateDiffers, Subject::Cluster, text).advise(advice, []).blocking_arming()
}
