//! One run from its opening to its verdict: warm up, chaos, heal, converge.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorumfence_machine::{
    CastVote, ControllerId, Evacuation, EvacuationStage, Evacuee, Host, HostId, HostState, Instance, Millis, Parking,
    RecoveryStage, State, Verdict, Version,
};
use quorumfence_raft::{Expect, Failpoint, Options};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::fallbacks::{are_watchdogs_settled, is_ceph_back};
use super::forecast::Alarms;
use super::runtime::Rate;
use super::workload::Clients;
use super::{Sim, run};
use crate::canary::Guilt;
use crate::fault::{Fault, HostBlow, Place};
use crate::journal::Journal;
use crate::nemesis::Nemesis;
use crate::observation::{Observation, Seen};
use crate::script::{Action, Script};
use crate::swarm::{LastBlow, Lifecycle, Outage, Plan, Shape};
use crate::verdict::Broken;

/// Between two looks of the nemesis.
pub(super) const TICK: Duration = Duration::from_millis(100);

/// After the faults everything must be well within this long, in simulated time.
const CONVERGENCE: Millis = Millis(300_000);

/// As much more where Nova may still do what it was asked for.
const NOVA_LATE: Millis = Millis(900_000);

/// Then nothing may happen for this long.
const QUIET: Duration = Duration::from_secs(12);

/// An agent that has just been admitted reports within this time, for example that a guest waits for its autostart.
const FIRST_REPORT: Duration = Duration::from_secs(1);

/// A host without power is switched on after this long once faults are over.
const POWER_ON_AFTER: Millis = Millis(5000);

/// This long after everything is healed every controller has seen every host.
const SEEN_AFTER: Millis = Millis(20_000);

/// Nothing may be disturbed for this long before an outage, so that what is lost in it is lost for nothing else.
const CALM: Millis = Millis(22_000);

/// What an outage leads to has begun by then: a host may be condemned just as it comes back.
const AFTERMATH: Millis = Millis(5000);

/// How far apart agents start, at most: the time between two heartbeats of the slowest settings.
const APART: Millis = Millis(1000);

/// What is run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Decides everything that the RNG decides.
    pub seed: u64,
    /// The cluster.
    pub shape: Shape,
    /// How long faults go on.
    pub chaos: Millis,
    /// The faults; the nemesis chooses them when there is no script.
    pub script: Option<Script>,
}

/// How a run ended.
#[derive(Debug)]
pub struct Ended {
    /// The faults that were wanted.
    pub script: Script,
    /// The places in the script of those that the world declined.
    pub declined: BTreeSet<usize>,
    /// Everything that was seen.
    pub history: Vec<Observation>,
    /// The promise that broke.
    pub broken: Option<Broken>,
    /// How often each promise was put to the test.
    pub judged: BTreeMap<&'static str, u64>,
    /// How often a task of the product stood at each stall point.
    pub stood: BTreeMap<Failpoint, u64>,
    /// How long the run was, in simulated time.
    pub simulated: Millis,
    /// What the log said; nothing where the world is real.
    pub journal: Journal,
}

impl Run {
    /// Returns the run of a seed.
    pub fn of(seed: u64) -> Self {
        Self::planned(seed, Plan::of(seed))
    }

    /// Returns the run of a seed where the instances are OpenStack Nova's.
    pub fn on_nova(seed: u64) -> Self {
        Self::planned(seed, Plan::of(seed).on_nova())
    }

    /// Returns what the nemesis goes by, where there is no script.
    pub fn plan(&self) -> Plan {
        let plan = Plan::of(self.seed);
        let plan = if self.shape.nova { plan.on_nova() } else { plan };
        let plan = if self.shape.defined { plan.with_defined_guests() } else { plan };
        let plan = if self.shape.monitors { plan.with_monitors() } else { plan };
        let plan = if self.shape.versions { plan.with_versions() } else { plan };
        let plan = plan.with_means(self.shape.means);
        Plan { shape: self.shape.clone(), chaos: self.chaos, ..plan }.with_lifecycle(self.shape.lifecycle)
    }

    /// Returns the run of a seed with defined guests under the start guard.
    pub fn with_defined_guests(seed: u64) -> Self {
        Self::planned(seed, Plan::of(seed).with_defined_guests())
    }

    fn planned(seed: u64, plan: Plan) -> Self {
        let plan = plan.with_lifecycle(Lifecycle::of(seed));
        Self { seed, shape: plan.shape, chaos: plan.chaos, script: None }
    }
}

/// Runs to the end, or to the first broken promise.
///
/// # Errors
///
/// The cluster could not even be founded.
pub fn play(what: &Run) -> anyhow::Result<Ended> {
    stage(what, None, Version::NEWEST)
}

/// The same under an older cluster version, to show what a release did.
///
/// # Errors
///
/// The cluster could not even be founded.
pub fn play_under(what: &Run, version: Version) -> anyhow::Result<Ended> {
    stage(what, None, version)
}

/// The same in a world that breaks its own rules: for canaries.
///
/// # Errors
///
/// The cluster could not even be founded.
pub fn play_guilty(what: &Run, guilt: Guilt) -> anyhow::Result<Ended> {
    stage(what, Some(guilt), Version::NEWEST)
}

fn stage(what: &Run, guilt: Option<Guilt>, version: Version) -> anyhow::Result<Ended> {
    let what = what.clone();
    run(what.seed, |mut sim| async move {
        sim.equip(&what.shape);
        sim.version = version;
        sim.has_lasting_faults = what.script.as_ref().is_some_and(crate::lasting::checks_status);
        let Shape { controllers, hosts, instances_per_host, .. } = what.shape;
        sim.found(controllers, hosts, instances_per_host, what.shape.policy()).await?;
        sleep(Duration::from_secs(2)).await;
        let clients = sim.open_for_clients(what.shape.workload);
        if let Some(guilt) = guilt {
            sim.be_guilty(guilt).await;
        }
        let (played, declined) = sim.chaos(&what).await;
        // A script that is cut off before its check of the status would be replayed without lasting faults.
        let script = if sim.has_lasting_faults { what.script.clone().unwrap_or(played) } else { played };
        clients.send_home();
        sim.usual = Some(what.shape.policy().0);
        if sim.record.broken().is_none() && !what.shape.forecast && !sim.has_lasting_faults {
            sim.converge(&clients, what.shape.outage, what.shape.last()).await;
        }
        let simulated = sim.laboratory().now();
        sim.record_status();
        let (history, judged) = sim.record.close();
        let (broken, journal) = (sim.record.broken(), sim.record.journal());
        Ok(Ended { script, declined, history, broken, judged, stood: sim.stood(), simulated, journal })
    })
}

/// The host that loses its power for good, and who does not reach its BMC.
struct Dark {
    host: HostId,
    blind: Option<ControllerId>,
}

/// Where faults come from.
enum Source {
    Nemesis(Box<Nemesis>),
    Script(std::vec::IntoIter<Action>, Option<Action>),
}

impl Sim {
    fn equip(&mut self, shape: &Shape) {
        let log_kept = shape.snapshot_after / 4;
        let batch_threshold = if shape.crowded { 1 } else { Options::default().batch_threshold };
        self.options =
            Options { snapshot_after: shape.snapshot_after, log_kept, batch_threshold, ..Options::default() };
        self.memory_mib = shape.memory_mib();
        self.ping = shape.ping;
        self.storage_ping = shape.storage_ping();
        self.upgraded = shape.lifecycle.is_some();
        self.guests = shape.guests();
        self.monitors = shape.monitors;
        self.means = shape.means;
        self.versions = shape.versions;
        if shape.controllers_on_hosts {
            self.below =
                (1..=shape.controllers.min(shape.hosts)).map(|number| (ControllerId(number.into()), number)).collect();
        }
        for (drift, id) in shape.drift.iter().zip(1..) {
            self.rates.insert(ControllerId(id), Rate::new(*drift));
        }
        for (drift, number) in shape.host_drift.iter().zip(1..) {
            self.host_rates.insert(number, Rate::new(*drift));
        }
    }

    async fn chaos(&mut self, what: &Run) -> (Script, BTreeSet<usize>) {
        let mut source = match &what.script {
            Some(script) => Source::Script(script.actions.clone().into_iter(), None),
            None => Source::Nemesis(Box::new(Nemesis::new(what.seed, what.plan()))),
        };
        let (mut script, mut declined) = (Script::default(), BTreeSet::new());
        let began = self.laboratory().now();
        self.alarms = what.is_ordinary_day().then(Alarms::default);
        loop {
            self.count_alarms();
            let now = self.laboratory().now() - began;
            self.tend();
            self.look_at_the_group();
            let due = match &mut source {
                Source::Nemesis(nemesis) => nemesis.due(now, &self.sight()),
                Source::Script(actions, next) => due(actions, next, now),
            };
            for fault in due {
                declined.extend(self.declines(&fault).then_some(script.actions.len()));
                self.inflict(&fault);
                script.actions.push(Action { at: now, fault });
            }
            if now >= what.chaos || self.record.broken().is_some() {
                return (script, declined);
            }
            sleep(TICK).await;
        }
    }

    /// Heals everything, does what operators do, and waits until all is well or the timeout expires. When there is an outage
    /// or one more blow to come, it comes then, and all is well again when a host that stays off is fenced and nothing of
    /// it waits.
    pub(super) async fn converge(&mut self, clients: &Clients, mut outage: Option<Outage>, last: LastBlow) {
        self.inflict(&Fault::Heal);
        self.record.see(Seen::Healed);
        let healed = self.laboratory().now();
        let mut dark: BTreeMap<_, Millis> = BTreeMap::new();
        let mut stays_off: Option<Dark> = None;
        let mut quiet = QUIET;
        let time_limit = if self.nova.is_some() { CONVERGENCE + NOVA_LATE } else { CONVERGENCE };
        while self.laboratory().now() - healed < time_limit && self.record.broken().is_none() {
            self.tend();
            self.look_at_the_group();
            self.note_leaders();
            let now = self.laboratory().now();
            let off: Vec<_> = self.sight().off.into_iter().collect();
            dark.retain(|host, _| off.contains(host));
            for host in off.into_iter().filter(|host| stays_off.as_ref().is_none_or(|dark| dark.host != *host)) {
                if now - *dark.entry(host.clone()).or_insert(now) > POWER_ON_AFTER {
                    self.inflict(&Fault::Host(host, HostBlow::PowerOn));
                }
            }
            // What ended itself is started again, as its service manager would.
            let mut whole = self.sight().controllers;
            whole.retain(|id| !self.is_broken(*id));
            for id in whole {
                self.start(id, Expect::Existing);
            }
            self.attend().await;
            self.guide_agents();
            // A crash from just before may not be reported yet, nor a repair that only a periodic check finds.
            let has_checks = self.monitors || self.means.recover_after.is_some();
            let is_reported = !has_checks || now - healed >= SEEN_AFTER;
            if clients.are_gone() && is_reported && self.is_well(stays_off.as_ref()) {
                if let Some(outage) = outage.take() {
                    self.suffer(outage).await;
                    continue;
                }
                if last == LastBlow::None || stays_off.is_some() {
                    sleep(FIRST_REPORT).await;
                    if !self.is_well(stays_off.as_ref()) {
                        continue;
                    }
                    quiet -= FIRST_REPORT;
                    break;
                }
                stays_off = self.lose_one(now - healed, last);
            }
            sleep(TICK).await;
        }
        if self.leader().is_none() {
            self.record.doubt("L1", "nobody leads, although everything was healed long ago".into());
        }
        // A scenario may leave something for people to do.
        if self.usual.is_some() && self.laboratory().now() - healed >= time_limit {
            self.record.doubt("L2", "everything was healed long ago, and not everything is as it should be".into());
        }
        sleep(quiet).await;
    }

    /// Hosts lose the network for a while, after a calm, and nobody should take long to hear them again. All agents called
    /// at the same moment when everything was healed; they start anew one by one, or all would fall silent at once.
    async fn suffer(&mut self, outage: Outage) {
        let hosts: Vec<HostId> = self.hosts.keys().cloned().collect();
        for host in &hosts {
            self.inflict(&Fault::Host(host.clone(), HostBlow::RestartAgent));
            sleep(self.rng.time(Millis::ZERO, APART).into()).await;
        }
        self.wait(CALM).await;
        let (silent, time) = match outage {
            Outage::OneHost(time) => (self.rng.pick(&hosts).cloned().into_iter().collect(), time),
            Outage::EveryHost(time) => (hosts, time),
        };
        for host in &silent {
            self.inflict(&Fault::Isolate(Place::Host(host.clone())));
        }
        self.wait(time).await;
        for host in silent {
            self.inflict(&Fault::Rejoin(Place::Host(host)));
        }
        self.wait(AFTERMATH).await;
    }

    async fn wait(&mut self, time: Millis) {
        let until = self.laboratory().now() + time;
        while self.laboratory().now() < until {
            self.tend();
            sleep(TICK).await;
        }
    }

    /// One host loses its power, once every controller has had the time to see it. A blind leader loses its line to the
    /// BMC at the same moment.
    fn lose_one(&mut self, since_healed: Millis, last: LastBlow) -> Option<Dark> {
        let hosts: Vec<HostId> = self.hosts.keys().cloned().collect();
        let host = self.rng.pick(&hosts).filter(|_| since_healed >= SEEN_AFTER)?.clone();
        // Another level, which a person enrolled meanwhile, would do without that line.
        let has_bmc_only = |state: &State| {
            let levels = state.host(&host).and_then(|row| row.enrolment.as_ref()).map(|enrolment| &enrolment.levels);
            levels.is_some_and(|levels| {
                levels.iter().flat_map(|level| &level.devices).all(|device| device.address.starts_with("bmc"))
            })
        };
        let leader = self.leader().filter(|leader| self.read(*leader, has_bmc_only).unwrap_or(false));
        let blind = leader.filter(|_| last == LastBlow::HostAndLeadersLine);
        if let Some(leader) = blind {
            self.inflict(&Fault::Cut { from: Place::Controller(leader), to: Place::Bmc(host.clone()) });
        }
        self.inflict(&Fault::Host(host.clone(), HostBlow::PowerCut));
        Some(Dark { host, blind })
    }

    /// Whether every controller agrees that every host is up, but for one that stays off and is fenced, and that every
    /// instance runs; and the hardware says so too.
    fn is_well(&self, stays_off: Option<&Dark>) -> bool {
        let ids = self.ids();
        let last = ids.iter().filter_map(|id| Some(*self.network.station(*id)?.replica.applied().borrow())).max();
        let stands = |host: &HostId| {
            if stays_off.is_some_and(|dark| dark.host == *host) {
                let is_fenced =
                    |state: &State| state.host(host).is_some_and(|row| matches!(row.state, HostState::Fenced { .. }));
                return ids.iter().all(|id| self.read(*id, is_fenced).unwrap_or(false));
            }
            let boot = self.laboratory().boot(host);
            boot.is_some()
                && ids.iter().all(|id| {
                    self.read(*id, |state| state.host(host).and_then(|row| row.up_boot()) == boot).unwrap_or(false)
                })
        };
        self.members_are_settled()
            && !self.awaits_reset()
            && self.nova.as_ref().is_none_or(|nova| nova.is_well(stays_off.map(|dark| &dark.host)))
            && ids.len() == self.nodes.len()
            && self.hosts.keys().all(stands)
            && self.leader().is_some()
            && ids.iter().all(|id| {
                self.read(*id, |state| {
                    is_settled(state, stays_off)
                        && are_watchdogs_settled(state)
                        && is_ceph_back(state)
                        && self.are_file_clients_known(state)
                        && self.are_reactions_over(state)
                })
                .unwrap_or(false)
            })
            && ids.iter().all(|id| {
                self.network.station(*id).is_some_and(|station| Some(*station.replica.applied().borrow()) == last)
            })
    }
}

/// What is parked is tried again, so it is not settled either, unless it needs the room of the host that stays off; and nobody
/// has still to say that a host lives, or that the one which stays off was read off, by whoever can.
fn is_settled(state: &State, stays_off: Option<&Dark>) -> bool {
    let is_due = |host: &Host, (voter, vote): (&ControllerId, &CastVote)| {
        let dark = stays_off.filter(|dark| dark.host == host.id);
        match vote.verdict {
            Verdict::Alive { .. } => dark.is_none(),
            Verdict::PoweredOff => dark.is_some(),
            Verdict::Unreachable => dark.is_some_and(|dark| dark.blind == Some(*voter)),
            Verdict::CannotTell(_) => false,
        }
    };
    let agreed = state.cluster().is_some_and(|cluster| {
        state.hosts().all(|host| {
            let vote = |voter| host.votes.get_key_value(voter);
            cluster.voters.iter().all(|voter| vote(voter).is_some_and(|cast| is_due(host, cast)))
        })
    });
    // A hypervisor that hung may answer late, and what its list says be owed a recovery yet.
    let is_asked = state.unlisted().keys().any(|host| stays_off.is_none_or(|dark| dark.host != *host));
    let is_placed = |instance: &Instance| match instance.recovery.as_ref().map(|recovery| &recovery.stage) {
        None => instance.tracking.requests.is_empty(),
        Some(RecoveryStage::Parked(Parking::NoRoom)) => stays_off.is_some(),
        Some(
            RecoveryStage::Parked(_)
            | RecoveryStage::Waiting
            | RecoveryStage::Assigned(_)
            | RecoveryStage::Refused { .. },
        ) => false,
    };
    let is_over = |evacuee: &Evacuee| match evacuee.stage {
        EvacuationStage::Evacuated(_) => true,
        EvacuationStage::Stays(why) => !why.may_change(),
        EvacuationStage::Waiting | EvacuationStage::Begun(_) => false,
    };
    // What a monitor reported is looked into for a few seconds, and then the history says what came of it.
    let is_answered = state.notifications().all(|row| row.settled.is_some());
    let has_left = |row: &Evacuation| row.planned_at.is_some() && row.evacuees.values().all(is_over);
    // An agent drops the results of finished requests with its next periodic report.
    let has_results = |host: &Host| {
        host.up_boot().is_some()
            && host.agent.iter().flat_map(|agent| agent.details.iter()).any(|all| !all.results.is_empty())
    };
    let updates_nova =
        |host: &Host| host.up_boot().is_some() && (host.service.returns || host.service.errand.is_some());
    let is_degraded = |host: &Host| {
        !host.life.monitors.unnotified.is_empty() || (host.up_boot().is_some() && host.life.monitors.degraded)
    };
    let is_switched = |host: &Host| host.life.power.is_some() || host.life.drill.is_some();
    let is_idle =
        state.hosts().all(|host| !is_switched(host) && !has_results(host) && !updates_nova(host) && !is_degraded(host));
    agreed
        && is_idle
        && !is_asked
        && is_answered
        && state.instances().all(is_placed)
        && state.evacuations().all(has_left)
}

pub fn due(actions: &mut std::vec::IntoIter<Action>, next: &mut Option<Action>, now: Millis) -> Vec<Fault> {
    let mut due = Vec::new();
    loop {
        match next.take().or_else(|| actions.next()) {
            Some(action) if action.at <= now => due.push(action.fault),
            later => {
                *next = later;
                return due;
            }
        }
    }
}
