//! Fleet benchmark: the cost of simulated hosts to real controllers, and the delay of failure detection.
//!
//! ```text
//! Fleet ──▶ admission: each host joins and is enrolled      history: follows the cluster's events
//!   └─────▶ worker: a process of agents ──▶ connection: one per controller, heartbeats out and acks in
//! ```
//!
//! Each agent has its own certificate and connections, and sends what a real one does: heartbeats, its guests, its
//! storage and its answers as a target. Its host has a health endpoint, and a BMC if the cluster is armed. It has no
//! hypervisor, reads no guest's record and executes no orders, so that one machine can run ten thousand.

mod admission;
mod bmcs;
mod connection;
mod endpoint;
mod history;
mod host;
pub mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;
use indicatif::ProgressBar;
use quorumfence_machine::{ControllerId, HostId, Millis};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::operator::Context;
use quorumfence_node_server::config::Profile;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::time::{Instant, sleep};

use self::admission::Devices;
use self::bmcs::Bmcs;
use self::endpoint::Endpoints;
use self::history::History;
use self::worker::{LatenciesByController, Worker};
use super::load::percentile;
use super::process::{Usage, usage};
use crate::controllers::{Controllers, Site};

/// Settings and timing of these controllers: those of a new cluster.
const PROFILE: Profile = Profile::Default;

/// How long a host of the segment may be silent, with the settings of the profile.
const SILENCE_MAX: Millis = Millis(3000);

/// Files that a process has open besides its connections to agents.
const OTHER_FILES: usize = 500;

/// A wait fails after this long without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Poll interval of waits.
const POLL: Duration = Duration::from_millis(50);

/// How many hosts and instances there are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// Hosts.
    pub hosts: u32,
    /// Instances on all of them together.
    pub instances: u32,
}

/// Whether the controllers may fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fencing {
    /// No, and no host has a BMC.
    Disarmed,
    /// Yes. Each host has a BMC, which falls silent together with it.
    Armed,
}

/// What an armed cluster did about the hosts that it lost.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Fences {
    /// How many fences it decided.
    pub decided: u64,
    /// Whether the storm limit has tripped, which blocks further fences.
    pub storm_limit_tripped: bool,
}

/// Simulated hosts connected to three controllers of their own. Dropping it stops them all.
#[derive(Debug)]
pub struct Fleet {
    // Fields are in drop order.
    workers: Vec<Worker>,
    history: History,
    bmcs: Option<Bmcs>,
    _endpoints: Endpoints,
    controllers: Controllers,
    context: Context,
    active: Vec<HostId>,
    /// Those that were lost only when they had been silenced for long enough.
    rightly_lost: BTreeSet<HostId>,
    agent_cores: f64,
}

/// The load on one controller.
#[derive(Debug, Clone)]
pub struct ControllerLoad {
    /// The controller.
    pub controller: ControllerId,
    /// Cores that it kept busy.
    pub cores: f64,
    /// Memory that it holds.
    pub memory_mib: u64,
    /// The most that it has held since its start.
    pub peak_mib: u64,
    /// Heartbeats that it answered in a second.
    pub per_second: u64,
    /// Median latency of acknowledgements.
    pub p50: Duration,
    /// 99th percentile of that latency.
    pub p99: Duration,
}

/// Detection delay: from the end of a host's failure timeout at a majority until it was declared lost.
///
/// There are no times when all of them were lost too soon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DetectionDelay {
    /// How many fell silent at once.
    pub hosts: usize,
    /// Median.
    pub p50: Option<Duration>,
    /// 99th percentile.
    pub p99: Option<Duration>,
    /// Maximum.
    pub max: Option<Duration>,
}

/// Hosts that were declared lost before they had been silenced for long enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WronglyLost {
    /// How many.
    pub hosts: usize,
    /// How many of those had an agent that this machine starved for that long, which is no fault of the controllers.
    pub held_up: usize,
}

impl Fleet {
    /// Returns the controllers.
    pub fn controllers(&self) -> &Controllers {
        &self.controllers
    }

    /// Starts three controllers of `program`, joins and connects all hosts, and waits until they are admitted. `bar`
    /// creates a progress bar for each step.
    pub async fn start(
        program: &Path,
        size: Size,
        fencing: Fencing,
        bar: impl Fn(&'static str) -> ProgressBar,
    ) -> Result<Self, Failure> {
        let count = size.hosts as usize;
        allow_open_files((count.max(worker::SOCKETS_PER_HOST * count.min(worker::HOSTS_MAX)) + OTHER_FILES) as u64)?;
        let controllers = Controllers::open(program, PROFILE, Site::Laboratory).await?;
        let context = Context::load(&controllers.context()).map_err(|error| Failure::of(Exit::Failed, &error))?;
        let (address, channel) = admission::connect_as_operator(&context).await?;
        let mut history = History::follow(channel.clone()).await?;
        let bmcs = (fencing == Fencing::Armed).then(|| Bmcs::start(&controllers)).transpose()?;
        let endpoints = Endpoints::reserve().map_err(|error| Failure::of(Exit::Failed, &error))?;
        let devices = Devices { endpoints: &endpoints, bmcs: bmcs.as_ref() };
        let mut hosts =
            admission::join_all(&controllers, size, devices, &address, channel.clone(), &bar("hosts join")).await?;
        let active = hosts.iter().map(|host| host.id.clone()).collect();
        let mut workers = Vec::new();
        while !hosts.is_empty() {
            let some = hosts.split_off(hosts.len().saturating_sub(worker::HOSTS_MAX));
            workers.push(Worker::start(program, context.controllers.clone(), some).await?);
        }
        history.all_are_admitted(size.hosts.into(), &bar("hosts are admitted")).await?;
        if fencing == Fencing::Armed {
            admission::arm(channel).await?;
        }
        Ok(Self {
            workers,
            history,
            bmcs,
            _endpoints: endpoints,
            controllers,
            context,
            active,
            rightly_lost: BTreeSet::new(),
            agent_cores: 0.0,
        })
    }

    /// Measures each controller's load for about this long.
    pub async fn measure_load(&mut self, lasts: Duration) -> Result<Vec<ControllerLoad>, Failure> {
        let (began, before) = (Instant::now(), self.usages()?);
        try_join_all(self.workers.iter_mut().map(Worker::forget_answers)).await?;
        let agents_before = self.agents_cpu();
        sleep(lasts).await;
        let (lasts, after) = (began.elapsed(), self.usages()?);
        self.agent_cores = self.agents_cpu().saturating_sub(agents_before).as_secs_f64() / lasts.as_secs_f64();
        let load = |(controller, mut took): (ControllerId, Vec<Duration>)| {
            took.sort_unstable();
            let no_reply =
                || Failure::new(Exit::Failed, format!("{controller} answered no heartbeat; the machine is too busy"));
            let (Some(p50), Some(p99)) = (percentile(&took, 50), percentile(&took, 99)) else { return Err(no_reply()) };
            let (before, after) = (before[&controller], after[&controller]);
            let answered = u32::try_from(took.len()).unwrap_or(u32::MAX);
            Ok(ControllerLoad {
                controller,
                cores: (after.cpu - before.cpu).as_secs_f64() / lasts.as_secs_f64(),
                memory_mib: after.memory_mib,
                peak_mib: after.peak_mib,
                per_second: u64::from(answered) * 1000 / u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX).max(1),
                p50,
                p99,
            })
        };
        self.take_answers().await?.into_iter().map(load).collect()
    }

    /// Returns the cores that the simulated agents kept busy during the last [`Self::measure_load`].
    pub fn agent_cores(&self) -> f64 {
        self.agent_cores
    }

    /// Returns the Raft term, which grows with each election.
    pub async fn term(&self) -> Result<u64, Failure> {
        admission::term(admission::connect_as_operator(&self.context).await?.1).await
    }

    /// Kills all controllers and starts them again. Returns how long it takes until every agent has an answer from each.
    pub async fn restart(&mut self, bar: &ProgressBar) -> Result<Duration, Failure> {
        for id in self.controllers.ids() {
            self.controllers.kill(id);
        }
        let killed = Instant::now();
        try_join_all(self.workers.iter_mut().map(Worker::forget_answers)).await?;
        for id in self.controllers.ids() {
            self.controllers.start(id).await?;
        }
        self.wait_until_answered(bar).await?;
        self.history.resume(admission::connect_as_operator(&self.context).await?.1).await?;
        Ok(killed.elapsed())
    }

    /// Stops all controllers for this time, and returns how long after it every agent has an answer from each.
    pub async fn pause(&mut self, lasts: Duration, bar: &ProgressBar) -> Result<Duration, Failure> {
        self.controllers.freeze()?;
        sleep(lasts).await;
        let went_on = Instant::now();
        try_join_all(self.workers.iter_mut().map(Worker::forget_answers)).await?;
        self.controllers.thaw()?;
        self.history.resume(admission::connect_as_operator(&self.context).await?.1).await?;
        self.wait_until_answered(bar).await?;
        Ok(went_on.elapsed())
    }

    async fn wait_until_answered(&mut self, bar: &ProgressBar) -> Result<(), Failure> {
        let answered =
            async || Ok(try_join_all(self.workers.iter_mut().map(Worker::answered)).await?.into_iter().sum());
        wait_for_count("answered", self.active.len() as u64, bar, answered).await
    }

    fn agents_cpu(&self) -> Duration {
        self.workers.iter().map(Worker::cpu).sum()
    }

    /// Silences this many hosts at once, and measures the detection delay.
    pub async fn lose(&mut self, hosts: usize, bar: &ProgressBar) -> Result<DetectionDelay, Failure> {
        let group = self.active.split_off(self.active.len().saturating_sub(hosts));
        let lost_before = self.history.ever_lost();
        try_join_all(self.workers.iter_mut().map(|worker| worker.silence(&group))).await?;
        if let Some(bmcs) = &self.bmcs {
            bmcs.silence(&group).await;
        }
        let lost = self.history.all_are_lost(group.iter(), bar).await?;
        let silenced = try_join_all(self.workers.iter_mut().map(|worker| worker.last_heartbeats(&group))).await?;
        let majority = self.controllers.ids().len() / 2 + 1;
        let mut late = Vec::new();
        for (host, mut heartbeat_at) in silenced.into_iter().flatten() {
            heartbeat_at.sort_unstable();
            // A majority has had no heartbeat since then.
            let Some(last) = heartbeat_at.get(majority - 1) else {
                return Err(Failure::new(
                    Exit::Failed,
                    format!("{host} never reached a majority; the machine is too busy"),
                ));
            };
            // A host lost earlier was voted dead while its last heartbeat was unread, and counts as wrongly lost.
            let Some(after) = lost[&host].checked_duration_since(*last + SILENCE_MAX.into()) else { continue };
            late.push(after);
            if !lost_before.contains(&host) {
                self.rightly_lost.insert(host);
            }
        }
        late.sort_unstable();
        let rank = |percent| percentile(&late, percent);
        Ok(DetectionDelay { hosts: group.len(), p50: rank(50), p99: rank(99), max: rank(100) })
    }

    /// Waits until this many fences are decided or the storm limit trips, and returns what was decided.
    pub async fn fences(&mut self, hosts: u32, bar: &ProgressBar) -> Result<Fences, Failure> {
        self.history.all_are_decided(hosts.into(), bar).await?;
        Ok(self.history.fences())
    }

    /// Returns how many hosts were ever declared lost while they sent heartbeats.
    pub async fn wrongly_lost(&mut self) -> Result<WronglyLost, Failure> {
        let wrong = &self.history.ever_lost() - &self.rightly_lost;
        let held_up = try_join_all(self.workers.iter_mut().map(Worker::held_up)).await?;
        let held_up = held_up.iter().flatten().filter(|host| wrong.contains(host)).count();
        Ok(WronglyLost { hosts: wrong.len(), held_up })
    }

    async fn take_answers(&mut self) -> Result<LatenciesByController, Failure> {
        let mut all = LatenciesByController::new();
        for (controller, took) in
            try_join_all(self.workers.iter_mut().map(Worker::take_answers)).await?.into_iter().flatten()
        {
            all.entry(controller).or_default().extend(took);
        }
        Ok(all)
    }

    fn usages(&self) -> Result<BTreeMap<ControllerId, Usage>, Failure> {
        let of = |id: ControllerId| {
            let usage = self.controllers.process(id).and_then(usage);
            usage.map(|usage| (id, usage)).ok_or_else(|| Failure::new(Exit::Failed, format!("{id} has ended")))
        };
        self.controllers.ids().into_iter().map(of).collect()
    }
}

/// Waits until `count` reaches `wanted`, for as long as it makes progress.
async fn wait_for_count(
    what: &str,
    wanted: u64,
    bar: &ProgressBar,
    mut count: impl AsyncFnMut() -> Result<u64, Failure>,
) -> Result<(), Failure> {
    let (mut reached, mut since) = (0, Instant::now());
    loop {
        let now = count().await?;
        if now > reached {
            (reached, since) = (now, Instant::now());
        }
        bar.set_position(reached);
        if now >= wanted {
            return Ok(());
        }
        if since.elapsed() > PROGRESS_TIMEOUT {
            let message =
                format!("{now} of {wanted} hosts are {what}, and no more were for {} s", PROGRESS_TIMEOUT.as_secs());
            return Err(Failure::new(Exit::TimedOut, message));
        }
        sleep(POLL).await;
    }
}

/// Raises the limit of open files for this process and its children.
fn allow_open_files(wanted: u64) -> Result<(), Failure> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= wanted) {
        return Ok(());
    }
    let maximum = limit.maximum.map(|maximum| maximum.max(wanted));
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).map_err(|error| {
        let message = format!(
            "{wanted} connections and files must be open at once, and this process may not have so many; raise the limit \
             as root with 'ulimit -n {wanted}', or simulate fewer hosts"
        );
        Failure::new(Exit::Failed, message).because(Some(&error))
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_host_may_be_silent_for_as_long_as_the_settings_say() {
        let (settings, segment) = (PROFILE.settings(), admission::segment());
        let checks = segment.check_interval.times(u64::from(segment.failure_threshold));
        assert_eq!(SILENCE_MAX, checks.max(settings.suspect_after).max(settings.heartbeat_interval.times(3)));
    }
}
