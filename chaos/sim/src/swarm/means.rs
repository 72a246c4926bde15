//! The means against dark and hung hosts that a run's segment opts in to.

use std::fmt;

use quorumfence_machine::Millis;
use serde::{Deserialize, Serialize};

use super::{Kind, Plan};
use crate::rng::Rng;

/// Which of them are on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Means {
    /// Ceph fencing. The guests then have their disks in Ceph.
    pub ceph: bool,
    /// Self-fencing with this lease. Every watchdog is drilled before the guests start.
    pub lease: Option<Millis>,
    /// The BMC heartbeat.
    pub bmc_heartbeat: bool,
}

impl Means {
    /// Returns those of a seed: one of the two proofs, or both.
    pub fn of(seed: u64) -> Self {
        let mut rng = Rng::new(seed, "means");
        let proofs = rng.below(3);
        // Short leases run out within a run.
        let lease = Millis(1000).times(rng.between(20, 30));
        Self { ceph: proofs != 0, lease: (proofs != 1).then_some(lease), bmc_heartbeat: rng.percent(50) }
    }

    /// Returns whether none is on.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}

impl fmt::Display for Means {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.ceph {
            f.write_str("; Ceph fencing")?;
        }
        if let Some(lease) = self.lease {
            write!(f, "; self-fencing with a lease of {lease}")?;
        }
        if self.bmc_heartbeat { f.write_str("; the BMC heartbeat") } else { Ok(()) }
    }
}

impl Plan {
    /// Returns the same plan with these means, and with the faults that they are for.
    #[must_use]
    pub fn with_means(mut self, means: Means) -> Self {
        self.shape.means = means;
        if !means.is_none() {
            self.kinds.extend([Kind::Fallbacks, Kind::Fallbacks]);
        }
        self
    }
}
