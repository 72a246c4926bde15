//! Linearizable reads: the applied index that they report (S7).

use quorumfence_node_client::client::Client;
use quorumfence_node_pki::operator::Context;
use quorumfence_proto::pb;

use super::lab::{Lab, write};
use super::service::TIMEOUT;

/// Another controller may have reported that entry already.
#[tokio::test]
async fn a_status_counts_a_leaders_first_entry_before_consensus_hears_that_it_is_applied() {
    quorumfence_node_pki::install_crypto();
    let mut lab = Lab::empty();
    lab.found();
    let process = lab.start_controller("c1");
    lab.eventually(&["segment", "create", "default"], |ran| ran.code == 0);
    let before = applied(&lab).await;
    lab.stop(process);
    lab.allow_stalls("c1");
    write(&lab.path("c1/stalls/apply-before-answers"), "600000");
    lab.start_controller("c1");
    lab.eventually(&["segment", "list"], |ran| ran.code == 0);
    assert_eq!(applied(&lab).await, before + 1);
}

/// Not by the command line, which goes on to ask a leader that has begun its work.
async fn applied(lab: &Lab) -> u64 {
    let path = lab.path("operator.toml");
    let mut client = Client::new(Context::load(&path).expect("it was written"), path, TIMEOUT);
    let request = pb::ReadRequest { local: false };
    let status = client.read(request, |mut client, request| async move { client.status(request).await }).await;
    status.expect("it answers").applied
}
