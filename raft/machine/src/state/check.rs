//! Invariant checks: finds inconsistencies in the replicated state.

use std::collections::BTreeMap;
use std::fmt;

use super::{Evacuation, Fence, Host, HostState, Instance, Recovery, RecoveryStage, Stage, State};
use crate::id::{ControllerId, HostId, InstanceId};
use crate::token::Token;

/// A violated invariant of the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InvariantViolation {
    /// A host's state names a fence that does not exist or is another host's.
    FenceMissing { host: HostId, token: Token },
    /// A host is fenced without a proof, or still fencing with one (promise S2).
    ProofMissing { host: HostId, token: Token },
    /// A recovery rests on a fence that is not proven (promise S2).
    RecoveryWithoutProof { instance: InstanceId, fence: Token },
    /// An assignment's token is not greater than that of its fence (promise S3).
    TokenOrder { instance: InstanceId, fence: Token, assignment: Token },
    /// An assignment points at a host that is fenced or unknown (promise S1).
    AssignedToFenced { instance: InstanceId, host: HostId },
    /// A guest's owner is not known.
    OwnerUnknown { instance: InstanceId, host: HostId },
    /// A protected guest of a fenced host has no recovery (promise L2).
    RecoveryMissing { instance: InstanceId, host: HostId },
    /// A host has a vote from a controller that is not a voter.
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
    check_executors(state, &mut violations);
    check_evacuations(state, &mut violations);
    check_guests(state, &mut violations);
    check_devices(state, &mut violations);
    check_controllers(state, &mut violations);
    violations
}

fn check_hosts(state: &State, violations: &mut Vec<InvariantViolation>) {
    for host in state.hosts.values() {
        violations.extend(check_fence_of(state, host));
        for &controller in host.votes.keys() {
            if !is_voter(state, controller) {
                violations.push(InvariantViolation::NonVoterVote { host: host.id.clone(), controller });
            }
        }
    }
}

/// Checks that the fence which a host names is its own, and is proven exactly if the host counts as fenced.
fn check_fence_of(state: &State, host: &Host) -> Option<InvariantViolation> {
    let token = match host.state {
        HostState::Fencing { token } | HostState::Fenced { token } => token,
        HostState::New | HostState::Up { .. } | HostState::Lost { .. } => return None,
    };
    let Some(fence) = fence_of_host(state, token, &host.id) else {
        return Some(InvariantViolation::FenceMissing { host: host.id.clone(), token });
    };
    if is_proven(fence) != is_fenced(host) {
        return Some(InvariantViolation::ProofMissing { host: host.id.clone(), token });
    }
    None
}

fn check_executors(state: &State, violations: &mut Vec<InvariantViolation>) {
    for fence in state.fences.values() {
        let Some(controller) = fence.executor else { continue };
        if is_proven(fence) || !is_voter(state, controller) {
            violations.push(InvariantViolation::InvalidExecutor { token: fence.token, controller });
        }
    }
}

fn check_evacuations(state: &State, violations: &mut Vec<InvariantViolation>) {
    for Evacuation { host, fence, .. } in state.evacuations.values() {
        let has_proof = fence_of_host(state, *fence, host).is_some_and(is_proven);
        if !has_proof {
            violations.push(InvariantViolation::EvacuationWithoutProof { host: host.clone(), fence: *fence });
        }
    }
}

fn check_guests(state: &State, violations: &mut Vec<InvariantViolation>) {
    for guest in state.instances.values() {
        let Some(owner) = state.hosts.get(&guest.owner) else {
            violations.push(InvariantViolation::OwnerUnknown { instance: guest.id, host: guest.owner.clone() });
            continue;
        };
        if let Some(recovery) = &guest.recovery {
            check_recovery(state, guest, recovery, violations);
        } else if is_fenced(owner) && guest.ha_enabled && guest.state.dies_with_its_owner() {
            violations.push(InvariantViolation::RecoveryMissing { instance: guest.id, host: guest.owner.clone() });
        }
    }
}

fn check_recovery(state: &State, guest: &Instance, recovery: &Recovery, violations: &mut Vec<InvariantViolation>) {
    let fence = recovery.fence;
    let has_proof = state.fences.get(&fence).is_some_and(is_proven);
    // A guest that is relocated after crashes needs no fence, because its own host has proven that it is stopped.
    if !has_proof && !guest.is_relocated() {
        violations.push(InvariantViolation::RecoveryWithoutProof { instance: guest.id, fence });
    }
    let RecoveryStage::Assigned(assignment) = &recovery.stage else { return };
    if assignment.token <= fence {
        violations.push(InvariantViolation::TokenOrder { instance: guest.id, fence, assignment: assignment.token });
    }
    let target = state.hosts.get(&assignment.host);
    if target.is_none_or(is_fenced) {
        violations.push(InvariantViolation::AssignedToFenced { instance: guest.id, host: assignment.host.clone() });
    }
}

fn check_controllers(state: &State, violations: &mut Vec<InvariantViolation>) {
    let Some(cluster) = state.cluster() else { return };
    for controller in state.controllers.values() {
        if controller.id > cluster.last_controller {
            violations.push(InvariantViolation::ControllerUnallocated { controller: controller.id });
        }
    }
}

/// Checks that no two hosts have the same device. They may share an address, as two outlets of one PDU do.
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

/// Returns the fence with this token, unless it belongs to another host.
fn fence_of_host<'a>(state: &'a State, token: Token, host: &HostId) -> Option<&'a Fence> {
    state.fences.get(&token).filter(|fence| fence.host == *host)
}

fn is_proven(fence: &Fence) -> bool {
    matches!(fence.stage, Stage::Proven { .. })
}

fn is_fenced(host: &Host) -> bool {
    matches!(host.state, HostState::Fenced { .. })
}

fn is_voter(state: &State, controller: ControllerId) -> bool {
    state.cluster().is_some_and(|cluster| cluster.voters.contains(&controller))
}
