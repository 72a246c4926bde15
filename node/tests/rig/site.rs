//! Three real hosts and three controllers, with shorthand for shell commands, the command line and waiting.

use std::fmt::Debug;
use std::path::Path;
use std::time::{Duration, Instant};

use quorumfence_node_demo::cluster::Cluster;
use quorumfence_node_demo::hosts::Host;
use quorumfence_node_server::config::Profile;
use serde_json::Value;

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_quorumfence");
pub(crate) const NAMESPACE: &str = "https://quorumfence.dev/xmlns/vm/1";
pub(crate) const TPM: &str = "<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>";
pub(crate) const LIBVIRT_GUESTS: &str = "/usr/lib/libvirt/libvirt-guests.sh";

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Site(pub(crate) Cluster);

/// Returns a protected guest without an operating system.
pub(crate) fn guest(name: &str, devices: &str) -> String {
    format!(
        "<domain type='qemu'><name>{name}</name><metadata><qf:vm xmlns:qf='{NAMESPACE}' enabled='true'/></metadata>\
         <memory unit='MiB'>24</memory><os><type machine='q35'>hvm</type></os><features><acpi/></features>\
         <devices>{devices}</devices></domain>"
    )
}

pub(crate) fn disk(path: &str) -> String {
    format!("<disk type='file'><driver type='qcow2'/><source file='{path}'/><target dev='vda'/></disk>")
}

/// Waits until `read` returns something that `holds`.
#[track_caller]
pub(crate) fn until<T: Debug>(read: impl Fn() -> T, holds: impl Fn(&T) -> bool) {
    until_within(TIMEOUT, read, holds);
}

#[track_caller]
pub(crate) fn until_within<T: Debug>(limit: Duration, read: impl Fn() -> T, holds: impl Fn(&T) -> bool) {
    let deadline = Instant::now() + limit;
    loop {
        let seen = read();
        if holds(&seen) {
            return;
        }
        assert!(Instant::now() < deadline, "it stays {seen:?}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[track_caller]
pub(crate) fn has(text: &str, words: &str) {
    assert!(text.contains(words), "no '{words}' in:\n{text}");
}

impl Site {
    pub(crate) fn observing() -> Self {
        let site = Self(Cluster::open_unarmed(Path::new(PROGRAM), Profile::Default).unwrap());
        site.set("late_delivery", "'4s'");
        site
    }

    pub(crate) fn armed() -> Self {
        let site = Self::observing();
        site.arm();
        site
    }

    pub(crate) fn arm(&self) {
        until(|| self.attempt("arm --reason test"), |(code, _)| *code == 0);
        (1..=3).for_each(|host| until(|| self.table(host), |table| table["enforced"] == true));
    }

    pub(crate) fn set(&self, key: &str, value: &str) {
        let line = |line: &str| if line.starts_with(key) { format!("{key} = {value}\n") } else { format!("{line}\n") };
        let file = self.shared("policy.toml");
        std::fs::write(&file, self.run("settings export").lines().map(line).collect::<String>()).unwrap();
        self.run(&format!("settings apply {file}"));
    }

    pub(crate) fn host(&self, number: u8) -> &Host {
        self.0.rig().host(number)
    }

    /// Returns the path of a file on the storage that all hosts share.
    pub(crate) fn shared(&self, name: &str) -> String {
        self.0.rig().directory().join("shared").join(name).display().to_string()
    }

    pub(crate) fn table(&self, host: u8) -> Value {
        let bytes = std::fs::read(self.host(host).directory().join("agent/guard.json")).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Waits until a host's start guard knows a guest as its own without asking the agent.
    pub(crate) fn wait_for_table(&self, host: u8, name: &str) {
        let id = self.show(name)["id"].as_str().unwrap().to_string();
        until(|| self.table(host), |table| table["guests"][&id]["location"] == "Here");
    }

    /// Runs the command line, and returns its exit code and all that it printed.
    pub(crate) fn attempt(&self, line: &str) -> (i32, String) {
        let mut command = std::process::Command::new(PROGRAM);
        printed(command.args(line.split(' ')).arg("--yes").arg("--context").arg(self.0.context()))
    }

    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        let (code, said) = self.attempt(line);
        assert_eq!(code, 0, "{line}: {said}");
        said
    }

    /// Waits until a command prints these words.
    #[track_caller]
    pub(crate) fn says(&self, line: &str, words: &str) {
        until(|| self.attempt(line).1, |said| said.contains(words));
    }

    /// Waits until `status --check` passes.
    #[track_caller]
    pub(crate) fn turns_green(&self) {
        until(|| self.attempt("status --check"), |(code, said)| *code == 0 && !said.contains("unknown"));
    }

    /// Waits until `doctor` prints these words, however it wraps its lines.
    #[track_caller]
    pub(crate) fn doctor_says(&self, words: &str) {
        until(|| Vec::from_iter(self.attempt("doctor").1.split_whitespace()).join(" "), |said| said.contains(words));
    }

    pub(crate) fn items(&self, line: &str) -> Value {
        serde_json::from_str::<Value>(&self.attempt(&format!("{line} -o json")).1).unwrap_or_default()["items"].clone()
    }

    pub(crate) fn show(&self, name: &str) -> Value {
        self.items(&format!("instance show {name}"))[0].clone()
    }

    /// Runs a script on a host.
    #[track_caller]
    pub(crate) fn sh(&self, host: u8, script: &str) -> String {
        let (code, said) = printed(self.host(host).inside("sh").unwrap().args(["-ec", script]));
        assert_eq!(code, 0, "host{host}$ {script}\n{said}");
        said
    }

    /// Asserts that libvirt on a host does not start a guest, for this reason.
    #[track_caller]
    pub(crate) fn refuses(&self, host: u8, name: &str, why: &str) {
        has(&self.sh(host, &format!("! virsh start {name}")), why);
    }

    #[track_caller]
    pub(crate) fn define(&self, host: u8, xml: &str) {
        let file = self.shared("definition.xml");
        std::fs::write(&file, xml).unwrap();
        self.sh(host, &format!("virsh define {file}"));
    }

    /// Defines and starts a guest, and waits until the cluster knows that.
    #[track_caller]
    pub(crate) fn start(&self, host: u8, name: &str, xml: &str) {
        self.define(host, xml);
        self.sh(host, &format!("virsh start {name}"));
        self.runs_on(name, &[host]);
    }

    /// Waits until both the cluster and libvirt say that a guest runs on one of these hosts, and returns that host.
    #[track_caller]
    pub(crate) fn runs_on(&self, name: &str, hosts: &[u8]) -> u8 {
        let owner = |row: &Value| hosts.iter().copied().find(|host| row["owner"] == format!("host{host}"));
        until(|| self.show(name), |row| row["state"] == "running" && row["recovery"].is_null() && owner(row).is_some());
        let host = owner(&self.show(name)).unwrap();
        until(|| self.sh(host, &format!("virsh domstate {name} || true")), |state| state.trim() == "running");
        host
    }

    /// Cuts a host's power and waits until it is fenced.
    pub(crate) fn kill(&self, host: u8) {
        self.host(host).power_off().unwrap();
        until(|| self.items("host list")[usize::from(host) - 1].clone(), |row| row["state"] == "fenced");
    }

    pub(crate) fn boot(&self, host: u8) {
        self.host(host).power_on().unwrap();
        self.host(host).wait_for_libvirt().unwrap();
    }

    /// Reboots a host after its agent has announced its stop. `first` is a script that the new boot runs before the agent.
    pub(crate) fn reboot_in_order(&self, number: u8, first: &str) {
        let host = self.host(number);
        let command = std::fs::read_to_string(host.directory().join("command")).unwrap();
        host.set_command("").unwrap();
        self.sh(number, &format!("kill -TERM $(cat {}/command.pid)", host.directory().display()));
        self.says("host list -o json", "agent_stopped");
        host.set_command(&format!("{first}\n{command}")).unwrap();
        host.reset().unwrap();
        self.wait_for_admission(number);
    }

    #[track_caller]
    pub(crate) fn wait_for_admission(&self, host: u8) {
        let boot = std::fs::read_to_string(self.host(host).boot_id_file()).unwrap();
        until(
            || self.items("host list")[usize::from(host) - 1].clone(),
            |row| row["state"] == "up" && row["boot"] == boot.trim(),
        );
    }

    /// Restarts a host's agent with further lines of configuration.
    pub(crate) fn configure_agent(&self, host: u8, lines: &str) {
        let drop_ins = self.host(host).directory().join("agent/agent.d");
        std::fs::create_dir_all(&drop_ins).unwrap();
        std::fs::write(drop_ins.join("test.toml"), lines).unwrap();
        let starts = || std::fs::read_to_string(self.host(host).command_log()).unwrap().matches("agent starts").count();
        let before = starts();
        self.sh(host, &format!("kill $(cat {}/command.pid)", self.host(host).directory().display()));
        until(starts, |starts| *starts > before);
    }

    /// Returns how many events have these words.
    pub(crate) fn events(&self, words: &str) -> usize {
        self.run("event list").matches(words).count()
    }

    /// Returns what an agent has kept of a transient guest.
    pub(crate) fn kept_transient(&self, host: u8, name: &str) -> String {
        let file = format!("agent/transient/{}.json", self.show(name)["id"].as_str().unwrap());
        std::fs::read_to_string(self.host(host).directory().join(file)).unwrap_or_default()
    }

    pub(crate) fn wait_until_transient(&self, host: u8, name: &str) {
        until(|| self.kept_transient(host, name), |kept| !kept.is_empty());
    }

    pub(crate) fn stop_libvirtd(&self, host: u8) {
        self.sh(host, "kill $(cat /run/libvirtd.pid)");
        until(|| self.host(host).directory().join("run/libvirtd.pid").exists(), |runs| !runs);
    }

    /// Gives a host the names of the others, and restarts its libvirtd with a listener on the rig's bridge.
    pub(crate) fn listen_for_migrations(&self, host: u8) {
        let names = self.shared("hosts");
        let address = self.host(host).address();
        let lines = (1..=3).map(|host| format!("{} host{host}\n", self.host(host).address()));
        std::fs::write(&names, lines.collect::<String>()).unwrap();
        self.stop_libvirtd(host);
        self.sh(host, &format!(
            r#"mount --bind {names} /etc/hosts
            printf 'listen_tls = 0\nlisten_tcp = 1\nauth_tcp = "none"\nlisten_addr = "{address}"\n' >>/etc/libvirt/libvirtd.conf
            echo 'migration_host = "{address}"' >>/etc/libvirt/qemu.conf
            libvirtd --daemon --listen >/dev/null 2>&1; virsh list"#
        ));
    }

    pub(crate) fn start_libvirtd(&self, host: u8) {
        self.sh(host, "libvirtd --daemon >/dev/null 2>&1; virsh list");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let events = self.attempt("event list --timeout 3s").1;
            eprintln!("{events}\nthe files are kept in {}", self.0.keep().display());
        }
    }
}

pub(crate) fn printed(command: &mut std::process::Command) -> (i32, String) {
    let output = command.stdin(std::process::Stdio::null()).output().unwrap();
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}
