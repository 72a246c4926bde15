//! Convergence phase: faults stop, so the instance must run again and the log must stop growing.

use quorumfence_machine::desired::OutageCause;
use quorumfence_machine::{Change, HostId, Millis, Reason, decide};

use crate::cluster::VOTERS;
use crate::host::{INSTANCE, Machine};
use crate::scenario::Scenario;
use crate::violation::Violation;

/// The time between two looks at everything.
const ROUND: Millis = Millis(5000);

/// So many rounds without an entry are silence: nothing is waited for or repeated for longer.
const SILENCE: usize = 7;

/// So many rounds are enough for everything.
const ROUNDS_MAX: usize = 60;

impl Scenario {
    /// Lets everything work again. In half of all stories power stays away where it is; then a person may have to call a host
    /// dead.
    pub(crate) fn end(&mut self) {
        self.cluster.trace(|| "nothing goes wrong any more".into());
        self.is_calm = true;
        self.resume_stalled_agents();
        let power_returns = self.rng.one_in(2);
        for at in 0..self.machines.len() {
            self.heal(at);
            if power_returns {
                self.boot(at);
            }
        }
        self.run_until_quiet(Self::round);
        if !self.runs() && !self.calls_a_person() && self.reasons().is_empty() {
            self.record_violation(Violation::Forgotten { is_explained: false });
        }
        for _ in 0..self.machines.len() {
            let Some(host) = self.is_to_be_called_dead().filter(|_| !self.runs()) else { break };
            self.cluster.trace(|| format!("a person calls {host} dead"));
            self.apply(Change::HostConfirmDead { host, reason: "it is off".into(), boot: None });
            self.run_until_quiet(Self::round);
        }
        if !self.runs() && !self.calls_a_person() && self.machines.iter().any(|machine| machine.boot.is_some()) {
            self.record_violation(Violation::Forgotten { is_explained: true });
        }
    }

    /// Plays rounds until the log is silent.
    pub(crate) fn run_until_quiet(&mut self, round: impl Fn(&mut Self)) {
        let (mut applied, mut silent) = (self.cluster.applied, 0);
        for _ in 0..ROUNDS_MAX {
            round(self);
            silent = if self.cluster.applied == applied { silent + 1 } else { 0 };
            applied = self.cluster.applied;
            if silent == SILENCE {
                return;
            }
        }
        self.record_violation(Violation::NeverQuiet);
    }

    /// Has everybody do what there is to do.
    fn round(&mut self) {
        self.cluster.now = self.cluster.now + ROUND;
        for at in 0..self.machines.len() {
            self.report(at);
        }
        self.finish_move();
        for controller in VOTERS {
            self.vote(controller);
        }
        self.lead();
        while !self.proposed.is_empty() {
            self.lead();
        }
    }

    fn runs(&self) -> bool {
        self.machines.iter().any(Machine::runs)
    }

    /// Returns whether the instance is reported as down, because it may have left the cluster (rule 90).
    fn calls_a_person(&self) -> bool {
        let outage = self.cluster.state.desired_state(&INSTANCE).and_then(|desired| desired.outage.as_ref());
        let cause = outage.map(|outage| outage.cause);
        let may_leave = self.cluster.state.guards_disks();
        may_leave && matches!(cause, Some(OutageCause::MigratedAway | OutageCause::LostInMigration))
    }

    /// Returns why the leader lets the instance wait.
    fn reasons(&self) -> Vec<Reason> {
        let report = decide(&self.cluster.state, &self.view(), self.cluster.now).report;
        let is_about_it = |reason: &Reason| matches!(reason, Reason::WaitsForCopies { .. } | Reason::Parked { .. });
        report.hosts.into_values().flatten().filter(is_about_it).collect()
    }

    /// Returns a host without power that the instance waits for.
    fn is_to_be_called_dead(&self) -> Option<HostId> {
        let is_off = |host: &HostId| self.machines.iter().any(|row| row.host == *host && row.boot.is_none());
        let named = self.reasons().into_iter().filter_map(|reason| {
            let Reason::WaitsForCopies { host, .. } = reason else { return None };
            Some(host)
        });
        named.into_iter().find(is_off)
    }
}
