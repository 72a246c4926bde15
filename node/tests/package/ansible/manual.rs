//! The manual's page about Ansible: its commands, inventory and variables as they are printed there.

use std::fs;

use super::control::{Control, Run, serve_ssh};
use super::{absolute, must};
use crate::fleet::{Fleet, OPERATOR_PASSWORD};
use crate::package;

/// Returns the first of the page's code blocks that contains this text, without its fences.
fn block(text: &str) -> String {
    let page = fs::read_to_string("../deploy/docs/setup/ansible.md").expect("it is there");
    let found = page.split("```").skip(1).step_by(2).find(|block| block.contains(text)).expect("the page shows it");
    found.split_once('\n').expect("the fence has its own line").1.into()
}

/// An operator who has copied the page into a clone, in which the package was built.
struct Site {
    control: Control,
    fleet: Fleet,
    command: String,
}

impl Site {
    fn new() -> Self {
        let control = Control::without_collection();
        let fleet = Fleet::boot(&package(&control.path().join("out")));
        serve_ssh(&control, &fleet.machines);
        fleet.wire_in_band(3);
        std::os::unix::fs::symlink(absolute("../deploy"), control.path().join("deploy")).expect("a link");
        control.write("hosts", &block("# hosts"));
        // The machines have a shared directory where the page has a volume group, and the test does not wait for 90 s.
        let variables = block("# group_vars/all.yml").replace("[/dev/vg_san]", "[/shared], check_interval: 2s");
        control.write("group_vars/all.yml", &variables);
        control.write("vault.yml", &format!("vault_bmc_password: {OPERATOR_PASSWORD}\n"));
        control.write("vault.password", "opens the vault\n");
        must(control.command("ansible-vault").args(["encrypt", "--vault-password-file=vault.password", "vault.yml"]));

        let commands = block("ansible-galaxy");
        let (install, command) = commands.trim().split_once('\n').expect("two commands");
        must(control.command("ansible-galaxy").args(install.split(' ').skip(1)));
        Self { control, fleet, command: format!("{command} -e @vault.yml --vault-password-file=vault.password") }
    }

    fn deploy(&self, arguments: &[&str]) -> Run {
        let words = Vec::from_iter(self.command.split(' ').chain(arguments.iter().copied()));
        self.control.run(&self.fleet.machines, &words)
    }

    fn processes(&self, node: &str, hosts: &[usize]) -> Vec<String> {
        let show = format!("systemctl show --property MainPID --value quorumfence-{node}");
        hosts.iter().map(|number| self.fleet.host(*number).must(&show)).collect()
    }
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_misspelt_or_empty_group_fails_every_playbook() {
    let control = Control::new();
    control.write("group_vars/all.yml", "enable_instance_ha: true\n");
    let inventories = [
        (
            block("# hosts").replace("_hypervisors]", "_hypervisor]"),
            "The group quorumfence_hypervisors has no machines. Is quorumfence_hypervisor a misspelling of it?",
        ),
        ("[quorumfence_controllers]\n[quorumfence_hypervisors]\n".into(), "quorumfence_controllers has no machines"),
    ];
    for (inventory, message) in inventories {
        control.write("hosts", &inventory);
        for playbook in ["deploy", "upgrade", "remove"] {
            let mut command = control.command("ansible-playbook");
            command.args(["--inventory", "hosts", &format!("quorumfence.ha.{playbook}")]);
            // Should the check be missing, no connection leaves this machine.
            let ran = command.env("ANSIBLE_SSH_EXECUTABLE", "/bin/false").stdin(std::process::Stdio::null()).output();
            let ran = ran.expect("it is installed");
            assert!(!ran.status.success() && String::from_utf8_lossy(&ran.stdout).contains(message), "{ran:?}");
        }
    }
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_page_deploys_a_site_that_is_changed_and_repaired_while_a_controller_is_dead() {
    let mut site = Site::new();
    site.deploy(&["-e", "quorumfence_merge=true quorumfence_prune=true"]).failed_with("Set only one of them");
    let plan = site.deploy(&["--check"]).succeeded();
    plan.says("host2 would become a voting controller at host2:7420");
    plan.says("host3 would join as the host host3");
    plan.says("The cluster would be armed");
    for machine in &site.fleet.machines {
        machine.must("! test -e /usr/bin/quorumfence");
    }

    site.deploy(&[]).succeeded();
    let exported = site.fleet.host(3).must("quorumfence site export");
    assert!((1..=3).all(|number| exported.contains(&format!("ping:\n      - \"192.0.2.{number}\"\n"))), "{exported}");
    site.fleet.start_guest();

    agents_restart_one_at_a_time_as_the_plan_says(&site);
    site.fleet.crash("host2|host3");
    a_dead_controller_stops_no_run(&site);
    a_dead_controller_excuses_no_other_finding(&mut site);
    a_reinstalled_machine_joins_again(&mut site);
}

fn agents_restart_one_at_a_time_as_the_plan_says(site: &Site) {
    let changes =
        "quorumfence_agent_config: {metrics_listen: '127.0.0.1:7431'}\nquorumfence_settings: {storm_fences_max: 7}";
    site.control.write("group_vars/quorumfence_hypervisors.yml", changes);
    let before = site.processes("agent", &[1, 2, 3]);
    let plan = site.deploy(&["--check"]).succeeded();
    plan.says("+metrics_listen");
    plan.says("storm_fences_max");
    assert_eq!(plan.output.matches(": Restart the agent]").count(), 3);
    assert_eq!(site.processes("agent", &[1, 2, 3]), before);
    site.fleet.host(2).must("! grep metrics_listen /etc/quorumfence/agent.d/50-ansible.toml");
    site.fleet.host(2).must("! quorumfence site export | grep 'storm_fences_max: 7'");

    site.deploy(&[]).succeeded();
    let events = site.fleet.host(3).must("quorumfence event list | grep -oE 'host. (in|out of) maintenance'");
    let in_turn = (1..=3).map(|number| format!("host{number} in maintenance\nhost{number} out of maintenance\n"));
    assert_eq!(events, String::from_iter(in_turn));
}

fn a_dead_controller_stops_no_run(site: &Site) {
    site.deploy(&["--limit", "host2"]).succeeded();

    let before = site.processes("controller", &[2, 3]);
    site.control.write("group_vars/quorumfence_controllers.yml", "quorumfence_controller_config: {log_kept: 77}");
    let run = site.deploy(&["-e", "{quorumfence_settings: {storm_fences_max: 8}}"]).succeeded_without("host1");
    run.says("The controller on host2 is not restarted: the quorum needs it while host1:7420 does not answer");
    assert_eq!(site.processes("controller", &[2, 3]), before);
    site.fleet.host(2).must("quorumfence site export | grep 'storm_fences_max: 8'");
}

fn a_dead_controller_excuses_no_other_finding(site: &mut Site) {
    site.fleet.host(3).must("ip address delete 192.0.2.102/24 dev lan");
    site.fleet.machines[2].until_prints("quorumfence fence test host2; quorumfence doctor", "[unfenceable]");
    site.deploy(&["--limit", "host3"]).failed_with("Beside the silent controller, the doctor objects");
    site.fleet.host(3).must("ip address add 192.0.2.102/24 dev lan && quorumfence fence test host2");
}

fn a_reinstalled_machine_joins_again(site: &mut Site) {
    site.fleet.boot_again();
    let reinstalled = site.fleet.host(1);
    reinstalled.must("dpkg --purge quorumfence && rm -r /var/lib/quorumfence* ~/.config/quorumfence");
    serve_ssh(&site.control, &site.fleet.machines);
    for command in block("member remove").lines() {
        site.fleet.host(2).must(&format!("{command} --yes"));
    }

    let before = site.processes("controller", &[2, 3]);
    site.deploy(&[]).succeeded();
    let after = site.processes("controller", &[2, 3]);
    assert!(before.iter().zip(&after).all(|(before, after)| before != after), "the postponed restarts are made");
    assert_eq!(reinstalled.must("quorumfence member list").matches(" voter ").count(), 3);
    assert!(reinstalled.must("quorumfence host show host1 --output json").contains("\"state\": \"up\""));
}
