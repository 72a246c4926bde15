//! Controllers: processes on machines of their own that die, stand still and start again.

use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context;
use quorumfence_machine::{ControllerId, Millis};
use quorumfence_raft::Failpoint;
use rustix::process::{Pid, Signal, kill_process};

use super::clock::Clock;
use super::disk::{Disk, Survives, Trouble};
use super::net::{Net, controller};
use super::{Processes, clock};
use crate::fault::{DiskTrouble, Place};
use crate::observation::{Seen, Stop};
use crate::rng::Rng;
use crate::world::crash;

/// A process that was told to stop and does not is killed.
const STOPS_WITHIN: Duration = Duration::from_secs(15);

/// Where one controller runs.
#[derive(Debug)]
pub(super) struct ControllerNode {
    address: Ipv4Addr,
    /// Everything of it.
    directory: PathBuf,
    /// What its processes say.
    log: PathBuf,
    /// The disk that everything of it is on.
    disk: Disk,
    /// A sync of the running process was told to fail.
    sync_fails: bool,
    process: Option<Child>,
    /// The clocks of its machine; none where they are the kernel's.
    pub(super) clock: Option<Clock>,
    /// Until when it stands still.
    still_until: Option<Instant>,
    /// It was told to stop, and starts again once it did; until when it has time to.
    stopping_until: Option<Instant>,
}

impl ControllerNode {
    /// Makes a machine with an empty disk for a controller, below a directory.
    fn new(place: &Path, id: ControllerId, address: Ipv4Addr) -> anyhow::Result<Self> {
        let mount = place.join(id.to_string());
        let disk = Disk::mount(&durable(place, id), &mount).context("a controller's disk")?;
        let (directory, log) = (mount.join("node"), mount.with_extension("log"));
        Ok(Self {
            address,
            directory,
            log,
            disk,
            sync_fails: false,
            process: None,
            clock: None,
            still_until: None,
            stopping_until: None,
        })
    }

    /// Takes the machine away with all that is on its disk, so that another one may have its name.
    pub(super) fn scrap(self, place: &Path, id: ControllerId) -> anyhow::Result<()> {
        drop(self);
        fs::remove_dir_all(durable(place, id)).context("the disk of a controller that did not join")
    }

    pub(super) fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Returns where the controller's files are.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn config(&self) -> PathBuf {
        self.directory.join("controller.toml")
    }

    pub(super) fn log(&self) -> &Path {
        &self.log
    }

    pub(super) fn runs(&self) -> bool {
        self.process.is_some()
    }

    /// Kills the process where it stands. Returns whether there was one.
    fn kill(&mut self) -> bool {
        self.still_until = None;
        self.stopping_until = None;
        self.process.take().is_some_and(end)
    }
}

impl Processes {
    /// Makes a machine for the next controller, and returns the id that it is expected to be given.
    pub(super) fn new_node(&mut self) -> anyhow::Result<(ControllerId, ControllerNode)> {
        let (id, machine) = self.members.clerk.next().context("the network has no address for another controller")?;
        Ok((id, ControllerNode::new(&self.place, id, controller(machine))?))
    }

    /// Starts a controller that does not run.
    pub(super) fn start(&mut self, id: ControllerId) -> anyhow::Result<()> {
        let Some(node) = self.nodes.get_mut(&id).filter(|node| !node.runs()) else { return Ok(()) };
        let place = Place::Controller(id);
        if !self.net.has(&place) {
            self.net.plug(place.clone(), node.address).context("a controller's network")?;
        }
        if std::mem::take(&mut node.sync_fails) {
            node.disk.evict().context("a controller's disk")?;
        }
        node.disk.set_trouble(Trouble::None);
        let config = node.config();
        let mut command = Command::new(&self.program);
        command.args(["controller", "run", "--config"]).arg(config);
        if let Some(clock) = &node.clock {
            clock.rule(&mut command);
        }
        node.process = Some(spawn(&self.net, &place, &mut command, node.log())?);
        Ok(())
    }

    /// Kills a controller's process; the kernel keeps what it wrote.
    pub(super) fn kill(&mut self, id: ControllerId) {
        if self.nodes.get_mut(&id).is_some_and(ControllerNode::kill) {
            self.record.see(Seen::Stopped { controller: id, why: Stop::Killed });
        }
    }

    /// Cuts a controller's power: nobody hears that its process ends, and of what it did not sync a part is lost.
    pub(super) fn cut_controller(&mut self, id: ControllerId) -> anyhow::Result<()> {
        self.net.unplug(&Place::Controller(id)).context("a controller's network")?;
        self.power_cuts += 1;
        let name = format!("power cut {} of {id}", self.power_cuts);
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        let ran = node.kill();
        node.disk.cut_power(Survives::Some(Rng::new(self.seed, &name))).context("a controller's disk")?;
        if ran {
            self.record.see(Seen::Stopped { controller: id, why: Stop::PowerCut });
        }
        Ok(())
    }

    /// Changes how a controller's disk behaves.
    pub(super) fn trouble_disk(&mut self, id: ControllerId, trouble: DiskTrouble) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        match trouble {
            DiskTrouble::Works => node.disk.set_trouble(Trouble::None),
            DiskTrouble::Slow(time) => node.disk.set_trouble(Trouble::Slow(time.into())),
            DiskTrouble::Full => node.disk.set_trouble(Trouble::Full),
            DiskTrouble::FailSync => {
                node.sync_fails = true;
                node.disk.fail_sync(1);
            }
            DiskTrouble::Flip(_) => {}
        }
    }

    /// Flips one bit of a controller's newest snapshot.
    pub(super) fn flip_snapshot(&self, id: ControllerId) -> anyhow::Result<()> {
        let (Some(node), Some(file)) = (self.nodes.get(&id), self.newest_snapshot(id)) else { return Ok(()) };
        let bit = Rng::new(self.seed, &file.display().to_string()).draw();
        node.disk.flip_bit(&file, bit).map(drop).context("a controller's snapshot")
    }

    /// Returns where on its disk a controller's newest snapshot is. One that has none may lack their folder too.
    pub(super) fn newest_snapshot(&self, id: ControllerId) -> Option<PathBuf> {
        let files = self.nodes.get(&id)?.disk.files(Path::new("node/store/snapshots")).ok()?;
        files.into_iter().filter(|file| file.extension().is_some_and(|kind| kind == "snapshot")).max()
    }

    /// Lets the next task of a controller that comes by a point stand there. The product's own laboratory switch: a file.
    ///
    /// A controller that has yet to join finds the file at its first start, so before its first snapshot arrives.
    pub(super) fn stall(&mut self, id: ControllerId, point: Failpoint, time: Millis) -> anyhow::Result<()> {
        if let Some(node) = self.nodes.get(&id) {
            return stall(node.directory(), point, time);
        }
        self.stalls_of_newcomers.entry(id).or_default().insert(point, time);
        Ok(())
    }

    /// Sets a controller's wall clock ahead, or back.
    pub(super) fn jump(&mut self, id: ControllerId, millis: i64) -> anyhow::Result<()> {
        let clock = self.nodes.get_mut(&id).and_then(|node| node.clock.as_mut());
        clock.map_or(Ok(()), |clock| clock.jump(millis))
    }

    /// Sets every wall clock right.
    pub(super) fn mend_clocks(&mut self) -> anyhow::Result<()> {
        self.nodes.values_mut().filter_map(|node| node.clock.as_mut()).try_for_each(Clock::mend)
    }

    /// Stops a controller's process for a while.
    pub(super) fn hold(&mut self, id: ControllerId, time: Duration) -> anyhow::Result<()> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if let Some(process) = &node.process {
            signal(process, Signal::STOP)?;
            node.still_until = node.still_until.max(Some(clock() + time));
        }
        Ok(())
    }

    /// Tells a controller to stop, which hands its leadership over, and starts it again afterwards.
    pub(super) fn restart_in_order(&mut self, id: ControllerId) -> anyhow::Result<()> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if let (Some(process), None) = (&node.process, node.stopping_until) {
            signal(process, Signal::TERM)?;
            node.stopping_until = Some(clock() + STOPS_WITHIN);
        }
        Ok(())
    }

    /// Lets every controller that stands still go on.
    pub(super) fn resume_controllers(&mut self) -> anyhow::Result<()> {
        let now = clock();
        self.nodes.values_mut().for_each(|node| node.still_until = node.still_until.map(|_| now));
        self.tend_controllers()
    }

    /// Lets controllers go on that stood still long enough, notes those that ended, starts those that were to stop only.
    pub(super) fn tend_controllers(&mut self) -> anyhow::Result<()> {
        let (now, mut again) = (clock(), Vec::new());
        for (id, node) in &mut self.nodes {
            let Some(process) = &mut node.process else { continue };
            if node.still_until.is_some_and(|until| until <= now) {
                signal(process, Signal::CONT)?;
                node.still_until = None;
            }
            if node.stopping_until.is_some_and(|until| until <= now) {
                process.kill().context("a controller that does not stop")?;
            }
            let Some(status) = process.try_wait().context("a controller's process")? else { continue };
            let why = match node.stopping_until.take() {
                Some(_) => {
                    again.push(*id);
                    "it was told to stop".into()
                }
                None => format!("{status}: {}", last_line(node.log())),
            };
            node.process = None;
            crash::note(node.log(), status)?;
            self.record.see(Seen::Stopped { controller: *id, why: Stop::Itself(why) });
        }
        again.into_iter().try_for_each(|id| self.start(id))
    }
}

/// Leaves word in a node's data directory that whoever comes by a point stands there. On a full disk nobody can.
pub(super) fn stall(directory: &Path, point: Failpoint, time: Millis) -> anyhow::Result<()> {
    let folder = directory.join("stalls");
    let told = fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join(point.name()), time.0.to_string()));
    match told {
        Err(error) if error.kind() == ErrorKind::StorageFull => {
            let half = fs::remove_file(folder.join(point.name()));
            half.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
                .context("a stall")
        }
        told => told.context("a stall"),
    }
}

fn durable(place: &Path, id: ControllerId) -> PathBuf {
    place.join(format!("disk-{}", id.0))
}

/// Starts a process at a place, whose words go behind those of earlier ones.
pub(super) fn spawn(net: &Net, place: &Place, command: &mut Command, log: &Path) -> anyhow::Result<Child> {
    let open = OpenOptions::new().create(true).append(true).open(log);
    let log = open.with_context(|| format!("the log {}", log.display()))?;
    command.stdin(Stdio::null()).stdout(log.try_clone().context("a log")?).stderr(log);
    net.adopt(place, command).spawn().with_context(|| format!("{place} cannot be started"))
}

/// Kills a process and waits for its end. Returns whether it had not ended before.
pub(super) fn end(mut process: Child) -> bool {
    let ran = matches!(process.try_wait(), Ok(None));
    // One that cannot be killed has ended.
    drop(process.kill());
    drop(process.wait());
    ran
}

/// Sends a signal to a process that may just have ended.
pub(super) fn signal(process: &Child, signal: Signal) -> anyhow::Result<()> {
    match kill_process(Pid::from_child(process), signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(error) => Err(error).context("a signal"),
    }
}

fn last_line(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    text.lines().next_back().unwrap_or("it said nothing").to_string()
}
