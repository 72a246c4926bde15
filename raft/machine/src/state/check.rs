//! Invariant checks: finds inconsistencies in the replicated state.

use std::collections::BTreeMap;
use std::fmt;

use super::{HostState, RecoveryStage, Stage, State};
use crate::{ControllerId, HostId, InstanceId, Token};

/// A violated invariant of the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InvariantViolation {
    /// A host's state names a fence that does not exist or is another host's.
    FenceMissing { host: HostId, token: Token },
    /// A host is fenced without a proof, or still fencing with one (promise S2).
    ProofMissing { host: HostId, token: Token },
    /// A recovery rests on a fence that is not proven (promise S2).
    RecoveryWithoutProof { instance: InstanceId, fence: Token },
    /// An assignment is not younger than the fence it rests on (promise S3).
    TokenOrder { instance: InstanceId, fence: Token, assignment: Token },
    /// An assignment points at a host that is fenced or unknown (promise S1).
    AssignedToFenced { instance: InstanceId, host: HostId },
    /// An instance's owner is not known.
    OwnerUnknown { instance: InstanceId, host: HostId },
    /// A protected instance of a fenced host has no recovery (promise L2).
    RecoveryMissing { instance: InstanceId, host: HostId },
    /// A vote of a controller that is no voter counts.
    NonVoterVote { host: HostId, controller: ControllerId },
    /// A fence is assigned to a non-voter, or is still assigned although it is proven.
    InvalidExecutor { token: Token, controller: ControllerId },
    /// An evacuation rests on a fence that is not proven, or is another host's (promise S2).
    EvacuationWithoutProof { host: HostId, fence: Token },
    /// One device is enrolled for two hosts.
    DeviceShared { address: String, hosts: (HostId, HostId) },
    /// A controller has an id that was never given out.
    ControllerUnallocated { controller: ControllerId },
}

impl fmt::Display for InvariantViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FenceMissing { host, token } => write!(f, "host {host} rests on fence {token}, which is not its own"),
            Self::ProofMissing { host, token } => {
                write!(f, "host {host} and its fence {token} disagree on whether it is proven off")
            }
            Self::RecoveryWithoutProof { instance, fence } => {
                write!(f, "instance {instance} recovers from fence {fence}, which is not proven")
            }
            Self::TokenOrder { instance, fence, assignment } => {
                write!(f, "instance {instance} is assigned by {assignment}, not after its fence {fence}")
            }
            Self::AssignedToFenced { instance, host } => {
                write!(f, "instance {instance} is assigned to {host}, which is fenced or unknown")
            }
            Self::OwnerUnknown { instance, host } => {
                write!(f, "instance {instance} is owned by {host}, which is unknown")
            }
            Self::RecoveryMissing { instance, host } => {
                write!(f, "instance {instance} of fenced host {host} has no recovery")
            }
            Self::NonVoterVote { host, controller } => write!(f, "{controller} votes on {host} and is no voter"),
            Self::InvalidExecutor { token, controller } => {
                write!(f, "{controller} carries out fence {token}, and may not")
            }
            Self::EvacuationWithoutProof { host, fence } => {
                write!(f, "host {host} is evacuated by fence {fence}, which does not prove it dead")
            }
            Self::DeviceShared { address, hosts: (one, other) } => {
                write!(f, "the fencing device {address} is enrolled for {one} and {other}")
            }
            Self::ControllerUnallocated { controller } => write!(f, "{controller} has an id that was never given out"),
        }
    }
}

pub(super) fn check(state: &State) -> Vec<InvariantViolation> {
    let mut violations = Vec::new();
    check_hosts(state, &mut violations);
    check_fences(state, &mut violations);
    check_instances(state, &mut violations);
    check_devices(state, &mut violations);
    if let Some(cluster) = state.cluster() {
        let beyond = state.controllers.values().filter(|row| row.id > cluster.last_controller);
        violations.extend(beyond.map(|row| InvariantViolation::ControllerUnallocated { controller: row.id }));
    }
    violations
}

fn check_hosts(state: &State, violations: &mut Vec<InvariantViolation>) {
    for host in state.hosts.values() {
        let (token, must_be_proven) = match host.state {
            HostState::Fencing { token } => (Some(token), false),
            HostState::Fenced { token } => (Some(token), true),
            HostState::New | HostState::Up { .. } | HostState::Lost { .. } => (None, false),
        };
        if let Some(token) = token {
            match state.fences.get(&token).filter(|fence| fence.host == host.id) {
                None => violations.push(InvariantViolation::FenceMissing { host: host.id.clone(), token }),
                Some(fence) if matches!(fence.stage, Stage::Proven { .. }) != must_be_proven => {
                    violations.push(InvariantViolation::ProofMissing { host: host.id.clone(), token });
                }
                Some(_) => {}
            }
        }
        let is_non_voter =
            |controller: &&ControllerId| state.cluster().is_none_or(|cluster| !cluster.voters.contains(controller));
        for controller in host.votes.keys().filter(is_non_voter) {
            violations.push(InvariantViolation::NonVoterVote { host: host.id.clone(), controller: *controller });
        }
    }
}

fn check_fences(state: &State, violations: &mut Vec<InvariantViolation>) {
    let is_voter = |controller| state.cluster().is_some_and(|cluster| cluster.voters.contains(&controller));
    for fence in state.fences.values() {
        let is_open = !matches!(fence.stage, Stage::Proven { .. });
        if let Some(controller) = fence.executor.filter(|controller| !is_open || !is_voter(*controller)) {
            violations.push(InvariantViolation::InvalidExecutor { token: fence.token, controller });
        }
    }
    for row in state.evacuations.values() {
        let fence = state.fences.get(&row.fence).filter(|fence| fence.host == row.host);
        if fence.is_none_or(|fence| !matches!(fence.stage, Stage::Proven { .. })) {
            violations.push(InvariantViolation::EvacuationWithoutProof { host: row.host.clone(), fence: row.fence });
        }
    }
}

fn check_instances(state: &State, violations: &mut Vec<InvariantViolation>) {
    for row in state.instances.values() {
        let Some(owner) = state.hosts.get(&row.owner) else {
            violations.push(InvariantViolation::OwnerUnknown { instance: row.id, host: row.owner.clone() });
            continue;
        };
        let Some(recovery) = &row.recovery else {
            let fenced = matches!(owner.state, HostState::Fenced { .. });
            if fenced && row.ha_enabled && row.state.dies_with_its_owner() {
                violations.push(InvariantViolation::RecoveryMissing { instance: row.id, host: row.owner.clone() });
            }
            continue;
        };
        let proven = state.fences.get(&recovery.fence).is_some_and(|fence| matches!(fence.stage, Stage::Proven { .. }));
        if !proven && !row.is_relocated() {
            violations.push(InvariantViolation::RecoveryWithoutProof { instance: row.id, fence: recovery.fence });
        }
        let RecoveryStage::Assigned(assignment) = &recovery.stage else { continue };
        if assignment.token <= recovery.fence {
            let (fence, assignment) = (recovery.fence, assignment.token);
            violations.push(InvariantViolation::TokenOrder { instance: row.id, fence, assignment });
        }
        let target = state.hosts.get(&assignment.host);
        if target.is_none_or(|host| matches!(host.state, HostState::Fenced { .. })) {
            violations.push(InvariantViolation::AssignedToFenced { instance: row.id, host: assignment.host.clone() });
        }
    }
}

fn check_devices(state: &State, violations: &mut Vec<InvariantViolation>) {
    let mut seen: BTreeMap<(&str, &str), &HostId> = BTreeMap::new();
    for host in state.hosts.values() {
        for device in host.devices() {
            if let Some(other) = seen.insert((&device.address, &device.details.target), &host.id)
                && *other != host.id
            {
                violations.push(InvariantViolation::DeviceShared {
                    address: device.name(),
                    hosts: (other.clone(), host.id.clone()),
                });
            }
        }
    }
}
