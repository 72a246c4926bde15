//! Cluster versions, and the retirement of controllers.

use std::collections::BTreeSet;

use crate::command::{Change, Evidence, Joiner, Role, Uncertainty, Verdict, Vote};
use crate::event::Event;
use crate::id::{ControllerId, JoinTokenId};
use crate::reply::{Rejected, Reply};
use crate::segment::{Platform, Segment};
use crate::state::tests::rig::{Rig, host};
use crate::state::{Cluster, Record, State};
use crate::time::Millis;
use crate::token::LogIndex;
use crate::version::Version;

const SECOND: Version = Version(2);

fn retire(id: u64) -> Change {
    Change::ControllerRetire { controller: ControllerId(id) }
}

/// Lets a controller join at an address and returns its id.
fn join(rig: &mut Rig, address: &str) -> Result<u64, Rejected> {
    let id: JoinTokenId = format!("c{}", rig.index).parse().unwrap();
    let (secret_hash, joiner) = ([7; 32], Joiner::Controller { address: address.into() });
    rig.ok(Change::JoinTokenCreate {
        id: id.clone(),
        secret_hash,
        role: Role::Controller,
        life: Millis(1000),
        uses: 1,
    });
    match rig.apply(Change::Join { id, secret_hash, joiner }).reply? {
        Reply::Controller(id) => Ok(id.0),
        other => panic!("a controller joins with an id, not with {other:?}"),
    }
}

#[test]
fn a_cluster_version_only_rises() {
    let mut rig = Rig::green();
    assert_eq!(rig.state.version(), Version::FIRST);
    rig.ok(Change::ClusterUpgrade { to: SECOND });
    assert_eq!((rig.state.version(), rig.last_event()), (SECOND, Event::ClusterUpgraded { version: SECOND }));
    for to in [SECOND, Version::FIRST] {
        let applied = rig.apply(Change::ClusterUpgrade { to });
        assert_eq!((applied.reply, applied.events), (Ok(Reply::Done), Vec::new()));
        assert_eq!(rig.state.version(), SECOND);
    }
}

#[test]
fn a_change_of_a_later_version_is_refused_until_that_is_in_force() {
    let mut rig = Rig::green();
    assert_eq!(rig.refused(retire(9)), Rejected::NeedsVersion(SECOND));
    rig.ok(Change::ClusterUpgrade { to: SECOND });
    rig.ok(retire(9));
}

#[test]
fn vote_needs_the_cluster_version_that_introduced_its_verdict() {
    let votes = |verdict| {
        let vote = Vote { host: host(1), verdict, evidence: Evidence::default() };
        Change::Votes { controller: ControllerId(1), votes: vec![vote] }
    };
    let verdicts = [Uncertainty::RunsThere, Uncertainty::CutOff].map(Verdict::CannotTell);
    assert_eq!(verdicts.map(|verdict| votes(verdict).since()), [SECOND, Version::FIRST]);
}

#[test]
fn version_after_a_change_rises_with_an_upgrade_and_never_falls() {
    let upgrade = |to| Change::ClusterUpgrade { to };
    assert_eq!(upgrade(SECOND).version_after(Version::FIRST), SECOND);
    assert_eq!(upgrade(Version::FIRST).version_after(SECOND), SECOND, "it never falls");
    assert_eq!(Change::Disarm { reason: "why".into() }.version_after(SECOND), SECOND);
}

#[test]
fn the_first_version_leaves_no_trace_in_a_digest() {
    let mut rig = Rig::green();
    let at = |state: &State, version: Version| {
        let records = state.records().into_iter().map(|record| match record {
            Record::Cluster(row) => Record::Cluster(Cluster { version, ..row }),
            other => other,
        });
        State::from_records(records).digest()
    };
    assert_eq!(at(&rig.state, Version::FIRST), rig.state.digest());
    assert_ne!(at(&rig.state, SECOND), rig.state.digest());
    rig.ok(Change::ClusterUpgrade { to: SECOND });
    assert_eq!(at(&rig.state, SECOND), rig.state.digest());
}

#[test]
fn the_address_of_a_retired_controller_is_free_and_its_id_is_not() {
    let mut rig = Rig::green();
    rig.ok(Change::ClusterUpgrade { to: SECOND });
    rig.index += 1;
    rig.state.apply_voters(LogIndex(rig.index), &BTreeSet::from([ControllerId(1)]));
    let first = join(&mut rig, "127.0.0.1:11").unwrap();
    assert!(matches!(join(&mut rig, "127.0.0.1:11"), Err(Rejected::Invalid(_))), "it is a member's");
    let has_left = |rig: &Rig, id| rig.state.has_left(ControllerId(id));
    assert!(!has_left(&rig, first) && !has_left(&rig, first + 1));
    rig.ok(retire(first));
    assert_eq!(rig.last_event(), Event::ControllerRetired { controller: ControllerId(first) });
    assert!(has_left(&rig, first) && !has_left(&rig, first + 1), "who never came did not leave");
    assert_eq!(rig.apply(retire(first)).events, [], "twice changes nothing");
    assert_eq!(join(&mut rig, "127.0.0.1:11"), Ok(first + 1));
}

#[test]
fn voter_cannot_be_retired() {
    let mut rig = Rig::green();
    rig.ok(Change::ClusterUpgrade { to: SECOND });
    assert_eq!(rig.refused(retire(1)), Rejected::Invalid("controller-1 votes; demote it first".into()));
    rig.index += 1;
    rig.state.apply_voters(LogIndex(rig.index), &BTreeSet::from([2, 3].map(ControllerId)));
    rig.ok(retire(1));
    assert_eq!(rig.state.check(), []);
}

#[test]
fn segments_of_nova_need_the_second_cluster_version() {
    let mut rig = Rig::green();
    let segment = Segment { id: "cloud".parse().unwrap(), platform: Platform::Nova, ..Segment::default() };
    assert_eq!(rig.refused(Change::SegmentCreate { segment }), Rejected::NeedsVersion(SECOND));
}
