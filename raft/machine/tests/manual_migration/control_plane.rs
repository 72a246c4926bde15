//! Model of agents and controllers: inventories, votes, decisions and the resulting work.

use quorumfence_machine::{
    BootId, Change, ClusterTime, ControllerId, Doubt, Evidence, FenceWork, InstanceState, Millis, OffSeen, Outcome,
    Refusal, Reply, StartWork, StopWork, Token, Verdict, View, Vote, Work, changed_votes, decide,
};

use crate::cluster::VOTERS;
use crate::host::{INSTANCE, Presence};
use crate::scenario::Scenario;
use crate::violation::{Violation, is_proven_over};

/// How long an agent acts on the log's word (`raft/machine/src/agent.rs`).
const QUORUM_READ_TTL: usize = 5000;

impl Scenario {
    /// An agent is told what is applied, and what its next list must know of.
    pub(crate) fn beat(&mut self, at: usize) {
        let (state, machine) = (&self.cluster.state, &mut self.machines[at]);
        let Some(boot) = machine.heard() else { return };
        let unlisted = state.unlisted().get(&machine.host).copied();
        machine.is_told(self.cluster.applied, unlisted.max(state.new_boot_since(&machine.host, boot)));
    }

    /// An agent lists what is there, and says so where that is new.
    pub(crate) fn list(&mut self, at: usize) {
        // A host makes no two lists at once.
        self.cluster.now = self.cluster.now + Millis(1);
        let machine = &mut self.machines[at];
        let (host, is_heard) = (machine.host.clone(), machine.heard().is_some());
        if let Some(report) = machine.list(self.cluster.now).filter(|_| is_heard) {
            self.sessions[at].receive(&self.cluster.state, &host, report.clone());
        }
    }

    /// Has a host's agent tell the log all that it knows.
    pub(crate) fn report(&mut self, at: usize) {
        self.beat(at);
        self.list(at);
        self.sessions[at].propose();
        while self.sessions[at].has_proposed() {
            self.commit_list(at);
        }
    }

    /// Has one of a host's lists committed.
    pub(crate) fn commit_list(&mut self, at: usize) {
        let Some(report) = self.sessions[at].commit(&mut self.rng) else { return };
        let host = self.machines[at].host.clone();
        self.cluster.trace(|| {
            let states: Vec<String> = report.instances.iter().map(|row| format!("vm1 {:?}", row.state)).collect();
            let as_of = report.as_of.unwrap_or_default();
            format!("{host} lists [{}], made at {} as of {as_of}", states.join(", "), report.listed)
        });
        self.apply(Change::AgentReport { host, report });
    }

    /// One controller says what it sees of each host, where that is news.
    pub(crate) fn vote(&mut self, controller: ControllerId) {
        let votes = self.machines.iter().zip(&mut self.sessions).map(|(machine, session)| {
            let verdict = match (machine.boot, machine.heard()) {
                (_, Some(boot)) => Verdict::Alive { boot },
                (Some(_), None) => Verdict::Unreachable,
                (None, None) => Verdict::PoweredOff,
            };
            if machine.heard().is_none() {
                // What it said last is not proposed any more.
                session.disconnect();
            }
            Vote { host: machine.host.clone(), verdict, evidence: Evidence::default() }
        });
        let votes = votes.collect();
        let votes = changed_votes(&self.cluster.state, controller, votes);
        if !votes.is_empty() {
            self.apply(Change::Votes { controller, votes });
        }
    }

    /// The leader has its next proposal committed, or looks what there is to do.
    pub(crate) fn lead(&mut self) {
        if let Some(change) = self.proposed.pop_front() {
            self.apply(change);
            return;
        }
        self.proposed.extend(decide(&self.cluster.state, &self.view(), self.cluster.now).changes);
        for work in self.cluster.state.work() {
            match work {
                Work::Fence(work) => self.fence(&work),
                Work::Start(work) => self.start(&work),
                Work::Stop(work) => self.stop(&work),
                // Here the instances are the agents'.
                Work::Survey(_)
                | Work::Tags(_)
                | Work::Evacuate(_)
                | Work::Watch(_)
                | Work::Service(_)
                | Work::Power(_)
                | Work::Blocklist(_)
                | Work::Restart(_) => {}
            }
        }
    }

    /// Returns what the leader sees: it hears every host that can be heard.
    pub(crate) fn view(&self) -> View {
        let mut view = View { leading: Some((Millis::ZERO, ClusterTime(0))), ..View::default() };
        for machine in &self.machines {
            if let Some(boot) = machine.heard() {
                view.heard(&machine.host, boot, self.cluster.now, Millis::ZERO);
            }
        }
        view
    }

    /// Makes one attempt. A BMC that does not answer may have cut the power all the same.
    fn fence(&mut self, work: &FenceWork) {
        let Some(at) = self.machines.iter().position(|machine| machine.host == work.host) else { return };
        let (token, level) = (work.token, work.level);
        if work.not_before.0 > self.cluster.now.0 {
            return;
        }
        let (executor, life) = (work.executor.unwrap_or(VOTERS[0]), self.cluster.state.settings().permit_life);
        let permit = self.apply(Change::PermitGrant { token, executor, level, life });
        let Some(reply @ (Reply::Permit(permit) | Reply::ReadPermit(permit))) = permit else { return };
        let ordered = reply == Reply::Permit(permit);
        let is_answered = self.is_calm || !self.rng.one_in(4);
        if (is_answered || self.rng.one_in(2)) && ordered {
            self.power_off(at);
        }
        let reads = if self.machines[at].boot.is_none() { 2 } else { 0 };
        let off = OffSeen { reads, sessions: reads, ordered };
        let outcome = if is_answered { Outcome::Observed(off) } else { Outcome::Unknown(Doubt::Timeout) };
        self.proposed.push_back(Change::FenceResult { token, permit, outcomes: vec![outcome] });
    }

    /// Has an agent carry a start out in the moment in which the log says that it is due, or somewhat later.
    fn start(&mut self, work: &StartWork) {
        let Some(at) = self.machines.iter().position(|machine| machine.host == work.host) else { return };
        let machine = &self.machines[at];
        let is_due = self.cluster.state.holder(&INSTANCE) == Some((&work.host, work.token, Some(work.boot)));
        if machine.heard() != Some(work.boot) || !is_due || machine.copy == Presence::Incoming || machine.held.is_some()
        {
            return;
        }
        let outcome = if machine.has_started(work.token) {
            Outcome::Observed(InstanceState::Running)
        } else if !machine.would_start() {
            return;
        } else if !self.is_calm && self.rng.one_in(4) {
            self.hold(at, work.token);
            return;
        } else if !self.is_calm && !self.machines[at].runs() && self.rng.one_in(8) {
            Outcome::Refused(Refusal::Hypervisor)
        } else {
            self.run(at, work.boot);
            self.machines[at].remembers_start(work.token);
            Outcome::Observed(InstanceState::Running)
        };
        let is_lost = !self.is_calm && matches!(outcome, Outcome::Observed(_)) && self.rng.one_in(3);
        if !is_lost {
            self.proposed.push_back(Change::RecoveryResult {
                instance: INSTANCE,
                token: work.token,
                outcome,
                reason: Default::default(),
            });
        }
    }

    /// Has an agent stand still between the log's word and its start.
    fn hold(&mut self, at: usize, token: Token) {
        let held = Millis(self.rng.below(QUORUM_READ_TTL) as u64);
        let machine = &mut self.machines[at];
        machine.held = Some((token, self.cluster.now + held));
        self.cluster
            .trace(|| format!("the agent of {} is about to start vm1, and stands still for {held}", machine.host));
    }

    /// Has agents that stood still go on: they start what they were about to, if the hypervisor has no copy of it.
    pub(crate) fn resume_stalled_agents(&mut self) {
        for at in 0..self.machines.len() {
            let (now, machine) = (self.cluster.now, &mut self.machines[at]);
            let Some((token, _)) = machine.held.take_if(|(_, until)| self.is_calm || *until <= now) else { continue };
            if let Some(boot) = machine.boot.filter(|_| machine.copy != Presence::Incoming) {
                machine.remembers_start(token);
                self.run(at, boot);
            }
        }
    }

    /// Has the instance run on a host that starts it, and judges that.
    pub(crate) fn run(&mut self, at: usize, boot: BootId) {
        if self.machines[at].runs() {
            return;
        }
        let on = self.machines[at].host.clone();
        self.cluster.trace(|| format!("vm1 is started on {on}"));
        let beside = self.machines.iter().find(|machine| machine.runs()).map(|machine| machine.host.clone());
        let last = self.home.map(|(last, boot)| (self.machines[last].host.clone(), boot));
        let last = last.filter(|(host, boot)| !is_proven_over(&self.cluster.state, host, *boot));
        match (beside, last) {
            _ if self.is_outside => self.record_violation(Violation::RunsOutsideToo { on }),
            (Some(beside), _) => self.record_violation(Violation::RunsTwice { on, beside }),
            (None, Some((last, _))) => self.record_violation(Violation::StartedBeforeProof { on, last }),
            (None, None) => {}
        }
        (self.machines[at].copy, self.machines[at].has_left) = (Presence::Runs, false);
        self.home = Some((at, boot));
    }

    /// Has an agent stop a copy that is one too many.
    fn stop(&mut self, work: &StopWork) {
        let Some(at) = self.machines.iter().position(|machine| machine.host == work.host) else { return };
        let is_due = self.cluster.state.strays(&INSTANCE).iter().any(|stray| stray.host == work.host);
        if self.machines[at].heard() != Some(work.boot) || !is_due || self.machines[at].copy == Presence::Absent {
            return;
        }
        self.cluster.trace(|| format!("a copy of vm1 is stopped on {}", work.host));
        if self.machines[at].runs() {
            self.home = None;
        }
        // A migration needs both its ends.
        self.abort_migration();
        (self.machines[at].copy, self.machines[at].is_defined) = (Presence::Absent, false);
    }
}
