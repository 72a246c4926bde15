//! Disagreement between controllers: their states have different digests at one log index (S8 in
//! deploy/docs/safety.md).
//!
//! The state of a majority of the voters counts as right. A wrong leader can pass its state on in a snapshot, so
//! two kinds of member do not count towards that majority: learners, and voters that were outvoted before.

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
    /// Those that earlier comparisons have found wrong, since all last agreed.
    outvoted_before: BTreeSet<ControllerId>,
}

impl DigestComparison {
    /// Returns the comparison of these digests, which must all be of the same entry.
    pub fn new(digests: BTreeMap<ControllerId, Digest>) -> Self {
        Self { digests, outvoted_before: BTreeSet::new() }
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
    pub fn followed_by(&self, newer: Self, cluster: &Cluster, members: &BTreeSet<ControllerId>) -> Self {
        let known = self.among(members);
        if !known.shows_difference() {
            return newer;
        }
        if !known.digests.keys().all(|id| newer.digests.contains_key(id)) {
            return known;
        }
        if !newer.shows_difference() {
            return newer;
        }
        Self { outvoted_before: known.outvoted(cluster), ..newer }
    }

    /// Returns the members that a majority has contradicted, in this comparison or since all last agreed.
    pub fn outvoted(&self, cluster: &Cluster) -> BTreeSet<ControllerId> {
        let mut outvoted = self.outvoted_before.clone();
        if let Some(right) = self.digest_of_majority(cluster) {
            outvoted.extend(self.digests.iter().filter(|(_, digest)| **digest != right).map(|(id, _)| *id));
        }
        outvoted
    }

    /// Returns the voters that were compared, and were never outvoted.
    pub fn trusted_voters(&self, cluster: &Cluster) -> Vec<ControllerId> {
        let outvoted = self.outvoted(cluster);
        cluster.voters.difference(&outvoted).copied().filter(|id| self.digests.contains_key(id)).collect()
    }

    fn among(&self, members: &BTreeSet<ControllerId>) -> Self {
        let mut comparison = self.clone();
        comparison.digests.retain(|id, _| members.contains(id));
        comparison.outvoted_before.retain(|id| members.contains(id));
        comparison
    }

    /// Returns the digest that a majority of all voters has.
    fn digest_of_majority(&self, cluster: &Cluster) -> Option<Digest> {
        let counted = cluster.voters.difference(&self.outvoted_before);
        let of_voters = Vec::from_iter(counted.filter_map(|id| self.digests.get(id).copied()));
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
        findings.add(without_majority(cluster, &comparison));
        return;
    };
    for (id, digest) in &comparison.digests {
        if *digest != right {
            findings.add(outvoted(*id, &comparison.names_with(right)));
        }
    }
}

/// The removal comes first: no member is added while states differ.
fn outvoted(id: ControllerId, others: &str) -> Finding {
    let text = format!("{id} has applied the same log as the others ({others}), but its state differs from theirs");
    let advice = "Remove it with {}. Then stop it, move its data directory away, and join it again with a token from {}. \
                  Keep the old directory for a bug report.";
    let remedies = [Op::RemoveMember.with_reason().with("--demote"), Op::CreateToken.with("--role controller")];
    Finding::new(Code::StateDiffers, id, text).advise(advice, remedies).blocking_arming()
}

fn without_majority(cluster: &Cluster, comparison: &DigestComparison) -> Finding {
    let members = named(&Vec::from_iter(comparison.digests.keys().map(ControllerId::to_string)));
    let text = format!("the states of some controllers ({members}) differ, and no majority shows which is right");
    let mut finding = Finding::new(Code::StateDiffers, Subject::Cluster, text).blocking_arming();
    for id in cluster.voters.iter().filter(|id| !comparison.digests.contains_key(id)) {
        finding = finding.detail(&format!("{id} was not compared, and could decide: start it, or upgrade it."));
    }
    for id in &comparison.outvoted_before {
        finding = finding.detail(&format!("{id} was found wrong earlier, and another may have copied its state."));
    }
    finding.detail(
        "To decide by hand, disarm the cluster and follow /usr/share/doc/quorumfence/deploy/docs/findings.md#state_differs.",
    )
}
