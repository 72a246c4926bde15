//! Idempotency of requests that do not map to exactly one log command.

use quorumfence_machine::ControllerId;
use quorumfence_node_client::dial::connect;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_proto::pb;
use quorumfence_proto::pb::cluster_client::ClusterClient;
use quorumfence_proto::pb::leader_transfer_request::Wish;
use tonic::Code;
use tonic::transport::Channel;

use super::lab::Lab;
use super::members::{enter, join, roles, three};
use super::operating::{REQUEST_ID, each_once, none_again};
use super::service::TIMEOUT;

#[test]
fn a_change_of_the_members_is_not_made_again_after_it_was_undone() {
    let (mut lab, known, _) = three();
    enter(&mut lab, &known, "4");
    let undone = ["member add 4", "member add 4 --promote --wait", "member demote 4 --yes", "member promote 4 --wait"];
    each_once(&lab, &undone);
    lab.must(&["member", "demote", "4", "--yes"]);
    none_again(&lab, &undone);
    assert_eq!(roles(&lab)[3], "controller-4 learner");

    each_once(&lab, &["member replace 1 4 --yes --reason sold", "member remove 2 --demote --yes --reason sold"]);
    assert_eq!(roles(&lab), ["controller-3 voter", "controller-4 voter"]);
}

#[test]
fn a_change_of_the_members_that_was_cut_off_goes_on_under_its_request_id() {
    let (mut lab, known) = Lab::with_one_controller();
    let second = enter(&mut lab, &known, "2");
    lab.kill(second);
    let half = lab.run(&[&["member", "add", "2", "--promote"][..], &REQUEST_ID].concat());
    assert_eq!((half.code, roles(&lab)[1].as_str()), (7, "controller-2 learner"), "{half:?}");
    lab.start_controller("c2");
    each_once(&lab, &["member add 2 --promote --wait"]);
    assert_eq!(roles(&lab)[1], "controller-2 voter");
}

#[test]
fn leadership_version_and_tokens_are_asked_for_once() {
    let (lab, ..) = three();
    each_once(&lab, &["leader transfer 2", "leader transfer 3", "cluster upgrade --yes", "token create --role agent"]);
    let unnamed = lab.run(&[&["leader", "transfer"][..], &REQUEST_ID].concat());
    assert_eq!((unnamed.code, unnamed.err.contains("name the new leader")), (2, true), "{unnamed:?}");
}

#[tokio::test]
async fn a_controller_knows_a_demotion_that_it_has_carried_out() {
    let (mut lab, known) = Lab::with_one_controller();
    join(&mut lab, &known, "2");
    let mut client = operator(&lab, 1, &known).await;
    for (time, role) in [("first", "controller-2 learner"), ("second", "controller-2 voter")] {
        lab.must(&["member", "promote", "2", "--wait"]);
        lab.must(&["leader", "transfer", "1"]);
        client.member_demote(pb::MemberRequest { mutation: Some(named(1)), controller: 2 }).await.expect(time);
        assert_eq!(roles(&lab)[1], role, "the {time} time");
    }
}

#[tokio::test]
async fn a_leader_stays_that_is_asked_for_a_transfer_which_was_carried_out() {
    let (mut lab, known) = Lab::with_one_controller();
    join(&mut lab, &known, "2");
    let second = lab.items(&["member", "list"])[1]["address"].as_str().expect("an address").to_owned();
    let request = pb::LeaderTransferRequest { mutation: Some(named(1)), wish: Some(Wish::To(1)) };
    for (leader, address) in [(1, &known), (2, &second)] {
        lab.must(&["leader", "transfer", &leader.to_string()]);
        let reply = operator(&lab, leader, address).await.leader_transfer(request.clone()).await.expect("it leads");
        assert_eq!(reply.into_inner().leader.map(|peer| peer.id), Some(leader));
    }
}

#[test]
fn another_reason_under_one_request_id_is_kept_too() {
    let (lab, _) = Lab::with_one_controller();
    for reason in ["sold", "sold", "stolen"] {
        let refused = lab.run(&[&["member", "demote", "1", "--yes", "--reason", reason][..], &REQUEST_ID].concat());
        assert_eq!(refused.code, 4, "{refused:?}");
    }
    let events = lab.must(&["event", "list"]);
    assert_eq!([": sold", ": stolen", "is so now"].map(|words| events.matches(words).count()), [1, 1, 0], "{events}");
}

#[tokio::test]
async fn a_chosen_name_does_not_give_the_secret_of_a_token_away() {
    let (lab, known) = Lab::with_one_controller();
    let mut client = operator(&lab, 1, &known).await;
    let request = |name| pb::TokenCreateRequest {
        mutation: Some(named(name)),
        role: pb::Role::Agent.into(),
        life_ms: 600_000,
        uses: 1,
        remembered_as: Some(vec![9; 16]),
    };
    let first = client.token_create(request(1)).await.expect("it is new").into_inner();
    let again = client.token_create(request(1)).await.expect("its answer was lost").into_inner();
    assert_eq!(first.secret, again.secret);
    let other = client.token_create(request(2)).await.map(drop).map_err(|status| status.code());
    assert_eq!(other, Err(Code::AlreadyExists));
    assert_eq!(lab.items(&["token", "list"]).as_array().map(Vec::len), Some(1));
}

pub(crate) fn named(byte: u8) -> pb::Mutation {
    pb::Mutation { request: vec![byte; 16], reason: String::new() }
}

/// Calls a controller without the command line, which would ask first what became of a request.
pub(crate) async fn operator(lab: &Lab, id: u64, address: &str) -> ClusterClient<Channel> {
    quorumfence_node_pki::install_crypto();
    let identity = Context::load(&lab.path("operator.toml")).expect("it was written").identity;
    let tls = identity.client_tls(&Peer::Controller(ControllerId(id)));
    ClusterClient::new(connect(address, tls, TIMEOUT).await.expect("it listens"))
}
