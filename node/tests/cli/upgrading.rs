//! Rolling upgrade of the controllers under load.
//!
//! The older release here is `examples/older-release.rs`, which speaks cluster version 1 only and so shows what a lower
//! version refuses. `released/live.rs` upgrades from the real releases.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use serde_json::{Value, json};

use super::bmc::Bmc;
use super::digests::assert_controllers_agree;
use super::enrolling::MACHINE;
use super::lab::{BINARY, Lab, failed, free_address, write};

const NEWEST: u32 = quorumfence_machine::Version::NEWEST.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Release {
    Older,
    Newest,
}

impl Release {
    fn program(self) -> PathBuf {
        match self {
            Self::Newest => BINARY.into(),
            Self::Older => Path::new(BINARY).with_file_name("examples").join("older-release"),
        }
    }
}

/// Starts a controller with a release.
fn start(lab: &mut Lab, place: &str, release: Release) -> u32 {
    let program = release.program();
    assert!(
        program.exists(),
        "{} is not there; './deploy/cargo.sh build --workspace --examples' makes it",
        program.display()
    );
    let config = format!("{place}/controller.toml");
    lab.start_program(&program, &["controller", "run", "--config", &config], &format!("{place}-{release:?}"), &[])
}

/// Lets a controller in, whose machine has a release.
fn enter(lab: &mut Lab, known: &str, number: &str, release: Release) -> u32 {
    let token = lab.must(&["token", "create", "--role", "controller"]);
    let (address, place) = (free_address(), format!("c{number}"));
    let listen = ["--listen", &address, "--advertise", &address, "--data-dir", &place, "--profile", "fast"];
    lab.must(&[&["controller", "join", "--token", token.trim(), "--controller", known][..], &listen].concat());
    start(lab, &place, release)
}

/// Installs a release on a controller, and waits until it takes part again.
fn install(lab: &mut Lab, processes: &mut [u32; 3], nth: usize, release: Release) {
    replace_controller(lab, processes, nth, &release.program());
}

/// Restarts a controller with another program, and waits until it takes part again.
pub(crate) fn replace_controller(lab: &mut Lab, processes: &mut [u32; 3], nth: usize, program: &Path) {
    lab.stop(processes[nth]);
    let (place, replaced) = (format!("c{}", nth + 1), processes[nth]);
    let run = ["controller", "run", "--config", &format!("{place}/controller.toml")];
    processes[nth] = lab.start_program(program, &run, &format!("{place}-after-{replaced}"), &[]);
    lab.eventually(&["-o", "json", "member", "list"], |ran| {
        let list: Value = serde_json::from_str(&ran.out).unwrap_or_default();
        let row = &list["items"][nth];
        row["answers"] == json!(true) && row["behind"].as_u64().is_some_and(|behind| behind < 5)
    });
}

/// Clients that create one segment after the other.
pub(crate) struct Load {
    goes_on: Arc<AtomicBool>,
    /// The clients wait while somebody else holds it.
    pause: Arc<Mutex<()>>,
    clients: JoinHandle<Vec<String>>,
}

impl Load {
    pub(crate) fn begin(program: &Path, context: PathBuf) -> Self {
        let program = program.to_path_buf();
        let goes_on = Arc::new(AtomicBool::new(true));
        let asked = Arc::clone(&goes_on);
        let pause = Arc::new(Mutex::new(()));
        let paused = Arc::clone(&pause);
        let clients = std::thread::spawn(move || {
            let mut acknowledged = Vec::new();
            for name in (1..).map(|number| format!("load-{number}")) {
                if !asked.load(Ordering::SeqCst) {
                    break;
                }
                drop(paused.lock());
                let mut client = Command::new(&program);
                client.args(["segment", "create", &name]).env("QUORUMFENCE_CONTEXT", &context);
                let ended = client.stdin(Stdio::null()).output().expect("the program runs");
                if ended.status.success() {
                    acknowledged.push(name);
                }
            }
            acknowledged
        });
        Self { goes_on, pause, clients }
    }

    /// Pauses the load, and fails unless all controllers then have the same state.
    pub(crate) fn compare_digests(&self, lab: &Lab) {
        let _paused = self.pause.lock();
        assert_controllers_agree(lab);
    }

    /// Ends the load, and fails unless all controllers have one state, with every segment that was acknowledged.
    pub(crate) fn check(self, lab: &Lab) {
        self.goes_on.store(false, Ordering::SeqCst);
        let acknowledged = self.clients.join().expect("no client panics");
        let segments = lab.items(&["segment", "list"]);
        let names: Vec<&str> =
            segments.as_array().expect("a list").iter().map(|row| row["name"].as_str().expect("a name")).collect();
        assert!(acknowledged.len() > 10, "{acknowledged:?}");
        let lost: Vec<&String> = acknowledged.iter().filter(|name| !names.contains(&name.as_str())).collect();
        assert_eq!(lost, Vec::<&String>::new(), "of {}", acknowledged.len());
        assert_controllers_agree(lab);
    }
}

/// A host that is up, and whose BMC takes orders and carries out none; and its agent.
fn host(lab: &mut Lab, known: &str, host: &str, machine: &str) -> (Bmc, u32) {
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let join = ["--controller", known, "--host", host, "--data-dir", host, "--hypervisor", "test:///default"];
    lab.must(&[&["agent", "join", "--token", token.trim()][..], &join].concat());
    write(&lab.path(host).join("uuid"), machine);
    // Controllers never vote to fence their own machine, which all processes here share.
    write(&lab.path(host).join("boot"), machine);
    let path = lab.path(host).join("agent.toml");
    let config = std::fs::read_to_string(&path).expect("join wrote it");
    let is_other = |line: &&str| !line.starts_with("system_uuid_file") && !line.starts_with("boot_id_file");
    let others: Vec<&str> = config.lines().filter(is_other).collect();
    write(
        &path,
        &format!("boot_id_file = \"{host}/boot\"\nsystem_uuid_file = \"{host}/uuid\"\n{}\n", others.join("\n")),
    );
    let agent = lab.start(&["agent", "run", "--config", &format!("{host}/agent.toml")], host);
    let bmc = Bmc::start(&lab.path(&format!("{host}-bmc")), machine);
    let device = ["--bmc", &bmc.address, "--user", "admin", "--password-file", "password"];
    let enrol = [&["host", "enrol", host, "--segment", "default"][..], &device].concat();
    lab.eventually(&enrol, |ran| ran.code == 0);
    (bmc, agent)
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn a_release_is_installed_under_load_while_a_host_is_fenced() {
    let mut lab = Lab::empty();
    let known = lab.found();
    let first = start(&mut lab, "c1", Release::Older);
    lab.eventually(&["status"], |ran| ran.code == 0);
    let others = ["2", "3"].map(|number| {
        let process = enter(&mut lab, &known, number, Release::Older);
        lab.must(&["member", "add", number, "--promote", "--wait"]);
        process
    });
    let mut processes = [first, others[0], others[1]];
    lab.must(&["segment", "create", "default", "--minimum-healthy", "0", "--check-interval", "500ms"]);
    write(&lab.path("password"), "s3cret\n");
    let (_bmc, agent) = host(&mut lab, &known, "host1", MACHINE);
    // When all hosts are silent, it is the controllers that are cut off.
    let _other = host(&mut lab, &known, "host2", "00112233-4455-6677-8899-aabbccddeeff");
    lab.eventually(&["-o", "json", "status"], |ran| ran.out.contains("\"up\": 2"));
    lab.must(&["arm", "--reason", "ready"]);
    lab.kill(agent);
    lab.eventually(&["-o", "json", "status"], |ran| ran.out.contains("\"fencing\": 1"));
    let load = Load::begin(Path::new(BINARY), lab.path("operator.toml"));

    let upgrade = ["cluster", "upgrade", "--yes"];
    install(&mut lab, &mut processes, 0, Release::Newest);
    install(&mut lab, &mut processes, 1, Release::Newest);
    load.compare_digests(&lab);
    lab.must(&["leader", "transfer", "1"]);
    let held = "error: an older release runs on controller-3, which speaks cluster version 1 at most, so nothing was changed; \
                install the newest one there first, one controller after the other\n";
    assert_eq!(lab.run(&upgrade), failed(4, held));
    let dry_run = ["cluster", "upgrade", "--dry-run"];
    assert_eq!(lab.run(&dry_run), failed(4, held));
    // Rollback is possible until the cluster version is raised.
    install(&mut lab, &mut processes, 0, Release::Older);
    install(&mut lab, &mut processes, 0, Release::Newest);
    lab.stop(processes[2]);
    lab.must(&["leader", "transfer", "2"]);
    assert_eq!(lab.run(&["token", "revoke", "nosuch", "--reason", "lost"]).code, 3, "a reason holds nothing back");
    let silent = lab.run(&upgrade);
    assert!(silent.code == 7 && silent.err.starts_with("error: controller-3 does not answer"), "{silent:?}");
    start(&mut lab, "c3", Release::Newest);
    let foreseen = lab.eventually(&dry_run, |ran| ran.code == 0).out;
    assert!(
        foreseen.starts_with("Nothing was changed. It would do this:\n")
            && foreseen.contains(&format!("version {NEWEST}")),
        "{foreseen}"
    );
    let told = lab.eventually(&upgrade, |ran| ran.code == 0).out;
    assert!(told.starts_with(&format!("cluster version {NEWEST} is in force (log #")), "{told}");
    assert_eq!(lab.must(&upgrade), format!("cluster version {NEWEST} is in force, as before\n"));
    assert_eq!(
        lab.items(&["status"])[0]["hosts"]["fencing"],
        json!(1),
        "nothing of it was forgotten or taken for done"
    );

    write(&lab.path("host1-bmc/obeys"), "");
    lab.eventually(&["-o", "json", "status"], |ran| ran.out.contains("\"fenced\": 1"));
    load.check(&lab);
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn an_older_release_does_not_come_back_behind_an_upgrade() {
    let (mut lab, known) = Lab::with_one_controller();
    assert_eq!(
        lab.items(&["status"])[0]["clusterVersion"],
        json!(NEWEST),
        "a cluster begins with what its founder speaks"
    );
    let second = enter(&mut lab, &known, "2", Release::Older);
    let refusal = format!(
        "error: controller-2 runs an older release, which speaks cluster version 1 at most, and version {NEWEST} is in force; \
         install the release there that the others run\n"
    );
    lab.eventually(&["member", "add", "2"], |ran| ran.err == refusal);
    lab.stop(second);
    let second = start(&mut lab, "c2", Release::Newest);
    lab.must(&["member", "add", "2", "--promote", "--wait"]);
    lab.stop(second);
    let second = start(&mut lab, "c2", Release::Older);
    assert_eq!(lab.ended(second), Some(1));
    let why = format!(
        "this controller did not start: the state in the database needs cluster version {NEWEST}, and this release speaks 1 at most, \
         so nothing was changed; install the release that the other controllers run, since an upgraded cluster does not go \
         back\n"
    );
    let log = std::fs::read_to_string(lab.path("c2-Older.log")).expect("it said why");
    assert!(log.ends_with(&why), "{log}");
}
