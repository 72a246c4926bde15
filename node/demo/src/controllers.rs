//! Three controllers without hosts, for benchmarks.
//!
//! They are processes on loopback with a directory of their own, and live no longer than the thread that started them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorumfence_machine::{ControllerId, SystemUuid};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::Profile;

use super::bootstrap;
use super::console::Console;
use super::daemon::Daemon;
use super::embedded::bmc;
pub(crate) use super::embedded::bmc::Bmc;
use super::processes::{Processes, free_addresses};
use super::shell::Shell;
use super::testbed::ControllerLauncher;
use crate::run_directory::{Leftovers, RunDirectory, remove_leftovers};

/// Three controllers that vote. Dropping it ends them and removes their files.
#[derive(Debug)]
pub struct Controllers {
    // Fields are in drop order.
    launcher: Loopback,
    shell: Shell,
    run_directory: RunDirectory,
}

/// How they are set up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Site {
    /// As an operator's are.
    Production,
    /// They accept simulated hosts, and check for a file at every failpoint.
    Laboratory,
}

#[derive(Debug)]
struct Loopback {
    site: Site,
    processes: Processes,
    addresses: BTreeMap<ControllerId, String>,
}

impl Controllers {
    /// Founds a cluster of three processes of this `quorumfence` program. Its files are kept when that fails.
    pub async fn open(program: &Path, profile: Profile, site: Site) -> Result<Self, Failure> {
        remove_leftovers(Leftovers::WithoutRig);
        let mut run_directory = RunDirectory::make()?;
        let shell = Shell::of(program, run_directory.path(), Console::Silent);
        let mut launcher =
            Loopback { site, processes: Processes::of(run_directory.path()), addresses: free_addresses()? };
        let started = async {
            bootstrap::start_controllers(&mut launcher, &shell, profile).await?;
            // It also writes the controllers' addresses into the operator's context.
            shell.run_quietly(&["status"]).await
        };
        if let Err(mut failure) = started.await {
            run_directory.keep();
            failure.causes.push(format!("the files of the controllers are kept in {}", run_directory.path().display()));
            return Err(failure);
        }
        Ok(Self { launcher, shell, run_directory })
    }

    /// Returns the operator's context.
    pub fn context(&self) -> PathBuf {
        self.shell.context()
    }

    /// Returns the process of a controller; `None` while it has none.
    pub fn process(&self, id: ControllerId) -> Option<u32> {
        self.launcher.processes.get(id).map(Daemon::id)
    }

    /// Returns all controllers.
    pub fn ids(&self) -> Vec<ControllerId> {
        self.launcher.addresses.keys().copied().collect()
    }

    /// Kills a controller with SIGKILL, if it runs.
    pub fn kill(&mut self, id: ControllerId) {
        self.launcher.processes.kill(id);
    }

    /// Suspends all controllers.
    pub fn freeze(&self) -> Result<(), Failure> {
        self.daemons().try_for_each(Daemon::freeze)
    }

    /// Resumes them.
    pub fn thaw(&self) -> Result<(), Failure> {
        self.daemons().try_for_each(Daemon::thaw)
    }

    fn daemons(&self) -> impl Iterator<Item = &Daemon> {
        self.launcher.addresses.keys().filter_map(|id| self.launcher.processes.get(*id))
    }

    /// Starts a controller from its disk, and waits until it listens.
    pub async fn start(&mut self, id: ControllerId) -> Result<(), Failure> {
        let config = self.run_directory.path().join(id.to_string()).join("controller.toml");
        self.launcher.start_controller(&self.shell, id, &config).await
    }

    /// Runs the command line as an operator does, and returns what it printed.
    pub async fn operate(&self, arguments: &[&str]) -> Result<String, Failure> {
        self.shell.run_quietly(arguments).await
    }

    /// Starts a BMC that switches nothing, with its files among theirs.
    pub(crate) fn start_bmc(&self) -> Result<Bmc, Failure> {
        if !bmc::is_installed() {
            let message =
                "no BMC can be simulated without ipmi_sim and setpriv; install the packages openipmi and util-linux";
            return Err(Failure::new(Exit::Failed, message));
        }
        Bmc::start(&self.run_directory.path().join("bmc"), SystemUuid(rand::random()))
    }
}

impl ControllerLauncher for Loopback {
    fn controller_address(&self, id: ControllerId) -> String {
        self.addresses[&id].clone()
    }

    async fn start_controller(&mut self, shell: &Shell, id: ControllerId, config: &Path) -> Result<(), Failure> {
        self.processes.start(shell, id, &self.addresses[&id], config).await
    }

    fn is_laboratory(&self) -> bool {
        self.site == Site::Laboratory
    }
}
