//! Faults and scenarios that real hosts do not support, with the reasons.

use std::collections::BTreeMap;

use quorumfence_machine::HostId;

use crate::fault::{
    Blow, BmcTrouble, Deed, Fault, Gear, GuestStep, HostAction, HostBlow, HypervisorTrouble, Levels, OperatorAction,
    Place, ProtectionDeed,
};
use crate::nemesis::vocabulary;
use crate::scenario::{MEMORY_MIB, Machine, SNAPSHOT_AFTER, Scenario, Scene, Vm};
use crate::script::Action;
use crate::swarm::Kind;

/// Kinds of faults that a plan for this world leaves out as a whole.
pub const KINDS_LEFT_OUT: [Kind; 6] =
    [Kind::Weather, Kind::Disks, Kind::Clocks, Kind::Stalls, Kind::Members, Kind::Damage];

/// Controllers and hosts of this world.
const CONTROLLERS: u8 = 3;
const HOSTS: usize = 3;

/// Returns why this world cannot play a scenario; `None` when it can.
#[must_use]
pub fn unable(scenario: &Scenario) -> Option<String> {
    let mut actions = scenario.script.actions.iter();
    let Scene { only_simulated, .. } = &scenario.scene;
    let scene = only_simulated
        .clone()
        .or_else(|| cannot_set(&scenario.scene).or_else(|| cannot_condemn(scenario)).map(String::from));
    scene.or_else(|| actions.find_map(|action| Some(format!("'{action}': {}", lacks(&action.fault)?))))
}

/// Returns what a scenario begins with and this world has not.
fn cannot_set(scene: &Scene) -> Option<&'static str> {
    let Scene { seed: _, armed: _, controllers, clients, founding, drift, snapshot_after, machines, .. } = scene;
    let vms = || machines.iter().flat_map(|machine| &machine.instances);
    let is_other = |machine: &Machine| machine.memory_mib != MEMORY_MIB;
    let has_other_levels = |machine: &Machine| machine.levels != Some(Levels(vec![vec![Gear::Bmc]]));
    let has_controller = |machine: &Machine| !machine.controllers.is_empty();
    let is_odd = |vm: &Vm| *vm != Vm { priority: vm.priority, ..Vm::of(vm.name.clone()) };
    [
        (*controllers != CONTROLLERS, "this world has three controllers"),
        (machines.len() != HOSTS, "this world has three hosts"),
        (scene.profile().is_none(), "its cluster is founded with the product's own settings, and nobody changes them"),
        (!scene.reserved.is_empty(), "this world reserves no host"),
        (*clients, "this world has no clients"),
        (*founding, "this world creates its cluster before a scenario starts"),
        (drift.iter().any(|drift| *drift != 0), "everything runs on one machine with one clock"),
        (*snapshot_after != SNAPSHOT_AFTER, "its controllers take snapshots when the product does"),
        (machines.iter().any(is_other), "an agent reports the memory of the machine that it runs on"),
        (machines.iter().any(has_other_levels), "every host is fenced by its BMC alone"),
        (machines.iter().any(has_controller), "the controllers run beside the hosts, and not on them"),
        (vms().any(is_odd), "its guests all opt in, and need the same memory"),
    ]
    .into_iter()
    .find_map(|(is_so, why)| is_so.then_some(why))
}

/// A host that answers ping is not condemned for a silent agent, and every host answers here.
fn cannot_condemn(scenario: &Scenario) -> Option<&'static str> {
    let is_pinged = |host: &HostId| {
        let named = |machine: &&Machine| format!("host{}", machine.number) == host.as_str();
        scenario.scene.machines.iter().find(named).is_some_and(|machine| machine.ping)
    };
    let is_condemned =
        |action: &Action| matches!(&action.fault, Fault::Host(host, HostBlow::Freeze(_)) if !is_pinged(host));
    scenario.script.actions.iter().any(is_condemned).then_some("every host answers ping")
}

/// Returns the kinds of faults that a nemesis can do here and that did not happen, sorted.
pub fn never(happened: &BTreeMap<String, u64>) -> Vec<String> {
    let kinds: Vec<Kind> = Kind::ALL.into_iter().filter(|kind| !KINDS_LEFT_OUT.contains(kind)).collect();
    let possible = vocabulary(&kinds).into_iter().filter(|(_, fault)| lacks(fault).is_none());
    possible.map(|(kind, _)| kind).filter(|kind| !happened.contains_key(kind)).collect()
}

/// Returns a fault as it is, but for a firewall: the cable is pulled instead.
pub(super) fn without_firewall(fault: Fault) -> Fault {
    if let Fault::Reject(place) = fault { Fault::Isolate(place) } else { fault }
}

/// Returns whether this world can do a fault in a run that is not healed, and only there.
pub(super) fn can_leave_in_place(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Lifecycle(_, HostAction::LosesMount | HostAction::DiskFills | HostAction::PlannedReboot)
            | Fault::Instance(
                _,
                OperatorAction::End | OperatorAction::Defined(GuestStep::RequestStart | GuestStep::RequestMove)
            )
            | Fault::Operator(Deed::Protection(ProtectionDeed::FollowAdvice | ProtectionDeed::CheckStatus))
    )
}

/// Returns why this world cannot do a fault; `None` when it can.
#[must_use]
pub fn lacks(fault: &Fault) -> Option<&'static str> {
    match fault {
        Fault::Controller(_, Blow::Kill | Blow::Start | Blow::Pause(_))
        | Fault::Isolate(Place::Host(_) | Place::Bmc(_))
        | Fault::Rejoin(Place::Host(_) | Place::Bmc(_))
        | Fault::Host(
            _,
            HostBlow::PowerCut | HostBlow::PowerOn | HostBlow::Reboot | HostBlow::Freeze(_) | HostBlow::RestartAgent,
        )
        | Fault::Bmc(_, BmcTrouble::Works | BmcTrouble::Silent)
        | Fault::Hypervisor(_, HypervisorTrouble::Works | HypervisorTrouble::Hangs)
        | Fault::Operator(
            Deed::Arm | Deed::Disarm | Deed::StartMaintenance(_) | Deed::EndMaintenance(_) | Deed::ConfirmDead(_),
        )
        | Fault::Explain(_)
        | Fault::Heal => None,
        Fault::Operator(
            Deed::InsistDead(_)
            | Deed::Enrol(..)
            | Deed::Set(_)
            | Deed::RevokeToken(_)
            | Deed::DisarmFor(_)
            | Deed::Upgrade
            | Deed::Retire(_)
            | Deed::LetIn(_)
            | Deed::ShowOut(_)
            | Deed::Rotate
            | Deed::Overcommit(_)
            | Deed::Report(_)
            | Deed::Regroup(_),
        ) => Some("the people of this world do not"),
        Fault::Controller(_, Blow::Stall(..)) | Fault::Host(_, HostBlow::Stall(..)) => Some("it has no failpoints"),
        Fault::Controller(_, Blow::SmallMtu | Blow::WrongDate | Blow::Blocks(_)) => {
            Some("its controllers share one address and one clock")
        }
        Fault::Controller(_, Blow::Wipe) => Some("it cannot replace a controller"),
        Fault::Member(_) => Some("it cannot change the members; use --world processes"),
        Fault::Instance(..) => Some("it cannot start, stop or move guests by hand"),
        Fault::Lifecycle(..)
        | Fault::SwitchReboot(..)
        | Fault::Probes { .. }
        | Fault::LateListener(_)
        | Fault::Operator(Deed::Host(..) | Deed::Policy(_) | Deed::Placement(_) | Deed::Protection(_)) => {
            Some("only the simulation has it")
        }
        Fault::Nova(_) => Some("the guests of this world are libvirt's"),
        Fault::Controller(_, Blow::PowerCut) => {
            Some("a controller is a process of this machine, whose kernel keeps what it wrote; kill it instead")
        }
        Fault::Controller(_, Blow::Snapshot | Blow::HandOver) => {
            Some("it cannot be triggered from outside the process")
        }
        Fault::Disk(_, _) => Some("the controllers share the disk of this machine"),
        Fault::WallClock(_, _) => Some("everything runs on one machine with one clock"),
        Fault::Host(_, HostBlow::Watchdog(_)) => Some("a namespace has no watchdog"),
        Fault::Cut { .. } | Fault::Join { .. } | Fault::Reject(_) => Some("cables are pulled as a whole"),
        Fault::Isolate(Place::Controller(_)) | Fault::Rejoin(Place::Controller(_)) => {
            Some("the controllers have no cable of their own")
        }
        Fault::Bmc(..) => Some("a BMC here answers, is silent or is gone"),
        Fault::Weather(_) => Some("the cables lose and delay nothing"),
        Fault::Hypervisor(
            _,
            HypervisorTrouble::Fails
            | HypervisorTrouble::LosesAnswer
            | HypervisorTrouble::Late(_)
            | HypervisorTrouble::RefusesLate(_)
            | HypervisorTrouble::Stale,
        ) => Some("libvirt here works or hangs"),
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::script::Script;

    #[test]
    fn a_fault_that_cannot_be_done_says_why() {
        let why = |text: &str| lacks(&text.parse::<Fault>().unwrap_or_else(|error| panic!("{text}: {error}")));
        assert_eq!(why("cut host host1 -> controller 1"), Some("cables are pulled as a whole"));
        assert_eq!(why("bmc host1 stale"), Some("a BMC here answers, is silent or is gone"));
        assert_eq!(why("controller 1 snapshot"), Some("it cannot be triggered from outside the process"));
    }

    #[test]
    fn what_never_happened_is_what_could_have() {
        let never = never(&BTreeMap::from([("host reboot".to_string(), 1)]));
        assert!(never.contains(&"host power-cut".to_string()), "{never:?}");
        for kind in ["host reboot", "bmc stale", "disk full"] {
            assert!(!never.contains(&kind.to_string()), "{kind}: {never:?}");
        }
    }

    #[test]
    fn one_script_has_every_kind_and_nothing_that_cannot_be_done() {
        let script: Script = include_str!("../../../scripts/every-fault-of-hosts.txt").parse().unwrap();
        let faults = || script.actions.iter().map(|action| &action.fault);
        assert_eq!(faults().filter(|fault| lacks(fault).is_some()).collect::<Vec<_>>(), Vec::<&Fault>::new());
        assert_eq!(never(&faults().map(|fault| (fault.kind(), 1)).collect()), Vec::<String>::new());
    }

    #[test]
    fn a_scenario_that_cannot_be_played_says_why() {
        let scenarios = std::env::current_dir().expect("tests run in their package").join("scenarios");
        let why = |name: &str| unable(&Scenario::read(&scenarios.join(name)).unwrap_or_else(|error| panic!("{error}")));
        assert_eq!(why("fencing/cut-off-host-is-powered-off-first"), None);
        assert_eq!(why("evidence/an-agent-hangs-and-its-host-answers"), None);
        for (name, words) in [
            ("evidence/a-frozen-agent-is-a-dead-host", "every host answers ping"),
            ("evidence/five-controllers-need-three", "this world has three controllers"),
            (
                "recovery/by-priority-as-far-as-there-is-room",
                "an agent reports the memory of the machine that it runs on",
            ),
            ("fencing/second-level-when-the-bmc-is-gone", "every host is fenced by its BMC alone"),
            ("fencing/no-session-free", "'5s bmc host2 busy': a BMC here answers, is silent or is gone"),
        ] {
            assert_eq!(why(name).as_deref(), Some(words), "{name}");
        }
    }

    #[test]
    fn power_cables_agents_people_and_processes_can_be_hurt() {
        let text = "1s controller leader kill\n1s controller all start\n1s controller 2 pause 3s\n\
                    2s isolate host host2\n2s isolate bmc host2\n2s rejoin bmc host2\n2s bmc host2 silent\n\
                    3s host host1 reboot\n3s host host1 freeze 2s\n3s host host1 restart-agent\n\
                    4s hypervisor host1 hangs\n4s operator confirm-dead host1\n5s heal\n";
        let script: Script = text.parse().unwrap_or_else(|error| panic!("{error}"));
        assert!(script.actions.iter().all(|action| lacks(&action.fault).is_none()));
    }
}
