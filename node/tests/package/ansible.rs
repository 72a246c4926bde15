//! The Ansible collection, installed by ansible-galaxy and run by ansible-core against machines that boot.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::fleet::{Fleet, PASSWORD};
use crate::{Machine, package};

const VARIABLES: &str = "enable_instance_ha: true\nquorumfence_arm: true\nquorumfence_bmc_user: admin\nquorumfence_bmc_password: s3cret\n\
                         quorumfence_segments: {default: {check_interval: 2s, shared_storage: [/shared]}}\n";

pub(crate) fn tool(name: &str) -> PathBuf {
    let tools = std::env::var_os("QUORUMFENCE_TEST_DEPLOY")
        .expect("'./deploy/test.sh deploy' installs the tools and names them");
    Path::new(&tools).join(name)
}

/// Runs a program, which must succeed, and returns its standard output.
pub(crate) fn must(command: &mut Command) -> String {
    let ran = command.stdin(std::process::Stdio::null()).output().expect("it is installed");
    let out = String::from_utf8_lossy(&ran.stdout).into_owned();
    assert!(ran.status.success(), "{command:?}\n{out}{}", String::from_utf8_lossy(&ran.stderr));
    out
}

/// The machine that runs Ansible.
struct Control(TempDir);

impl Control {
    fn new() -> Self {
        let control = Self(tempfile::tempdir().expect("a temporary directory"));
        must(
            control
                .command("ansible-galaxy")
                .args(["collection", "install", "--offline"])
                .arg(absolute("../deploy/ansible")),
        );
        control
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(tool("bin").join(name));
        command
            .current_dir(&self.0)
            .env_clear()
            .env("HOME", self.0.path())
            .env("MACHINES", self.0.path())
            .env("LANG", "C.UTF-8");
        command.env("PATH", format!("{}:/usr/bin:/bin", tool("bin").display()));
        command
            .env("ANSIBLE_SSH_EXECUTABLE", absolute("tests/package/ssh.sh"))
            .env("ANSIBLE_SSH_TRANSFER_METHOD", "piped");
        command
            .env("ANSIBLE_PIPELINING", "1")
            .env("ANSIBLE_REMOTE_USER", "root")
            .env("ANSIBLE_PYTHON_INTERPRETER", "/usr/bin/python3");
        command
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        fs::write(path, text).expect("it can be written");
    }

    /// Writes an inventory with three controllers. host2 has no BMC address in it.
    fn describe(&self, package: &str, hypervisors: &str) {
        let controllers = "host3 ansible_host=192.0.2.3\nhost1 ansible_host=192.0.2.1 quorumfence_bmc_address=192.0.2.101\n\
                           host2 ansible_host=192.0.2.2\n";
        self.write(
            "hosts",
            &format!("[quorumfence_controllers]\n{controllers}[quorumfence_hypervisors]\n{hypervisors}\n"),
        );
        self.write("group_vars/all.yml", &format!("{VARIABLES}quorumfence_package_file: {package}\n"));
    }

    /// Runs a playbook at the verbosity that shows modules' arguments, and returns whether it succeeded and its output.
    fn try_play(&self, machines: &[Machine], playbook: &str, arguments: &[&str]) -> (bool, String) {
        for (number, machine) in (1..).zip(machines) {
            self.write(&format!("192.0.2.{number}"), &machine.first);
        }
        let mut command = self.command("ansible-playbook");
        command.args(["-vvv", "--diff", "--inventory", "hosts", &format!("quorumfence.ha.{playbook}")]).args(arguments);
        let ran = command.stdin(std::process::Stdio::null()).output().expect("it is installed");
        let told = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
        let commands = fs::read_to_string(self.0.path().join("commands")).unwrap_or_default();
        let journals: String = machines.iter().map(|machine| machine.must("journalctl --no-pager --all")).collect();
        for line in told.lines().chain(commands.lines()).chain(journals.lines()) {
            assert!(![PASSWORD, "adm1n-secret", "PRIVATE KEY"].iter().any(|secret| line.contains(secret)), "{line}");
            let is_token = |rest: &str| rest.get(64..66) == Some("::");
            assert!(!line.split("QF1").skip(1).any(is_token), "{line}");
        }
        (ran.status.success(), told)
    }

    /// Runs a playbook, which must succeed, and returns the machines that it changed.
    fn play(&self, machines: &[Machine], playbook: &str, arguments: &[&str]) -> Vec<String> {
        let (has_succeeded, told) = self.try_play(machines, playbook, arguments);
        let lines = Vec::from_iter(told.lines().filter(|line| !line.starts_with('<')));
        assert!(has_succeeded, "{}", lines[lines.len().saturating_sub(150)..].join("\n"));
        let recap = told.rsplit_once("PLAY RECAP").expect("it ends so").1.lines();
        let changed = recap.filter(|line| line.contains("changed=") && !line.contains("changed=0"));
        changed.filter_map(|line| line.split(' ').next()).map(String::from).collect()
    }
}

fn absolute(path: &str) -> PathBuf {
    std::path::absolute(path).expect("tests run in their package")
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn ansible_lint_finds_nothing() {
    let control = Control::new();
    must(Command::new("cp").arg("-r").arg(absolute("../deploy/ansible")).arg(control.0.path().join("source")));
    must(control.command("ansible-lint").current_dir(control.0.path().join("source")).args([
        "--offline",
        "--strict",
        "--profile",
        "production",
    ]));
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn one_switch_deploys_a_cluster_that_recovers_a_guest_and_one_play_removes_it() {
    let (control, built) = (Control::new(), tempfile::tempdir().expect("a temporary directory"));
    let package = package(built.path());
    let mut fleet = Fleet::boot(&package);
    fleet.wire_in_band(2);
    control.describe(&package, "host1");
    assert_eq!(control.play(&fleet.machines, "deploy", &["-e", "enable_instance_ha=false"]), [""; 0]);
    assert!(!control.0.path().join("commands").exists(), "it connected to no machine");
    let (has_succeeded, told) =
        control.try_play(&fleet.machines, "deploy", &["-e", "{quorumfence_bmc_password: 0123}"]);
    assert!(!has_succeeded && told.contains("put quotes around it"), "{told}");
    fleet.host(3).must("! test -e /usr/bin/quorumfence");

    assert_eq!(control.play(&fleet.machines, "deploy", &[]), ["host1", "host2", "host3"]);
    assert_eq!(control.play(&fleet.machines, "deploy", &[]), [""; 0]);
    assert_eq!(fleet.host(2).must("quorumfence member list").matches(" voter ").count(), 3);
    fleet.start_guest();

    let (has_succeeded, told) =
        control.try_play(&fleet.machines, "deploy", &["-e", "{quorumfence_controller_config: {colour: red}}"]);
    assert!(!has_succeeded && told.contains("unknown key 'colour'"), "{told}");
    for machine in &fleet.machines {
        machine.must("quorumfence config validate /var/lib/quorumfence/controller.toml");
    }

    // A new host, and new configuration for the running nodes.
    control.describe(&package, "host1\nhost2");
    control.write(
        "host_vars/host1.yml",
        "quorumfence_agent_config: {metrics_listen: '127.0.0.1:7431'}\nquorumfence_controller_config: {log_kept: 77}",
    );
    control.play(&fleet.machines, "deploy", &[]);
    assert!(fleet.host(1).must("ss --tcp --listening --numeric").contains("127.0.0.1:7431"));
    assert!(fleet.host(3).must("quorumfence host device list host2").contains("192.0.2.102:623"));
    fleet.crash("host2");

    fleet.repair();
    fleet.host(3).must("quorumfence disarm --reason 'switch upgrade'");
    assert_eq!(control.play(&fleet.machines, "deploy", &[]), [""; 0], "it does not arm again");
    fleet.host(3).must("quorumfence arm --reason done");
    assert!(!control.try_play(&fleet.machines, "remove", &[]).0, "it must be meant");
    control.play(&fleet.machines, "remove", &["-e", "quorumfence_remove=true"]);
    let autostarts =
        [1, 2].map(|number| fleet.host(number).must("virsh list --all --autostart --name").trim().to_owned());
    assert_eq!(autostarts, ["", "web"], "only where the guest now belongs");
    assert_eq!(
        (fleet.host(2).must("virsh domstate web").trim(), fleet.orders().as_str()),
        ("running", "/bmc1/orders:off\n")
    );
    for machine in &fleet.machines {
        machine.must("! test -e /usr/bin/quorumfence && ! systemctl is-active quorumfence-controller && test -e /var/lib/quorumfence/cluster.key");
    }
}

/// The kernel here loads no module, so `modprobe` only records its argument.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn machines_are_prepared_for_the_means_against_dark_and_hung_hosts() {
    let control = Control::new();
    let built = tempfile::tempdir().expect("a temporary directory");
    let package = package(built.path());
    let fleet = Fleet::boot(&package);
    let host = fleet.host(1);
    host.must("cd /usr/sbin && rm modprobe && printf '#!/bin/sh\\necho $1 >/loaded\\n' >modprobe && chmod +x modprobe");
    control.describe(&package, "host1");
    control.write("keyring", "[client.quorumfence]\n");
    control.write("ceph.conf", "[global]\nmon_host = 192.0.2.3\n");
    let directory = control.0.path().display();
    let means = "ceph_fencing: 0a1b2c3d-0000-4000-8000-00000000abcd, watchdog_fencing: /shared, bmc_heartbeat: true";
    let variables = format!(
        "quorumfence_arm: false\nquorumfence_segments: {{default: {{{means}}}}}\n\
         quorumfence_ceph_keyring: {directory}/keyring\nquorumfence_ceph_config: {directory}/ceph.conf\n"
    );
    control.write("means.yml", &variables);
    control.play(&fleet.machines, "deploy", &["-e", "@means.yml"]);

    assert_eq!(host.must("systemctl show --property RebootWatchdogUSec --value"), "0\n");
    assert_eq!(host.must("systemctl show --property LoadState --value sleep.target"), "masked\n");
    assert_eq!(host.must("cat /loaded /etc/modules-load.d/quorumfence.conf"), "ipmi_devintf\nipmi_devintf\n");
    host.must("systemctl is-active quorumfence-feeder && test -s /shared/.quorumfence-mailboxes");
    for machine in &fleet.machines {
        machine.must("runuser --user quorumfence -- cat /etc/ceph/ceph.conf /etc/ceph/ceph.client.quorumfence.keyring");
        machine.must("! runuser --user nobody -- cat /etc/ceph/ceph.client.quorumfence.keyring");
    }
}

/// Makes the package of release 0.1.0 with that release's own script.
fn released_package(place: &Path) -> String {
    let program = std::env::var_os("QUORUMFENCE_TEST_RELEASED")
        .expect("'./deploy/test.sh deploy' builds release 0.1.0 and names it");
    must(Command::new("sh").args(["-c", "git -C .. archive 39bf378 | tar -x -C \"$0\""]).arg(place));
    must(Command::new(place.join("deploy/package/build.sh")).arg(place).arg(program).arg("--fast")).trim().into()
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn an_armed_cluster_of_release_0_1_0_is_upgraded_without_a_fence_and_then_recovers_a_guest() {
    let (control, built) = (Control::new(), [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory")));
    let mut fleet = Fleet::boot(&released_package(built[0].path()));
    let admin = |line: &str| fleet.host(3).must(&format!("quorumfence {line}")).trim().to_owned();
    for machine in &fleet.machines {
        // That release's agent needed this by hand.
        machine.must("dpkg --install /quorumfence.deb && usermod --append --groups libvirt quorumfence-agent");
    }
    admin(
        "cluster init --advertise 192.0.2.3:7420 && systemctl start quorumfence-controller && quorumfence segment create default",
    );
    for number in [1, 2] {
        let join = |role: &str, rest: String| {
            let token = admin(&format!("token create --role {role}"));
            let join = format!("quorumfence {role} join --controller 192.0.2.3:7420 {rest}");
            fleet.host(number).must(&format!("QUORUMFENCE_JOIN_TOKEN={token} {join}"));
        };
        join("controller", format!("--advertise 192.0.2.{number}:7420 && systemctl start quorumfence-controller"));
        admin(&format!("member add controller-{} --promote --wait", number + 1));
        join("agent", format!("--host host{number}"));
        admin(&format!(
            "host enrol host{number} --segment default --bmc 192.0.2.10{number} --user admin --password-file - <<END\n{PASSWORD}\nEND"
        ));
        fleet.host(number).must("systemctl start quorumfence-agent");
        // A restart now outlasts the segment's 3 s, so only the playbook keeps the host from being fenced.
        let slow = "printf '[Service]\\nExecStartPre=/bin/sleep 8\\n' >/etc/systemd/system/quorumfence-agent.service.d/slow.conf";
        fleet.host(number).must(slow);
    }
    fleet.start_guest();
    fleet.machines[2].until_prints("quorumfence host list | grep -cw up", "2");
    fleet.host(3).must("quorumfence arm --reason tested");
    let qemu = fleet.host(1).must("cat /run/libvirt/qemu/web.pid");

    control.describe(&package(built[1].path()), "host1\nhost2 quorumfence_bmc_address=192.0.2.102");
    let (has_succeeded, told) = control.try_play(&fleet.machines, "deploy", &[]);
    assert!(!has_succeeded && told.contains("Run quorumfence.ha.upgrade first"), "{told}");
    assert_eq!(control.play(&fleet.machines, "upgrade", &[]), ["host1", "host2", "host3"]);
    let status = fleet.host(3).must("quorumfence status --output json");
    assert!(status.contains("\"clusterVersion\": 5") && status.contains("\"armed\": true"), "{status}");
    for (number, node) in [(1, "agent"), (2, "agent"), (1, "controller"), (2, "controller"), (3, "controller")] {
        let version = fleet
            .host(number)
            .must(&format!("/proc/$(systemctl show --property MainPID --value quorumfence-{node})/exe --version"));
        assert_eq!(version.trim(), concat!("quorumfence ", env!("CARGO_PKG_VERSION")));
    }
    let events = fleet.host(3).must("quorumfence event list --output json");
    assert!(events.contains("Ansible restarts the agent") && !events.contains("\"FenceDecided\""), "{events}");
    assert_eq!(fleet.host(1).must("cat /run/libvirt/qemu/web.pid"), qemu);

    control.play(&fleet.machines, "deploy", &[]);
    fleet.crash("host2");
}

/// Keystone and Nova are real. Kolla's containers are not: two units have their names, and libvirt is Debian's.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_kolla_example_registers_in_keystone_once() {
    let (control, built) = (Control::new(), tempfile::tempdir().expect("a temporary directory"));
    let package = package(built.path());
    let mut fleet = Fleet::boot(&package);
    let (nova, scripts) = (std::env::var("QUORUMFENCE_TEST_NOVA").expect("it names Nova"), absolute("tests/nova"));
    let python = format!("{nova}/bin/python -W ignore {}", scripts.display());
    fleet.host(3).must(&format!(
        "cp -r {nova}/keystone /keystone && systemd-run --unit keystone {python}/start_keystone.py /keystone 192.0.2.3:5000 192.0.2.3:8774 192.0.2.9:15868 && \
         systemd-run --unit nova {python}/start_nova.py 192.0.2.3:8774 192.0.2.3:5000 host1.example host2.example"
    ));
    fleet.machines[2].until_prints("ss --tcp --listening --numeric | grep -cE ':5000|:8774'", "2");
    for number in [1, 2] {
        fleet
            .host(number)
            .must("for name in compute libvirt; do systemd-run --unit kolla-nova_$name-container sleep 3600; done");
    }
    control.write("hosts", "[control]\nhost3 ansible_host=192.0.2.3\n[compute]\nhost1 ansible_host=192.0.2.1 quorumfence_bmc_address=192.0.2.101\n\
                            host2 ansible_host=192.0.2.2 quorumfence_bmc_address=192.0.2.102\n");
    control.write("clouds.yaml", "clouds:\n  kolla-admin-internal:\n    auth: {auth_url: 'http://192.0.2.3:5000', username: admin, \
                                  password: adm1n-secret, project_name: admin, user_domain_id: default, project_domain_id: default}\n");
    control.write(
        "globals.yml",
        &format!(
            "kolla_internal_vip_address: 192.0.2.3\nvault_bmc_password: {PASSWORD}\nquorumfence_bmc_user: admin\n\
         quorumfence_package_file: {package}\nquorumfence_openstack_clouds: {}/clouds.yaml\n",
            control.0.path().display()
        ),
    );
    let example = absolute("../deploy/ansible/examples/kolla").display().to_string();
    let arguments =
        ["-i", &format!("{example}/groups.ini"), "-e", &format!("@{example}/quorumfence.yml"), "-e", "@globals.yml"];
    assert_eq!(control.play(&fleet.machines, "deploy", &arguments), ["host1", "host2", "host3"]);
    assert_eq!(control.play(&fleet.machines, "deploy", &arguments), [""; 0]);

    let controller = fleet.host(3);
    let site = controller.must("quorumfence site export");
    assert!(site.contains("instances: nova\n") && site.contains("compute_name: host1.example\n"), "{site}");
    assert!(controller.must("quorumfence status --output json").contains("\"armed\": true"));
    controller.must("! grep -rs adm1n-secret /etc/quorumfence /tmp /var/tmp");
    let clouds = fs::read_to_string(control.0.path().join("clouds.yaml")).expect("it was written");
    controller.must(&format!("umask 077 && cat >/admin.yaml <<'END'\n{clouds}END"));
    let catalog =
        controller.must("quorumfence openstack register --dry-run --clouds /admin.yaml --url http://192.0.2.3:15868");
    assert!(catalog.contains("the same") && !catalog.contains("192.0.2.9"), "{catalog}");
    controller.must("curl --fail --silent http://192.0.2.3:15868/");
}
