//! Machine identity: a host's agent and its fencing devices must belong to the same machine.

use crate::command::{AgentReport, Change};
use crate::id::SystemUuid;
use crate::reply::Rejected;
use crate::state::tests::rig::{Rig, boot, host};
use crate::time::Millis;

#[test]
fn one_device_belongs_to_one_host() {
    let mut rig = Rig::disarmed();
    let Change::HostEnrol { enrolment, .. } = rig.enrolment(1, 1) else { unreachable!() };
    let stolen = Change::HostEnrol { host: host(2), enrolment };
    assert_eq!(rig.refused(stolen), Rejected::DeviceTaken { address: "127.0.0.1:0".into(), host: host(1) });
}

#[test]
fn a_device_of_another_machine_is_refused() {
    let mut rig = Rig::disarmed();
    let report = AgentReport {
        boot: boot(1),
        system_uuid: Some(SystemUuid([1; 16])),
        memory_mib: 1024,
        instances: Vec::new(),
        cannot_refuse: false,
        listed: Millis(0),
        as_of: None,
        details: Default::default(),
    };
    rig.ok(Change::AgentReport { host: host(1), report });
    let Change::HostEnrol { host, mut enrolment } = rig.enrolment(1, 1) else { unreachable!() };
    enrolment.levels[0].devices[0].identity = Some(SystemUuid([2; 16]));
    let wrong = Rejected::WrongMachine { address: "127.0.0.1:0".into(), host: host.clone() };
    assert_eq!(rig.refused(Change::HostEnrol { host, enrolment }), wrong);
}

#[test]
fn system_uuid_from_the_agent_identifies_a_host_until_it_is_fenced() {
    let mut rig = Rig::green();
    let machine = |rig: &Rig| rig.state.machine(rig.state.host(&host(1)).unwrap());
    assert_eq!(machine(&rig), None, "its agent could not read it");
    let report = AgentReport {
        boot: boot(1),
        system_uuid: Some(SystemUuid([1; 16])),
        memory_mib: 1024,
        instances: Vec::new(),
        cannot_refuse: false,
        listed: Millis(0),
        as_of: None,
        details: Default::default(),
    };
    rig.ok(Change::AgentReport { host: host(1), report });
    assert_eq!(machine(&rig), Some(SystemUuid([1; 16])));
    rig.fence(1);
    assert_eq!(machine(&rig), None, "a fenced host may return as another one");
}

fn report_of(machine: u8, boot_number: u8) -> Change {
    let report = AgentReport {
        boot: boot(boot_number),
        system_uuid: Some(SystemUuid([machine; 16])),
        memory_mib: 1024,
        instances: Vec::new(),
        cannot_refuse: false,
        listed: Millis(0),
        as_of: None,
        details: Default::default(),
    };
    Change::AgentReport { host: host(2), report }
}

#[test]
fn the_boot_of_another_machine_proves_nothing() {
    let mut rig = Rig::green();
    rig.ok(report_of(1, 2));
    let token = rig.decide(2);
    assert!(matches!(rig.refused(report_of(7, 12)), Rejected::Invalid(_)));
    let new_boot = Change::FenceNewBoot { token, boot: boot(12) };
    assert_eq!(rig.refused(new_boot.clone()), Rejected::WrongBoot(host(2)));
    rig.report(2, 12, &[]);
    assert!(matches!(rig.refused(report_of(7, 13)), Rejected::Invalid(_)), "a report without a UUID forgets none");
    rig.ok(report_of(1, 12));
    rig.ok(new_boot);
}

#[test]
fn a_replaced_machine_returns_after_a_new_enrolment() {
    let mut rig = Rig::green();
    rig.ok(report_of(1, 2));
    let Change::HostEnrol { host: name, mut enrolment } = rig.enrolment(2, 1) else { unreachable!() };
    enrolment.levels[0].devices[0].identity = Some(SystemUuid([7; 16]));
    let enrol = Change::HostEnrol { host: name, enrolment };
    assert!(matches!(rig.refused(enrol.clone()), Rejected::WrongMachine { .. }), "the old machine is up");
    rig.fence(2);
    assert!(matches!(rig.refused(report_of(7, 12)), Rejected::Invalid(_)));
    rig.ok(enrol.clone());
    assert!(matches!(rig.refused(report_of(1, 12)), Rejected::Invalid(_)), "the old machine is out");
    rig.ok(report_of(7, 12));
    rig.ok(enrol);
    let Change::HostEnrol { host: name, enrolment } = rig.enrolment(2, 1) else { unreachable!() };
    let mut wrong = enrolment;
    wrong.levels[0].devices[0].identity = Some(SystemUuid([8; 16]));
    let refused = rig.refused(Change::HostEnrol { host: name, enrolment: wrong });
    assert!(matches!(refused, Rejected::WrongMachine { .. }), "the living agent is asked again");
}
