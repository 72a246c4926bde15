//! Controllers as processes.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_machine::ControllerId;
use quorumfence_node_client::{Exit, Failure};

use super::bootstrap::CONTROLLERS;
use super::daemon::Daemon;
use super::remote::until;
use super::shell::Shell;

/// Longest start of a controller: it may share a few cores with guests that QEMU emulates.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The controllers that have a process, and the directory with what they wrote.
#[derive(Debug)]
pub(super) struct Processes {
    running: BTreeMap<ControllerId, Daemon>,
    directory: PathBuf,
    environment: Vec<(&'static str, PathBuf)>,
}

impl Processes {
    /// Creates an empty set whose logs go to `directory`.
    pub(super) fn of(directory: &Path) -> Self {
        Self { running: BTreeMap::new(), directory: directory.into(), environment: Vec::new() }
    }

    /// Lets the controllers find a Ceph cluster by this file.
    pub(super) fn with_ceph_config(self, file: PathBuf) -> Self {
        Self { environment: vec![("CEPH_CONF", file)], ..self }
    }

    /// Returns the file with what a controller's processes wrote.
    pub(super) fn log(&self, id: ControllerId) -> PathBuf {
        self.directory.join(format!("{id}.log"))
    }

    /// Returns a controller's process; `None` while it has none.
    pub(super) fn get(&self, id: ControllerId) -> Option<&Daemon> {
        self.running.get(&id)
    }

    /// Starts a controller from its configuration, and waits until it listens.
    pub(super) async fn start(
        &mut self,
        shell: &Shell,
        id: ControllerId,
        address: &str,
        config: &Path,
    ) -> Result<(), Failure> {
        let (config, log) = (config.to_string_lossy(), self.log(id));
        let arguments = ["controller", "run", "--config", &config, "--log", "json"];
        let mut daemon = Daemon::start(shell.program(), &arguments, &self.environment, &log)?;
        until(&format!("the start of {id} (see {})", log.display()), START_TIMEOUT, async || {
            if daemon.has_ended() {
                let output = fs::read_to_string(&log).unwrap_or_default();
                return Err(Failure::new(Exit::Failed, format!("{id} ended at its start: {output}")));
            }
            Ok(tokio::net::TcpStream::connect(address).await.is_ok())
        })
        .await?;
        self.running.insert(id, daemon);
        Ok(())
    }

    /// Kills a controller. Returns whether it had a process.
    pub(super) fn kill(&mut self, id: ControllerId) -> bool {
        // Dropping the handle is SIGKILL.
        self.running.remove(&id).is_some()
    }

    /// Forgets the controllers that ended by themselves, and returns them.
    pub(super) fn reap(&mut self) -> Vec<ControllerId> {
        let mut ended = Vec::new();
        self.running.retain(|id, daemon| {
            let has_ended = daemon.has_ended();
            if has_ended {
                ended.push(*id);
            }
            !has_ended
        });
        ended
    }
}

/// Finds a free port of loopback for each controller. All are held until the last is found, so that they differ.
pub(super) fn free_addresses() -> Result<BTreeMap<ControllerId, String>, Failure> {
    let failed = |error: std::io::Error| Failure::of(Exit::Failed, &error);
    let mut held = Vec::new();
    let mut addresses = BTreeMap::new();
    for number in 1..=CONTROLLERS {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        addresses.insert(ControllerId(number), address.to_string());
        held.push(listener);
    }
    Ok(addresses)
}
