//! The verdict, on a site whose records and observations a test changes at will.

mod checks;
mod digests;
mod file_locks;
mod hosts;
mod present;
mod properties;
mod quorum;
mod survival;
mod triage;

use std::sync::Arc;

use super::assessment;
use super::fleet::{FIRST, vm};
use crate::command::{Uncertainty, Verdict};
use crate::guest::{GuestDetails, HostDetails};
use crate::health::assessment::plan_losses;
use crate::health::protection::{Code, ControllerObservation};
use crate::health::{
    ConnectionFacts, ControllerChecks, DigestComparison, Finding, Health, History, HostChecks, Inputs,
    health_with_digests,
};
use crate::id::{ControllerId, SystemUuid};
use crate::lifecycle::{Announcement, StopKind};
use crate::segment::Segment;
use crate::state::tests_rig::{Rig, boot, host, instance};
use crate::state::{Cluster, Host, Instance, Maintenance, Record, State};
use crate::time::Millis;
use crate::token::LogIndex;

const NONE: [&str; 0] = [];

/// An armed cluster of three voters and three hosts, with a guest on each of the first two.
struct Site {
    rig: Rig,
    inputs: Inputs,
    digests: DigestComparison,
    connections: ConnectionFacts,
    history: History,
}

impl Site {
    fn new() -> Self {
        let assessment::Site { fleet, seen } = assessment::Site::with(vec![vm(1, 600), vm(2, 600)]);
        let ids = [1, 2, 3].map(ControllerId);
        let inputs = Inputs {
            observations: seen,
            checks: ids.map(|id| (id, ControllerChecks::default())).into(),
            members: ids.map(|id| (id, format!("c{}:7420", id.0))).into(),
            agent_lease: Millis(10_000),
            ..Inputs::default()
        };
        let mut site = Self {
            rig: fleet.rig,
            inputs,
            digests: DigestComparison::default(),
            connections: ConnectionFacts::default(),
            history: History::default(),
        };
        for number in 1..=3 {
            let machine = Some(SystemUuid([100 + number; 16]));
            site.edit_host(number, |row| row.enrolment.as_mut().unwrap().levels[0].devices[0].identity = machine);
        }
        site
    }

    fn put(&mut self, changed: impl IntoIterator<Item = Record>) {
        self.rig.state = State::from_records(self.rig.state.records().into_iter().chain(changed));
    }

    fn edit_host(&mut self, number: u8, edit: impl FnOnce(&mut Host)) {
        let mut row = self.rig.state.host(&host(number)).unwrap().clone();
        edit(&mut row);
        self.put([Record::Host(row)]);
    }

    fn edit_details(&mut self, number: u8, edit: impl FnOnce(&mut HostDetails)) {
        self.edit_host(number, |row| edit(Arc::make_mut(row.agent.as_mut().unwrap().details.as_mut().unwrap())));
    }

    fn edit_guest(&mut self, edit: impl FnOnce(&mut Instance, &mut GuestDetails)) {
        let mut row = self.rig.state.instance(&instance(FIRST)).unwrap().clone();
        let mut details = row.details.take().unwrap();
        edit(&mut row, Arc::make_mut(&mut details));
        *row.details = Some(details);
        self.put([Record::Instance(row)]);
    }

    fn edit_cluster(&mut self, edit: impl FnOnce(&mut Cluster)) {
        let mut row = self.rig.state.cluster().unwrap().clone();
        edit(&mut row);
        self.put([Record::Cluster(row)]);
    }

    fn edit_segment(&mut self, edit: impl FnOnce(&mut Segment)) {
        let mut row = self.rig.state.segments().next().unwrap().clone();
        edit(&mut row);
        self.put([Record::Segment(row)]);
    }

    fn maintain(&mut self, number: u8) {
        self.edit_host(number, |row| row.maintenance = Some(Maintenance { reason: "disk".into(), since: LogIndex(9) }));
    }

    fn reboot(&mut self, number: u8) {
        self.rig.vote_all(number, Verdict::CannotTell(Uncertainty::Stopping));
        let announcement = Announcement { boot: boot(number), sent: Millis(1), stop: Some(StopKind::Host) };
        self.edit_host(number, |row| row.life.announcement = Some(announcement));
    }

    fn voter(&mut self, id: u64) -> &mut ControllerObservation {
        self.inputs.observations.controllers.entry(ControllerId(id)).or_default()
    }

    fn break_bmc(&mut self, voter: u64, number: u8) {
        let check = self.voter(voter).levels.entry(host(number)).or_default().entry(0).or_default();
        check.failure = Some("no answer".into());
        check.age = Millis(1);
    }

    fn checks(&mut self, id: u64) -> &mut ControllerChecks {
        self.inputs.checks.get_mut(&ControllerId(id)).unwrap()
    }

    /// Returns what the second controller has found out about a host.
    fn checks_of(&mut self, number: u8) -> &mut HostChecks {
        self.checks(2).hosts.entry(host(number)).or_default()
    }

    fn health(&mut self) -> Health {
        self.inputs.now = Millis(self.rig.clock);
        self.inputs.observations.clock.0 = self.rig.clock;
        self.inputs.observations.wall.0 = self.rig.clock;
        let plans = plan_losses(&self.rig.state, &self.inputs.observations.unusable_targets(&self.rig.state));
        let health =
            health_with_digests(&self.rig.state, &self.inputs, &self.digests, &self.connections, &plans, &self.history);
        self.history = health.history.clone();
        health
    }

    fn wait(&mut self, seconds: u64) -> &mut Self {
        self.health();
        self.rig.clock += seconds * 1000;
        self
    }

    fn found(&mut self, code: Code) -> Vec<Finding> {
        self.health().findings.into_iter().filter(|finding| finding.code == code).collect()
    }

    fn texts(&mut self, code: Code) -> Vec<String> {
        self.found(code).into_iter().map(|finding| finding.text).collect()
    }

    /// Returns the codes that need a person. A consequence is indented.
    fn alarms(&mut self) -> Vec<String> {
        let urgent = self.health().findings.into_iter().filter(Finding::needs_person);
        urgent.map(|finding| format!("{}{}", if finding.cause.is_some() { " " } else { "" }, finding.code)).collect()
    }
}
