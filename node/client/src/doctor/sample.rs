//! Test fixture: a healthy cluster of three controllers, and hosts `a` and `b` with a guest each.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Actor, Change, ControllerId, Evidence, InstanceState, Millis, Outcome, Power, Verdict, Vote,
};
use quorumfence_node_core::sample::{Log, ME, boot, host, instance, report};

use super::{Clock, ClusterView, ControllerObservation, HostObservation, Member, Readings};

pub(super) fn cluster() -> ClusterView {
    let mut log = Log::of(&["a", "b"]);
    for (number, name) in [(1, "a"), (2, "b")] {
        log.report(name, report(number, vec![instance(number, InstanceState::Running)]));
        let verdict = Verdict::Alive { boot: boot(number) };
        log.vote(vec![Vote { host: host(name), verdict, evidence: Evidence::default() }]);
        let admit = Change::HostAdmit { host: host(name), boot: boot(number) };
        log.apply(Actor::Controller(ME), admit).expect("it is heard");
    }
    let ids = [1, 2, 3].map(ControllerId);
    let member = |id: ControllerId| Member { id, address: format!("c{}:7420", id.0), votes: true, answers: true };
    ClusterView {
        settings: log.state.settings(),
        version: log.state.version(),
        is_armed: false,
        is_laboratory: false,
        is_changing_members: false,
        members: ids.map(member).into(),
        segments: log.state.segments().cloned().collect(),
        hosts: log.state.hosts().cloned().collect(),
        instances: log.state.instances().cloned().collect(),
        observations: ids.map(|id| (id, Ok(observation(id, &ids)))).into(),
        tests: BTreeMap::new(),
        other_records: Vec::new(),
        hypervisors_down: Default::default(),
        protection: Some("2 of 2 guests would be recovered".into()),
        is_all_recovered: true,
        findings: Vec::new(),
        targets: Default::default(),
    }
}

fn observation(id: ControllerId, ids: &[ControllerId]) -> ControllerObservation {
    let observed_host = |name: &str| {
        let devices = vec![(format!("bmc-{name}:623"), Outcome::Observed(Power::On))];
        (
            host(name),
            HostObservation {
                heartbeat_age: Some(Millis(200)),
                readings: Some(Readings { fenceable: true, devices, ..Readings::default() }),
                probes: Vec::new(),
                autostarts: 0,
            },
        )
    };
    ControllerObservation {
        knows_boot: Some(true),
        inside_guest: None,
        warnings: Vec::new(),
        runs_on: None,
        cloud: None,
        clock: Clock { ahead: 0, uncertainty: 1 },
        members: ids.iter().filter(|other| **other != id).map(|other| (*other, Ok(Millis(1)))).collect(),
        hosts: ["a", "b"].map(observed_host).into(),
    }
}

/// What a controller sees, to be changed.
pub(super) fn seen_by(cluster: &mut ClusterView, id: u64) -> &mut ControllerObservation {
    let observation = cluster.observations.get_mut(&ControllerId(id)).expect("it is a member");
    observation.as_mut().expect("it can be asked")
}

/// What a controller sees of a host, to be changed.
pub(super) fn observed_host<'a>(cluster: &'a mut ClusterView, by: u64, name: &str) -> &'a mut HostObservation {
    seen_by(cluster, by).hosts.get_mut(&host(name)).expect("it is enrolled")
}
