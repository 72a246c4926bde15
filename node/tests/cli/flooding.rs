//! Rate limiting of a reader's requests.

use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_machine::ControllerId;
use quorumfence_node_client::dial::connect;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_proto::pb;
use quorumfence_proto::pb::cluster_client::ClusterClient;

use super::lab::Lab;

#[tokio::test]
async fn a_flood_of_lists_is_refused_though_its_reader_hangs_up_between_them() {
    let (lab, known) = Lab::with_one_controller();
    let token = lab.must(&["token", "create", "--role", "read-only"]);
    let join = ["--token", token.trim(), "--controller", &known, "--name", "wall", "--context", "wall.toml"];
    lab.must(&[&["operator", "join", "--read-only"][..], &join].concat());
    quorumfence_node_pki::install_crypto();
    let identity = Context::load(&lab.path("wall.toml")).expect("it was written").identity;
    let mut refused = None;
    for _ in 0..20 {
        let tls = identity.client_tls(&Peer::Controller(ControllerId(1)));
        let channel = connect(&known, tls, Duration::from_secs(20)).await.expect("it listens");
        let list = async |_| ClusterClient::new(channel.clone()).host_list(pb::ReadRequest { local: true }).await;
        // No more than its burst allowance.
        refused = join_all((0..40).map(list)).await.into_iter().find_map(Result::err);
        if refused.is_some() {
            break;
        }
    }
    let refused = refused.expect("it is too much");
    assert!(refused.message().starts_with("wall.reader sends more than 20 such requests a second"), "{refused}");
    lab.must(&["host", "list"]);
    lab.must(&["--context", "wall.toml", "segment", "list"]);

    lab.must(&["cert", "revoke", "wall.reader", "--yes"]);
    lab.eventually(&["--context", "wall.toml", "segment", "list"], |ran| ran.err.contains("was revoked"));
    let tls = identity.client_tls(&Peer::Controller(ControllerId(1)));
    let channel = connect(&known, tls, Duration::from_secs(20)).await.expect("it listens");
    let list = async |_| ClusterClient::new(channel.clone()).host_list(pb::ReadRequest { local: true }).await;
    for answer in join_all((0..100).map(list)).await {
        assert_eq!(answer.expect_err("it is revoked").code(), tonic::Code::PermissionDenied, "no rate is spent");
    }
}
