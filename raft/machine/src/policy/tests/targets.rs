//! Guests' records, and what the planner makes of the targets' answers and refusals.

use std::collections::BTreeSet;

use super::fleet::{FIRST, Fleet, Vm, machine, vm};
use crate::added::Added;
use crate::command::{Change, Destination};
use crate::guest::{CanStart, Correction, GuestAction, RecordFacts, RecordOrigin, StartAnswer, StartChecks};
use crate::health::assessment::plan_losses;
use crate::outcome::{InstanceState, Outcome, Refusal};
use crate::state::tests_rig::{host, instance};

fn facts(vm: &mut Vm) -> &mut RecordFacts {
    vm.details.notes.record.get_or_insert_default()
}

/// The guests are on host1. Earlier hosts have more room.
fn fleet(hosts: u64, guests: usize) -> Fleet {
    let mut machines = Vec::from_iter((0..hosts).map(|number| machine(9000 - number)));
    machines.iter_mut().for_each(|machine| *machine.details.start_checks = Some(StartChecks::default()));
    let mut guest = vm(1, 64);
    facts(&mut guest).origin = RecordOrigin::Running;
    Fleet::new(machines, vec![guest; guests])
}

fn no() -> CanStart {
    CanStart::No("why".into())
}

impl Fleet {
    fn checks(&mut self, number: u8) -> &mut StartChecks {
        self.machines[usize::from(number - 1)].details.start_checks.as_mut().unwrap()
    }

    fn answer(&mut self, number: u8, can_start: CanStart) {
        self.checks(number).answers.insert(instance(FIRST), StartAnswer { fingerprint: 0, can_start });
        self.report(number);
    }

    fn forecast_target(&self) -> Option<String> {
        match &plan_losses(&self.rig.state, &BTreeSet::new()).of(self.row(FIRST))?.destination {
            Destination::Host { host, .. } => Some(host.to_string()),
            Destination::Parked(_) => None,
        }
    }

    /// Refuses the next start, and returns where that was.
    fn refuse(&mut self) -> String {
        self.decide();
        let order = self.row(FIRST).assignment().unwrap().clone();
        let outcome = Outcome::Refused(Refusal::Hypervisor);
        self.rig.ok(Change::RecoveryResult {
            instance: instance(FIRST),
            token: order.token,
            outcome,
            reason: Added("why".into()),
        });
        self.rig.clock += 60_000;
        order.host.to_string()
    }

    fn request(&mut self, action: GuestAction) {
        self.rig.ok(Change::InstanceRequest { instance: instance(FIRST), action });
    }
}

#[test]
fn a_recovery_tries_a_yes_then_a_host_without_an_answer_and_never_a_no() {
    let mut fleet = fleet(4, 1);
    fleet.answer(2, no());
    fleet.answer(4, CanStart::Yes);
    fleet.kill(&[1]);
    assert_eq!([fleet.refuse(), fleet.refuse(), fleet.refuse()], ["host4", "host3", "host4"]);
}

#[test]
fn an_answer_about_an_earlier_record_counts_for_nothing() {
    let mut fleet = fleet(3, 1);
    fleet.answer(2, no());
    fleet.answer(3, CanStart::Yes);
    let doubt = |fleet: &Fleet| fleet.rig.state.host(&host(3)).unwrap().why_start_is_unknown(fleet.row(FIRST));
    assert_eq!((fleet.forecast_target(), doubt(&fleet)), (Some("host3".into()), None));
    facts(fleet.vm(FIRST)).fingerprint = 1;
    fleet.report(1);
    assert_eq!(fleet.forecast_target().unwrap(), "host2");
    assert_eq!(doubt(&fleet).unwrap(), "has not checked its definition yet");
}

#[test]
fn a_refusal_outlasts_its_recovery_until_its_cause_may_have_changed() {
    let mut refused = fleet(3, 1);
    refused.answer(2, CanStart::Yes);
    refused.kill(&[1]);
    assert_eq!(refused.refuse(), "host2");
    refused.recover();
    refused.answer(2, CanStart::Unknown("why".into()));
    refused.answer(2, CanStart::Yes);
    assert_eq!((refused.places(), refused.forecast_target()), (vec![3], None));
    let changes: [fn(&mut Fleet); 3] = [
        |fleet| fleet.answer(2, no()),
        |fleet| fleet.checks(2).libvirt_run += 1,
        |fleet| {
            fleet.rig.ok(Change::HostMaintenance { host: host(2), reason: None });
        },
    ];
    for change in changes {
        let mut fleet = refused.clone();
        change(&mut fleet);
        fleet.answer(2, CanStart::Yes);
        assert_eq!(fleet.forecast_target().unwrap(), "host2");
    }
}

#[test]
fn a_guest_that_no_host_accepts_starts_after_a_correction_or_an_operator_s_order() {
    let correction = Correction { definition: "<new/>".into(), ..Correction::default() };
    for (action, started) in [(GuestAction::Start, "<domain/>"), (GuestAction::Correct(correction.into()), "<new/>")] {
        let mut fleet = fleet(3, 1);
        (2..=3).for_each(|number| fleet.answer(number, no()));
        fleet.kill(&[1]);
        fleet.decide();
        assert!(fleet.has_parked());
        fleet.request(action);
        fleet.decide();
        assert_eq!((fleet.row(FIRST).assignment().is_some(), &*fleet.row(FIRST).definition), (true, started));
    }
}

#[test]
fn the_record_of_the_last_run_survives_a_crash_but_neither_a_clean_stop_nor_an_edit() {
    for (state, persistent_digest, memory) in
        [(InstanceState::Crashed, 0, 64), (InstanceState::Crashed, 1, 32), (InstanceState::Stopped, 0, 32)]
    {
        let mut fleet = fleet(3, 1);
        *fleet.vm(FIRST) = Vm { state, ..vm(1, 32) };
        facts(fleet.vm(FIRST)).persistent_digest = persistent_digest;
        fleet.report(1);
        assert_eq!(fleet.row(FIRST).memory_mib, memory, "{state:?} {persistent_digest}");
    }
}

#[test]
fn a_large_segment_asks_a_few_hosts_about_each_guest_and_keeps_asking_one_that_said_no() {
    let asked = |fleet: &Fleet, guest| {
        let plans = plan_losses(&fleet.rig.state, &BTreeSet::new());
        let questions = |number| fleet.rig.state.start_questions(&host(number), plans.questions_for(&host(number)));
        Vec::from_iter(fleet.numbers().filter(|number| questions(*number).contains_key(&instance(guest))))
    };
    assert_eq!(asked(&fleet(8, 1), FIRST), [2, 3, 4, 5, 6, 7, 8]);
    let mut large = fleet(29, 2);
    let first = asked(&large, FIRST);
    assert!((4..=5).contains(&first.len()), "{first:?}");
    assert_ne!(first, asked(&large, FIRST + 1));
    first.iter().for_each(|number| large.answer(*number, no()));
    let then = asked(&large, FIRST);
    assert!(then.len() >= first.len() + 4 && first.iter().all(|number| then.contains(number)), "{then:?}");
}
