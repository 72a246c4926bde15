//! Agents that are refused, and clocks that are years behind: real controllers and agents.

use super::lab::{Lab, free_address, write};

/// Has a process take the wall clock for four years earlier.
const DEAD_BATTERY: [(&str, &str); 3] = [
    ("LD_PRELOAD", "/usr/$LIB/faketime/libfaketimeMT.so.1"),
    ("FAKETIME", "-4y"),
    ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
];

const RUN_AGENT: [&str; 4] = ["agent", "run", "--config", "host1/agent.toml"];

fn words(command: &str) -> Vec<&str> {
    command.split_whitespace().collect()
}

fn shows(lab: &Lab, command: &str, text: &str) {
    lab.eventually(&words(command), |ran| words(&ran.out).join(" ").contains(text));
}

/// Gives host1 a boot id and a system UUID that begin with these digits.
fn set_machine(lab: &Lab, boot: u8, machine: u8) {
    for (file, digit) in [("host1.boot", boot), ("host1.uuid", machine)] {
        write(&lab.path(file), &format!("{digit}1111111-1111-1111-1111-111111111111"));
    }
}

/// Returns a cluster with one admitted host, and the processes of its controller and its agent.
fn one_host() -> (Lab, u32, u32) {
    let mut lab = Lab::empty();
    let address = lab.found();
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let token = lab.must(&words("token create --role agent"));
    let place = "--host host1 --data-dir host1 --hypervisor test:///default";
    lab.must(&words(&format!("agent join --token {token} --controller {address} {place}")));
    std::fs::create_dir(lab.path("host1/agent.d")).expect("a folder");
    write(&lab.path("host1/agent.d/machine.toml"), "system_uuid_file = 'host1.uuid'\nboot_id_file = 'host1.boot'\n");
    set_machine(&lab, 1, 1);
    let agent = lab.start(&RUN_AGENT, "host1");
    lab.must(&words("segment create rack"));
    shows(&lab, "host show host1", " MiB");
    lab.must(&words("host enrol host1 --segment rack --wait"));
    (lab, controller, agent)
}

fn wait_for_boot(lab: &Lab, digit: u8) {
    lab.eventually(&words("host list -o json"), |ran| {
        ran.out.contains(r#""state": "up""#) && ran.out.contains(&format!(r#""boot": "{digit}1111111"#))
    });
}

#[test]
fn one_command_confirms_several_hosts_dead_and_names_the_one_that_is_refused() {
    let (mut lab, _, agent) = one_host();
    lab.kill(agent);
    lab.eventually(&words("host confirm-dead host1 --reason burnt --dry-run"), |ran| ran.code == 0);
    let ran = lab.run(&words("host confirm-dead nosuch host1 --reason burnt --yes"));
    assert!(ran.out.contains("host host1 is confirmed dead"), "{ran:?}");
    assert!(
        ran.err.contains("failed for 1 of 2 hosts") && ran.err.contains("nosuch: host nosuch is not known"),
        "{ran:?}"
    );
    assert_eq!(ran.code, 3);
    shows(&lab, "host list", "fenced");
}

#[test]
fn an_agent_on_a_new_mainboard_is_named_and_one_command_admits_it_without_a_restart() {
    let (mut lab, _, agent) = one_host();
    lab.kill(agent);
    lab.eventually(&words("host confirm-dead host1 --reason burnt --yes"), |ran| ran.code == 0);
    set_machine(&lab, 2, 2);
    lab.start(&RUN_AGENT, "new");
    shows(&lab, "status", "has the name host1, but runs on another machine, 21111111");
    shows(&lab, "status", "quorumfence host enrol host1");
    lab.must(&words("host enrol host1"));
    wait_for_boot(&lab, 2);
    lab.eventually(&words("finding list"), |ran| !ran.out.contains("agent_refused"));
}

#[test]
fn an_agent_whose_certificate_is_revoked_is_named() {
    let (lab, ..) = one_host();
    lab.must(&words("host maintenance on host1 --reason work"));
    lab.must(&words("cert revoke host1.agent --reason stolen --yes"));
    shows(&lab, "finding list", "the agent of host1 at 127.");
}

#[test]
#[ignore = "needs faketime"]
fn a_site_whose_clocks_are_years_behind_admits_its_host_and_signs_nothing_that_would_lock_it_out() {
    let (mut lab, controller, agent) = one_host();
    lab.stop(agent);
    lab.stop(controller);
    set_machine(&lab, 2, 1);
    let controller = lab.start_with(&words("controller run --config c1/controller.toml"), "behind", &DEAD_BATTERY);
    let agent = lab.start_with(&RUN_AGENT, "agent-behind", &DEAD_BATTERY);
    wait_for_boot(&lab, 2);
    shows(&lab, "finding list", "before the signing of its own certificate");
    let ran = lab.run_with_clock("-4y", &["host", "list"]);
    assert!(ran.code == 0 && ran.out.contains("host1"), "{ran:?}");

    lab.stop(agent);
    lab.stop(controller);
    set_machine(&lab, 3, 1);
    lab.start_controller("c1");
    lab.start(&RUN_AGENT, "right");
    wait_for_boot(&lab, 3);
    assert!(!lab.must(&words("finding list")).contains("clocks_apart"));

    let ran = lab.run_with_clock("+200d", &["status", "--timeout", "2s"]);
    assert!(ran.err.contains("refused as expired") && !ran.err.contains("cluster recover"), "{ran:?}");
}

#[test]
fn a_controller_listens_in_the_family_that_it_advertises_and_brackets_are_asked_for() {
    let lab = Lab::empty();
    let ran = lab.run(&words("cluster init --data-dir c1 --advertise fd00::11"));
    assert!(ran.code == 2 && ran.err.contains("[fd00::11]:7420") && !lab.path("c1").exists(), "{ran:?}");
    lab.must(&words("cluster init --data-dir c1 --advertise [fd00::11]:7420 --console"));
    let config = std::fs::read_to_string(lab.path("c1/controller.toml")).expect("it was written");
    assert!(config.contains(r#"listen = "[::]:7420""#) && config.contains("[::]:7422"), "{config}");

    write(&lab.path("c1/controller.toml"), &config.replace("[::]:7420", "0.0.0.0:7420"));
    let ran = lab.run(&words("config validate c1/controller.toml"));
    assert!(ran.code == 0 && ran.err.contains("one IPv4 and one IPv6"), "{ran:?}");
}

#[test]
fn an_old_copy_of_a_controller_stops_and_its_original_goes_on() {
    let (mut lab, known) = Lab::with_one_controller();
    super::members::join(&mut lab, &known, "2");
    let third = super::members::join(&mut lab, &known, "3");
    lab.stop(third);
    assert!(
        std::process::Command::new("cp").arg("-a").args([lab.path("c3"), lab.path("copy")]).status().unwrap().success()
    );
    lab.start_controller("c3");
    lab.must(&words("segment create rack"));
    lab.eventually(&words("leader transfer 3"), |ran| ran.code == 0);

    let config = std::fs::read_to_string(lab.path("c3/controller.toml")).expect("it has joined");
    let (config, address) = (config.replace("/c3", "/copy"), free_address());
    write(&lab.path("copy/controller.toml"), &config);
    std::fs::create_dir_all(lab.path("copy/controller.d")).expect("a folder");
    for keys in [format!("listen = '{address}'\nadvertise = '{address}'"), format!("listen = '{address}'")] {
        write(&lab.path("copy/controller.d/copy.toml"), &keys);
        let copy = lab.start_controller("copy");
        assert_ne!(lab.ended(copy), Some(0));
        let log = std::fs::read_to_string(lab.path("copy.log")).expect("it has logged");
        assert!(log.contains("controller-3 already runs at"), "{log}");
    }
    for id in [1, 3] {
        lab.eventually(&words(&format!("leader transfer {id}")), |ran| ran.code == 0);
    }
    assert!(!lab.must(&words("member list")).contains(&address));
}

#[test]
fn an_agent_whose_handshake_fails_is_named_also_by_a_restarted_controller() {
    let (mut lab, controller, agent) = one_host();
    let saved = lab.path("c1/machines.json");
    lab.eventually(&["status"], |_| std::fs::read_to_string(&saved).is_ok_and(|text| text.contains("host1")));
    lab.kill(agent);
    lab.kill(controller);
    lab.start_controller("c1");
    super::certificates::expire(&lab, "host1", 2 * quorumfence_node_pki::validity::RENEWAL_GRACE);
    lab.start(&RUN_AGENT, "expired");
    shows(&lab, "status", "the agent of host1 at 127.0.0.1 cannot connect: its certificate expired too long ago");
}
