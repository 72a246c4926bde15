//! Cluster bootstrap: builds a healthy, armed cluster with the commands that an operator uses.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_machine::{ControllerId, HostId};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::Profile;

use super::console::Console;
use super::remote::{Remote, until};
use super::shell::Shell;
use super::testbed::{ControllerLauncher, Testbed};

/// Controllers of the demo.
pub(super) const CONTROLLERS: u64 = 3;

/// Longest wait for one step.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) const SEGMENT: &str = "demo";

/// Builds the cluster on a testbed, and returns a client for it.
pub(super) async fn bootstrap<S: Testbed>(
    testbed: &mut S,
    shell: &Shell,
    console: Console,
    profile: Profile,
) -> Result<Remote, Failure> {
    console.print("\nThe first controller founds the cluster, two more join it:")?;
    start_controllers(testbed, shell, profile).await?;
    console.print("\nHosts join through their agents; then each gets its segment and its BMC:")?;
    let interval = check_interval(profile);
    let shared = testbed.shared_storage().map(|path| path.display().to_string());
    let mut create = vec!["segment", "create", SEGMENT, "--failure-threshold", "3", "--check-interval", interval];
    create.extend(shared.iter().flat_map(|path| ["--shared-storage", path]));
    shell.run(&create).await?;
    // The fast wait is too short for a storm limit below the number of hosts, and `arm` would refuse that.
    let hosts = testbed.hosts().len();
    if profile == Profile::Fast && hosts > profile.settings().storm_fences_max as usize {
        shell.run(&["settings", "set", "--storm-fences-max", &hosts.to_string()]).await?;
    }
    join_hosts(testbed, shell, console).await?;
    testbed.start_hosts(shell).await?;
    // It also writes the controllers' addresses into the operator's context.
    shell.run(&["status", "-o", "json"]).await?;
    let mut remote = Remote::open(&shell.context())?;
    if remote.controllers() != usize::try_from(CONTROLLERS).expect("there are few") {
        let message =
            format!("the operator's context names {} controllers instead of {CONTROLLERS}", remote.controllers());
        return Err(Failure::new(Exit::Failed, message));
    }
    enrol_hosts(testbed, shell, console, &mut remote).await?;
    console.print("\nGuests start; the cluster learns of them from the agents:")?;
    testbed.start_guests().await?;
    let guests = testbed.guests().len();
    until("the registration of every guest", STEP_TIMEOUT, async || {
        Ok(usize::try_from(remote.status().await?.instances) == Ok(guests))
    })
    .await?;
    // An agent may not have reached every controller yet.
    until("a cluster that is safe to arm", STEP_TIMEOUT, async || Ok(shell.run_quietly(&["doctor"]).await.is_ok()))
        .await?;
    Ok(remote)
}

/// Makes a cluster that knows its hosts and has no segment yet, and lets the guests run.
pub(super) async fn bootstrap_bare<S: Testbed>(
    testbed: &mut S,
    shell: &Shell,
    profile: Profile,
) -> Result<(), Failure> {
    start_controllers(testbed, shell, profile).await?;
    join_hosts(testbed, shell, Console::Silent).await?;
    testbed.start_hosts(shell).await?;
    wait_for_agents(&mut Remote::open(&shell.context())?, testbed.hosts().len()).await?;
    testbed.start_guests().await
}

/// Founds a cluster, and lets two more controllers join it and vote.
pub(super) async fn start_controllers<S: ControllerLauncher>(
    launcher: &mut S,
    shell: &Shell,
    profile: Profile,
) -> Result<(), Failure> {
    init_cluster(launcher, shell, profile).await?;
    for number in 2..=CONTROLLERS {
        join(launcher, shell, ControllerId(number), profile).await?;
    }
    Ok(())
}

/// Tests the victim's BMC, arms the cluster and shows it.
pub(super) async fn arm(shell: &Shell, console: Console, victim: &HostId) -> Result<(), Failure> {
    console.print("\nAll is green. The BMC is read, not switched; then the cluster may fence:")?;
    shell.show(&["fence", "test", victim.as_str()]).await?;
    shell.run(&["arm", "--reason", "the demo begins"]).await?;
    shell.show(&["status"]).await
}

/// Returns the time between two checks: a host that is only silent is lost after three of them.
pub(super) fn check_interval(profile: Profile) -> &'static str {
    match profile {
        Profile::Fast => "250ms",
        Profile::Default => "30s",
    }
}

/// Controllers accept simulated hosts only with `--laboratory`.
fn laboratory<S: ControllerLauncher>(launcher: &S) -> &'static [&'static str] {
    if launcher.is_laboratory() { &["--laboratory"] } else { &[] }
}

fn profile_name(profile: Profile) -> &'static str {
    match profile {
        Profile::Fast => "fast",
        Profile::Default => "default",
    }
}

async fn init_cluster<S: ControllerLauncher>(launcher: &mut S, shell: &Shell, profile: Profile) -> Result<(), Failure> {
    let first = ControllerId(1);
    let address = launcher.controller_address(first);
    let directory = controller_directory(shell, first);
    let data_dir = directory.to_string_lossy();
    let profile = profile_name(profile);
    let arguments = ["cluster", "init", "--name", "demo", "--data-dir", &data_dir, "--listen", &address];
    let arguments = [&arguments[..], &["--advertise", &address, "--profile", profile]].concat();
    shell.run(&[&arguments[..], laboratory(launcher)].concat()).await?;
    super::pdu::allow(shell, &directory)?;
    launcher.start_controller(shell, first, &directory.join("controller.toml")).await?;
    let mut remote = Remote::open(&shell.context())?;
    until("the founding of the cluster", STEP_TIMEOUT, async || Ok(remote.status().await?.cluster.is_some())).await
}

async fn join<S: ControllerLauncher>(
    launcher: &mut S,
    shell: &Shell,
    id: ControllerId,
    profile: Profile,
) -> Result<(), Failure> {
    let token = shell.run(&["token", "create", "--role", "controller"]).await?;
    let first = launcher.controller_address(ControllerId(1));
    let address = launcher.controller_address(id);
    let directory = controller_directory(shell, id);
    let data_dir = directory.to_string_lossy();
    let profile = profile_name(profile);
    let arguments = ["controller", "join", "--token", token.trim(), "--controller", &first, "--data-dir", &data_dir];
    let arguments = [&arguments[..], &["--listen", &address, "--advertise", &address, "--profile", profile]].concat();
    shell.run(&[&arguments[..], laboratory(launcher)].concat()).await?;
    super::pdu::allow(shell, &directory)?;
    launcher.start_controller(shell, id, &directory.join("controller.toml")).await?;
    let number = id.0.to_string();
    shell.run(&["member", "add", &number, "--promote", "--wait"]).await.map(drop)
}

async fn join_hosts<S: Testbed>(testbed: &S, shell: &Shell, console: Console) -> Result<(), Failure> {
    let hosts = testbed.hosts();
    let uses = hosts.len().to_string();
    let token = shell.run(&["token", "create", "--role", "agent", "--uses", &uses]).await?;
    let first = testbed.controller_address(ControllerId(1));
    for (number, host) in hosts.iter().enumerate() {
        let directory = testbed.agent_directory(host);
        let data_dir = directory.to_string_lossy();
        let arguments = ["agent", "join", "--host", host.as_str(), "--token", token.trim()];
        let arguments = [&arguments[..], &["--controller", &first, "--data-dir", &data_dir]].concat();
        for_each_host(shell, number, &arguments).await?;
    }
    same_for_the_others(console, &hosts)
}

async fn enrol_hosts<S: Testbed>(
    testbed: &S,
    shell: &Shell,
    console: Console,
    remote: &mut Remote,
) -> Result<(), Failure> {
    let hosts = testbed.hosts();
    wait_for_agents(remote, hosts.len()).await?;
    for (number, host) in hosts.iter().enumerate() {
        let Some(bmc) = testbed.bmc(host) else {
            testbed.enrol_directly(host, &SEGMENT.parse().expect("it is a name")).await?;
            continue;
        };
        let file = shell.context().with_file_name(format!("{host}.password"));
        write_private(&file, &bmc.password)?;
        let (address, file) = (bmc.address.to_string(), file.to_string_lossy());
        let mut arguments = vec!["host", "enrol", host.as_str(), "--segment", SEGMENT];
        let ping = testbed.ping(host);
        if let Some(ping) = &ping {
            arguments.extend(["--ping", ping]);
        }
        arguments.extend(["--bmc", &address, "--user", &bmc.user, "--password-file", &file]);
        for_each_host(shell, number, &arguments).await?;
    }
    match testbed.bmc(&hosts[0]) {
        Some(_) => same_for_the_others(console, &hosts)?,
        None => console.print("  (in the laboratory) every host is enrolled with a simulated BMC")?,
    }
    until("the admission of every host", STEP_TIMEOUT, async || {
        let counts = remote.status().await?.hosts.unwrap_or_default();
        Ok(usize::try_from(counts.up) == Ok(hosts.len()))
    })
    .await
}

async fn wait_for_agents(remote: &mut Remote, hosts: usize) -> Result<(), Failure> {
    until("the first report of every agent", STEP_TIMEOUT, async || {
        let reports = remote.hosts().await?;
        let reported =
            |report: &&quorumfence_proto::pb::HostReport| report.host.as_ref().is_some_and(|host| host.agent.is_some());
        Ok(reports.iter().filter(reported).count() == hosts)
    })
    .await
}

/// Shows a command for the first host only: the others' differ by a name.
async fn for_each_host(shell: &Shell, number: usize, arguments: &[&str]) -> Result<(), Failure> {
    match number {
        0 => shell.run(arguments).await.map(drop),
        _ => shell.run_quietly(arguments).await.map(drop),
    }
}

fn same_for_the_others(console: Console, hosts: &[HostId]) -> Result<(), Failure> {
    let names: Vec<&str> = hosts.iter().skip(1).map(HostId::as_str).collect();
    console.print(&format!("    and the same for {}", names.join(", ")))
}

fn controller_directory(shell: &Shell, id: ControllerId) -> PathBuf {
    shell.context().with_file_name(id.to_string())
}

fn write_private(path: &Path, text: &str) -> Result<(), Failure> {
    let written = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| Failure::of(Exit::Failed, &error))
}
