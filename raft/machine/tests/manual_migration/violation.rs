//! Promises that every scenario is checked against.

use std::fmt;

use quorumfence_machine::{BootId, HostId, InvariantViolation, Stage, State};

/// A promise that did not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Violation {
    /// S1: the instance began to run on a host while it ran on another.
    RunsTwice { on: HostId, beside: HostId },
    /// S1: it began to run on a host after it had left the cluster.
    RunsOutsideToo { on: HostId },
    /// S2: it was started before the boot that had it last was proven over.
    StartedBeforeProof { on: HostId, last: HostId },
    /// L2: it runs nowhere, and the leader names no reason, or a person has done what was asked.
    Forgotten { is_explained: bool },
    /// L3: nothing happens any more, and the log grows.
    NeverQuiet,
    /// The state contradicts itself.
    Flawed(Vec<InvariantViolation>),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RunsTwice { on, beside } => write!(f, "S1, vm1 is started on {on} while it runs on {beside}"),
            Self::RunsOutsideToo { on } => write!(f, "S1, vm1 is started on {on} while it runs outside the cluster"),
            Self::StartedBeforeProof { on, last } => {
                write!(f, "S2, vm1 is started on {on} before {last} is proven over")
            }
            Self::Forgotten { is_explained: false } => f.write_str("L2, vm1 runs nowhere and nobody says why"),
            Self::Forgotten { is_explained: true } => f.write_str("L2, vm1 runs nowhere whatever a person does"),
            Self::NeverQuiet => f.write_str("L3, nothing happens any more and the log grows"),
            Self::Flawed(flaws) => write!(f, "the state contradicts itself: {flaws:?}"),
        }
    }
}

/// Returns whether the log has a proof that a boot is over: a fence, or that the host has reported another one since.
pub(crate) fn is_proven_over(state: &State, host: &HostId, boot: BootId) -> bool {
    let facts = state.host(host).and_then(|row| row.agent.as_ref());
    let mut fences = state.fences().filter(|fence| fence.host == *host && fence.boot == Some(boot));
    facts.is_some_and(|facts| facts.earlier.contains(&boot))
        || fences.any(|fence| matches!(fence.stage, Stage::Proven { .. }))
}
