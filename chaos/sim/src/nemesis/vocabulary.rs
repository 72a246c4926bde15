//! Every kind of fault that a nemesis can do, so that a run can say what it never did.

use std::collections::BTreeMap;

use quorumfence_machine::{ControllerId, HostId, Millis};

use super::{Nemesis, Sight};
use crate::fault::Fault;
use crate::swarm::{Kind, Plan};

/// After so many imagined runs every kind has come up.
const SEEDS: u64 = 200;

/// Returns one fault of each kind that comes up while these kinds of trouble are on. A stall point is a kind of its own, and not
/// among them: runs count where a task stood.
pub fn vocabulary(kinds: &[Kind]) -> BTreeMap<String, Fault> {
    let controllers: Vec<ControllerId> = (1..=3).map(ControllerId).collect();
    let hosts: Vec<HostId> = (1..=4).filter_map(|number| format!("host{number}").parse().ok()).collect();
    let [first, second, .., dark] = hosts.as_slice() else { return BTreeMap::new() };
    let sight = Sight {
        leader: controllers.first().copied(),
        controllers: controllers.clone(),
        running: controllers,
        off: [dark.clone()].into(),
        fenced: vec![first.clone()],
        permitted: vec![first.clone()],
        targets: vec![second.clone()],
        up: hosts[..3].to_vec(),
        homes: vec![("vm1".into(), first.clone())],
        hosts: hosts.clone(),
    };
    let mut found = BTreeMap::new();
    for seed in 0..SEEDS {
        let mut nemesis = Nemesis::new(seed, Plan { kinds: kinds.to_vec(), ..Plan::of(seed) });
        for now in (0..120_000).step_by(200) {
            let faults = nemesis.due(Millis(now), &sight).into_iter();
            found.extend(faults.map(|fault| (fault.kind(), fault)).filter(|(kind, _)| !kind.contains(" stall ")));
        }
    }
    found
}
