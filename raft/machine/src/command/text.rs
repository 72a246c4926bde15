//! Texts of commands that `apply` puts into stored replies. `health/text/command.rs` has the others.

use std::fmt;

use crate::command::{Actor, Parking};

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Controller(id) => id.fmt(f),
            Self::Agent(host) => write!(f, "agent {host}"),
            Self::Operator(name) => write!(f, "operator {name}"),
            Self::Reader(name) => write!(f, "reader {name}"),
        }
    }
}

impl fmt::Display for Parking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoHost => f.pad("no healthy host in the segment"),
            Self::NoRoom => f.pad("no healthy host that can run it has room"),
            Self::Refused(refusal) => write!(f, "every start was refused: {refusal}"),
            Self::MayStillWrite => f.pad(
                "its host is only blocklisted in Ceph, and it may still write; it waits until that host is proven off",
            ),
            Self::NoEligibleHost => f.pad("no healthy host can run it; 'quorumfence instance show' says why"),
            Self::EvacuationDisabled => f.pad("evacuation is switched off for the segment"),
        }
    }
}
