//! Scenario runner for real hosts: checks the promises, S1 by what the guests wrote, and the order of what is expected,
//! not the times.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use quorumfence_machine::{HostId, WallMillis};
use quorumfence_proto::pb;

use super::{Ended, Opening, TICK, World, pause, profile, program, unable, wall};
use crate::fault::{Deed, Fault};
use crate::journal::Journal;
use crate::observation::{Observation, Seen};
use crate::scenario::{Cue, Ending, Prompter, Scenario, Scene};
use crate::world::processes::explained;
use crate::world::sim::asides::Aside;
use crate::world::sim::scenario::Told;

/// Before the script begins, so that every controller has seen every host.
const WARM_UP: Duration = Duration::from_secs(5);

/// How a scenario went.
#[derive(Debug)]
pub struct Staged {
    /// As of any run here.
    pub ended: Ended,
    /// The scenario's log as this world saw it.
    pub log: String,
    /// Where it tells something else than what is written, or in another order.
    pub disorder: Option<String>,
}

/// Plays a scenario to its end. It blocks for minutes, as [`super::play`] does. `program` is the `quorumfence` program, the one
/// beside this program when nothing is said.
///
/// # Errors
///
/// This world cannot play it, the machine lacks something, or the rig could not be built.
pub fn tell(scenario: &Scenario, program: Option<&Path>) -> anyhow::Result<Staged> {
    if let Some(why) = unable(scenario) {
        return Err(anyhow!("{} cannot run on hosts: {why}", scenario.name));
    }
    // Nobody sees a BMC take an order here, only who sends it and what comes of it.
    let scenario = scenario.clone().without_orders();
    let mut world = World::set(&scenario, program)?;
    let began = wall();
    world.perform(&scenario, began).map_err(|error| world.failed(error))?;
    let (closed, doubt) = match scenario.ending {
        Ending::End(_) => (wall(), None),
        Ending::Heal(_) => match world.converge() {
            Ok(closed) => (closed, None),
            Err(doubt) => (wall(), Some(doubt)),
        },
    };
    let ended = world.conclude(closed, doubt).map_err(|error| world.failed(error))?;
    let ended = Ended { script: scenario.script.clone(), ..ended };
    let told = Told { broken: ended.broken.clone(), ..world.told(&ended.history, began, closed) };
    let told = Told { judged: ended.judged.clone(), ..told };
    let log = scenario.log(&told, ended.broken.as_ref());
    // What a slow machine did not come to is no disorder.
    let disorder = scenario.disorder(&log).filter(|_| ended.doubt.is_none());
    let kept = disorder.as_ref().map(|_| world.cluster.keep().to_path_buf());
    Ok(Staged { ended: Ended { kept: ended.kept.or(kept), ..ended }, log, disorder })
}

impl World {
    /// Opens the world that a scenario begins with.
    fn set(scenario: &Scenario, named: Option<&Path>) -> anyhow::Result<Self> {
        let Scene { settings, segment, machines, armed, .. } = scenario.scene.clone();
        let program = named.map_or_else(program, |named| Ok(named.into()))?;
        let Some(timing) = scenario.scene.profile() else {
            return Err(anyhow!("{} has settings of its own", scenario.name));
        };
        let guests = machines
            .iter()
            .flat_map(|machine| machine.instances.iter().map(|vm| (vm.name.as_str(), machine.number, vm.priority)));
        let guests: Vec<_> = guests.collect();
        let opened = Seen::Opened { run: scenario.name.clone(), settings, segment };
        let (profile, lasts) = (profile(timing), scenario.ending.at());
        let mut world = Self::open(&Opening { program: &program, profile, guests: &guests, lasts, opened })?;
        if !armed {
            world.inflict(&Fault::Operator(Deed::Disarm));
        }
        let ready = wall();
        while wall().0 - ready.0 < u64::try_from(WARM_UP.as_millis())? {
            world.look()?;
            pause(TICK);
        }
        ensure!(world.leader.is_some(), "there is no leader at the start of the scenario");
        Ok(world)
    }

    /// Does what the script says, when the prompter says so.
    fn perform(&mut self, scenario: &Scenario, began: WallMillis) -> anyhow::Result<()> {
        let mut prompter = Prompter::begin(scenario, self.since(began));
        loop {
            self.look()?;
            match prompter.cue(self.since(wall()), || self.log_so_far(scenario, began))? {
                Cue::Act(fault) => self.inflict(fault),
                Cue::Wait => pause(TICK),
                Cue::End => return Ok(()),
            }
        }
    }

    fn log_so_far(&self, scenario: &Scenario, began: WallMillis) -> anyhow::Result<String> {
        let now = wall();
        let history = self.seen(now)?;
        Ok(scenario.log(&self.told(&history, began, now), None))
    }

    /// Returns what a scenario's log is written from. Its hosts are in their first boot when it begins, as in every world.
    fn told(&self, history: &[Observation], began: WallMillis, ended: WallMillis) -> Told {
        let (began, ended) = (self.since(began), self.since(ended));
        let is_first_boot = |row: &&Observation| row.at < began && matches!(row.seen, Seen::PowerOn { .. });
        let history = history.iter().filter(|row| !is_first_boot(row)).cloned().collect();
        let asides = self.asides.iter().map(|(at, aside)| (self.since(*at), aside.clone())).collect();
        Told { history, asides, began, ended, broken: None, judged: BTreeMap::new(), journal: Journal::default() }
    }

    /// Asks the leader about a host. The answer is an aside.
    pub(super) fn explain(&mut self, host: &HostId) {
        let reports = self.cluster.reports().unwrap_or_default();
        let is_it = |report: &pb::HostReport| report.host.as_ref().is_some_and(|row| row.id == host.as_str());
        let report = reports.into_iter().find(is_it);
        let aside = report.map_or(Aside::NoAnswer, |report| explained(host.clone(), report));
        self.asides.push((wall(), aside));
    }
}
