//! The real-mode cluster without the lessons, for test harnesses that inject their own faults.
//!
//! Controllers are processes, hosts are namespaces with libvirtd and QEMU, and every guest writes to a log on the
//! storage that all hosts share. Like the rig it is for a plain thread: the calls block. The processes live no longer
//! than the thread that started them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_machine::{ControllerId, EventRecord, InstanceId};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::Profile;
use quorumfence_proto::pb;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use super::bootstrap;
use super::console::Console;
use super::daemon::Daemon;
use super::hosts::Rig;
use super::real::{self, Real};
use super::remote::Remote;
use super::shell::Shell;
use super::testbed::{ControllerLauncher, Guest, Testbed};
use crate::run_directory::RunDirectory;

/// What to build.
#[derive(Debug, Clone)]
pub struct ClusterSpec<'a> {
    /// The `quorumfence` program.
    pub program: &'a Path,
    /// Timing of consensus, heartbeats and checks.
    pub profile: Profile,
    /// Guests, the number of the host that runs each at first (1 to 3), and their priorities.
    pub guests: &'a [(&'a str, u8, u16)],
    /// Room for so many records in the log of each guest, which writes five a second.
    pub records: u32,
    /// The socket to which the controllers' apply observers report.
    pub observer_socket: &'a Path,
}

/// Three controllers, three hosts and their guests. Dropping it ends everything; its files go too unless they are kept.
#[derive(Debug)]
pub struct Cluster {
    // Fields are in drop order.
    testbed: Real,
    remote: Remote,
    shell: Shell,
    run_directory: RunDirectory,
    runtime: Runtime,
}

/// Returns what this machine lacks for a cluster of real hosts, one sentence each.
pub fn missing() -> Vec<String> {
    let mut missing = real::missing();
    if !rustix::process::geteuid().is_root() {
        missing.insert(0, "namespaces need root".into());
    }
    missing.dedup();
    missing
}

impl Cluster {
    /// Builds it until every host is admitted, every guest writes and the cluster may fence.
    pub fn open(wanted: &ClusterSpec<'_>) -> Result<Self, Failure> {
        Self::build(wanted, true)
    }

    /// Like [`Self::open`], but disarmed, without laboratory mode and without an apply observer.
    pub fn open_unarmed(program: &Path, profile: Profile) -> Result<Self, Failure> {
        Self::build(&ClusterSpec { program, profile, guests: &[], records: 0, observer_socket: Path::new("") }, false)
    }

    fn build(wanted: &ClusterSpec<'_>, is_for_chaos: bool) -> Result<Self, Failure> {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
        let runtime = runtime.map_err(|error| Failure::of(Exit::Failed, &error))?;
        let mut run_directory = RunDirectory::make()?;
        let directory = run_directory.path().to_path_buf();
        let shell = Shell::of(wanted.program, &directory, Console::Silent);
        let opened: Result<_, Failure> = runtime.block_on(async {
            let mut testbed = Real::build(&directory, Console::Silent, wanted.guests, wanted.records)?;
            testbed.observer_socket = is_for_chaos.then(|| wanted.observer_socket.into());
            let remote = bootstrap::bootstrap(&mut testbed, &shell, Console::Silent, wanted.profile).await?;
            if is_for_chaos {
                shell.run_quietly(&["arm", "--reason", "the run begins"]).await?;
            }
            Ok((testbed, remote))
        });
        match opened {
            Ok((testbed, remote)) => Ok(Self { testbed, remote, shell, run_directory, runtime }),
            Err(failure) => {
                run_directory.keep();
                let kept = format!("the files of the run are kept in {}", directory.display());
                Err(Failure { causes: failure.causes.into_iter().chain([kept]).collect(), ..failure })
            }
        }
    }

    /// Returns the hosts, their BMCs and what the guests write to their consoles.
    pub fn rig(&self) -> &Rig {
        self.testbed.rig()
    }

    /// Returns the guests.
    pub fn guests(&self) -> &[Guest] {
        self.testbed.guests()
    }

    /// Returns the file of a guest's log.
    pub fn log(&self, instance: InstanceId) -> Option<PathBuf> {
        self.testbed.log(instance)
    }

    /// Returns the path of the operator's context.
    pub fn context(&self) -> PathBuf {
        self.shell.context()
    }

    /// Returns the file with what a controller's processes wrote.
    pub fn controller_log(&self, id: ControllerId) -> PathBuf {
        self.testbed.controllers().log(id)
    }

    /// Returns the process id of a controller that runs.
    pub fn process(&self, id: ControllerId) -> Option<u32> {
        self.testbed.controllers().get(id).map(Daemon::id)
    }

    /// Returns all controllers.
    pub fn controllers(&self) -> Vec<ControllerId> {
        (1..=bootstrap::CONTROLLERS).map(ControllerId).collect()
    }

    /// Returns those that have a process.
    pub fn running(&self) -> Vec<ControllerId> {
        self.controllers().into_iter().filter(|id| self.testbed.controllers().get(*id).is_some()).collect()
    }

    /// Forgets the controllers that ended by themselves, and returns them.
    pub fn reap(&mut self) -> Vec<ControllerId> {
        self.testbed.controllers_mut().reap()
    }

    /// Kills a controller, if it runs.
    pub fn kill(&mut self, id: ControllerId) -> Result<(), Failure> {
        match self.testbed.controllers().get(id) {
            Some(_) => self.runtime.block_on(self.testbed.kill_controller(id)),
            None => Ok(()),
        }
    }

    /// Starts a controller from its disk, unless it runs, and waits until it listens.
    pub fn start(&mut self, id: ControllerId) -> Result<(), Failure> {
        if self.testbed.controllers().get(id).is_some() {
            return Ok(());
        }
        let config = self.run_directory.path().join(id.to_string()).join("controller.toml");
        self.runtime.block_on(self.testbed.start_controller(&self.shell, id, &config))
    }

    /// Suspends a controller, if it runs.
    pub fn freeze(&self, id: ControllerId) -> Result<(), Failure> {
        self.testbed.controllers().get(id).map_or(Ok(()), Daemon::freeze)
    }

    /// Resumes a controller, if it runs.
    pub fn thaw(&self, id: ControllerId) -> Result<(), Failure> {
        self.testbed.controllers().get(id).map_or(Ok(()), Daemon::thaw)
    }

    /// Returns the controller that leads, as those see it that answer within a second.
    pub fn leader(&mut self) -> Option<ControllerId> {
        let states = self.runtime.block_on(self.remote.own_states());
        let newest = states.iter().filter(|state| state.leader.is_some()).max_by_key(|state| state.term)?;
        newest.leader.as_ref().map(|leader| ControllerId(leader.id))
    }

    /// Returns the events from number `first` on that one controller has applied.
    pub fn events(&mut self, id: ControllerId, first: u64) -> Result<Vec<EventRecord>, Failure> {
        self.runtime.block_on(self.remote.events(id, first))
    }

    /// Returns the hosts with what the leader knows of them.
    pub fn reports(&mut self) -> Result<Vec<pb::HostReport>, Failure> {
        self.runtime.block_on(self.remote.hosts())
    }

    /// Runs the command line as an operator does and returns what it printed. What takes longer than `limit` may still
    /// have happened.
    pub fn operate(&self, arguments: &[&str], limit: Duration) -> Result<String, Failure> {
        let done = self.runtime.block_on(async { timeout(limit, self.shell.run_quietly(arguments)).await });
        let late = format!("'{}' did not end within {} s", arguments.join(" "), limit.as_secs());
        done.unwrap_or_else(|_| Err(Failure::new(Exit::TimedOut, late)))
    }

    /// Keeps the files of the run for inspection, and returns where they are.
    pub fn keep(&mut self) -> &Path {
        self.run_directory.keep();
        self.run_directory.path()
    }
}
