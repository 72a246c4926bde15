//! CA rotation, in a running cluster and in one that is restored as a new cluster.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use quorumfence_machine::{ControllerId, LogIndex};
use quorumfence_node_client::dial::connect;
use quorumfence_node_pki::directory::ControllerDirectory;
use quorumfence_node_pki::identity::{Identity, Peer, PendingIdentity};
use quorumfence_node_pki::operator::Context;
use quorumfence_node_pki::token::JoinToken;
use quorumfence_proto::pb;
use quorumfence_proto::pb::cluster_client::ClusterClient;
use quorumfence_proto::pb::join_client::JoinClient;
use rcgen::{BasicConstraints, CertificateParams, DnType, DnValue, IsCa, KeyPair, PKCS_ECDSA_P384_SHA384};
use serde_json::json;

use super::backup::lose;
use super::bmc::Bmc;
use super::certificates::join_agent;
use super::enrolling::{MACHINE, enrol};
use super::lab::{Lab, write};
use super::watching::{eventually, join};

const FOREIGN: &str = "a controller shows another authority than that of";

pub(crate) fn read(lab: &Lab, name: &str) -> String {
    std::fs::read_to_string(lab.path(name)).expect("it was written")
}

pub(crate) fn copy(lab: &Lab, from: &str, to: &str) {
    std::fs::copy(lab.path(from), lab.path(to)).expect("it can be copied");
}

pub(crate) fn start(lab: &mut Lab) -> u32 {
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    controller
}

fn start_agent(lab: &mut Lab, host: &str) -> u32 {
    lab.start(&["agent", "run", "--config", &format!("{host}/agent.toml")], host)
}

fn is_up(lab: &Lab) {
    eventually("host1 is up", || (lab.items(&["host", "list"])[0]["state"] == "up").then_some(()));
}

/// Brings up host1, which can be fenced, and returns its agent and its BMC.
pub(crate) fn fenceable_host(lab: &mut Lab, known: &str) -> (u32, Bmc) {
    // A busy test machine must not look like a dead host.
    lab.must(&["settings", "set", "--suspect-after", "3s"]);
    join_agent(lab, known, "host1");
    write(&lab.path("uuid"), MACHINE);
    // A controller never votes to fence a host with its own boot id.
    write(&lab.path("boot"), "11111111-2222-3333-4444-555555555555");
    write(&lab.path("password"), "s3cret\n");
    let facts = "hypervisor = 'test:///default'\nsystem_uuid_file = 'uuid'\nboot_id_file = 'boot'\n";
    write(&lab.path("host1/agent.toml"), &format!("data_dir = 'host1'\nhost = 'host1'\n{facts}"));
    let (agent, bmc) = (start_agent(lab, "host1"), Bmc::start(&lab.path("bmc"), MACHINE));
    lab.must(&["segment", "create", "default", "--check-interval", "1s"]);
    lab.eventually(&enrol(&bmc.address, "admin", "password"), |ran| ran.code == 0);
    is_up(lab);
    (agent, bmc)
}

pub(crate) fn never_lost(lab: &Lab) {
    let history = lab.must(&["event", "list", "--columns", "message"]);
    assert!(history.contains("agent of host1 joined") && !history.contains("lost"), "{history}");
}

fn awaited(lab: &Lab, members: &[&str]) {
    let is_so = || lab.items(&["authority", "show"])[0]["notRenewed"] == json!(members);
    eventually(&format!("only {members:?} have not renewed"), || is_so().then_some(()));
}

fn all_trust(lab: &Lab, places: &[&str], authority: &str) {
    for place in places {
        eventually(place, || (read(lab, &format!("{place}/ca.pem")) == authority).then_some(()));
    }
}

fn let_in(lab: &Lab, known: &str, token: &str, context: &str) {
    let join = ["operator", "join", "--name", "bob", "--controller", known, "--token", token.trim()];
    lab.must(&[&join[..], &["--context", context]].concat());
}

/// Writes an authority as a company has it: another kind of key, and a name of several parts.
fn own_authority(lab: &Lab) {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).expect("a key");
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CountryName, DnValue::PrintableString("NO".try_into().expect("letters")));
    write(&lab.path("own.pem"), &params.self_signed(&key).expect("a certificate").pem());
    write(&lab.path("own.key"), &key.serialize_pem());
    set_permissions(lab.path("own.key"), Permissions::from_mode(0o600)).expect("the mode can be set");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn the_authority_is_replaced_through_crashes_and_no_host_is_lost() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let first = start(&mut lab);
    join(&mut lab, &known, "c2");
    let (third, _) = join(&mut lab, &known, "c3");
    lab.must(&["member", "add", "2", "--promote", "--wait"]);
    lab.must(&["member", "add", "3", "--promote", "--wait"]);
    lab.must(&["status"]);
    let _host = fenceable_host(&mut lab, &known);
    let late = join_agent(&lab, &known, "host2");
    join_agent(&lab, &known, "host3");
    let early_token = lab.must(&["token", "create", "--role", "operator"]);
    copy(&lab, "operator.toml", "forgotten.toml");
    own_authority(&lab);

    lab.kill(third);
    lab.eventually(&["status"], |ran| ran.code == 0);
    lab.must(&["authority", "rotate", "--ca-cert", "own.pem", "--ca-key", "own.key"]);
    let_in(&lab, &known, &early_token, "bob.toml");
    lab.must(&["--context", "bob.toml", "status"]);
    awaited(&lab, &["controller-3", "host2.agent", "host3.agent"]);
    let refused = lab.run(&["authority", "retire", "--yes"]);
    assert!(refused.err.contains("stays: controller-3, agent host2, agent host3. "), "{refused:?}");

    // The next quorum needs the controller that missed the change.
    lab.kill(first);
    lab.start_controller("c3");
    lab.eventually(&["status"], |ran| ran.code == 0);
    start_agent(&mut lab, "host2");
    awaited(&lab, &["host3.agent"]);
    lab.must(&["cert", "revoke", "host3.agent", "--yes"]);
    lab.must(&["authority", "retire", "--yes"]);
    start(&mut lab);
    all_trust(&lab, &["c1", "c2", "c3", "host1", "host2"], &read(&lab, "own.pem"));
    late.eventually("/readyz", |status, _| status == 200);
    lab.must(&["--context", "bob.toml", "status"]);
    lab.eventually(&["--context", "forgotten.toml", "status"], |ran| ran.err.contains(FOREIGN));
    is_up(&lab);
    never_lost(&lab);

    lab.must(&["cluster", "backup", "lab.backup"]);
    let backup = String::from_utf8_lossy(&std::fs::read(lab.path("lab.backup")).expect("a backup")).into_owned();
    assert!(backup.contains(&read(&lab, "own.pem")));
    assert!(!read(&lab, "own.key").lines().any(|line| backup.contains(line)), "the key stands in the backup");
}

#[test]
fn a_restored_cluster_has_the_later_authority_of_backup_and_directory() {
    const KEYS: [&str; 4] = ["ca.pem", "ca.key", "node.pem", "node.key"];
    let restore = |lab: &mut Lab, backup| {
        lose(lab, "c1");
        // The term of a cluster that was just restored is a moment ahead of the clock.
        lab.eventually(&["cluster", "restore", backup, "--data-dir", "c1", "--reason", "a fire", "--yes"], |ran| {
            ran.code == 0
        });
        start(lab)
    };
    let mut lab = Lab::empty();
    let known = lab.found();
    let controller = start(&mut lab);
    for name in KEYS {
        copy(&lab, &format!("c1/{name}"), name);
    }
    lab.must(&["cluster", "backup", "before.backup"]);
    lab.must(&["authority", "rotate"]);
    awaited(&lab, &[]);
    let during = lab.items(&["authority", "show"]);
    lab.stop(controller);
    let controller = restore(&mut lab, "before.backup");
    awaited(&lab, &[]);
    assert_eq!(lab.items(&["authority", "show"]), during);
    lab.must(&["authority", "retire", "--yes"]);

    lab.must(&["authority", "rotate"]);
    awaited(&lab, &[]);
    lab.must(&["authority", "retire", "--yes"]);
    let after = lab.items(&["authority", "show"]);
    lab.must(&["cluster", "backup", "after.backup"]);
    lab.stop(controller);
    for name in KEYS {
        copy(&lab, name, &format!("c1/{name}"));
    }
    restore(&mut lab, "after.backup");
    assert_eq!(lab.items(&["authority", "show"]), after);

    lab.must(&["authority", "rotate"]);
    awaited(&lab, &[]);
    join(&mut lab, &known, "c2");
    let id = read(&lab, "c2/identity.toml");
    let id = id.lines().find_map(|line| line.strip_prefix("controller = ")).expect("it has one");
    lab.must(&["member", "add", id, "--promote", "--wait"]);
    awaited(&lab, &[]);
    assert_eq!(read(&lab, "c2/ca.pem"), read(&lab, "c1/ca.pem"), "who joins during a rotation trusts both");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_new_cluster_refuses_the_old_members_and_fences_no_host_for_that() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let controller = start(&mut lab);
    let (second, _) = join(&mut lab, &known, "c2");
    let (agent, _bmc) = fenceable_host(&mut lab, &known);
    lab.must(&["member", "add", "2", "--promote", "--wait"]);
    let_in(&lab, &known, &lab.must(&["token", "create", "--role", "operator"]), "bob.toml");
    lab.must(&["--context", "bob.toml", "segment", "create", "rack-1"]);
    let old = lab.items(&["cluster", "backup", "lab.backup"])[0]["clusterId"].clone();
    lab.kill(second);
    lab.kill(controller);
    lose(&lab, "c1");
    let old_key = read(&lab, "c1/ca.key");
    let restore = ["cluster", "restore", "lab.backup", "--data-dir", "c1", "--reason", "a theft", "--dead", "2"];
    let begun = lab.items(&[&restore[..], &["--new-cluster", "--yes"]].concat());
    assert_eq!(read(&lab, &format!("{}/ca.key", begun[0]["oldIdentity"].as_str().expect("a place"))), old_key);

    std::fs::remove_file(lab.path("operator.toml")).expect("it was there");
    lab.must(&["operator", "issue", "--name", "admin", "--config", "c1/controller.toml"]);
    start(&mut lab);
    assert_ne!(lab.items(&["status"])[0]["clusterId"], old);
    lab.must(&["arm", "--reason", "too early"]);
    lab.start_controller("c2");
    for (log, remedy) in [("host1.log", "agent join --again"), ("c2.log", "stop this controller for good")] {
        eventually(log, || read(&lab, log).contains(remedy).then_some(()));
    }
    let refused = lab.run(&["--context", "bob.toml", "--timeout", "2s", "status"]);
    assert!(refused.err.contains(FOREIGN) && refused.err.contains("'quorumfence operator join'"), "{refused:?}");
    let_in(&lab, &known, &lab.must(&["token", "create", "--role", "operator"]), "bob-again.toml");
    lab.eventually(&["fence", "test", "host1"], |ran| ran.code == 0);
    // Only a host that is up can be lost, however long it is silent.
    assert_eq!(lab.items(&["host", "list"])[0]["state"], "new");

    lab.stop(agent);
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let again = ["agent", "join", "--again", "--host", "host1", "--data-dir", "host1", "--controller", &known];
    let again = [&again[..], &["--token", token.trim()]].concat();
    let unsure = lab.run(&again);
    assert!(unsure.code == 7 && unsure.err.contains("add --new-cluster"), "{unsure:?}");
    lab.must(&[&again[..], &["--new-cluster"]].concat());
    start_agent(&mut lab, "host1");
    is_up(&lab);
    lab.eventually(&["status"], |ran| ran.out.contains("\ninstances   1,"));
    never_lost(&lab);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_leaks_in_a_rotation_and_a_forged_line_ends_even_where_nothing_can_be_written() {
    let (lab, known) = Lab::with_one_controller();
    let first = Peer::Controller(ControllerId(1));
    let dial = |own: &Identity| connect(&known, own.client_tls(&first), Duration::from_secs(20));
    let old = ControllerDirectory::open(&lab.path("c1")).expect("a controller").authority().expect("its authority");
    let agent: Peer = "host1.agent".parse().expect("a name");
    let forged = old.issue(&agent, SystemTime::now(), LogIndex(u64::MAX)).expect("the key signs anything");
    let mut thief = JoinClient::new(dial(&forged).await.expect("it is trusted"));
    let token: JoinToken = lab.must(&["token", "create", "--role", "controller"]).parse().expect("a token");
    let kept = pb::JoinRequest {
        request: vec![1; 16],
        token: token.id.to_string(),
        secret: token.expose_secret().into(),
        csr_pem: PendingIdentity::generate().expect("a key").request_pem().into(),
        joiner: Some(pb::Joiner { kind: Some(pb::joiner::Kind::Controller("127.0.0.1:1".into())) }),
    };
    thief.join(kept.clone()).await.expect("the token is good");

    own_authority(&lab);
    let (certificate, key) = (read(&lab, "own.pem"), read(&lab, "own.key"));
    let careless = pb::AuthorityRotateRequest {
        mutation: Some(pb::Mutation { request: vec![2; 16], reason: String::new() }),
        brought: Some(pb::ClearAuthority { ca_pem: format!("{key}{certificate}"), ca_key_pem: key }),
    };
    let admin = Context::load(&lab.path("operator.toml")).expect("a context").identity;
    ClusterClient::new(dial(&admin).await.expect("a member")).authority_rotate(careless).await.expect("it begins");
    let told = thief.authority(pb::AuthorityRequest {}).await.expect("anybody may ask").into_inner();
    assert!(told.ca_pem.starts_with(&certificate) && !told.ca_pem.contains("PRIVATE KEY"));
    assert_eq!(thief.join(kept).await.expect_err("it is outdated").code(), tonic::Code::PermissionDenied);

    lab.must(&["member", "remove", "2", "--yes"]);
    awaited(&lab, &[]);
    std::fs::create_dir(lab.path("c1/node.key.next")).expect("nothing is there");
    lab.must(&["authority", "retire", "--yes"]);
    eventually("the disk refuses", || read(&lab, "c1.log").contains("could not be renewed").then_some(()));
    thief.authority(pb::AuthorityRequest {}).await.expect_err("its line is cut, and no other is opened");
}
