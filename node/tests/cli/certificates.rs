//! Certificate expiry and renewal, for nodes and operators.

use std::time::{Duration, SystemTime};

use quorumfence_machine::ControllerId;
use quorumfence_node_client::dial::{connect, connect_agent};
use quorumfence_node_pki::authority::NODE_LIFE;
use quorumfence_node_pki::directory::{AgentDirectory, ControllerDirectory};
use quorumfence_node_pki::identity::{Identity, Peer, PendingIdentity};
use quorumfence_node_pki::validity::RENEWAL_GRACE;
use quorumfence_node_server::agent_protocol::codec::Frames;
use quorumfence_proto::pb;
use quorumfence_proto::pb::renewal_client::RenewalClient;
use serde_json::Value;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::lab::{Lab, failed, write};
use super::service::TIMEOUT;
use super::watching::{Port, eventually, join, watched};

/// Two thirds of it are enough for a renewal on a busy machine.
const LIFE: Duration = Duration::from_secs(30);

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Gives a stopped agent a certificate that expired this long ago.
pub(super) fn expire(lab: &Lab, host: &str, ago: Duration) -> Identity {
    let authority = ControllerDirectory::open(&lab.path("c1")).and_then(|directory| directory.authority());
    let directory = AgentDirectory::open(&lab.path(host)).expect("it has joined");
    let present = directory.identity().expect("it has joined");
    let signed = SystemTime::now() - NODE_LIFE - ago;
    let expired = authority.expect("an authority").issue(present.peer(), signed, present.as_of()).expect("it signs");
    directory.renew(&expired).expect("it can be written");
    expired
}

/// Has a controller sign for a short time only.
fn sign_briefly(lab: &Lab, config: &str) {
    let path = lab.path(config);
    let text = std::fs::read_to_string(&path).expect("it was written");
    write(&path, &format!("certificate_life_seconds = {}\n{text}", LIFE.as_secs()));
}

/// Joins an agent without starting it.
pub(crate) fn join_agent(lab: &Lab, known: &str, host: &str) -> Port {
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let join = ["--controller", known, "--host", host, "--data-dir", host, "--hypervisor", "test:///default"];
    lab.must(&[&["agent", "join", "--token", token.trim()][..], &join].concat());
    watched(lab, &format!("{host}/agent.toml"))
}

/// When a node's present certificate ends, in seconds since 1970.
fn ends(port: &Port) -> f64 {
    port.scrape().samples["quorumfence_certificate_expiry_timestamp_seconds"]
}

#[test]
fn nodes_renew_their_certificates_while_they_run_and_one_that_came_too_late_says_what_to_do() {
    let mut lab = Lab::empty();
    let known = lab.found();
    sign_briefly(&lab, "c1/controller.toml");
    let first = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let (_, second_port) = join(&mut lab, &known, "c2");
    lab.must(&["member", "add", "2", "--promote", "--wait"]);
    let (host1, host2) = (join_agent(&lab, &known, "host1"), join_agent(&lab, &known, "host2"));
    lab.start(&["agent", "run", "--config", "host1/agent.toml"], "host1");
    host1.eventually("/readyz", |status, _| status == 200);
    let beginnings = [&second_port, &host1].map(ends);
    // The second that a certificate names as its end still belongs to it.
    let all_ended = SystemTime::now() + LIFE + Duration::from_secs(1);

    for (port, beginning) in [&second_port, &host1].into_iter().zip(beginnings) {
        eventually("the certificate is renewed", || (ends(port) > beginning).then_some(()));
    }
    eventually("the first certificates ended", || (SystemTime::now() > all_ended).then_some(()));
    host1.eventually("/readyz", |status, _| status == 200);

    // A new connection succeeds only with the renewed certificate.
    lab.kill(first);
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    host1.eventually("/readyz", |status, _| status == 200);
    expire(&lab, "host2", RENEWAL_GRACE + DAY);
    lab.start(&["agent", "run", "--config", "host2/agent.toml"], "host2");
    let told = host2.eventually("/readyz", |status, body| status == 503 && body.contains("certificate valid: "));
    let what_to_do = "'quorumfence cert revoke host2.agent' and 'quorumfence token create --role agent'";
    assert!(told.contains("[-]certificate valid: the certificate of host2.agent ended on "), "{told}");
    assert!(told.contains(what_to_do), "{told}");
}

/// Asks the first controller for the next certificate, and drops it.
async fn renew(identity: &Identity, known: &str) -> Result<(), tonic::Status> {
    let channel = connect(known, identity.client_tls(&Peer::Controller(ControllerId(1))), TIMEOUT).await?;
    let csr_pem = PendingIdentity::generate().expect("a key").request_pem().into();
    RenewalClient::new(channel).renew(pb::RenewRequest { csr_pem }).await.map(drop)
}

#[tokio::test]
async fn an_agent_renews_a_certificate_that_expired_while_the_site_was_off() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let host1 = join_agent(&lab, &known, "host1");
    lab.kill(controller);
    let old = expire(&lab, "host1", RENEWAL_GRACE - DAY);

    lab.start(&["agent", "run", "--config", "host1/agent.toml"], "host1");
    host1.eventually("/readyz", |status, body| status == 503 && body.contains("the agent renews it by itself"));
    lab.start_controller("c1");
    host1.eventually("/readyz", |status, _| status == 200);
    assert_eq!(state(&lab, "host1.agent"), "valid");

    let refused = renew(&old, &known).await.expect_err("it was replaced");
    assert!(refused.message().contains("host1.agent has used a later one"), "{refused}");
    assert_eq!(state(&lab, "host1.agent"), "valid");
}

#[tokio::test]
async fn an_expired_certificate_is_good_for_renewal_only_and_not_once_it_is_too_old_or_revoked() {
    let (lab, known) = Lab::with_one_controller();
    join_agent(&lab, &known, "host1");
    let (too_old, expired) = (expire(&lab, "host1", RENEWAL_GRACE + DAY), expire(&lab, "host1", DAY));
    renew(&too_old, &known).await.expect_err("its grace is over");
    renew(&expired, &known).await.expect("it is within its grace");

    let ended = expired.validity().ended(expired.peer(), SystemTime::now()).expect("it has").to_string();
    let controller = quorumfence_raft::Peer { id: ControllerId(1), address: known.clone() };
    let mut line = Frames::new(connect_agent(&expired, &controller, TIMEOUT).await.expect("a handshake"));
    let answer = line.receive::<pb::ControllerFrame>().await.expect("an answer");
    assert_eq!(answer.kind, Some(pb::controller_frame::Kind::Refusal(ended.clone())));
    let channel = connect(&known, expired.client_tls(&Peer::Controller(controller.id)), TIMEOUT).await;
    let checked = HealthClient::new(channel.expect("a handshake")).check(HealthCheckRequest::default()).await;
    assert_eq!(checked.expect_err("it is for members").message(), ended);

    lab.must(&["cert", "revoke", "host1.agent", "--yes"]);
    let refused = renew(&expired, &known).await.expect_err("it was revoked");
    assert!(refused.message().starts_with("the certificate of host1.agent was revoked"), "{refused}");
}

/// What 'cert list' says of a member.
fn state(lab: &Lab, member: &str) -> Value {
    let rows = lab.items(&["cert", "list"]);
    let row = rows.as_array().expect("a list").iter().find(|row| row["member"] == member);
    row.map_or(Value::Null, |row| row["state"].clone())
}

#[test]
fn a_revoked_agent_is_cut_off_everywhere_and_joins_again() {
    let mut lab = Lab::empty();
    let known = lab.found();
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    join(&mut lab, &known, "c2");
    lab.must(&["member", "add", "2", "--promote", "--wait"]);
    let host1 = join_agent(&lab, &known, "host1");
    assert_eq!(state(&lab, "host1.agent"), "not seen");
    let agent = lab.start(&["agent", "run", "--config", "host1/agent.toml"], "host1");
    host1.eventually("/readyz", |status, _| status == 200);
    for member in ["controller-2", "host1.agent"] {
        eventually("its certificate was seen", || (state(&lab, member) == "valid").then_some(()));
    }

    let unknown = "error: host host7 is not known; 'quorumfence host list' shows the known ones\n";
    assert_eq!(lab.run(&["cert", "revoke", "host7.agent", "--yes"]), failed(3, unknown));
    let told = lab.must(&["cert", "revoke", "host1.agent", "--yes"]);
    assert!(told.starts_with("host1.agent is revoked (log #"), "{told}");
    host1.eventually("/readyz", |status, body| status == 503 && body.contains("0 of 2 answer"));
    let log = || std::fs::read_to_string(lab.path("host1.log")).expect("a log");
    eventually("the agent says why", || log().contains("the certificate of host1.agent was revoked").then_some(()));
    assert_eq!(state(&lab, "host1.agent"), "revoked");

    let token = lab.must(&["token", "create", "--role", "agent"]);
    let join =
        ["agent", "join", "--token", token.trim(), "--controller", &known, "--host", "host1", "--data-dir", "host1"];
    let again = [&join[..], &["--again"]].concat();
    let runs = lab.run(&again);
    assert!(runs.code == 7 && runs.err.contains("another agent runs in host1; stop it first"), "{runs:?}");
    lab.stop(agent);
    assert!(lab.must(&again).starts_with("The agent of host1 has a new certificate, valid until "));
    lab.start(&["agent", "run", "--config", "host1/agent.toml"], "host1-again");
    host1.eventually("/readyz", |status, _| status == 200);
    assert_eq!(state(&lab, "host1.agent"), "valid");
}

#[test]
fn a_person_whose_certificate_is_revoked_sees_nothing_more_not_even_what_is_under_way() {
    let (mut lab, known) = Lab::with_one_controller();
    let token = lab.must(&["token", "create", "--role", "operator"]);
    let join =
        ["operator", "join", "--token", token.trim(), "--controller", &known, "--name", "bob", "--context", "bob.toml"];
    let joined = lab.must(&join);
    assert_eq!(joined, "You are bob.operator of cluster lab. bob.toml holds a secret key; keep it to yourself.\n");
    lab.start_printing(&["--context", "bob.toml", "event", "list", "--follow"], "followed");
    let followed = |lab: &Lab| std::fs::read_to_string(lab.path("followed")).expect("it prints");
    eventually("he follows", || followed(&lab).contains("operator bob joined").then_some(()));

    lab.must(&["cert", "revoke", "bob.operator", "--yes"]);
    let refused = lab.run(&["--context", "bob.toml", "status"]);
    assert_eq!(refused.code, 1);
    assert!(refused.err.starts_with("error: the certificate of bob.operator was revoked (log #"), "{refused:?}");
    assert_eq!(lab.run(&["--context", "bob.toml", "cluster", "status"]), refused);
    let told = || std::fs::read_to_string(lab.path("followed.log")).expect("a log");
    eventually("his stream is cut", || told().contains("the certificate of bob.operator was revoked").then_some(()));
}

#[test]
fn certificates_are_rotated_on_demand_and_used_operators_renew_theirs() {
    let mut lab = Lab::empty();
    let known = lab.found();
    sign_briefly(&lab, "c1/controller.toml");
    let first_port = watched(&lab, "c1/controller.toml");
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let token = lab.must(&["token", "create", "--role", "operator"]);
    lab.must(&[
        "operator",
        "join",
        "--token",
        token.trim(),
        "--controller",
        &known,
        "--name",
        "bob",
        "--context",
        "bob.toml",
    ]);
    let context = || std::fs::read_to_string(lab.path("bob.toml")).expect("a context");
    let before = context();
    // An operator's commands renew the certificate as a side effect.
    lab.eventually(&["--context", "bob.toml", "status"], |ran| ran.code == 0 && context() != before);

    let founded = ends(&first_port);
    let told = lab.must(&["cert", "rotate", "controller-1"]);
    assert!(
        told.starts_with("controller-1 renews its certificate as soon as it receives the request (log #"),
        "{told}"
    );
    eventually("the controller has a brief one", || (ends(&first_port) < founded).then_some(()));
    lab.must(&["status"]);
    let personal = "error: a person's certificate is renewed by its owner, with 'quorumfence cert rotate'\n";
    assert_eq!(lab.run(&["cert", "rotate", "bob.operator"]), failed(2, personal));
    let own = lab.must(&["cert", "rotate"]);
    assert!(own.starts_with("You have a new certificate, valid until "), "{own}");
}

#[test]
fn a_controllers_machine_lets_an_operator_in_when_nobody_else_can() {
    let (lab, _) = Lab::with_one_controller();
    std::fs::remove_file(lab.path("operator.toml")).expect("it was there");
    lab.must(&["operator", "issue", "--name", "night-shift", "--config", "c1/controller.toml"]);
    lab.must(&["arm", "--reason", "it is three o'clock"]);
    assert_eq!(
        lab.items(&["event", "list"]).as_array().expect("a list").last().expect("one")["by"],
        "operator night-shift"
    );
}

#[test]
#[ignore = "needs faketime"]
fn a_join_with_a_wrong_clock_names_it_and_keeps_the_token() {
    let (lab, known) = Lab::with_one_controller();
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let options = ["--controller", &known, "--host", "host1", "--data-dir", "host1", "--hypervisor", "test:///default"];
    let join = [&["agent", "join", "--token", token.trim()][..], &options].concat();
    let words = format!("error: by this machine's clock the certificate of {known} is not valid, so no token was used");
    for offset in ["-30d", "+20y"] {
        let ran = lab.run_with_clock(offset, &join);
        assert!(ran.code == 1 && ran.err.starts_with(&words), "{offset}: {ran:?}");
    }
    lab.must(&join);
}

#[test]
fn the_certificate_of_a_removed_controller_is_not_listed_as_valid() {
    let (mut lab, known) = Lab::with_one_controller();
    super::members::join(&mut lab, &known, "2");
    // Only a controller that calls the other one shows its certificate.
    lab.must(&["leader", "transfer", "2"]);
    lab.must(&["leader", "transfer", "1"]);
    assert_eq!(state(&lab, "controller-2"), "valid");
    lab.must(&["member", "remove", "2", "--demote", "--yes"]);
    assert_eq!(state(&lab, "controller-2"), "revoked");
}
