//! The README's short way to a cluster: its site file, and only the commands that the program prints.

use crate::fleet::{Fleet, PASSWORD};
use crate::package;

/// Returns the commands in a command's output.
fn next(printed: &str) -> Vec<String> {
    printed.lines().map(str::trim).filter(|line| line.starts_with("quorumfence ")).map(String::from).collect()
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn ten_commands_take_three_hosts_from_the_package_to_a_recovered_guest() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut fleet = Fleet::boot(&package(built.path()));
    let readme = std::fs::read_to_string("../README.md").expect("it is there");
    let site =
        readme.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next()).expect("it shows a site file");
    // The machines share a bind mount, which unlike NFS must be declared.
    let site = site.replace("name: default", "name: default, check_interval: 2s, shared_storage: /shared");
    for machine in &fleet.machines {
        machine.must("dpkg --install /quorumfence.deb");
    }
    fleet.wire_in_band(3);
    fleet.host(3).must(&format!("cd /var/tmp && echo {PASSWORD} >bmc.password && cat >site.yaml <<'END'\n{site}END"));

    let typed = std::cell::Cell::new(0);
    let run = |number: usize, command: &str| {
        typed.set(typed.get() + 1);
        next(&fleet.host(number).must(&format!("cd /var/tmp && {command}")))
    };
    let joins = run(3, &next(&readme)[0]);
    for number in [1, 2] {
        run(3, &run(number, &joins[0])[0]);
    }
    let apply = [1, 2, 3].map(|number| run(number, &joins[1]).remove(0));
    // A person takes longer to change terminals than the agent to report.
    fleet
        .host(3)
        .must("timeout 60 sh -c 'until quorumfence host show host3 -o json | grep -q reportedBmc; do sleep 1; done'");
    let arm = run(3, &format!("{} --yes", apply[2]));
    run(3, &arm[0]);
    assert_eq!(typed.get(), 10);

    let members = fleet.host(3).must("quorumfence member list");
    assert!(members.matches(" voter ").count() == 3 && members.contains("192.0.2.1:7420"), "{members}");
    fleet
        .host(1)
        .must("systemctl is-enabled quorumfence-controller.service && systemctl is-enabled quorumfence-agent.service");
    fleet.start_guest();
    fleet.crash("host2|host3");
}
