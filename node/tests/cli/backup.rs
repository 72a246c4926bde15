//! Backups: taken from a running cluster, read without one, and free of keys.

use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::json;

use super::bmc::Bmc;
use super::enrolling::{MACHINE, enrol, lab_with_a_host};
use super::lab::{Lab, failed, free_address};

#[test]
fn a_backup_holds_the_state_and_tells_so_without_a_cluster() {
    let mut lab = Lab::empty();
    lab.found();
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    lab.must(&["segment", "create", "rack-1"]);
    let taken = lab.must(&["cluster", "backup", "lab.backup"]);
    assert!(taken.starts_with("backup   lab.backup, ") && taken.contains("\ncluster  lab ("), "{taken}");
    lab.stop(controller);

    assert_eq!(lab.must(&["cluster", "backup", "--verify", "lab.backup"]), taken);
    let backup = &lab.items(&["cluster", "backup", "--verify", "lab.backup"])[0];
    assert_eq!((&backup["rows"]["segments"], &backup["flaws"]), (&json!(1), &json!([])));
    let store = &lab.items(&["store", "verify", "--data-dir", "c1"])[0];
    assert_eq!((&backup["digest"], &backup["logIndex"]), (&store["digest"], &store["applied"]));
}

#[test]
fn a_file_that_is_there_is_kept_unless_told_otherwise() {
    let (lab, _) = Lab::with_one_controller();
    lab.must(&["cluster", "backup", "lab.backup"]);
    let first = std::fs::read(lab.path("lab.backup")).expect("it was written");
    lab.must(&["segment", "create", "rack-1"]);
    let expected = "error: lab.backup exists already, so no backup was taken; name another file, or give --force\n";
    assert_eq!(lab.run(&["cluster", "backup", "lab.backup"]), failed(7, expected));
    assert!(std::fs::read(lab.path("lab.backup")).expect("it is there") == first);
    lab.must(&["cluster", "backup", "lab.backup", "--force"]);
    assert_eq!(lab.items(&["cluster", "backup", "--verify", "lab.backup"])[0]["rows"]["segments"], json!(1));
    let directory = "error: c1 is a directory; name a file in it\n";
    assert_eq!(lab.run(&["cluster", "backup", "c1", "--force"]), failed(2, directory));
}

#[test]
fn what_is_no_whole_backup_is_refused() {
    let (lab, _) = Lab::with_one_controller();
    lab.must(&["cluster", "backup", "lab.backup"]);
    let whole = std::fs::read(lab.path("lab.backup")).expect("it was written");
    let length = whole.len() - 1;
    std::fs::write(lab.path("cut"), &whole[..length]).expect("it can be written");
    std::fs::write(lab.path("strange"), "a letter").expect("it can be written");
    for (file, why) in [
        ("cut", format!("its checksum does not match its {length} bytes: it was cut or damaged")),
        ("strange", "it does not begin like a backup".into()),
    ] {
        let expected = format!(
            "error: {file} is not a valid backup; take a new one if the cluster is still running\n  because: {why}\n"
        );
        assert_eq!(lab.run(&["cluster", "backup", "--verify", file]), failed(1, &expected));
    }
}

#[test]
#[ignore = "needs ipmi_sim"]
fn no_key_and_no_password_stands_in_a_backup() {
    let lab = lab_with_a_host();
    let bmc = Bmc::start(&lab.path("bmc"), MACHINE);
    lab.eventually(&enrol(&bmc.address, "admin", "password"), |ran| ran.code == 0);
    let token = lab.must(&["token", "create", "--role", "agent"]);
    lab.must(&["cluster", "backup", "lab.backup"]);
    let backup = std::fs::read(lab.path("lab.backup")).expect("it was written");
    let holds = |wanted: &[u8]| backup.windows(wanted.len()).any(|bytes| bytes == wanted);
    assert!(holds(b"host1") && holds(b"admin") && holds(bmc.address.as_bytes()), "what is no secret is there");
    assert!(!holds(b"s3cret"), "the BMC's password stands in the backup");

    let read = |name: &str| std::fs::read(lab.path(name)).expect("init wrote it");
    let cluster_key = read("c1/cluster.key");
    let digits = cluster_key.trim_ascii().chunks(2).map(|pair| std::str::from_utf8(pair).expect("digits"));
    let raw: Vec<u8> = digits.map(|pair| u8::from_str_radix(pair, 16).expect("two digits")).collect();
    let secret = token.trim().rsplit('.').next().expect("a token ends with its secret");
    let mut secrets = vec![("cluster key", cluster_key), ("cluster key", raw), ("token", secret.into())];
    for name in ["c1/ca.key", "c1/node.key"] {
        let pem = read(name);
        let key = PrivateKeyDer::from_pem_slice(&pem).expect("a key");
        secrets.extend([(name, key.secret_der().to_vec()), (name, pem)]);
    }
    for (name, secret) in secrets {
        assert!(secret.len() >= 32, "{name}");
        let found = secret.windows(16).any(holds);
        assert!(!found, "a part of the {name} stands in the backup");
    }
}

/// Saves a controller's identity and configuration, as an operator should, and loses its machine.
pub(crate) fn lose(lab: &Lab, data_dir: &str) {
    std::fs::remove_dir_all(lab.path(data_dir).join("store")).expect("it is there");
    std::fs::remove_file(lab.path(data_dir).join("opened")).expect("it is there");
}

#[test]
fn a_lost_cluster_begins_again_from_its_backup() {
    let mut lab = Lab::empty();
    let address = lab.found();
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    lab.must(&["segment", "create", "rack-1"]);
    lab.must(&["arm", "--reason", "ready"]);
    let token = lab.must(&["token", "create", "--role", "agent"]);
    lab.must(&["cluster", "backup", "lab.backup"]);
    let restore = ["cluster", "restore", "lab.backup", "--data-dir", "c1", "--reason", "a fire", "--yes"];
    let expected = format!(
        "error: something answers where controller-1 at {address} was, so nothing was written; a running cluster must \
         not be restored. Stop every old controller permanently first\n"
    );
    assert_eq!(lab.run(&restore), failed(4, &expected));
    lab.must(&["segment", "create", "after"]);
    let events = lab.items(&["event", "list"]);
    let newest = events.as_array().and_then(|events| events.last()).expect("it is told")["logIndex"].as_u64();
    let newest = newest.expect("a number");
    lab.stop(controller);
    lose(&lab, "c1");

    lab.must(&[&restore[..], &["--dry-run"]].concat());
    let unconfirmed = lab.run(&restore[..restore.len() - 1]);
    assert_eq!((unconfirmed.code, lab.path("c1/store").exists()), (2, false), "{unconfirmed:?}");
    let told = lab.must(&restore);
    assert!(told.starts_with("Cluster lab is rebuilt with controller-1, at log #"), "{told}");
    assert!(told.contains("Switch it off at its BMC, see that it is off"), "{told}");
    assert_eq!(lab.run(&restore).code, 1, "its database is there");
    assert_eq!(lab.items(&["store", "verify", "--data-dir", "c1"])[0]["whole"], json!(true));

    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let segments = lab.items(&["segment", "list"]);
    assert_eq!((segments.as_array().map(Vec::len), &segments[0]["name"]), (Some(1), &json!("rack-1")));
    let events = lab.items(&["event", "list"]);
    let restored = events.as_array().and_then(|events| events.last()).expect("it is told");
    assert_eq!(restored["message"], "disarmed: restored from a backup: a fire");
    assert_eq!(restored["by"], "operator admin");
    assert!(restored["logIndex"].as_u64() > Some(newest + 1_000_000_000));
    let joined =
        ["agent", "join", "--token", token.trim(), "--controller", &address, "--host", "host1", "--data-dir", "a1"];
    let refused = lab.run(&joined);
    assert!(refused.code == 1 && refused.err.contains("is not valid"), "an old join token is void: {refused:?}");
}

#[test]
fn an_old_controller_that_is_silent_is_not_taken_for_gone() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let token = lab.must(&["token", "create", "--role", "controller"]);
    let address = free_address();
    let join = ["controller", "join", "--token", token.trim(), "--controller", &known, "--data-dir", "c2"];
    lab.must(&[&join[..], &["--listen", &address, "--advertise", &address]].concat());
    lab.must(&["member", "add", "2"]);
    lab.must(&["cluster", "backup", "lab.backup"]);
    lab.stop(controller);
    lose(&lab, "c1");

    let restore = ["cluster", "restore", "lab.backup", "--data-dir", "c1", "--reason", "a fire", "--yes"];
    let expected = format!(
        "error: cannot tell whether controller-2 at {address} is still running, so nothing was written; it may only \
         be cut off, and would then act as a second cluster. Check its machine; if it is permanently gone, add \
         --dead controller-2\n"
    );
    assert_eq!(lab.run(&restore), failed(4, &expected));
    let mistyped = lab.run(&[&restore[..], &["--dead", "controller-3"]].concat());
    assert!(mistyped.code == 2 && mistyped.err.starts_with("error: controller-3 was not a member"), "{mistyped:?}");
    assert!(!lab.path("c1/store").exists());
    lab.must(&[&restore[..], &["--dead", "controller-2"]].concat());
}
