//! Tests the connections that migrations before a reboot need.
//!
//! libvirt makes them as root, with root's keys. So the test runs only as root on a host, and only from that host.

use std::os::unix::fs::MetadataExt;
use std::process::Stdio;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorumfence_machine::protection::Code;
use quorumfence_machine::text::one_line;
use quorumfence_machine::{BootId, Host, HostId, Millis, State};
use tokio::process::Command;
use tokio::time::timeout;

use super::{Examined, Finding};

const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";
const TIMEOUT: Duration = Duration::from_secs(10);
const AT_ONCE: usize = 16;
/// Each test logs in to a host.
const TARGETS_MAX: usize = 64;

/// Returns nothing for a site that migrates no guests before a reboot.
pub(super) async fn examine(state: &State) -> Examined {
    let opts_in =
        |host: &&Host| host.segment().is_some_and(|id| *state.all_switches_of(id).migrate_at_reboot > Millis::ZERO);
    let hosts = Vec::from_iter(state.hosts().filter(opts_in));
    if hosts.is_empty() {
        return Examined::default();
    }
    let boot = boot_if_root().await;
    let source = hosts.iter().find(|host| boot.is_some() && host.up_boot() == boot);
    let Some((source, segment)) = source.and_then(|host| Some((host, state.segment_of(&host.id)?))) else {
        let seen = "not tested; run 'quorumfence doctor' as root on each host";
        return Examined { seen: Some(seen.into()), findings: Vec::new() };
    };
    let options = segment.policy.planning.restore_options();
    let is_target =
        |host: &&&Host| host.id != source.id && host.segment() == source.segment() && host.up_boot().is_some();
    let targets = Vec::from_iter(hosts.iter().filter(is_target));
    let tests = targets
        .iter()
        .take(TARGETS_MAX)
        .map(|to| test(source.id.clone(), to.id.clone(), options.migration(&to.id, &[]).uri));
    let results: Vec<Option<Finding>> = stream::iter(Vec::from_iter(tests)).buffered(AT_ONCE).collect().await;
    let reached = results.iter().filter(|finding| finding.is_none()).count();
    let untested = if targets.len() > results.len() {
        format!("; {} more were not tested", targets.len() - results.len())
    } else {
        String::new()
    };
    Examined {
        seen: Some(format!("{} reaches libvirt on {reached} of {} other hosts{untested}", source.id, results.len())),
        findings: results.into_iter().flatten().collect(),
    }
}

async fn boot_if_root() -> Option<BootId> {
    let is_root = tokio::fs::metadata("/proc/self").await.ok()?.uid() == 0;
    tokio::fs::read_to_string(BOOT_ID_FILE).await.ok().filter(|_| is_root)?.trim().parse().ok()
}

async fn test(from: HostId, to: HostId, uri: String) -> Option<Finding> {
    let why = connect(&uri).await.err()?;
    let advice = format!("On {from}, 'virsh --connect {uri} hostname' must work as root without a prompt.");
    let finding = Finding::warning(Code::CannotMigrate, format!("host {from} cannot migrate to {to}: {why}"), advice);
    Some(Finding { subject: Some(from.to_string()), ..finding })
}

async fn connect(uri: &str) -> Result<(), String> {
    // libvirt's daemon has neither a terminal nor the operator's SSH agent.
    let uri = if uri.starts_with("qemu+ssh:") { format!("{uri}?no_tty=1") } else { uri.into() };
    let mut virsh = Command::new("virsh");
    virsh.args(["--quiet", "--connect", &uri, "hostname"]).env_remove("SSH_AUTH_SOCK");
    let ran = timeout(TIMEOUT, virsh.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let ran = ran.map_err(|_| format!("it does not answer within {} s", TIMEOUT.as_secs()))?;
    let ran = ran.map_err(|error| format!("virsh cannot be run: {error}"))?;
    if ran.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&ran.stderr);
    let last = said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("virsh fails");
    Err(one_line(last.trim_start_matches("error: ").trim()))
}
