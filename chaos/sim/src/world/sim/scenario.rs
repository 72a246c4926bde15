//! Scenario runner of the simulation: the cluster, the script, and then the end or the healing.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context;
use quorumfence_machine::{Change, Millis, RecoveryMethod, Segment, ServiceStep, Version};
use quorumfence_raft::Options;
use tokio::time::sleep;

use super::asides::Aside;
use super::play::{TICK, due};
use super::runtime::{Rate, Schedule};
use super::workload::Clients;
use super::{Person, Sim};
use crate::cluster::{Machine, Scene};
use crate::journal::Journal;
use crate::observation::{Observation, Seen};
use crate::script::{Ending, Script};
use crate::swarm::{LastBlow, Workload};
use crate::verdict::Broken;

/// Scripts begin at a multiple of this, so that their times are easy to find in a trace.
const ROUND: Millis = Millis(10_000);

/// How a scenario went.
#[derive(Debug)]
pub struct Told {
    /// Everything that was seen.
    pub history: Vec<Observation>,
    /// What people saw and were told, with the time of the world.
    pub asides: Vec<(Millis, Aside)>,
    /// When the script began.
    pub began: Millis,
    /// When it all ended.
    pub ended: Millis,
    /// The promise that broke.
    pub broken: Option<Broken>,
    /// How often each promise was put to the test.
    pub judged: BTreeMap<&'static str, u64>,
    /// What the log said.
    pub journal: Journal,
}

/// Plays a script in a cluster, to the end or to the first broken promise.
///
/// # Errors
///
/// The cluster could not even be founded.
pub fn tell(scene: &Scene, script: &Script, ending: Ending) -> anyhow::Result<Told> {
    Schedule::Stable.run(scene.seed, async { play(Sim::new(scene.seed), scene, script, ending).await })?
}

async fn play(mut sim: Sim, scene: &Scene, script: &Script, ending: Ending) -> anyhow::Result<Told> {
    sim.operator = Person { name: "operator", reason: "by hand" };
    sim.has_lasting_faults = crate::lasting::checks_status(script);
    sim.set(scene).await.context("the scenario's cluster cannot be created")?;
    sleep(Duration::from_secs(2)).await;
    let over = Millis(sim.laboratory().now().0 % ROUND.0);
    sleep((ROUND - over).into()).await;
    let began = sim.laboratory().now();
    let clients = if scene.clients { sim.open_for_clients(Workload::default()) } else { Clients::none() };
    sim.perform(script.clone(), began + ending.at()).await;
    clients.send_home();
    if sim.record.broken().is_none() {
        match ending {
            Ending::Heal(_) => sim.converge(&clients, None, LastBlow::None).await,
            Ending::End(_) => {}
        }
    }
    let ended = sim.laboratory().now();
    sim.record_status();
    let (history, judged) = sim.record.close();
    let (asides, broken, journal) = (sim.asides.close(), sim.record.broken(), sim.record.journal());
    Ok(Told { history, asides, began, ended, broken, judged, journal })
}

impl Sim {
    /// Founds the cluster of a scenario.
    async fn set(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let log_kept = scene.snapshot_after / 4;
        self.options = Options { snapshot_after: scene.snapshot_after, log_kept, ..Options::default() };
        for (drift, id) in scene.drift.iter().zip(1..) {
            self.rates.insert(quorumfence_machine::ControllerId(id), Rate::new(*drift));
        }
        for Machine { controllers, number, .. } in &scene.machines {
            self.below.extend(controllers.iter().map(|id| (*id, *number)));
        }
        let (settings, segment) = (scene.settings.clone(), scene.segment.clone());
        self.record.see(Seen::Opened { run: "story".into(), settings: settings.clone(), segment: segment.clone() });
        self.host_nova(&segment);
        self.guests = scene.guests;
        self.monitors = scene.monitors;
        self.means = scene.means;
        self.versions = scene.machines.iter().flat_map(|machine| &machine.instances).any(|vm| vm.tpm);
        self.first_controller(settings).await?;
        for number in 2..=scene.controllers {
            self.join_controller(u64::from(number)).await?;
        }
        self.create_segment(Segment { method: RecoveryMethod::Auto, ..segment.clone() }).await?;
        for machine in &scene.machines {
            self.add_machine(machine).await?;
        }
        let instances: usize = scene.machines.iter().map(|machine| machine.instances.len()).sum();
        self.wait_for("every enrolled host admitted", |state| {
            state.hosts().all(|host| host.enrolment.is_none() || host.up_boot().is_some())
                && self.knows(state, instances)
        })
        .await?;
        let has_method = segment.method != RecoveryMethod::Auto || !scene.reserved.is_empty();
        if has_method || scene.upgraded {
            self.propose(Change::ClusterUpgrade { to: Version::NEWEST }).await?;
        }
        if has_method {
            self.propose(Change::SegmentRecovery { segment: segment.id, method: Some(segment.method), rules: None })
                .await?;
        }
        for host in &scene.reserved {
            self.propose(Change::HostService { host: host.clone(), step: ServiceStep::Reserve }).await?;
        }
        if scene.armed {
            self.propose(Change::Arm { reason: "the story begins".into() }).await?;
        }
        self.opt_in().await
    }

    async fn perform(&mut self, script: Script, until: Millis) {
        let mut actions = script.actions.into_iter();
        let mut next = None;
        let began = self.laboratory().now();
        loop {
            let now = self.laboratory().now();
            self.tend();
            self.note_leaders();
            for fault in due(&mut actions, &mut next, now - began) {
                self.inflict(&fault);
            }
            if now >= until || self.record.broken().is_some() {
                return;
            }
            sleep(TICK).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use quorumfence_machine::ControllerId;
    use tokio::time::timeout;

    use super::*;
    use crate::scenario::Scenario;
    use crate::world::sim::network::SimNetwork;
    use crate::world::sim::runtime::in_the_world;

    const SCENARIOS: [&str; 2] = ["fencing/power-cut-needs-no-order", "partitions/leader-paused-past-its-permit"];

    /// Keeps a task on a controller that wakes for its events and on a timer, and does nothing.
    async fn idle(network: Arc<SimNetwork>, id: ControllerId) {
        loop {
            sleep(Duration::from_millis(7)).await;
            let Some(station) = network.station(id) else { continue };
            let mut events = station.replica.events();
            events.mark_unchanged();
            let task = station.node.spawn(async move { timeout(Duration::from_millis(90), events.changed()).await });
            drop(station);
            drop(task.await);
        }
    }

    /// Returns a scenario's log, with its times and indexes.
    fn log(name: &str, schedule: Schedule, idle_controllers: &[u64]) -> String {
        let scenario = Scenario::read(&Path::new("../scenarios").join(name)).unwrap();
        let told = schedule.run(scenario.scene.seed, async {
            let sim = Sim::new(scenario.scene.seed);
            for id in idle_controllers {
                in_the_world(idle(Arc::clone(&sim.network), ControllerId(*id)));
            }
            play(sim, &scenario.scene, &scenario.script, scenario.ending).await
        });
        scenario.log(&told.unwrap().unwrap(), None)
    }

    #[test]
    fn idle_tasks_change_no_line_of_a_log() {
        for name in SCENARIOS {
            assert_eq!(log(name, Schedule::Stable, &[1, 2, 3]), log(name, Schedule::Stable, &[]), "{name}");
        }
    }

    #[test]
    fn the_same_idle_tasks_do_change_a_shuffled_run() {
        // One short run may come out the same by chance.
        let logs = |idle_controllers: &[u64]| SCENARIOS.map(|name| log(name, Schedule::Shuffled, idle_controllers));
        assert_ne!(logs(&[1, 2, 3]), logs(&[]));
    }
}
