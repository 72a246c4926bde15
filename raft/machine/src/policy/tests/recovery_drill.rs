//! Recovery drills: what is refused, and how one goes wrong. The scenarios play whole ones.

use super::fleet::{FIRST, Fleet, machine, vm};
use crate::command::Change;
use crate::drill::RecoveryDrillPhase;
use crate::lifecycle::HostStep;
use crate::state::tests_rig::{host, instance};

fn step(step: HostStep) -> Change {
    Change::Host { host: host(1), step }
}

fn drill() -> Change {
    step(HostStep::RecoveryDrill { guest: instance(FIRST) })
}

fn maintenance(is_on: bool) -> Change {
    Change::HostMaintenance { host: host(1), reason: is_on.then(|| "drill".into()) }
}

#[test]
fn a_drill_needs_a_host_in_maintenance_that_runs_the_test_guest_and_nothing_else() {
    let mut fleet = Fleet::new(vec![machine(1024); 3], vec![vm(1, 64), vm(1, 64)]);
    let refusal = |fleet: &mut Fleet| fleet.rig.refused(drill()).to_string();
    assert!(refusal(&mut fleet).contains("it is not in maintenance"));
    fleet.rig.ok(maintenance(true));
    assert!(refusal(&mut fleet).contains("it also runs 1 other guest(s), such as vm12"));
    fleet.arrive(FIRST, 2);
    assert!(refusal(&mut fleet).contains("vm11 does not run there"));
}

#[test]
fn a_drill_keeps_its_host_in_maintenance_and_fails_if_no_proof_comes() {
    let mut fleet = Fleet::new(vec![machine(1024); 3], vec![vm(1, 64)]);
    fleet.rig.ok(maintenance(true));
    fleet.rig.ok(drill());
    assert!(fleet.rig.refused(maintenance(false)).to_string().contains("is in a recovery drill"));
    let mut after = |millis| {
        fleet.rig.clock += millis;
        fleet.rig.ok(step(HostStep::RecoveryDrillAdvance));
        let drill = fleet.rig.state.host(&host(1)).unwrap().life.recovery_drill.0.clone().unwrap();
        (drill.phase, drill.failure.is_some())
    };
    assert_eq!(
        [after(1000), after(600_000)],
        [(RecoveryDrillPhase::Fencing, false), (RecoveryDrillPhase::Ended, true)]
    );
    assert_eq!(fleet.rig.state.host(&host(1)).unwrap().life.order, None, "the fence ends with its drill");
}
