//! Membership changes: adding, removing and replacing controllers.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::lab::{Lab, Ran, failed, free_address, write};

pub(crate) fn roles(lab: &Lab) -> Vec<String> {
    let members = lab.items(&["member", "list"]);
    let rows = members.as_array().expect("a list").iter();
    rows.map(|row| format!("{} {}", row["name"].as_str().expect("a name"), row["role"].as_str().expect("a role")))
        .collect()
}

/// Returns a laboratory with three controllers that vote, the first one's address, and the processes.
pub(crate) fn three() -> (Lab, String, [u32; 2]) {
    let (mut lab, known) = Lab::with_one_controller();
    let others = ["2", "3"].map(|number| join(&mut lab, &known, number));
    (lab, known, others)
}

pub(crate) fn join(lab: &mut Lab, known: &str, number: &str) -> u32 {
    let process = enter(lab, known, number);
    lab.must(&["member", "add", number, "--promote", "--wait"]);
    process
}

/// Lets a controller join, which is no member yet.
pub(crate) fn enter(lab: &mut Lab, known: &str, number: &str) -> u32 {
    let token = lab.must(&["token", "create", "--role", "controller"]);
    let (address, place) = (free_address(), format!("c{number}"));
    let listen = ["--listen", &address, "--advertise", &address, "--data-dir", &place, "--profile", "fast"];
    lab.must(&[&["controller", "join", "--token", token.trim(), "--controller", known][..], &listen].concat());
    lab.start_controller(&place)
}

/// Returns one controller's row of the list.
fn row(lab: &Lab, id: usize) -> Value {
    lab.items(&["member", "list"])[id - 1].clone()
}

/// Waits until the leader notices that a dead controller is silent.
fn until_silent(lab: &Lab, id: usize) {
    lab.eventually(&["-o", "json", "member", "list"], |ran| {
        let list: Value = serde_json::from_str(&ran.out).unwrap_or_default();
        list["items"][id - 1]["answers"] == json!(false)
    });
}

#[test]
fn a_controller_leaves_in_two_steps_and_a_leader_hands_over_first() {
    let (mut lab, known) = Lab::with_one_controller();
    let alone = "error: controller-1 is the only voter; add another one first\n";
    assert_eq!(lab.run(&["member", "demote", "1", "--yes"]), failed(4, alone));
    join(&mut lab, &known, "2");
    join(&mut lab, &known, "3");
    let unconfirmed = "error: this needs a person to confirm it, and there is no terminal; nothing was done. controller-1 \
                       loses its vote, and the cluster tolerates fewer failures. Give --yes if a script has made sure of \
                       it.\n";
    assert_eq!(lab.run(&["member", "demote", "1"]), failed(2, unconfirmed));
    let votes = "error: controller-1 votes; demote it first\n";
    assert_eq!(lab.run(&["member", "remove", "1", "--yes"]), failed(4, votes));
    assert_eq!(roles(&lab), ["controller-1 voter", "controller-2 voter", "controller-3 voter"]);

    for again in ["first", "again"] {
        let told = lab.must(&["member", "demote", "controller-1", "--yes"]);
        assert!(told.starts_with("controller-1 follows the log as a learner (log #"), "{again}: {told}");
    }
    assert_eq!(roles(&lab), ["controller-1 learner", "controller-2 voter", "controller-3 voter"]);
    for again in ["first", "again"] {
        let told = lab.must(&["member", "remove", "1", "--yes"]);
        assert!(told.starts_with("controller-1 is out of the cluster (log #"), "{again}: {told}");
    }
    assert_eq!(roles(&lab), ["controller-2 voter", "controller-3 voter"]);
    let gone = "error: controller-1 left the cluster for good, and an id is never used again; let its machine join anew in an empty \
                directory, with 'quorumfence controller join'\n";
    assert_eq!(lab.run(&["member", "add", "1"]), failed(4, gone));
    assert_eq!(
        lab.run(&["member", "demote", "9", "--yes"]),
        failed(3, "error: controller-9 is not a member; it must join before it can vote\n")
    );
}

#[test]
fn a_leader_is_removed_by_one_command_and_hands_over_first() {
    let (mut lab, known) = Lab::with_one_controller();
    let remove = |last| ["member", "remove", "1", "--demote", last];
    assert_eq!(lab.run(&remove("--yes")), failed(4, "error: controller-1 is the only voter; add another one first\n"));
    join(&mut lab, &known, "2");
    join(&mut lab, &known, "3");
    let told = lab.must(&remove("--dry-run"));
    assert!(told.ends_with("\n  controller-1 leaves the cluster for good\n"), "{told}");
    assert_eq!(roles(&lab), ["controller-1 voter", "controller-2 voter", "controller-3 voter"]);
    for again in ["first", "again"] {
        let told = lab.must(&remove("--yes"));
        assert!(told.starts_with("controller-1 is out of the cluster (log #"), "{again}: {told}");
    }
    assert_eq!(roles(&lab), ["controller-2 voter", "controller-3 voter"]);
}

#[test]
fn a_new_leader_waits_for_a_voters_first_answer_before_it_calls_it_silent() {
    let (mut lab, _, [_, third]) = three();
    lab.signal(third, Signal::STOP);
    lab.must(&["leader", "transfer", "2"]);
    let demotion = lab.start(&["member", "demote", "1", "--yes"], "demotion");
    let log = |name| std::fs::read_to_string(lab.path(name)).unwrap();
    lab.eventually(&["--version"], |_| log("c2.log").contains("asked to take the vote of controller-1"));
    lab.signal(third, Signal::CONT);
    assert_eq!(lab.ended(demotion), Some(0), "{}", std::fs::read_to_string(lab.path("demotion.log")).unwrap());
    assert_eq!(roles(&lab), ["controller-1 learner", "controller-2 voter", "controller-3 voter"]);
}

#[test]
fn what_a_change_of_the_members_would_do_is_told_and_not_done() {
    let (mut lab, known) = Lab::with_one_controller();
    let told = |lab: &Lab, arguments: &[&str]| {
        let told = lab.must(&[arguments, &["--dry-run"]].concat());
        let steps = told.strip_prefix("Nothing was changed. It would do this:\n").map(String::from);
        steps.unwrap_or_else(|| panic!("{arguments:?}: {told}"))
    };
    enter(&mut lab, &known, "2");
    assert_eq!(told(&lab, &["member", "add", "2"]), "  controller-2 follows the log as a learner\n");
    assert_eq!(
        told(&lab, &["member", "add", "2", "--promote", "--wait"]),
        "  controller-2 follows the log as a learner\n  controller-2 votes, once it has caught up\n"
    );
    let alone = "error: controller-1 is the only voter; add another one first\n";
    assert_eq!(lab.run(&["member", "replace", "1", "2", "--dry-run"]), failed(4, alone));
    assert_eq!(roles(&lab), ["controller-1 voter", "controller-2 outside"]);

    lab.must(&["member", "add", "2", "--promote", "--wait"]);
    join(&mut lab, &known, "3");
    lab.must(&["leader", "transfer", "1"]);
    assert_eq!(told(&lab, &["leader", "transfer", "3"]), "  controller-1 hands the leadership over to controller-3\n");
    let demoted = told(&lab, &["member", "demote", "1"]);
    let hands_over = |to| {
        format!(
            "  controller-1 hands the leadership over to controller-{to}\n  controller-1 loses its vote, and stays as a learner\n  \
             voters are controller-2, controller-3\n"
        )
    };
    assert!([hands_over(2), hands_over(3)].contains(&demoted), "{demoted}");
    let votes = "error: controller-3 votes; demote it first\n";
    assert_eq!(lab.run(&["member", "remove", "3", "--dry-run"]), failed(4, votes));
    lab.must(&["member", "demote", "3", "--yes"]);
    assert_eq!(
        told(&lab, &["member", "remove", "3"]),
        "  controller-3 stops receiving the log\n  controller-3 left for good\n"
    );
    assert_eq!(told(&lab, &["member", "promote", "3"]), "  voters are controller-1, controller-2, controller-3\n");
    assert_eq!(
        told(&lab, &["member", "replace", "2", "3"]),
        "  controller-2 stops receiving the log\n  voters are controller-1, controller-3\n  controller-2 left for good\n"
    );
    enter(&mut lab, &known, "4");
    assert_eq!(
        told(&lab, &["member", "replace", "2", "4"]),
        "  controller-4 follows the log as a learner\n  once controller-4 has caught up, it votes in place of controller-2, which \
         leaves for good\n"
    );
    let stranger = "error: controller-9 has not joined; let it in with 'quorumfence token create --role controller'\n";
    assert_eq!(lab.run(&["member", "replace", "9", "4", "--dry-run"]), failed(3, stranger));
    let nothing = "Nothing was changed, and nothing would be: the cluster is already in that state.\n";
    assert_eq!(lab.must(&["member", "promote", "2", "--dry-run"]), nothing);
    assert_eq!(
        roles(&lab),
        ["controller-1 voter", "controller-2 voter", "controller-3 learner", "controller-4 outside"]
    );
}

#[test]
fn a_dead_controller_is_taken_out() {
    let (mut lab, _, [_, third]) = three();
    lab.kill(third);
    until_silent(&lab, 3);
    let refused = "error: without controller-2 no majority of the voters would answer, since controller-3 is silent; bring \
                   it back, or take its vote first\n";
    assert_eq!(lab.run(&["member", "demote", "2", "--yes"]), failed(4, refused));
    lab.must(&["member", "demote", "3", "--yes"]);
    lab.must(&["member", "remove", "3", "--yes"]);
    assert_eq!(roles(&lab), ["controller-1 voter", "controller-2 voter"]);
}

#[test]
fn a_controller_that_was_taken_out_stays_out() {
    let (mut lab, _, [second, third]) = three();
    // One was down and still believes that it votes; the other received all but the last step.
    lab.kill(third);
    until_silent(&lab, 3);
    for id in ["3", "2"] {
        lab.must(&["member", "demote", id, "--yes"]);
        lab.must(&["member", "remove", id, "--yes"]);
    }
    lab.stop(second);
    for id in ["2", "3"] {
        let back = lab.start_controller(&format!("c{id}"));
        assert_eq!(lab.ended(back), Some(1));
        let log = std::fs::read_to_string(lab.path(&format!("c{id}.log"))).expect("it said why");
        let why = format!(
            "error: this controller has stopped: controller-{id} left the cluster for good, and an id is never used \
             again; let its machine join anew in an empty directory, with 'quorumfence controller join'\n"
        );
        assert!(log.ends_with(&why), "{log}");
    }
    assert_eq!(roles(&lab), ["controller-1 voter"]);
}

#[test]
fn a_machine_that_lost_its_disk_comes_back_at_its_address_under_another_id() {
    let (mut lab, known, [_, third]) = three();
    let address = row(&lab, 3)["address"].as_str().expect("an address").to_string();
    lab.kill(third);
    until_silent(&lab, 3);
    let token = lab.must(&["token", "create", "--role", "controller"]);
    let anew = ["--listen", &address, "--advertise", &address, "--data-dir", "anew", "--profile", "fast"];
    let join = [&["controller", "join", "--token", token.trim(), "--controller", &known][..], &anew].concat();
    let taken = format!("error: a controller with the address {address} exists already\n");
    assert_eq!(lab.run(&join), failed(2, &taken));
    lab.must(&["member", "demote", "3", "--yes"]);
    lab.must(&["member", "remove", "3", "--yes"]);
    assert!(lab.must(&join).starts_with("This machine is controller-4 of cluster lab."));
    lab.start_controller("anew");
    lab.must(&["member", "add", "4", "--promote", "--wait"]);
    assert_eq!(roles(&lab), ["controller-1 voter", "controller-2 voter", "controller-4 voter"]);
}

#[test]
fn the_leadership_is_given_to_a_voter_that_answers() {
    let (mut lab, known, [second, _]) = three();
    enter(&mut lab, &known, "4");
    lab.must(&["member", "add", "4"]);
    for again in ["first", "again"] {
        let told = lab.must(&["leader", "transfer", "controller-3"]);
        assert!(told.starts_with("controller-3 leads in term "), "{again}: {told}");
    }
    let leader = &lab.items(&["leader", "transfer"])[0];
    assert_ne!(leader["id"], 3, "without a name it goes to another one");
    assert!(leader["term"].as_u64() > Some(1), "{leader}");

    lab.must(&["leader", "transfer", "1"]);
    lab.kill(second);
    until_silent(&lab, 2);
    let silent = "error: controller-2 does not answer the leader, so it can neither vote nor lead; start it, or look at its \
                  network\n";
    assert_eq!(lab.run(&["leader", "transfer", "2"]), failed(7, silent));
    let learner = "error: controller-4 has no vote, so it cannot lead; promote it first\n";
    assert_eq!(lab.run(&["leader", "transfer", "4"]), failed(4, learner));
    let unknown = "error: controller-9 is not a member; it must join before it can vote\n";
    assert_eq!(lab.run(&["leader", "transfer", "9"]), failed(3, unknown));
    assert_ne!(lab.items(&["leader", "transfer"])[0]["id"], 2, "without a name it goes to one that answers");
}

#[test]
fn a_leader_alone_keeps_the_leadership() {
    let (lab, _) = Lab::with_one_controller();
    let alone = "error: no other voter answers and has caught up, so leadership cannot be transferred; start one, wait for it, or \
                 add a voter\n";
    assert_eq!(lab.run(&["leader", "transfer"]), failed(4, alone));
    assert!(lab.must(&["leader", "transfer", "1"]).starts_with("controller-1 leads in term "));
}

#[test]
fn the_list_tells_how_far_the_others_are() {
    let (mut lab, _, [second, _]) = three();
    lab.must(&["leader", "transfer", "1"]);
    lab.kill(second);
    until_silent(&lab, 2);
    lab.must(&["segment", "create", "later"]);
    let silent = row(&lab, 2);
    assert!(silent["behind"].as_u64() > Some(0) && silent["answeredMs"].as_u64() >= Some(500), "{silent}");
    for id in [1, 3] {
        let row = row(&lab, id);
        assert_eq!(row["answers"], true, "{row}");
        assert!(row["answeredMs"].as_u64() < Some(10_000), "{row}");
    }
    lab.eventually(&["status"], |ran| ran.out.contains("  0       a quorum, ") && ran.out.contains("NO, last "));
    let local = &lab.items(&["member", "list", "--local"])[1];
    assert_eq!(local["name"], "controller-2");
}

/// Replaces a controller, which must succeed, and returns the output without log indexes.
fn replace(lab: &Lab, old: &str, new: &str) -> Vec<String> {
    let told = lab.must(&["member", "replace", old, new, "--yes"]);
    told.lines().map(|line| line.split(" (log #").next().expect("a line has a beginning").to_string()).collect()
}

#[test]
fn a_controller_takes_the_place_of_a_dead_one_and_of_the_leader() {
    let (mut lab, known, [second, _]) = three();
    lab.must(&["leader", "transfer", "1"]);
    lab.kill(second);
    enter(&mut lab, &known, "4");
    let [learns, votes, gone] = [
        "controller-4 follows the log as a learner",
        "controller-4 votes in place of controller-2",
        "controller-2 is out of the cluster",
    ];
    assert_eq!(replace(&lab, "2", "4"), [learns, votes, gone]);
    assert_eq!(replace(&lab, "2", "4"), [votes, gone], "what is done is done");
    assert_eq!(roles(&lab), ["controller-1 voter", "controller-3 voter", "controller-4 voter"]);

    enter(&mut lab, &known, "5");
    lab.must(&["member", "add", "5"]);
    assert_eq!(
        replace(&lab, "1", "5"),
        ["controller-5 votes in place of controller-1", "controller-1 is out of the cluster"]
    );
    assert_eq!(roles(&lab), ["controller-3 voter", "controller-4 voter", "controller-5 voter"]);
}

#[test]
fn a_replacement_goes_on_where_it_was_interrupted() {
    let (mut lab, known, _) = three();
    enter(&mut lab, &known, "4");
    lab.must(&["member", "add", "4", "--promote", "--wait"]);
    let both = "error: controller-4 votes already, beside controller-3; demote controller-3 if there shall be one voter less\n";
    assert_eq!(lab.run(&["member", "replace", "3", "4", "--yes"]), failed(4, both));
    lab.must(&["member", "demote", "3", "--yes"]);
    assert_eq!(
        replace(&lab, "3", "4"),
        ["controller-4 votes in place of controller-3", "controller-3 is out of the cluster"]
    );
    assert_eq!(roles(&lab)[2..], ["controller-4 voter"]);
}

#[test]
fn a_replacement_that_makes_no_sense_changes_nothing() {
    let (lab, _) = Lab::with_one_controller();
    let run = |old, new| lab.run(&["member", "replace", old, new, "--yes"]);
    let itself = "error: controller-1 cannot replace itself; name a different controller\n";
    assert_eq!(run("1", "1"), failed(2, itself));
    let never = "error: controller-9 never joined; 'quorumfence member list' shows who did\n";
    assert_eq!(run("9", "1"), failed(3, never));
    let not_joined =
        "error: controller-9 has not joined; let it in with 'quorumfence token create --role controller'\n";
    assert_eq!(run("1", "9"), failed(3, not_joined));
    let Ran { code, err, .. } = lab.run(&["member", "replace", "1", "2"]);
    assert_eq!(code, 2);
    assert!(err.contains("controller-2 votes in place of controller-1, which will be removed permanently"), "{err}");
    assert_eq!(roles(&lab), ["controller-1 voter"]);
}

#[test]
fn a_learner_that_does_not_catch_up_in_time_has_no_vote() {
    let (mut lab, known) = Lab::with_one_controller();
    let second = enter(&mut lab, &known, "2");
    lab.kill(second);
    let late = "error: controller-2 has no vote yet and stays a learner; give the same command again, with a longer \
                --timeout\n  because: controller-2 does not answer the leader, so it can neither vote nor lead; start it, \
                or look at its network\n";
    let wait = ["member", "add", "2", "--promote", "--wait", "--timeout", "1s"];
    assert_eq!(lab.run(&wait), failed(5, late), "without a terminal nothing is drawn");

    let drawn = lab.on_a_terminal(&wait);
    assert_eq!(drawn.code, 5, "{drawn:?}");
    assert!(drawn.out.contains("controller-2 catches up"), "{drawn:?}");
    assert!(drawn.out.contains(" entries behind, silent"), "{drawn:?}");

    lab.start_controller("c2");
    lab.must(&["member", "promote", "2", "--wait"]);
    assert_eq!(roles(&lab), ["controller-1 voter", "controller-2 voter"]);
}

#[test]
fn a_learner_that_needs_a_snapshot_is_shown_to_install_it() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let configure = |lab: &Lab, place: &str, keys: &str| {
        std::fs::create_dir_all(lab.path(&format!("{place}/controller.d"))).expect("a folder");
        write(&lab.path(&format!("{place}/controller.d/test.toml")), keys);
    };
    configure(&lab, "c1", "snapshot_after = 1\nlog_kept = 0");
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let second = enter(&mut lab, &known, "2");
    lab.kill(second);
    configure(&lab, "c2", "laboratory = true");
    std::fs::create_dir_all(lab.path("c2/stalls")).expect("a folder");
    write(&lab.path("c2/stalls/install-before-handle"), "5000");
    lab.start_controller("c2");
    let drawn = lab.on_a_terminal(&["member", "add", "2", "--promote", "--wait", "--timeout", "60s"]);
    assert!(drawn.code == 0 && drawn.out.contains(" installs a snapshot of "), "{drawn:?}");
    assert_eq!(roles(&lab), ["controller-1 voter", "controller-2 voter"]);
}

#[test]
fn who_follows_events_misses_none_and_sees_none_twice_when_the_leader_dies() {
    let (mut lab, _, [second, _]) = three();
    lab.must(&["leader", "transfer", "2"]);
    lab.start_printing(&["-o", "json", "event", "list", "--follow"], "followed");
    for number in 1..=5 {
        lab.must(&["segment", "create", &format!("before-{number}")]);
    }
    lab.eventually(&["status"], |_| {
        std::fs::read_to_string(lab.path("followed")).is_ok_and(|text| text.contains("before-5"))
    });
    lab.kill(second);
    for number in 1..=5 {
        lab.eventually(&["segment", "create", &format!("after-{number}")], |ran| ran.code == 0 || ran.code == 7);
    }
    let followed = || std::fs::read_to_string(lab.path("followed")).expect("it prints");
    lab.eventually(&["status"], |_| followed().contains("after-5"));
    let seen: Vec<Value> = followed()
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("a document a line")["items"][0].clone())
        .collect();
    let all = lab.items(&["event", "list"]);
    let all = all.as_array().expect("a list");
    assert_eq!(seen, all[..seen.len()], "in its order, without a gap");
    assert!(seen.len() > 10, "{seen:?}");
}

#[test]
fn each_controller_tells_how_it_is_also_without_a_quorum() {
    let (mut lab, known) = Lab::with_one_controller();
    std::fs::copy(lab.path("operator.toml"), lab.path("old.toml")).expect("a context that knows one controller");
    let [second, third] = ["2", "3"].map(|number| join(&mut lab, &known, number));
    lab.must(&["leader", "transfer", "2"]);
    let until = |lab: &Lab, health: [&str; 3]| {
        let rows = |ran: &Ran| serde_json::from_str::<Value>(&ran.out).unwrap_or_default()["items"].clone();
        let status = ["cluster", "status", "-o", "json", "--context", "old.toml"];
        let ran = lab.eventually(&status, |ran| (0..3).all(|nth| rows(ran)[nth]["health"] == health[nth]));
        rows(&ran).as_array().expect("a list").clone()
    };
    let well = until(&lab, ["ok"; 3]);
    assert_eq!(well.iter().filter(|row| row["leader"] == true).count(), 1, "{well:?}");
    for row in &well {
        assert!(row["term"].as_u64() > Some(1) && row["applied"].as_u64() > Some(0), "{row}");
        assert_eq!(row["leader"], row["leaseLeftMs"].as_u64() > Some(0), "{row}");
    }
    lab.kill(third);
    lab.must(&["segment", "create", "missed"]);
    let dead = &until(&lab, ["ok", "ok", "unreachable"])[2];
    assert!(dead["behind"].as_u64() > Some(0) && dead["term"].is_null() && dead["error"].is_string(), "{dead}");
    lab.kill(second);
    let alone = until(&lab, ["no leader seen", "unreachable", "unreachable"]);
    assert!(alone.iter().all(|row| row["leader"] == false && row["leaseLeftMs"].is_null()), "{alone:?}");
}

#[test]
fn a_controller_that_joined_and_is_no_member_is_named_until_it_is_one() {
    let (mut lab, known) = Lab::with_one_controller();
    enter(&mut lab, &known, "2");
    let named = lab.eventually(&["doctor"], |ran| ran.out.contains("joined, and is no member"));
    assert!(named.out.contains("quorumfence member add controller-2 --promote --wait"), "{named:?}");
    lab.must(&["member", "add", "2", "--promote", "--wait"]);
    lab.eventually(&["doctor"], |ran| ran.out.contains("an even number") && !ran.out.contains("is no member"));
}
