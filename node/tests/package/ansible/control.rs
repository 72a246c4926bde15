//! The machine that runs Ansible, and its way to the others: SSH as an ordinary user, and sudo.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::{absolute, must, tool};
use crate::Machine;
use crate::fleet::{OPERATOR_PASSWORD, PASSWORD};

const VARIABLES: &str = "\
enable_instance_ha: true
quorumfence_arm: true
quorumfence_bmc_user: admin
quorumfence_bmc_password: s3cret
quorumfence_segments: {default: {check_interval: 2s, shared_storage: [/shared]}}
";

/// Ansible's exit code when it could not reach a machine, and no task failed.
const UNREACHABLE: i32 = 4;

pub(crate) struct Control(TempDir);

/// A playbook's run.
pub(super) struct Run {
    code: Option<i32>,
    pub(super) output: String,
}

impl Control {
    /// Returns one that has the collection.
    pub(crate) fn new() -> Self {
        let control = Self::without_collection();
        let mut install = control.command("ansible-galaxy");
        must(install.args(["collection", "install", "--offline"]).arg(absolute("../deploy/ansible")));
        control
    }

    pub(super) fn without_collection() -> Self {
        let control = Self(tempfile::tempdir().expect("a temporary directory"));
        must(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(control.path().join("key")));
        let names: String = (1..=3).map(|number| format!("Host host{number}\nHostName 192.0.2.{number}\n")).collect();
        let common = "Host *\nUser deployer\nIdentityFile key\nUserKnownHostsFile known_hosts\n\
                      StrictHostKeyChecking accept-new\nServerAliveInterval 5\n";
        control.write("ssh_config", &(names + common));
        control
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn command(&self, name: &str) -> Command {
        self.with_environment(Command::new(tool("bin").join(name)))
    }

    fn with_environment(&self, mut command: Command) -> Command {
        command
            .current_dir(self.path())
            .env_clear()
            .env("HOME", self.path())
            .env("LANG", "C.UTF-8")
            .env("PATH", format!("{}:/usr/bin:/bin", tool("bin").display()))
            // ssh looks for its files in the home that the user database names, whatever HOME is.
            .env("ANSIBLE_SSH_COMMON_ARGS", "-F ssh_config")
            .env("ANSIBLE_PIPELINING", "1");
        command
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.path().join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        fs::write(path, text).expect("it can be written");
    }

    /// Writes an inventory with three controllers. host2 has no BMC address in it.
    pub(crate) fn describe(&self, package: &str, hypervisors: &str) {
        let controllers = "host3 ansible_host=192.0.2.3\n\
                           host1 ansible_host=192.0.2.1 quorumfence_bmc_address=192.0.2.101\n\
                           host2 ansible_host=192.0.2.2\n";
        let inventory = format!("[quorumfence_controllers]\n{controllers}[quorumfence_hypervisors]\n{hypervisors}\n");
        self.write("hosts", &inventory);
        self.write("group_vars/all.yml", &format!("{VARIABLES}quorumfence_package_file: {package}\n"));
    }

    /// Runs a command line of ansible-playbook in the machines' network, and checks that it gave no secret away.
    ///
    /// The verbosity is the one that shows modules' arguments. sudo writes each command to the journals.
    pub(super) fn run(&self, machines: &[Machine], words: &[&str]) -> Run {
        let mut command = self.with_environment(Command::new("nsenter"));
        command.arg(format!("--net=/proc/{}/ns/net", machines[2].first)).args(words).args(["-vvv", "--diff"]);
        let ran = command.stdin(Stdio::null()).output().expect("it is installed");
        let output = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
        let running = machines.iter().filter(|machine| machine.init().is_some());
        let journals: String = running.map(|machine| machine.must("journalctl --no-pager --all")).collect();
        for line in output.lines().chain(journals.lines()) {
            let secrets = [PASSWORD, OPERATOR_PASSWORD, "adm1n-secret", "PRIVATE KEY"];
            assert!(!secrets.iter().any(|secret| line.contains(secret)), "{line}");
            assert!(!line.split("QF1").skip(1).any(|rest| rest.get(64..66) == Some("::")), "a join token: {line}");
        }
        Run { code: ran.status.code(), output }
    }

    pub(super) fn try_play(&self, machines: &[Machine], playbook: &str, arguments: &[&str]) -> Run {
        let playbook = format!("quorumfence.ha.{playbook}");
        self.run(machines, &[&["ansible-playbook", "--inventory", "hosts", &playbook], arguments].concat())
    }

    /// Runs a playbook, which must succeed, and returns the machines that it changed.
    pub(crate) fn play(&self, machines: &[Machine], playbook: &str, arguments: &[&str]) -> Vec<String> {
        self.try_play(machines, playbook, arguments).succeeded().changed()
    }
}

impl Run {
    #[track_caller]
    pub(super) fn succeeded(self) -> Self {
        assert_eq!(self.code, Some(0), "{}", self.end());
        self
    }

    /// Asserts that this machine could not be reached, and that all went well on the others.
    #[track_caller]
    pub(super) fn succeeded_without(self, machine: &str) -> Self {
        assert_eq!(self.code, Some(UNREACHABLE), "{}", self.end());
        assert_eq!(self.machines_with("unreachable"), [machine], "{}", self.end());
        assert_eq!(self.machines_with("failed"), [""; 0], "{}", self.end());
        self
    }

    #[track_caller]
    pub(super) fn failed_with(&self, text: &str) {
        assert_ne!(self.code, Some(0), "{}", self.end());
        self.says(text);
    }

    #[track_caller]
    pub(super) fn says(&self, text: &str) {
        assert!(self.output.contains(text), "no '{text}' in\n{}", self.end());
    }

    pub(super) fn changed(&self) -> Vec<String> {
        self.machines_with("changed")
    }

    /// Returns the machines for which this count of the recap is not zero.
    fn machines_with(&self, count: &str) -> Vec<String> {
        let (_, recap) = self.output.rsplit_once("PLAY RECAP").expect("it ends so");
        let lines = recap.lines().filter(|line| line.contains(" : ok=") && !line.contains(&format!("{count}=0")));
        lines.filter_map(|line| line.split(' ').next()).map(String::from).collect()
    }

    /// Returns the last lines, without those of the connections.
    fn end(&self) -> String {
        let lines = Vec::from_iter(self.output.lines().filter(|line| !line.starts_with('<')));
        lines[lines.len().saturating_sub(200)..].join("\n")
    }
}

/// Starts sshd on the machines, with a user who may use sudo. Each resolves its own name as Debian does.
pub(crate) fn serve_ssh(control: &Control, machines: &[Machine]) {
    let key = fs::read_to_string(control.path().join("key.pub")).expect("it was generated");
    let sshd = tool("../sshd/usr/sbin/sshd");
    for (number, machine) in (1..).zip(machines) {
        machine.must(&format!(
            "printf '127.0.0.1 localhost\\n192.0.2.1 host1\\n192.0.2.2 host2\\n192.0.2.3 host3\\n' >/etc/hosts && \
             sed -i 's/.* host{number}$/127.0.1.1 host{number}/' /etc/hosts"
        ));
        // Root's home must be the one of the test's own commands, and not that of the machine that runs the test.
        machine.must(&format!(
            "test -e /host-key || {{ sed -i '/^root:/s|:/root:|:/var/tmp:|' /etc/passwd && useradd --system sshd; \
             useradd --create-home --password '*' deployer && ssh-keygen -q -t ed25519 -N '' -f /host-key && \
             echo 'deployer ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deployer && \
             install -d ~deployer/.ssh && echo '{}' >~deployer/.ssh/authorized_keys; }}",
            key.trim()
        ));
        machine.must(&format!(
            "systemctl --quiet is-active sshd-test || {{ mkdir -p /run/sshd && systemd-run --unit sshd-test \
             --property Type=notify $(command -v sshd || echo {}) -D -f /dev/null -h /host-key -o 'Subsystem sftp internal-sftp'; }}",
            sshd.display()
        ));
    }
}
