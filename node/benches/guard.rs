//! Measures what the start guard adds to a start, with 1,000 guests on its host and 20,000 in the cluster. Needs root.
//!
//! One host is real: an agent with libvirt's embedded QEMU driver, and the hook's script. The others are simulated.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use quorumfence_node_demo::bench::hosts::{Fencing, Fleet, Size};
use quorumfence_node_pki::operator::Context;
use tokio::time::sleep;

const PROGRAM: &str = env!("CARGO_BIN_EXE_quorumfence");
const OTHERS: Size = Size { hosts: 190, instances: 19_000 };
const OWN_GUESTS: u32 = 1000;
/// No guest runs, so its disks need not exist.
const SHARED: &str = "/srv/vms";
const ROUNDS: usize = 41;

#[tokio::main]
async fn main() {
    let fleet = Fleet::start(Path::new(PROGRAM), OTHERS, Fencing::Armed, |_| ProgressBar::hidden()).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let mut agent = start_host(&fleet, root).await;
    let guests = (OTHERS.instances + OWN_GUESTS) as usize;
    let listed = || fs::read_to_string(root.join("agent/disks.jsonl")).unwrap_or_default().lines().skip(1).count();
    for _ in 0..600 {
        if listed() < guests {
            sleep(Duration::from_secs(1)).await;
        }
    }
    assert_eq!(listed(), guests, "the agent has not stored the disks of all guests");
    sleep(Duration::from_secs(20)).await;

    let stranger = definition(OWN_GUESTS, false);
    println!("one of its protected guests: {}", measure(root, &definition(0, true)));
    println!("an unprotected guest: {}", measure(root, &stranger));
    agent.kill().await.unwrap();
    println!("the same without the agent: {}", measure(root, &stranger));
}

fn definition(number: u32, is_protected: bool) -> String {
    let tag = if is_protected { "<vm xmlns='https://quorumfence.dev/xmlns/vm/1' enabled='true'/>" } else { "" };
    format!(
        "<domain type='qemu'><name>own{number}</name><uuid>00000000-0000-4000-8000-{number:012}</uuid>\
         <metadata>{tag}</metadata><memory unit='MiB'>24</memory><os><type arch='x86_64' machine='q35'>hvm</type></os>\
         <devices><disk type='file'><driver type='raw'/><target dev='vda'/>\
         <source file='{SHARED}/own{number}'/></disk></devices></domain>"
    )
}

/// Joins the real host to a segment of its own, and returns its agent.
async fn start_host(fleet: &Fleet, root: &Path) -> tokio::process::Child {
    let definitions = root.join("libvirt/etc/qemu");
    fs::create_dir_all(&definitions).unwrap();
    for number in 0..OWN_GUESTS {
        fs::write(definitions.join(format!("own{number}.xml")), definition(number, true)).unwrap();
    }
    let operate = async |line: &str| fleet.controllers().operate(&Vec::from_iter(line.split(' '))).await;
    let token = operate("token create --role agent").await.unwrap();
    let controller = Context::load(&fleet.controllers().context()).unwrap().controllers.pop_first().unwrap().1;
    let (token, root) = (token.trim(), root.display());
    let command = |line: String| {
        let mut command = tokio::process::Command::new(PROGRAM);
        command.args(line.split(' ')).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        command
    };
    for line in [
        format!(
            "agent join --token {token} --controller {controller} --host real --data-dir {root}/agent \
             --hypervisor qemu:///embed?root={root}/libvirt"
        ),
        format!("agent guard install --data-dir {root}/agent --hooks-dir {root}/hooks"),
    ] {
        assert!(command(line.clone()).status().await.unwrap().success(), "{line}");
    }
    let agent = command(format!("agent run --config {root}/agent/agent.toml")).spawn().unwrap();
    operate("segment create real").await.unwrap();
    operate(&format!("segment set real --shared-storage {SHARED} --yes")).await.unwrap();
    for _ in 0..120 {
        if operate("host enrol real --segment real").await.is_ok() {
            return agent;
        }
        sleep(Duration::from_secs(1)).await;
    }
    panic!("the host cannot be enrolled");
}

/// Calls the hook as libvirt does in one start.
fn measure(root: &Path, definition: &str) -> String {
    let input = root.join("definition.xml");
    fs::write(&input, definition).unwrap();
    let start = |_| {
        std::thread::sleep(Duration::from_millis(200));
        let began = Instant::now();
        for phase in ["prepare", "start", "started"] {
            let mut hook = Command::new(root.join("hooks/qemu.d/quorumfence"));
            let status = hook.args(["guest", phase, "begin", "-"]).stdin(fs::File::open(&input).unwrap()).status();
            assert!(status.unwrap().success(), "the guard refuses the start");
        }
        began.elapsed()
    };
    let mut times = Vec::from_iter((0..ROUNDS).map(start));
    times.sort();
    format!("median {:.0?}, longest {:.0?}", times[ROUNDS / 2], times[ROUNDS - 1])
}
