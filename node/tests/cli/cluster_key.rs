//! Rotation of the cluster key: through crashes, beside backups, and with a systemd credential.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;

use quorumfence_drivers::secret::{ClusterKey, Purpose, SealedSecret, SecretPart};
use quorumfence_node_pki::directory::ControllerDirectory;
use quorumfence_raft::Backup;
use serde_json::{Value, json};

use super::authority::{copy, fenceable_host, never_lost, read, start};
use super::backup::lose;
use super::lab::{Lab, write};
use super::operating::words;
use super::watching::{eventually, join};

fn keys(lab: &Lab, place: &str) -> ClusterKey {
    ControllerDirectory::open(&lab.path(place)).expect("a directory").cluster_key().expect("its keys")
}

fn present_key(lab: &Lab, place: &str) -> ClusterKey {
    ClusterKey::from_bytes(keys(lab, place).expose()).expect("a key")
}

fn shown(lab: &Lab) -> Value {
    lab.items(&words("cluster-key show"))[0].clone()
}

fn wait_for_the_end(lab: &Lab) {
    lab.eventually(&words("cluster-key show"), |ran| ran.out.contains("finished"));
}

fn rotate(lab: &Lab) {
    lab.must(&words("cluster-key rotate --yes"));
    wait_for_the_end(lab);
}

/// Takes a backup, and returns which kinds of its secrets a key opens.
fn opened(lab: &Lab, key: &ClusterKey) -> Vec<&'static str> {
    lab.must(&words("cluster backup lab.backup --force"));
    let state = Backup::read(&std::fs::read(lab.path("lab.backup")).expect("a file")).expect("a backup").state;
    let host = state.hosts().next().expect("a host");
    let device = host.devices().next().expect("its BMC");
    let purpose = Purpose { host: &host.id, address: &device.address, part: SecretPart::Password };
    let guest = state.instances().next().expect("a guest");
    let target = state.notify_targets().next().expect("a target");
    let kinds = [
        ("password", key.open(&purpose, &SealedSecret(device.sealed_password.clone())).is_ok()),
        ("definition", key.open_definition(guest.id, &guest.definition).is_ok()),
        ("target", key.open_target(target.id.as_str(), &target.sealed).is_ok()),
        ("authority", key.open_authority(&state.authority().expect("a second one").signer.sealed_key).is_ok()),
    ];
    kinds.into_iter().filter(|(_, opens)| *opens).map(|(kind, _)| kind).collect()
}

#[test]
fn an_older_backup_opens_with_either_directory_and_a_newer_one_names_the_key_that_it_needs() {
    let restore = |backup| ["cluster", "restore", backup, "--data-dir", "c1", "--reason", "a fire", "--yes"];
    let mut lab = Lab::empty();
    lab.found();
    let controller = start(&mut lab);
    lab.must(&words("notify set chat --protocol slack --url http://127.0.0.1:9/hook --topic instance.double_run"));
    lab.must(&words("cluster backup before.backup"));
    copy(&lab, "c1/cluster.key", "old.key");
    rotate(&lab);
    rotate(&lab);
    let after = shown(&lab);
    assert_eq!(lab.items(&words("cluster backup after.backup"))[0]["key"], after["key"]);
    lab.stop(controller);

    lose(&lab, "c1");
    lab.must(&restore("before.backup"));
    let controller = start(&mut lab);
    wait_for_the_end(&lab);
    assert_eq!(shown(&lab), after);
    assert_eq!(target_url(&lab), "http://127.0.0.1:9/hook");
    lab.stop(controller);

    lose(&lab, "c1");
    copy(&lab, "old.key", "c1/cluster.key");
    std::fs::remove_file(lab.path("c1/cluster.key.history")).expect("a rotation has made it");
    let refused = lab.run(&restore("after.backup"));
    let needed = format!("encrypted with cluster key {}", after["key"].as_str().expect("a fingerprint"));
    assert!(refused.code == 7 && refused.err.contains(&needed) && !lab.path("c1/store").exists(), "{refused:?}");
    // The term of a cluster that was just restored is a moment ahead of the clock.
    lab.eventually(&restore("before.backup"), |ran| ran.code == 0);
    start(&mut lab);
    assert_eq!(shown(&lab)["rotation"], "none");
    assert_eq!(target_url(&lab), "http://127.0.0.1:9/hook");
}

/// Takes a backup, and opens its notification target with the first controller's present key alone.
fn target_url(lab: &Lab) -> String {
    lab.must(&words("cluster backup lab.backup --force"));
    let state = Backup::read(&std::fs::read(lab.path("lab.backup")).expect("a file")).expect("a backup").state;
    let target = state.notify_targets().next().expect("a target");
    let clear = present_key(lab, "c1").open_target(target.id.as_str(), &target.sealed).expect("the key opens it");
    <quorumfence_proto::pb::ClearTarget as prost::Message>::decode(clear.expose()).expect("a target").url
}

#[test]
fn a_controller_with_a_credential_starts_after_a_rotation_and_asks_for_a_new_one() {
    const OUTDATED: &str = "the systemd credential of controller-1 holds an earlier cluster key";
    let start_with_credential = |lab: &mut Lab| {
        let run = words("controller run --config c1/controller.toml");
        let controller = lab.start_with(&run, "c1", &[("CREDENTIALS_DIRECTORY", "given")]);
        lab.eventually(&["status"], |ran| ran.code == 0);
        controller
    };
    let move_into_credential = |lab: &Lab| {
        write(&lab.path("given/cluster.key"), &read(lab, "c1/cluster.key"));
        set_permissions(lab.path("given/cluster.key"), Permissions::from_mode(0o600)).expect("its owner may");
        std::fs::remove_file(lab.path("c1/cluster.key")).expect("it is there");
    };
    let mut lab = Lab::empty();
    lab.found();
    std::fs::create_dir(lab.path("given")).expect("a folder");
    move_into_credential(&lab);
    let controller = start_with_credential(&mut lab);
    rotate(&lab);
    lab.stop(controller);

    let controller = start_with_credential(&mut lab);
    lab.eventually(&["doctor"], |ran| ran.out.contains(OUTDATED));
    lab.stop(controller);

    move_into_credential(&lab);
    start_with_credential(&mut lab);
    assert!(!lab.run(&["doctor"]).out.contains(OUTDATED) && !lab.path("c1/cluster.key").exists());
}

#[test]
fn a_controller_that_was_given_the_key_without_its_history_says_so() {
    const MISSING: &str = "controller-1 has a cluster key that replaced another, and no cluster.key.history";
    let mut lab = Lab::empty();
    lab.found();
    let controller = start(&mut lab);
    rotate(&lab);
    lab.stop(controller);

    std::fs::rename(lab.path("c1/cluster.key.history"), lab.path("history")).expect("a rotation has made it");
    let controller = start(&mut lab);
    lab.eventually(&["doctor"], |ran| ran.out.contains(MISSING));
    lab.stop(controller);

    std::fs::rename(lab.path("history"), lab.path("c1/cluster.key.history")).expect("it is there");
    start(&mut lab);
    assert!(!lab.run(&["doctor"]).out.contains(MISSING));
}

#[test]
fn a_wrong_key_is_a_finding_and_restores_a_backup_only_when_its_secrets_are_given_up() {
    const WHICH: &str = "does not open 1 of 1 stored secrets, such as the notification target chat";
    const TARGET: &str = "notify set chat --protocol slack --url http://127.0.0.1:9/hook --topic instance.double_run";
    let mut lab = Lab::empty();
    lab.found();
    let controller = start(&mut lab);
    lab.must(&words(TARGET));
    lab.must(&words("cluster backup lab.backup"));
    lab.stop(controller);

    std::fs::write(lab.path("c1/cluster.key"), "07".repeat(32)).expect("its owner may");
    let controller = start(&mut lab);
    lab.eventually(&words("status --check"), |ran| ran.code == 4 && ran.out.contains(WHICH));
    lab.stop(controller);

    lose(&lab, "c1");
    let restore = "cluster restore lab.backup --data-dir c1 --reason fire --yes";
    let refused = lab.run(&words(restore));
    assert!(refused.code == 7 && refused.err.contains(WHICH) && !lab.path("c1/store").exists(), "{refused:?}");
    lab.must(&words(&format!("{restore} --lose-secrets")));
    start(&mut lab);
    lab.eventually(&words("finding list"), |ran| ran.out.contains("secrets_unreadable"));
    lab.must(&words(TARGET));
    lab.eventually(&words("finding list"), |ran| !ran.out.contains("secrets_unreadable"));
}

#[test]
fn a_backup_whose_rotated_key_is_lost_is_restored_without_its_secrets() {
    const TARGET: &str = "notify set chat --protocol slack --url http://127.0.0.1:9/hook --topic instance.double_run";
    let mut lab = Lab::empty();
    lab.found();
    let controller = start(&mut lab);
    lab.must(&words(TARGET));
    copy(&lab, "c1/cluster.key", "old.key");
    let before = shown(&lab);
    rotate(&lab);
    lab.must(&words("cluster backup lab.backup"));
    lab.stop(controller);

    lose(&lab, "c1");
    copy(&lab, "old.key", "c1/cluster.key");
    std::fs::remove_file(lab.path("c1/cluster.key.history")).expect("a rotation has made it");
    lab.must(&words("cluster restore lab.backup --data-dir c1 --reason fire --yes --lose-secrets"));
    start(&mut lab);
    assert_eq!(shown(&lab), before);
    lab.eventually(&words("finding list"), |ran| ran.out.contains("secrets_unreadable"));

    lab.must(&words(TARGET));
    rotate(&lab);
    assert_eq!(target_url(&lab), "http://127.0.0.1:9/hook");
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn the_key_is_replaced_through_crashes_and_the_old_one_opens_nothing_afterwards() {
        const ALL: [&str; 4] = ["password", "definition", "target", "authority"];
        let mut lab = Lab::empty();
        let known = lab.found();
        let first = start(&mut lab);
        join(&mut lab, &known, "c2");
        let (third, _) = join(&mut lab, &known, "c3");
        lab.must(&words("member add 2 --promote --wait"));
        lab.must(&words("member add 3 --promote --wait"));
        let _host = fenceable_host(&mut lab, &known);
        lab.eventually(&words("instance list"), |ran| ran.out.contains("host1"));
        lab.must(&words("notify set chat --protocol slack --url http://127.0.0.1:9/hook --topic instance.double_run"));
        lab.must(&words("authority rotate"));
        lab.must(&words("token create --role controller"));
        let old = present_key(&lab, "c1");

        lab.kill(third);
        lab.eventually(&["status"], |ran| ran.code == 0);
        lab.must(&words("cluster-key rotate --yes"));
        let waiting = json!({"key": old.id().to_string(), "rotation": "distributing", "waitsFor": ["controller-3"]});
        eventually("only the dead controller lacks the key", || (shown(&lab) == waiting).then_some(()));
        assert_eq!(opened(&lab, &old), ALL, "a key that one controller lacks must seal nothing");
        lab.eventually(&["doctor"], |ran| ran.out.contains("it waits for controller-3, which must run or be removed"));

        // The controller that made the key dies, and the next quorum needs the one that has missed it.
        lab.kill(first);
        lab.start_controller("c3");
        lab.eventually(&words("cluster-key show"), |ran| ran.out.contains("encrypting") && !ran.out.contains("-3"));
        start(&mut lab);
        wait_for_the_end(&lab);

        let new = present_key(&lab, "c1");
        assert_eq!(shown(&lab), json!({"key": new.id().to_string(), "rotation": "finished", "waitsFor": []}));
        assert_eq!((opened(&lab, &old), opened(&lab, &new)), (Vec::new(), ALL.into()));
        lab.must(&words("fence test host1"));
        never_lost(&lab);
        let tokens = lab.must(&words("token list"));
        assert!(tokens.contains("revoked") && !tokens.contains("valid"), "{tokens}");
        join(&mut lab, &known, "c4");
        for place in ["c2", "c3", "c4"] {
            assert_eq!((keys(&lab, place).id(), keys(&lab, place).earlier()), (new.id(), vec![old.id()]), "{place}");
        }
        let backup = String::from_utf8_lossy(&std::fs::read(lab.path("lab.backup")).expect("a backup")).into_owned();
        assert!(!backup.contains(read(&lab, "c1/cluster.key").trim()));
    }
}
