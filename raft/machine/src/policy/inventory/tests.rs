//! Inventory comparison: the reports that are proposed, and those that only repeat the log.

use super::differs;
use crate::command::{AgentReport, Change, InstanceReport, Verdict};
use crate::id::{ClusterId, InstanceId, SystemUuid};
use crate::outcome::InstanceState::{self, Running, Stopped};
use crate::segment::Segment;
use crate::state::Settings;
use crate::state::tests_rig::{Rig, boot, host};
use crate::time::Millis;
use crate::token::LogIndex;
use crate::version::Version;

/// An armed cluster of one voter in which hosts 1 and 2 are enrolled and have reported nothing.
fn cluster() -> Rig {
    let mut rig = Rig::empty();
    rig.ok(Change::ClusterCreate {
        cluster: ClusterId([1; 16]),
        name: "test".into(),
        address: "127.0.0.1:1".into(),
        settings: Settings::default(),
        version: Version::NEWEST,
    });
    rig.ok(Change::Arm { reason: "tests".into() });
    rig.ok(Change::SegmentCreate { segment: Segment::default() });
    for number in 1..=2 {
        rig.join(number);
        rig.ok(rig.enrolment(number, 1));
    }
    rig
}

fn instance(number: u8, state: InstanceState) -> InstanceReport {
    InstanceReport {
        id: InstanceId([number; 16]),
        name: format!("vm{number}"),
        state,
        ha_enabled: true,
        priority: 500,
        memory_mib: 512,
        definition: "<domain/>".into(),
        details: Default::default(),
    }
}

fn report(boot_number: u8, instances: Vec<InstanceReport>) -> AgentReport {
    AgentReport { instances, memory_mib: 16_384, listed: Millis(0), as_of: None, ..Rig::list(boot_number, &[]) }
}

fn commit(rig: &mut Rig, number: u8, report: AgentReport) {
    rig.ok(Change::AgentReport { host: host(number), report });
}

/// A cluster in which host 1 reported `known`; returns whether `next` says something else.
fn changes_state(known: &AgentReport, next: &AgentReport) -> bool {
    let mut rig = cluster();
    commit(&mut rig, 1, known.clone());
    differs(&rig.state, &host(1), next)
}

#[test]
fn first_report_of_a_host_is_proposed() {
    let rig = cluster();
    assert!(differs(&rig.state, &host(1), &report(1, Vec::new())));
    assert!(!differs(&rig.state, &host(9), &report(1, Vec::new())), "a host that did not join is not heard");
}

#[test]
fn same_report_is_not_proposed() {
    let known = report(1, vec![instance(1, Running), instance(2, Stopped)]);
    assert!(!changes_state(&known, &known));
}

#[test]
fn every_changed_field_is_proposed() {
    let known = report(1, vec![instance(1, Running), instance(2, Stopped)]);
    let with = |row: InstanceReport| AgentReport { instances: vec![instance(1, Running), row], ..known.clone() };
    let changed = [
        AgentReport { boot: boot(2), as_of: Some(LogIndex(u64::MAX)), ..known.clone() },
        AgentReport { boot: boot(2), ..known.clone() },
        AgentReport { memory_mib: 1, ..known.clone() },
        AgentReport { cannot_refuse: true, ..known.clone() },
        AgentReport { instances: vec![instance(1, Running)], ..known.clone() }.clone(),
        with(instance(2, Running)),
        with(InstanceReport { name: "another".into(), ..instance(2, Stopped) }),
        with(InstanceReport { ha_enabled: false, ..instance(2, Stopped) }),
        with(InstanceReport { definition: "<domain id='2'/>".into(), ..instance(2, Stopped) }),
    ];
    let said: Vec<bool> = changed.iter().map(|next| changes_state(&known, next)).collect();
    // A boot that has not been told of the last one may be over. A stopped guest that is gone changes nothing: it is
    // stopped either way.
    assert_eq!(said, [true, false, true, true, false, true, true, true, true]);
}

#[test]
fn report_that_differs_only_in_as_of_is_not_proposed() {
    let known = report(1, vec![instance(1, Running)]);
    assert!(!changes_state(&known, &AgentReport { as_of: Some(LogIndex(9)), ..known.clone() }));
}

#[test]
fn report_from_after_a_change_of_owner_is_proposed() {
    let mut rig = cluster();
    let list = |at: u64| AgentReport { as_of: Some(LogIndex(at)), ..report(1, vec![instance(1, Running)]) };
    let before = rig.index;
    commit(&mut rig, 2, report(2, vec![instance(1, Running)]));
    commit(&mut rig, 1, list(before));
    let given = rig.index - 1;
    assert!(!differs(&rig.state, &host(1), &list(given - 1)), "it is as old as the one that is known");
    assert!(differs(&rig.state, &host(1), &list(given)));
    commit(&mut rig, 1, list(given));
    assert!(!differs(&rig.state, &host(1), &list(given + 1)), "it is known");
}

#[test]
fn report_that_lacks_a_running_guest_is_proposed() {
    let known = report(1, vec![instance(1, Running)]);
    assert!(changes_state(&known, &report(1, Vec::new())));
}

#[test]
fn report_of_another_hosts_guest_is_not_proposed_twice() {
    let mut rig = cluster();
    commit(&mut rig, 2, report(2, vec![instance(1, Running)]));
    let stray = report(1, vec![instance(1, Running)]);
    assert!(differs(&rig.state, &host(1), &stray));
    commit(&mut rig, 1, stray.clone());
    assert!(!differs(&rig.state, &host(1), &stray));
}

#[test]
fn report_from_another_machine_is_not_proposed() {
    let from = |machine: Option<u8>| AgentReport {
        system_uuid: machine.map(|machine| SystemUuid([machine; 16])),
        ..report(1, Vec::new())
    };
    let mut rig = cluster();
    commit(&mut rig, 1, from(Some(1)));
    rig.vote(1, 1, Verdict::Alive { boot: boot(1) });
    rig.ok(Change::HostAdmit { host: host(1), boot: boot(1) });
    let changes_state = |machine: Option<u8>, next_boot: u8| {
        let as_of = rig.state.new_boot_since(&host(1), boot(next_boot));
        differs(&rig.state, &host(1), &AgentReport { boot: boot(next_boot), as_of, ..from(machine) })
    };
    assert!(changes_state(Some(1), 2), "the host rebooted");
    assert!(!changes_state(Some(2), 2), "what another machine says is refused, so it is not proposed again and again");
    assert!(!changes_state(None, 1), "an agent that cannot read its machine's name says nothing new");
}
