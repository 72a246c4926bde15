//! The cluster's creation, join tokens, repeated requests and stored records. The submodules test its administration.

mod arming;
mod ca_rotation;
mod certificates;
mod key_rotation;
mod settings;
mod version;

use super::rig::{Rig, host, operator};
use crate::command::{Change, Command, Joiner, Role};
use crate::event::Event;
use crate::id::{ClusterId, ControllerId, JoinTokenId, RequestId};
use crate::reply::{Rejected, Reply};
use crate::state::{Host, JoinToken, JoinTokenState, Record, Settings, State};
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::LogIndex;
use crate::version::Version;

fn token(id: &str) -> JoinTokenId {
    id.parse().unwrap()
}

fn create_token(id: &str, role: Role, uses: u32) -> Change {
    Change::JoinTokenCreate { id: token(id), secret_hash: [7; 32], role, life: Millis(1000), uses }
}

fn join_controller(id: &str, secret: u8, address: &str) -> Change {
    Change::Join { id: token(id), secret_hash: [secret; 32], joiner: Joiner::Controller { address: address.into() } }
}

#[test]
fn commands_are_refused_before_the_cluster_exists() {
    let mut rig = Rig::empty();
    assert_eq!(rig.refused(Change::Arm { reason: "early".into() }), Rejected::NoCluster);
}

#[test]
fn a_cluster_is_created_once() {
    let mut rig = Rig::disarmed();
    let again = Change::ClusterCreate {
        cluster: ClusterId([1; 16]),
        name: "other".into(),
        address: "127.0.0.1:2".into(),
        settings: Settings::default(),
        version: Version::NEWEST,
    };
    assert_eq!(rig.refused(again), Rejected::ClusterExists);
}

#[test]
fn controller_ids_are_never_given_twice() {
    let mut rig = Rig::disarmed();
    rig.ok(create_token("c", Role::Controller, 2));
    assert_eq!(rig.ok(join_controller("c", 7, "127.0.0.1:11")), Reply::Controller(ControllerId(2)));
    assert_eq!(rig.ok(join_controller("c", 7, "127.0.0.1:12")), Reply::Controller(ControllerId(3)));
}

#[test]
fn revoked_join_token_is_refused_and_is_deleted_when_another_is_created() {
    let mut rig = Rig::disarmed();
    let revoke = || Change::JoinTokenRevoke { id: token("c") };
    assert_eq!(rig.refused(revoke()), Rejected::UnknownJoinToken(token("c")));
    rig.ok(create_token("c", Role::Controller, 2));
    rig.ok(join_controller("c", 7, "127.0.0.1:11"));
    rig.ok(revoke());
    assert_eq!(rig.last_event(), Event::JoinTokenRevoked { id: token("c") });
    assert_eq!(rig.refused(join_controller("c", 7, "127.0.0.1:12")), Rejected::JoinToken(token("c")));
    let events = rig.state.events_from(0).count();
    rig.ok(revoke());
    assert_eq!(rig.state.events_from(0).count(), events, "twice changes nothing");
    rig.ok(create_token("d", Role::Agent, 1));
    assert_eq!(rig.refused(revoke()), Rejected::UnknownJoinToken(token("c")));
}

#[test]
fn join_token_state_distinguishes_expired_used_up_and_revoked() {
    let valid = JoinToken {
        id: token("c"),
        secret_hash: [7; 32],
        role: Role::Agent,
        ends: ClusterTime(1000),
        uses_left: 1,
        revoked: false,
    };
    assert_eq!(valid.state(ClusterTime(999)), JoinTokenState::Valid);
    assert_eq!(valid.state(ClusterTime(1000)), JoinTokenState::Expired);
    let used_up = JoinToken { uses_left: 0, ..valid };
    assert_eq!(used_up.state(ClusterTime(1000)), JoinTokenState::UsedUp);
    assert_eq!(JoinToken { revoked: true, ..used_up }.state(ClusterTime(1000)), JoinTokenState::Revoked);
}

#[test]
fn a_join_token_is_refused_when_wrong_expired_or_used_up() {
    let mut rig = Rig::disarmed();
    let refused = Rejected::JoinToken(token("c"));
    assert_eq!(rig.refused(join_controller("c", 7, "127.0.0.1:11")), refused, "unknown");
    rig.ok(create_token("c", Role::Controller, 1));
    assert_eq!(rig.refused(join_controller("c", 8, "127.0.0.1:11")), refused, "wrong secret");
    let as_agent = Change::Join { id: token("c"), secret_hash: [7; 32], joiner: Joiner::Agent { host: host(7) } };
    assert_eq!(rig.refused(as_agent), refused, "wrong role");
    rig.ok(join_controller("c", 7, "127.0.0.1:11"));
    assert_eq!(rig.refused(join_controller("c", 7, "127.0.0.1:12")), refused, "used up");
    rig.ok(create_token("d", Role::Controller, 1));
    rig.clock += 1000;
    assert_eq!(rig.refused(join_controller("d", 7, "127.0.0.1:13")), Rejected::JoinToken(token("d")), "expired");
}

#[test]
fn a_second_agent_with_the_same_name_is_refused() {
    let mut rig = Rig::disarmed();
    rig.ok(create_token("a", Role::Agent, 5));
    let join = Change::Join { id: token("a"), secret_hash: [7; 32], joiner: Joiner::Agent { host: host(1) } };
    assert_eq!(rig.refused(join), Rejected::HostTaken(host(1)));
}

#[test]
fn a_request_sent_twice_changes_the_state_once() {
    let mut rig = Rig::disarmed();
    rig.ok(create_token("c", Role::Controller, 5));
    let mut send = |index: u64| {
        let command = Command {
            by: operator(),
            wall: WallMillis(0),
            clock: ClusterTime(0),
            request: Some(RequestId([1; 16])),
            change: join_controller("c", 7, "127.0.0.1:11"),
        };
        rig.state.apply(LogIndex(index), &command)
    };
    let (first, second) = (send(100), send(101));
    assert_eq!(first.reply, Ok(Reply::Controller(ControllerId(2))));
    assert_eq!((second.reply, second.events), (first.reply.clone(), Vec::new()));
    let answered = rig.state.answered(&RequestId([1; 16])).unwrap();
    assert_eq!((answered.at, &answered.reply), (LogIndex(100), &first.reply));
}

#[test]
fn state_is_rebuilt_from_its_records() {
    let rig = Rig::green();
    let copy = State::from_records(rig.state.records());
    assert_eq!((copy.digest(), &copy), (rig.state.digest(), &rig.state));
}

#[test]
fn changed_rows_bring_a_stored_copy_up_to_date() {
    let mut rig = Rig::green();
    rig.state.take_changes();
    let mut rows: std::collections::BTreeMap<_, _> =
        rig.state.records().into_iter().map(|record| (record.key(), record)).collect();
    rig.fence(2);
    for (key, row) in rig.state.take_changes() {
        match row {
            Some(row) => rows.insert(key, row),
            None => rows.remove(&key),
        };
    }
    assert_eq!(State::from_records(rows.into_values()), rig.state);
}

#[test]
fn accessors_return_the_controllers_segments_hosts_and_join_tokens() {
    let mut rig = Rig::green();
    rig.ok(create_token("c", Role::Controller, 5));
    rig.ok(join_controller("c", 7, "127.0.0.1:11"));
    let controllers: Vec<(u64, &str)> = rig.state.controllers().map(|row| (row.id.0, row.address.as_str())).collect();
    assert_eq!(controllers, [(1, "127.0.0.1:1"), (2, "127.0.0.1:11")]);
    assert_eq!(rig.state.segments().map(|row| row.id.as_str()).collect::<Vec<_>>(), ["default"]);
    assert_eq!(rig.state.hosts().map(|row| row.id.clone()).collect::<Vec<_>>(), [1, 2, 3].map(host));
    assert_eq!(rig.state.join_tokens().map(|row| (row.id.as_str(), row.uses_left)).collect::<Vec<_>>(), [("c", 4)]);
    assert_eq!(State::default().settings(), Settings::default());
    let others = State::from_records(rig.state.records().into_iter().skip(1));
    assert_ne!(others, rig.state, "a state without its first row is another one");
}

#[test]
fn agent_can_join_as_a_known_host_that_has_no_agent() {
    let rig = Rig::green();
    let records = rig.state.records().into_iter().map(|record| match record {
        Record::Host(row) if row.id == host(1) => Record::Host(Host { agent_joined: false, ..row }),
        other => other,
    });
    let mut rig = Rig { state: State::from_records(records), ..rig };
    rig.ok(create_token("a", Role::Agent, 5));
    let join = Change::Join { id: token("a"), secret_hash: [7; 32], joiner: Joiner::Agent { host: host(1) } };
    rig.ok(join.clone());
    assert_eq!(rig.last_event(), Event::AgentJoined { host: host(1) });
    assert_eq!(rig.refused(join), Rejected::HostTaken(host(1)));
}
