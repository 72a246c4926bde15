//! The Debian package, on a machine that boots: installed, started, upgraded, removed and purged.
//!
//! The machine is this one's files under an overlay, booted by systemd-nspawn.

mod acceptance;
mod agents;
mod ansible;
mod desired;
mod feeder;
mod fleet;
mod formats;
mod guide;
mod identity;
mod libvirt;
mod monitors;
mod probes;
mod site;
mod state_copies;
mod stops;
mod storage;

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use tempfile::TempDir;

/// Everything here takes far fewer, also on a busy machine.
const TRIES: u32 = 1200;
const PAUSE: Duration = Duration::from_millis(100);

struct Machine {
    place: TempDir,
    boot: Child,
    /// Its process 1, as this machine counts.
    first: String,
}

impl Machine {
    /// Boots a machine that has this file as /quorumfence.deb.
    fn boot(package: &str) -> Self {
        Self::boot_sharing(package, None)
    }

    /// The same, with a directory of this machine as /shared.
    fn boot_sharing(package: &str, shared: Option<&Path>) -> Self {
        Self::boot_system(Path::new("/"), package, shared)
    }

    /// The same, from the files below `system`.
    fn boot_system(system: &Path, package: &str, shared: Option<&Path>) -> Self {
        let place = tempfile::tempdir().expect("a temporary directory");
        std::os::unix::fs::symlink(system, place.path().join("system")).expect("a link");
        if let Some(shared) = shared {
            std::os::unix::fs::symlink(shared, place.path().join("shared")).expect("a link");
        }
        fs::create_dir(place.path().join("upper")).expect("a directory");
        fs::copy(package, place.path().join("upper/quorumfence.deb")).expect("there is room");
        let log = File::create(place.path().join("console")).expect("a log");
        let script = std::env::current_dir().expect("tests run in their package").join("tests/package/boot.sh");
        let boot = Command::new("sh")
            .arg(script)
            .arg(place.path())
            .stdin(Stdio::piped())
            .stdout(log.try_clone().expect("a log"))
            .stderr(log)
            .spawn()
            .expect("a shell");
        let mut machine = Self { place, boot, first: String::new() };
        machine.start();
        machine
    }

    /// Boots it, at first or after a shutdown.
    fn start(&mut self) {
        writeln!(self.boot.stdin.as_ref().expect("a pipe")).expect("boot.sh waits for a line");
        self.until("it has booted", |machine| {
            machine.first = machine.init().unwrap_or_default();
            !machine.first.is_empty() && machine.run("systemctl is-system-running").stdout == b"running\n"
        });
    }

    /// Finds its systemd, below boot.sh and systemd-nspawn.
    fn init(&self) -> Option<String> {
        let child = |parent: String, _| {
            let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).ok()?;
            children.split_whitespace().next().map(String::from)
        };
        let process = (0..3).try_fold(self.boot.id().to_string(), child)?;
        (fs::read_to_string(format!("/proc/{process}/comm")).ok()? == "systemd\n").then_some(process)
    }

    /// Runs `systemctl reboot` and waits until the machine is down. It stays so, as in its firmware, until `start`.
    fn begin_reboot(&mut self) {
        let reboots = |machine: &Self| machine.console().matches("the machine ended with status 133").count();
        let before = reboots(self);
        // The shutdown may kill the command.
        self.run("systemctl reboot");
        self.until("it has shut down", |machine| reboots(machine) > before);
        self.first.clear();
    }

    /// Waits until a line of shell prints this.
    fn until_prints(&mut self, line: &str, wanted: &str) {
        self.until(&format!("'{line}' prints '{wanted}'"), |machine| {
            String::from_utf8_lossy(&machine.run(line).stdout).contains(wanted)
        });
    }

    /// Runs a line of shell on the machine.
    fn run(&self, line: &str) -> Output {
        let mut shell = Command::new("nsenter");
        shell.args(["--target", &self.first, "--all", "--root", "--wd", "sh", "-c", line]).stdin(Stdio::null());
        shell
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .env("HOME", "/var/tmp")
            .output()
            .expect("nsenter")
    }

    /// Runs a line of shell, which must succeed, and returns what it printed.
    fn must(&self, line: &str) -> String {
        let ran = self.run(line);
        let told = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if !ran.status.success() {
            let journal = self.run("journalctl --no-pager --lines 30").stdout;
            panic!("{line}\n{}{}\n{}{}", told(&ran.stdout), told(&ran.stderr), self.console(), told(&journal));
        }
        told(&ran.stdout)
    }

    /// Founds a cluster whose only controller and only host are this machine, and waits until the host is admitted.
    fn enrol_itself(&self, hypervisor: &str) {
        self.must("quorumfence cluster init --name lab --advertise 127.0.0.1:7420");
        self.must("systemctl start quorumfence-controller.service && quorumfence segment create default");
        self.start_agent("host1", self, "127.0.0.1", hypervisor);
        self.must("quorumfence host enrol host1 --segment default --wait");
    }

    /// Joins a controller's cluster as this host.
    fn start_agent(&self, host: &str, controller: &Self, address: &str, hypervisor: &str) {
        let token = controller.must("quorumfence token create --role agent");
        self.must(&format!(
            "quorumfence agent join --token {} --controller {address}:7420 --host {host} --hypervisor {hypervisor}",
            token.trim()
        ));
        // The firmware's own file belongs to the machine that runs this test.
        self.must("echo 'system_uuid_file = \"/nowhere\"' >/etc/quorumfence/agent.d/10-firmware.toml");
        self.must("systemctl start quorumfence-agent.service");
    }

    fn until(&mut self, what: &str, mut condition: impl FnMut(&mut Self) -> bool) {
        for _ in 0..TRIES {
            if condition(self) {
                return;
            }
            std::thread::park_timeout(PAUSE);
        }
        let journal = self.run("journalctl --no-pager --lines 60").stdout;
        panic!("waited in vain until {what}\n{}{}", self.console(), String::from_utf8_lossy(&journal));
    }

    fn console(&self) -> String {
        fs::read_to_string(self.place.path().join("console")).unwrap_or_default()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // Process 1 takes all others with it.
        self.boot.kill().expect("it was started here");
        self.boot.wait().expect("a killed process ends");
        let group = fs::read_to_string(self.place.path().join("group")).unwrap_or_default();
        // A group whose last process is still ending goes in a later round.
        for _ in 0..TRIES {
            if group.is_empty() || !Path::new(group.trim()).exists() {
                return;
            }
            let mut remove = Command::new("find");
            remove.args([group.trim(), "-depth", "-type", "d", "-exec", "rmdir", "{}", ";"]).stderr(Stdio::null());
            drop(remove.status());
            std::thread::park_timeout(PAUSE);
        }
    }
}

/// Options of cargo-deb. Its own xz takes half a minute for each package, and its own gzip several minutes.
const PACK_QUICKLY: [&str; 3] = ["--fast", "--compress-type=gz", "--compress-system"];

/// Makes the package of a program that has RocksDB linked statically, as a packaged one must.
fn package(place: &Path) -> String {
    let script = std::env::current_dir().expect("tests run in their package").join("../deploy/package/build.sh");
    let program = std::env::var_os("QUORUMFENCE_TEST_INSTALLED");
    let program =
        program.expect("'./deploy/test.sh release' installs a program and names it in QUORUMFENCE_TEST_INSTALLED");
    let mut build = Command::new(script);
    build.arg(place).arg(program).args(PACK_QUICKLY);
    let built = build.output().expect("a shell");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    String::from_utf8(built.stdout).expect("a path").trim().into()
}

/// Makes /next.deb of /quorumfence.deb: a higher version, whose program has other bytes.
fn release_the_next(machine: &Machine) -> String {
    let next = format!("{}+next", env!("CARGO_PKG_VERSION"));
    machine.must("dpkg-deb --raw-extract /quorumfence.deb /next && echo next >>/next/usr/bin/quorumfence");
    machine.must(&format!("sed --in-place 's/^Version: .*/Version: {next}/' /next/DEBIAN/control"));
    machine.must("cd /next && find usr lib -type f -exec md5sum {} + >DEBIAN/md5sums");
    machine.must("dpkg-deb -Znone --build /next /next.deb");
    next
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_package_is_installed_started_upgraded_removed_and_purged() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let machine = Machine::boot(&package(built.path()));
    let (controller, agent) = ("quorumfence-controller.service", "quorumfence-agent.service");

    machine.must("dpkg --install /quorumfence.deb");
    for unit in [controller, agent] {
        assert_eq!(machine.run(&format!("systemctl is-enabled {unit}")).stdout, b"disabled\n");
        assert_eq!(machine.run(&format!("systemctl is-active {unit}")).stdout, b"inactive\n");
    }
    machine.must("id quorumfence-agent");
    assert_eq!(machine.must("stat --format %a /var/lib/quorumfence /var/lib/quorumfence-agent"), "700\n700\n");
    let depends = machine.must("dpkg-deb --field /quorumfence.deb Depends");
    assert!(depends.contains("libvirt0 (>= "), "{depends}");
    let files = machine.must("dpkg --listfiles quorumfence");
    assert!(files.contains("/man1/quorumfence-host-confirm-dead.1.gz\n"), "{files}");
    for page in ["README.md", "deploy/docs/safety.md", "deploy/docs/guide.md"] {
        assert!(files.contains(&format!("/usr/share/doc/quorumfence/{page}\n")), "{files}");
    }

    // As in deploy/docs/setup/single-steps.md: the directory is made by root, and the service's own user runs in it.
    machine.must("quorumfence cluster init --name lab --advertise 127.0.0.1:7420");
    machine.must("echo 'log_kept = 77' >/etc/quorumfence/controller.d/10-log.toml");
    machine.must(&format!("systemctl enable --now {controller}"));
    let process = format!("systemctl show --property MainPID,User {controller}");
    let started = machine.must(&process);
    assert!(started.contains("User=quorumfence\n") && !started.contains("MainPID=0\n"), "{started}");
    machine.must("quorumfence arm --reason tested");
    let shown = machine.must("quorumfence config show /var/lib/quorumfence/controller.toml");
    assert!(shown.lines().any(|line| line.starts_with("log_kept") && line.contains("77")), "{shown}");

    let version = "dpkg-query --show --showformat '${db:Status-Status} ${Version}' quorumfence";
    assert_eq!(machine.must(version), format!("installed {}", env!("CARGO_PKG_VERSION")));
    let next = release_the_next(&machine);
    machine.must(&format!("dpkg --compare-versions {next} gt {}", env!("CARGO_PKG_VERSION")));
    let own = "cd /var/lib/quorumfence && stat --format '%n %U %a' . * && sha256sum *.key *.toml controller.d/*";
    let before = machine.must(own);
    let program = format!("/proc/$(systemctl show --property MainPID --value {controller})/exe");
    let compare = format!("cmp --silent /next/usr/bin/quorumfence {program}");

    let told = machine.must("dpkg --install /next.deb");
    assert_eq!(machine.must(version), format!("installed {next}"));
    assert_eq!(machine.must(own), before, "keys and configuration stay");
    machine.must(&format!("systemctl is-enabled {controller}"));
    assert_eq!(machine.run(&compare).status.code(), Some(1), "the program of before still runs");
    assert!(told.contains(&format!("{controller} still runs the version before")), "{told}");
    assert_eq!(machine.must(&process), started, "an upgrade restarts nothing by itself");
    machine.must(&format!("systemctl restart {controller}"));
    assert_ne!(machine.must(&process), started);
    machine.must(&compare);
    assert_eq!(machine.must("quorumfence config show /var/lib/quorumfence/controller.toml"), shown);
    assert!(machine.must("quorumfence event list").contains("armed: tested"));

    machine.must("dpkg --remove quorumfence");
    assert_eq!(machine.run(&format!("systemctl is-active {controller}")).stdout, b"inactive\n");
    machine.must("! test -e /usr/bin/quorumfence && test -e /etc/quorumfence/controller.d/10-log.toml");
    let told = machine.must("dpkg --purge quorumfence");
    assert!(told.contains("/var/lib/quorumfence is kept, with the keys in it"), "{told}");
    machine.must("! test -e /etc/quorumfence && test -s /var/lib/quorumfence/cluster.key");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn an_agent_is_heard_and_admitted_from_within_its_unit() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let machine = Machine::boot(&package(built.path()));
    machine.must("dpkg --install /quorumfence.deb");
    machine.enrol_itself("test:///default");
    let unit = machine.must("systemctl show --property NRestarts,User quorumfence-agent.service");
    assert_eq!(unit, "NRestarts=0\nUser=quorumfence-agent\n");
}

/// Follows the manual's instructions.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_controller_runs_and_is_recovered_with_a_cluster_key_that_systemd_decrypts() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let machine = Machine::boot(&package(built.path()));
    let (unit, key) = ("quorumfence-controller.service", "/var/lib/quorumfence/cluster.key");
    let load = format!("LoadCredentialEncrypted=cluster.key:{key}.cred");
    machine.must("dpkg --install /quorumfence.deb && quorumfence cluster init --name lab --advertise 127.0.0.1:7420");
    // As on a real machine: systemd mounts credentials from another namespace.
    machine.must("mount --make-rshared /run");
    machine.must(&format!("systemd-creds encrypt --name=cluster.key {key} {key}.cred"));
    machine.must(&format!("printf '[Service]\\n{load}\\n' >/etc/systemd/system/{unit}.d/key.conf"));
    machine.must(&format!("systemctl daemon-reload && systemctl restart {unit}"));
    machine.must(&format!("shred --remove {key} && systemctl restart {unit} && quorumfence status"));

    machine.must(&format!("systemctl stop {unit}"));
    let recover = "quorumfence cluster recover --reason tried --yes";
    let refused = machine.run(&format!("runuser --user quorumfence -- {recover}"));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("LoadCredentialEncrypted"), "{refused:?}");
    machine.must(&format!("systemd-run --wait --uid quorumfence --property {load} {recover}"));
    machine.must(&format!("systemctl start {unit} && quorumfence status && ! test -e {key}"));
}

/// Where it does not, deploy/package/lintian-overrides says why.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_package_follows_debians_rules() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let package = package(built.path());
    let checked = Command::new("lintian").args(["--fail-on", "error,warning", &package]).output();
    let checked = checked.expect("lintian is installed, as 'deploy/packages.sh test' does it");
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stdout));
}
