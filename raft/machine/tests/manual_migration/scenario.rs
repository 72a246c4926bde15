//! Scenario generator: random steps around one instance, from a seed.

use std::collections::VecDeque;

use quorumfence_machine::{BootId, Change, Millis, Reply, Version};

use crate::cluster::{Cluster, VOTERS};
use crate::faults::Migration;
use crate::host::{Machine, Presence};
use crate::rng::Rng;
use crate::session::Session;
use crate::violation::Violation;

/// What happens before everything works again.
const STEPS: usize = 1000;

/// The longest time between two steps, in milliseconds.
const PACE: usize = 100;

/// A cluster, its hosts as they are, and what is on its way between them.
#[derive(Debug)]
pub(crate) struct Scenario {
    pub(crate) cluster: Cluster,
    pub(crate) machines: Vec<Machine>,
    pub(crate) sessions: Vec<Session>,
    /// What the leader has proposed and the log does not have yet.
    pub(crate) proposed: VecDeque<Change>,
    /// The live migration that is under way.
    pub(crate) migration: Option<Migration>,
    /// The host and boot that ran the instance last; `None` once it was stopped there.
    pub(crate) home: Option<(usize, BootId)>,
    /// Whether the instance has left for a host outside the cluster, where it runs for good.
    pub(crate) is_outside: bool,
    pub(crate) boots: u64,
    pub(crate) rng: Rng,
    pub(crate) profile: Profile,
    /// Whether nothing goes wrong any more.
    pub(crate) is_calm: bool,
    pub(crate) broken: Option<Violation>,
}

/// How rare some things are in a story: one of so many chances is taken.
#[derive(Debug)]
pub(crate) struct Profile {
    deaths: usize,
    moves: usize,
    cuts: usize,
    /// Whether the instance may be moved out of the cluster.
    leaves: bool,
}

impl Scenario {
    /// Three to five hosts that are up; the first runs the instance.
    pub(crate) fn new(seed: u64, version: Version) -> Self {
        let mut rng = Rng::of(seed);
        let hosts = 3 + rng.below(3);
        let leaves = version >= Version::GUARDS_DISKS && seed.is_multiple_of(2);
        let profile = Profile { deaths: 1 + rng.below(6), moves: 1 + rng.below(4), cuts: 1 + rng.below(30), leaves };
        let mut scenario = Self {
            cluster: Cluster::found(version),
            machines: Vec::new(),
            sessions: Vec::new(),
            proposed: VecDeque::new(),
            migration: None,
            home: None,
            is_outside: false,
            boots: 0,
            rng,
            profile,
            is_calm: false,
            broken: None,
        };
        for at in 0..hosts {
            let (boot, memory_mib) = (scenario.next_boot(), 1024 * (1 + scenario.rng.below(3)) as u64);
            let name = format!("host{}", at + 1).parse().expect("it is a name");
            scenario.machines.push(Machine::new(name, boot, memory_mib));
            scenario.sessions.push(Session::default());
            if at == 0 {
                scenario.machines[at].copy = Presence::Runs;
                scenario.machines[at].is_defined = scenario.rng.one_in(2);
                scenario.home = Some((at, boot));
            }
            scenario.cluster.enrol(&scenario.machines[at].host);
            scenario.list(at);
            scenario.sessions[at].propose();
            scenario.commit_list(at);
            scenario.cluster.admit(&scenario.machines[at].host, boot);
        }
        scenario
    }

    /// Plays the whole story: what goes wrong, and then how everything comes right.
    pub(crate) fn play(&mut self) {
        for _ in 0..STEPS {
            self.step();
            if self.broken.is_some() {
                return;
            }
        }
        self.end();
    }

    pub(crate) fn step(&mut self) {
        self.cluster.now = self.cluster.now + Millis(self.rng.below(PACE) as u64);
        self.resume_stalled_agents();
        let at = self.rng.below(self.machines.len());
        let voter = VOTERS[self.rng.below(VOTERS.len())];
        match self.rng.below(50) {
            0..=6 => self.beat(at),
            7..=13 => self.list(at),
            14..=17 => self.sessions[at].propose(),
            18..=22 => self.commit_list(at),
            23..=27 => self.vote(voter),
            28..=36 => self.lead(),
            37 if self.rng.one_in(self.profile.deaths) => self.lose_power(at),
            38 if self.rng.one_in(2) => self.boot(at),
            39 if self.rng.one_in(self.profile.cuts) => self.cut_off(at),
            40 if self.rng.one_in(2) => self.get_stuck(at),
            41..=43 if self.rng.one_in(self.profile.moves) => self.begin_to_move(at),
            44 if self.profile.leaves && self.rng.one_in(8) => self.move_out(),
            44..=47 => self.finish_move(),
            48 if self.rng.one_in(3) => self.give_the_move_up(),
            49 if self.rng.one_in(3) => self.maintain(at),
            49 if self.rng.one_in(3) => self.restart_agent(at),
            49 if self.rng.one_in(4) => self.regroup(at),
            _ => {}
        }
    }

    /// Has a change committed. Controllers look then whether the log lacks a list.
    pub(crate) fn apply(&mut self, change: Change) -> Option<Reply> {
        let reply = self.cluster.apply(change).ok();
        let flaws = std::mem::take(&mut self.cluster.flaws);
        if !flaws.is_empty() {
            self.record_violation(Violation::Flawed(flaws));
        }
        let unlisted = self.cluster.state.unlisted();
        for (machine, session) in self.machines.iter().zip(&mut self.sessions) {
            session.sort(&self.cluster.state, &machine.host, unlisted.get(&machine.host).copied());
        }
        reply
    }

    /// Notes that a promise did not hold; the first one counts.
    pub(crate) fn record_violation(&mut self, broken: Violation) {
        if self.broken.is_none() {
            self.cluster.trace(|| broken.to_string());
            self.trace_rows();
            self.broken = Some(broken);
        }
    }

    /// Tells what the log has at the end of a bad story.
    fn trace_rows(&mut self) {
        let instances = self.cluster.state.instances().map(|row| format!("{row:?}"));
        let hosts = self.cluster.state.hosts().map(|row| format!("{}: {:?}, {:?}", row.id, row.state, row.agent));
        for row in instances.chain(hosts).collect::<Vec<_>>() {
            self.cluster.trace(|| row);
        }
    }

    pub(crate) fn next_boot(&mut self) -> BootId {
        self.boots += 1;
        BootId(u128::from(self.boots).to_be_bytes())
    }
}
