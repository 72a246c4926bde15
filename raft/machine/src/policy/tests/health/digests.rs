//! Controllers whose states differ.

use std::collections::BTreeSet;

use super::Site;
use crate::health::protection::Code;
use crate::health::{DigestComparison, Subject};
use crate::id::ControllerId;
use crate::state::Digest;

/// Each letter is the digest of one controller, from the first on. A dash is one that gave none.
fn compared(digests: &str) -> DigestComparison {
    let given = (1..).zip(digests.bytes()).filter(|(_, digest)| *digest != b'-');
    DigestComparison::new(given.map(|(id, digest)| (ControllerId(id), Digest(digest.into()))).collect())
}

/// Returns whom the findings name, in a cluster of three voters and the learners 4 and 5.
fn named_after(digests: &str) -> Vec<Subject> {
    let mut site = Site::new();
    site.inputs.members.extend([4, 5].map(|id| (ControllerId(id), format!("c{id}:7420"))));
    site.digests = compared(digests);
    site.found(Code::StateDiffers).into_iter().map(|finding| finding.subject).collect()
}

#[test]
fn members_that_agree_or_give_no_digest_raise_nothing() {
    for digests in ["aaaaa", "aa-", "a--", "---"] {
        assert_eq!(named_after(digests), [], "{digests}");
    }
}

#[test]
fn a_majority_of_the_voters_decides_who_differs() {
    assert_eq!(named_after("baa"), [ControllerId(1).into()]);
    assert_eq!(named_after("aabbb"), [3, 4, 5].map(|id| ControllerId(id).into()));
    for digests in ["abc", "ab-", "ab-bb"] {
        assert_eq!(named_after(digests), [Subject::Cluster], "{digests}");
    }
}

#[test]
fn a_difference_needs_a_person_until_the_member_has_left() {
    let mut site = Site::new();
    site.digests = compared("aba");
    assert_eq!(site.alarms(), ["state_differs"]);
    let finding = site.found(Code::StateDiffers).remove(0);
    assert_eq!(
        finding.text,
        "controller-2 has applied the same log as the others (controller-1, controller-3), but its state differs from theirs"
    );
    let advice = finding.advice.to_string();
    assert!(advice.starts_with("Remove it with 'quorumfence member remove controller-2 --reason TEXT --demote'."));

    site.inputs.members.remove(&ControllerId(2));
    assert_eq!(site.found(Code::StateDiffers), []);
}

#[test]
fn a_difference_stands_until_all_who_took_part_are_compared_again_or_have_left() {
    let cluster = Site::new().rig.state.cluster().unwrap().clone();
    let then = |known: &DigestComparison, digests| known.followed_by(compared(digests), &cluster, &cluster.voters);
    let known = compared("aab");
    assert_eq!(then(&known, "cc-"), known, "the one that differs is only stopped");
    assert_eq!(then(&known, "c-d"), known, "the majority is not forgotten");
    assert_eq!(then(&known, "ccc"), compared("ccc"));
    assert_eq!(then(&compared("aaa"), "c-d"), compared("c-d"));
    let without_the_third = BTreeSet::from([1, 2].map(ControllerId));
    assert_eq!(known.followed_by(compared("cc-"), &cluster, &without_the_third), compared("cc-"));
}

#[test]
fn a_wrong_state_that_has_spread_does_not_outvote_the_right_one() {
    let mut site = Site::new();
    let cluster = site.rig.state.cluster().unwrap().clone();
    site.digests = compared("baa");
    // The third has installed a snapshot of the first.
    for digests in ["cdc", "efe"] {
        site.digests = site.digests.followed_by(compared(digests), &cluster, &cluster.voters);
        let finding = site.found(Code::StateDiffers).remove(0);
        assert_eq!(finding.subject, Subject::Cluster);
        assert!(finding.advice.to_string().starts_with("controller-1 was found wrong earlier"), "{}", finding.advice);
        assert_eq!(site.digests.outvoted(&cluster), [ControllerId(1)].into());
    }
}
