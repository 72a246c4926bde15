//! Recovery from permanent quorum loss, using the surviving controller.

use serde_json::{Value, json};

use super::lab::{Lab, failed};
use super::members::join;

#[test]
fn a_cluster_goes_on_with_the_controller_that_is_left_and_without_those_that_come_back() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let first = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let [second, third] = ["2", "3"].map(|number| join(&mut lab, &known, number));
    lab.must(&["arm", "--reason", "ready"]);
    lab.must(&["segment", "create", "rack-1"]);
    lab.must(&["leader", "transfer", "3"]);
    let events = lab.items(&["event", "list"]);
    let newest = events.as_array().and_then(|events| events.last()).expect("it is told")["logIndex"].clone();
    lab.kill(first);
    lab.kill(second);

    let recover =
        ["cluster", "recover", "--data-dir", "c3", "--reason", "the rack burnt", "--operator", "ada", "--yes"];
    let runs = lab.run(&recover);
    assert!(runs.code == 7 && runs.err.starts_with("error: controller-3 runs on c3/store/rocksdb"), "{runs:?}");
    lab.stop(third);
    let silent = lab.run(&recover);
    assert!(silent.code == 4 && silent.err.ends_with(", add --dead controller-1 --dead controller-2\n"), "{silent:?}");
    let vouched = [&recover[..], &["--dead", "1", "--dead", "2"]].concat();
    assert_eq!(lab.run(&[&recover[..], &["--dry-run"]].concat()), silent);
    lab.must(&[&vouched[..], &["--dry-run"]].concat());
    let unconfirmed: Vec<&str> = vouched.iter().copied().filter(|word| *word != "--yes").collect();
    let nobody = lab.run(&unconfirmed);
    assert!(nobody.code == 2 && nobody.err.starts_with("error: this needs a person to confirm it"), "{nobody:?}");
    assert!(!lab.path("c3/store-before-recovery").exists(), "nothing was done");
    let told = lab.must(&vouched);
    assert!(told.starts_with("Cluster lab is rebuilt with controller-3, at log #"), "{told}");
    assert!(lab.path("c3/store-before-recovery/rocksdb").exists(), "the old store is kept");
    let again = "error: c3/store-before-recovery is left from an earlier recovery, so nothing was done. Move \
                 it elsewhere; if that recovery was interrupted and there is no other store, move it back to its place\n";
    assert_eq!(lab.run(&vouched), failed(7, again));

    lab.start_controller("c3");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let status = &lab.items(&["status"])[0];
    assert_eq!(
        (&status["armed"], &status["leader"], &status["clusterVersion"]),
        (&json!(false), &json!(3), &json!(quorumfence_machine::Version::NEWEST))
    );
    assert_eq!(lab.items(&["segment", "list"])[0]["name"], "rack-1");
    let events = lab.items(&["event", "list"]);
    let last = events.as_array().and_then(|events| events.last()).expect("it is told");
    assert_eq!(last["message"], "disarmed: went on with one controller, its quorum was lost: the rack burnt");
    assert_eq!(last["by"], "operator ada");
    assert!(last["logIndex"].as_u64() > newest.as_u64().map(|newest| newest + 1_000_000_000), "old tokens are older");

    // These two would be a quorum of the old cluster.
    let back = ["c1", "c2"].map(|place| lab.start_controller(place));
    for (process, place) in back.into_iter().zip(["c1", "c2"]) {
        assert_eq!(lab.ended(process), Some(1));
        let log = std::fs::read_to_string(lab.path(&format!("{place}.log"))).expect("it said why");
        assert!(log.contains("left the cluster for good, and an id is never used again"), "{log}");
    }
    let members: Value = lab.items(&["member", "list"]);
    assert_eq!(members.as_array().map(Vec::len), Some(1), "{members}");
    lab.must(&["segment", "create", "rack-2"]);
}

mod slow {
    use quorumfence_faulty_disk::{Disk, Trouble};

    use super::*;

    fn copy_the_third(lab: &Lab) {
        let copied = std::process::Command::new("cp").arg("-a").arg(lab.path("c3")).arg(lab.path("old")).status();
        assert!(copied.expect("cp").success());
    }

    fn put_the_copy_back(lab: &Lab) {
        std::fs::remove_dir_all(lab.path("c3")).expect("it is stopped");
        std::fs::rename(lab.path("old"), lab.path("c3")).expect("the copy is there");
    }

    #[test]
    fn a_follower_on_an_old_copy_of_its_store_is_refused_and_the_leader_stays() {
        let mut lab = Lab::empty();
        let known = lab.found();
        lab.start_controller("c1");
        lab.eventually(&["status"], |ran| ran.code == 0);
        let [second, third] = ["2", "3"].map(|number| join(&mut lab, &known, number));
        lab.stop(third);
        copy_the_third(&lab);
        let third = lab.start_controller("c3");
        // Without the second controller, the third must acknowledge this.
        lab.stop(second);
        lab.must(&["segment", "create", "rack-1"]);
        lab.start_controller("c2");
        // The others note its position at their next link test.
        std::thread::sleep(std::time::Duration::from_secs(7));
        lab.eventually(&["leader", "transfer", "1"], |ran| ran.code == 0);
        lab.stop(third);
        put_the_copy_back(&lab);

        // The first start is ended by the leader, and the second by the mark in the store.
        for words in ["has gone back in time", "did not start: this controller has gone back in time"] {
            let third = lab.start_controller("c3");
            assert_eq!(lab.ended(third), Some(1));
            let log = std::fs::read_to_string(lab.path("c3.log")).expect("it said why");
            assert!(log.contains(words), "{log}");
        }
        lab.eventually(&["status"], |ran| ran.out.contains("controller-3 has gone back in time"));
        assert_eq!(lab.items(&["status"])[0]["leader"], 1);
        lab.must(&["member", "demote", "3", "--yes"]);
        lab.must(&["member", "remove", "3", "--yes"]);
    }

    #[test]
    #[ignore = "needs root and FUSE"]
    fn a_quorum_whose_syncs_take_seconds_answers_a_change_and_feeds_its_watchdogs() {
        let places = [(); 3].map(|()| tempfile::tempdir().expect("a temporary directory"));
        let disks = places.each_ref().map(|place| {
            std::fs::create_dir(place.path().join("mounted")).expect("a directory");
            Disk::mount(&place.path().join("disk"), &place.path().join("mounted")).expect("FUSE")
        });
        let mut lab = Lab::empty();
        let known = lab.found();
        let first = lab.start_controller("c1");
        lab.eventually(&["status"], |ran| ran.code == 0);
        let [second, third] = ["2", "3"].map(|number| join(&mut lab, &known, number));
        lab.must(&["arm", "--reason", "ready"]);
        for process in [first, second, third] {
            lab.stop(process);
        }
        let socket = lab.path("notify");
        let manager = std::os::unix::net::UnixDatagram::bind(&socket).expect("a socket");
        let variables = [("NOTIFY_SOCKET", socket.to_str().expect("a path")), ("WATCHDOG_USEC", "10000000")];
        for (name, place) in ["c1", "c2", "c3"].into_iter().zip(&places) {
            let (store, moved) = (lab.path(name).join("store"), place.path().join("mounted/store"));
            assert!(std::process::Command::new("cp").arg("-r").args([&store, &moved]).status().expect("cp").success());
            std::fs::remove_dir_all(&store).expect("it is stopped");
            std::os::unix::fs::symlink(moved, store).expect("a link");
            // The watchdog is for the process whose id systemd names.
            let run = format!("WATCHDOG_PID=$$ exec \"$0\" controller run --config {name}/controller.toml");
            lab.start_program("sh".as_ref(), &["-c", &run, env!("CARGO_BIN_EXE_quorumfence")], name, &variables);
        }
        lab.eventually(&["segment", "create", "rack-1"], |ran| ran.code == 0);
        std::thread::spawn(move || while manager.recv(&mut [0; 64]).is_ok() {});

        disks.iter().for_each(|disk| disk.set_trouble(Trouble::Slow(std::time::Duration::from_millis(2500))));
        lab.must(&["disarm", "--reason", "slow"]);
        lab.must(&["arm", "--reason", "slow"]);
        disks.iter().for_each(|disk| disk.set_trouble(Trouble::None));
        let events = lab.eventually(&["event", "list"], |ran| ran.code == 0).out;
        assert_eq!(events.matches("armed: slow").count(), 2, "{events}");
        for name in ["c1", "c2", "c3"] {
            let log = std::fs::read_to_string(lab.path(&format!("{name}.log"))).expect("a log");
            assert!(!log.contains("may restart this node"), "{log}");
        }
    }

    #[test]
    fn a_controller_says_why_it_stops_when_the_others_have_lost_committed_entries() {
        let mut lab = Lab::empty();
        let known = lab.found();
        let first = lab.start_controller("c1");
        lab.eventually(&["status"], |ran| ran.code == 0);
        let [second, third] = ["2", "3"].map(|number| join(&mut lab, &known, number));
        // The client learns of the new members.
        lab.must(&["status"]);
        lab.stop(second);
        lab.stop(third);
        copy_the_third(&lab);
        let third = lab.start_controller("c3");
        lab.eventually(&["leader", "transfer", "1"], |ran| ran.code == 0);
        for name in ["rack-1", "rack-2", "rack-3", "rack-4", "rack-5", "rack-6"] {
            lab.must(&["segment", "create", name]);
        }
        lab.stop(third);
        lab.stop(first);
        put_the_copy_back(&lab);

        // The second controller has never seen the third further ahead.
        lab.start_controller("c2");
        lab.start_controller("c3");
        for leader in ["2", "3", "2", "3", "2"] {
            lab.eventually(&["leader", "transfer", leader], |ran| ran.code == 0);
        }
        let first = lab.start_controller("c1");
        assert_eq!(lab.ended(first), Some(1));
        let log = std::fs::read_to_string(lab.path("c1.log")).expect("it said why");
        assert!(log.contains("have lost committed entries") && !log.contains("panicked"), "{log}");
    }
}
