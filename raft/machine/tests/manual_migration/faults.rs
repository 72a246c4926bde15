//! Faults and operator actions: migrations, power cuts, partitions and stalls.

use quorumfence_machine::{Change, Millis};

use crate::cluster::Cluster;
use crate::host::{INSTANCE, Machine, Presence};
use crate::scenario::Scenario;

/// A live migration by hand: `instance vm1 move host2` ends it when the log lists the copy at its target (`chaos/README.md`).
#[derive(Debug, Clone, Copy)]
pub(crate) struct Migration {
    to: usize,
    since: Millis,
}

impl Scenario {
    /// Cuts the power of a host, unless it is the last one that has any.
    pub(crate) fn lose_power(&mut self, at: usize) {
        if self.machines.iter().filter(|machine| machine.boot.is_some()).count() > 1 {
            self.power_off(at);
        }
    }

    pub(crate) fn power_off(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        if machine.boot.is_none() {
            return;
        }
        let (host, copy) = (machine.host.clone(), machine.copy);
        machine.loses_power();
        self.cluster
            .trace(|| format!("{host} loses its power{}", if copy == Presence::Runs { ", with vm1" } else { "" }));
        if copy != Presence::Absent {
            self.abort_migration();
        }
    }

    pub(crate) fn boot(&mut self, at: usize) {
        if self.machines[at].boot.is_some() {
            return;
        }
        let boot = self.next_boot();
        let machine = &mut self.machines[at];
        (machine.boot, machine.is_cut_off) = (Some(boot), false);
        self.sessions[at].disconnect();
        self.cluster.trace(|| format!("{} boots", machine.host));
    }

    /// Ends what keeps a host from being heard and used.
    pub(crate) fn heal(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        (machine.is_cut_off, machine.is_stuck) = (false, false);
        let host = machine.host.clone();
        self.call(at);
        if self.cluster.state.host(&host).is_some_and(|row| row.enrolment.is_none()) {
            self.apply(Cluster::enrolment(&host));
        }
        self.apply(Change::HostMaintenance { host, reason: None });
    }

    pub(crate) fn cut_off(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        machine.is_cut_off ^= true;
        let what = if machine.is_cut_off { "is cut off" } else { "is heard again" };
        self.cluster.trace(|| format!("{} {what}", machine.host));
        self.call(at);
    }

    pub(crate) fn get_stuck(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        machine.is_stuck ^= true;
        let what = if machine.is_stuck { "leaves its agent without an answer" } else { "answers its agent again" };
        self.cluster.trace(|| format!("the hypervisor of {} {what}", machine.host));
    }

    /// Has an agent call the controllers on a new session: it reports first thing.
    pub(crate) fn call(&mut self, at: usize) {
        let (machine, session) = (&self.machines[at], &mut self.sessions[at]);
        session.disconnect();
        if let Some(report) = machine.last_list().filter(|_| machine.heard().is_some()) {
            session.receive(&self.cluster.state, &machine.host, report.clone());
        }
    }

    pub(crate) fn restart_agent(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        if machine.boot.is_some() {
            machine.restarts_agent();
            self.cluster.trace(|| format!("the agent of {} is started again", machine.host));
            self.sessions[at].disconnect();
        }
    }

    /// Nobody moves an instance to a host that is not admitted.
    pub(crate) fn begin_to_move(&mut self, to: usize) {
        let machine = &self.machines[to];
        let up = self.cluster.state.host(&machine.host).and_then(|row| row.up_boot());
        let Some(from) = self.machines.iter().position(Machine::runs).filter(|from| *from != to) else { return };
        if self.migration.is_some() || machine.boot.is_none() || machine.boot != up {
            return;
        }
        self.machines[to].copy = Presence::Incoming;
        self.cluster.now = self.cluster.now + Millis(1);
        self.migration = Some(Migration { to, since: self.cluster.now });
        let [from, to] = [from, to].map(|at| self.machines[at].host.clone());
        self.cluster.trace(|| format!("vm1 begins to move from {from} to {to}"));
    }

    pub(crate) fn finish_move(&mut self) {
        let Some(Migration { to, since }) = self.migration else { return };
        let Some((from, boot)) = self.machines.iter().position(Machine::runs).zip(self.machines[to].boot) else {
            return;
        };
        let facts = self.cluster.state.host(&self.machines[to].host).and_then(|row| row.agent.as_ref());
        let is_listed =
            facts.is_some_and(|facts| facts.boot == boot && facts.running.contains(&INSTANCE) && facts.listed >= since);
        if !is_listed {
            return;
        }
        self.migration = None;
        (self.machines[from].copy, self.machines[from].has_left) = (Presence::Absent, true);
        (self.machines[to].copy, self.machines[to].has_left) = (Presence::Runs, false);
        self.machines[to].is_defined |= self.machines[from].is_defined;
        self.home = Some((to, boot));
        let [from, to] = [from, to].map(|at| self.machines[at].host.clone());
        self.cluster.trace(|| format!("vm1 has moved from {from} to {to}"));
    }

    /// Moves the instance out of the cluster. Its source is heard meanwhile, and all others may be silent or late. The
    /// migration is too quick for the source to report it before its end.
    pub(crate) fn move_out(&mut self) {
        let is_heard = |machine: &Machine| machine.heard().is_some() && !machine.is_stuck && machine.held.is_none();
        let Some(from) = self.machines.iter().position(|machine| machine.runs() && is_heard(machine)) else { return };
        self.report(from);
        if self.migration.is_some() {
            return;
        }
        (self.machines[from].copy, self.machines[from].has_left) = (Presence::Absent, true);
        self.is_outside = true;
        self.cluster.trace(|| format!("vm1 has left the cluster from {}", self.machines[from].host));
        self.report(from);
    }

    pub(crate) fn give_the_move_up(&mut self) {
        if self.migration.is_some() {
            self.cluster.trace(|| "the move fails".into());
            self.abort_migration();
        }
    }

    pub(crate) fn abort_migration(&mut self) {
        self.migration = None;
        for machine in self.machines.iter_mut().filter(|machine| machine.copy == Presence::Incoming) {
            machine.copy = Presence::Absent;
        }
    }

    /// Takes a host out of its segment, or puts it back.
    pub(crate) fn regroup(&mut self, at: usize) {
        let host = self.machines[at].host.clone();
        let is_in = self.cluster.state.host(&host).is_some_and(|row| row.enrolment.is_some());
        self.apply(if is_in { Change::HostRelease { host } } else { Cluster::enrolment(&host) });
    }

    pub(crate) fn maintain(&mut self, at: usize) {
        let host = self.machines[at].host.clone();
        let is_on = self.cluster.state.host(&host).is_some_and(|row| row.maintenance.is_some());
        self.apply(Change::HostMaintenance { host, reason: (!is_on).then(|| "a new disk".into()) });
    }
}
