//! Test fixture: a fleet whose leader decides, and whose agents do what the log asks of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::NOW;
use crate::added::Added;
use crate::command::{Change, Verdict};
use crate::guest::{GuestDetails, HostDetails, Need, RequestResult, Resource};
use crate::location::{PolicyChange, SegmentPatch};
use crate::outcome::{InstanceState, Outcome};
use crate::placement::{HostLabel, PlacementChange, PlacementRule, PlanningPatch, RuleKind};
use crate::policy::{Tolerance, View, decide, tolerances};
use crate::segment::Segment;
use crate::state::tests_rig::{Rig, boot, host, instance, operator};
use crate::state::{Instance, RecoveryStage, Settings};
use crate::time::{ClusterTime, Millis};

/// A host, numbered by its place in the list from 1.
#[derive(Debug, Clone, Default)]
pub(super) struct Machine {
    pub(super) memory: u64,
    pub(super) details: HostDetails,
    pub(super) rack: Option<u8>,
}

/// A guest, numbered by its place in the list from 11.
#[derive(Debug, Clone)]
pub(super) struct Vm {
    pub(super) host: u8,
    pub(super) memory: u64,
    pub(super) priority: u16,
    pub(super) state: InstanceState,
    pub(super) details: GuestDetails,
}

pub(super) const FIRST: u8 = 11;

pub(super) struct Fleet {
    pub(super) rig: Rig,
    pub(super) machines: Vec<Machine>,
    pub(super) vms: Vec<Vm>,
    /// The hosts that send no heartbeats.
    pub(super) silent: BTreeSet<u8>,
}

pub(super) fn machine(memory: u64) -> Machine {
    Machine { memory, ..Machine::default() }
}

pub(super) fn vm(host: u8, memory: u64) -> Vm {
    let details = GuestDetails { booted: true, ..GuestDetails::default() };
    Vm { host, memory, priority: 500, state: InstanceState::Running, details }
}

pub(super) fn rule(name: &str, guests: &[u8], kind: RuleKind, is_hard: bool) -> PlacementRule {
    PlacementRule { id: name.parse().unwrap(), guests: guests.iter().copied().map(instance).collect(), kind, is_hard }
}

pub(super) fn set(rule: PlacementRule) -> Change {
    Change::Placement(PlacementChange::RuleSet(rule))
}

pub(super) fn rack(number: u8) -> HostLabel {
    format!("rack=r{number}").parse().unwrap()
}

impl Machine {
    pub(super) fn with_dmz(mut self) -> Self {
        self.details.offer(Resource::Network, ["dmz".into()]);
        self
    }

    pub(super) fn in_rack(self, rack: u8) -> Self {
        Self { rack: Some(rack), ..self }
    }
}

impl Vm {
    pub(super) fn on_dmz(mut self) -> Self {
        self.details.needs.push(Need { resource: Resource::Network, name: "dmz".into() });
        self
    }
}

impl Clone for Fleet {
    fn clone(&self) -> Self {
        let rig = Rig { state: self.rig.state.clone(), by: operator(), ..self.rig };
        Self { rig, machines: self.machines.clone(), vms: self.vms.clone(), silent: self.silent.clone() }
    }
}

impl Fleet {
    /// It has at least the three hosts of the rig. Each starts one guest at a time.
    pub(super) fn new(machines: Vec<Machine>, vms: Vec<Vm>) -> Self {
        let mut fleet = Self { rig: Rig::green().upgraded(), machines, vms, silent: BTreeSet::new() };
        let settings = Settings { starts_per_host_max: 1, ..Settings::default() };
        fleet.rig.ok(Change::SettingsSet { settings });
        for number in fleet.numbers() {
            if number > 3 {
                fleet.rig.join(number);
                fleet.rig.ok(fleet.rig.enrolment(number, 1));
            }
            fleet.report(number);
            fleet.admit(number);
            if let Some(HostLabel { key, value }) = fleet.machines[usize::from(number - 1)].rack.map(rack) {
                fleet.rig.ok(Change::Placement(PlacementChange::Labels {
                    host: host(number),
                    labels: [(key, value)].into(),
                }));
            }
        }
        fleet
    }

    pub(super) fn numbers(&self) -> std::ops::RangeInclusive<u8> {
        1..=u8::try_from(self.machines.len()).unwrap()
    }

    pub(super) fn vm(&mut self, number: u8) -> &mut Vm {
        &mut self.vms[usize::from(number - FIRST)]
    }

    pub(super) fn row(&self, number: u8) -> &Instance {
        self.rig.state.instance(&instance(number)).unwrap()
    }

    pub(super) fn plan_with(&mut self, planning: PlanningPatch) {
        let patch = SegmentPatch { planning: Added(planning), ..SegmentPatch::default() };
        self.rig.ok(Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch }));
    }

    fn boot_of(&self, number: u8) -> u8 {
        self.rig.state.host(&host(number)).and_then(|row| row.agent.as_ref()).map_or(number, |agent| agent.boot.0[0])
    }

    pub(super) fn report(&mut self, number: u8) {
        self.report_boot(number, self.boot_of(number));
    }

    fn report_boot(&mut self, number: u8, boot_number: u8) {
        let own = Vec::from_iter((FIRST..).zip(&self.vms).filter(|(_, vm)| vm.host == number));
        let mut report = Rig::list(boot_number, &Vec::from_iter(own.iter().map(|(id, _)| *id)));
        let machine = &self.machines[usize::from(number - 1)];
        report.memory_mib = machine.memory;
        *report.details = Some(Arc::new(machine.details.clone()));
        for (row, (_, vm)) in report.instances.iter_mut().zip(own) {
            row.memory_mib = vm.memory;
            row.priority = vm.priority;
            row.state = vm.state;
            *row.details = Some(Arc::new(vm.details.clone()));
        }
        self.rig.ok(Change::AgentReport { host: host(number), report });
    }

    fn admit(&mut self, number: u8) {
        let boot = boot(self.boot_of(number));
        self.rig.vote_all(number, Verdict::Alive { boot });
        self.rig.ok(Change::HostAdmit { host: host(number), boot });
    }

    /// Hosts die at once, and are proven dead at once.
    pub(super) fn kill(&mut self, numbers: &[u8]) {
        self.silent.extend(numbers);
        for number in numbers.iter().copied() {
            self.rig.vote_all(number, Verdict::Unreachable);
            self.rig.ok(Change::HostConfirmDead { host: host(number), reason: "test".into(), boot: None });
            self.vms.iter_mut().filter(|vm| vm.host == number).for_each(|vm| vm.state = InstanceState::Stopped);
        }
    }

    /// A host boots again, with its guests stopped.
    pub(super) fn revive(&mut self, number: u8) {
        self.silent.remove(&number);
        self.vms.iter_mut().filter(|vm| vm.host == number).for_each(|vm| vm.state = InstanceState::Stopped);
        self.report_boot(number, self.boot_of(number) + 100);
        self.rig.clock += 60_000;
        self.admit(number);
    }

    /// Applies the leader's plans, and its steps of placement and of the reconciler. Returns whether there were any.
    pub(super) fn step(&mut self) -> bool {
        let mut view = View { leading: Some((NOW, ClusterTime(self.rig.clock))), ..View::default() };
        for number in self.numbers().filter(|number| !self.silent.contains(number)) {
            view.heard(&host(number), boot(self.boot_of(number)), NOW, Millis(2500));
        }
        let mut changes = decide(&self.rig.state, &view, NOW).changes;
        changes.retain(|change| {
            matches!(change, Change::RecoveryPlan { .. } | Change::Placement(_) | Change::Reconcile(_))
        });
        for change in &changes {
            self.rig.ok(change.clone());
        }
        !changes.is_empty()
    }

    /// Lets the leader decide until it has nothing to do.
    pub(super) fn decide(&mut self) {
        assert!((0..100).any(|_| !self.step()), "the leader comes to no end");
    }

    /// Lets the leader decide and the targets start their guests, until nothing more happens.
    pub(super) fn recover(&mut self) {
        for _ in 0..100 {
            self.decide();
            let ordered = self.rig.state.instances().filter_map(|row| Some((row.id, row.assignment()?.clone())));
            let ordered = Vec::from_iter(ordered);
            if ordered.is_empty() {
                return;
            }
            for (id, order) in ordered {
                let outcome = Outcome::Observed(InstanceState::Running);
                self.rig.ok(Change::RecoveryResult {
                    instance: id,
                    token: order.token,
                    outcome,
                    reason: Default::default(),
                });
                self.arrive(id.0[0], order.host.as_str()[4..].parse().unwrap());
            }
        }
        panic!("the recovery comes to no end");
    }

    /// The target of a guest's migration reports a failure, or gets the guest if that is empty.
    pub(super) fn end_migration(&mut self, guest: u8, failure: &str) {
        let to: u8 = self.row(guest).migration().unwrap().to.as_str()[4..].parse().unwrap();
        let token = self.row(guest).tracking.requests[0].token;
        self.machines[usize::from(to - 1)].details.results =
            vec![RequestResult { instance: instance(guest), token, failure: failure.into() }];
        self.report(to);
        if failure.is_empty() {
            self.arrive(guest, to);
        }
    }

    /// A guest runs on a host from now on.
    pub(super) fn arrive(&mut self, guest: u8, to: u8) {
        let from = std::mem::replace(&mut self.vm(guest).host, to);
        self.vm(guest).state = InstanceState::Running;
        self.report(to);
        if !self.silent.contains(&from) {
            self.report(from);
        }
    }

    /// Returns the host of each guest; 0 for one that does not run.
    pub(super) fn places(&self) -> Vec<u8> {
        self.vms.iter().map(|vm| if vm.state == InstanceState::Running { vm.host } else { 0 }).collect()
    }

    pub(super) fn has_parked(&self) -> bool {
        let mut recoveries = self.rig.state.instances().filter_map(|row| row.recovery.as_ref());
        recoveries.any(|recovery| matches!(recovery.stage, RecoveryStage::Parked(_)))
    }

    pub(super) fn tolerance(&self) -> Tolerance {
        tolerances(&self.rig.state, &BTreeSet::new()).remove(&Segment::default().id).unwrap()
    }

    /// Returns what `status` says of the guests.
    pub(super) fn problems(&self) -> Vec<String> {
        self.rig.state.guest_problems().iter().map(|problem| format!("{} {}", problem.name, problem.text)).collect()
    }
}
