//! The demo's PDUs: a fence agent whose outlets are files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use quorumfence_machine::HostId;
use quorumfence_node_client::{Exit, Failure};

use super::shell::Shell;

const AGENT: &str = "fence_demo_pdu";

fn program(shell: &Shell) -> PathBuf {
    shell.directory().join("pdus").join(AGENT)
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, text));
    let written = written.and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(mode)));
    written
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot write {}", path.display())).because(Some(&error)))
}

/// Puts the agent on the allow-list of the controller in `directory`.
pub(super) fn allow(shell: &Shell, directory: &Path) -> Result<(), Failure> {
    let program = toml::Value::from(program(shell).to_string_lossy().as_ref());
    write(&directory.join("controller.d/pdus.toml"), &format!("fence_agents = [{program}]\n"), 0o644)
}

/// Gives a host a second fencing level: one outlet on each of two PDUs.
pub(super) async fn add_outlets(shell: &Shell, host: &HostId) -> Result<(), Failure> {
    write(&program(shell), include_str!("pdu/agent.sh"), 0o755)?;
    for pdu in ["127.0.0.2", "127.0.0.3"] {
        let device = ["--level", "2", "--agent", AGENT, "--address", pdu, "--option", "plug=2"];
        shell.run(&[&["host", "device", "add", host.as_str()][..], &device].concat()).await?;
    }
    shell.show(&["fence", "vouch", host.as_str(), "--level", "2", "--reason", "both cables traced", "--yes"]).await?;
    shell.show(&["fence", "test", host.as_str()]).await
}
