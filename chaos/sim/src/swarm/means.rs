//! The means against dark, hung and partly failed hosts that a run's segment opts in to.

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
    /// The BMC timer.
    pub bmc_heartbeat: bool,
    /// The reactions to partial failures, after this wait. The guests then have their disks in Ceph.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recover_after: Option<Millis>,
}

impl Means {
    /// Returns those of a seed: one of the two proofs, or both.
    pub fn of(seed: u64) -> Self {
        let mut rng = Rng::new(seed, "means");
        let proofs = rng.below(3);
        // Short leases run out within a run.
        let lease = Millis(1000).times(rng.between(20, 30));
        let bmc_heartbeat = rng.percent(50);
        Self { ceph: proofs != 0, lease: (proofs != 1).then_some(lease), bmc_heartbeat, recover_after: None }
    }

    /// Returns those of a seed with partial failures. The wait is short enough to end within a run.
    pub fn with_reactions(seed: u64) -> Self {
        let wait = Millis(1000).times(Rng::new(seed, "reactions").between(20, 25));
        Self { bmc_heartbeat: true, recover_after: Some(wait), ..Self::default() }
    }

    pub(crate) fn has_ceph_disks(&self) -> bool {
        self.ceph || self.recover_after.is_some()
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
        if let Some(wait) = self.recover_after {
            write!(f, "; reactions to partial failures after {wait}")?;
        }
        if self.bmc_heartbeat { f.write_str("; the BMC timer") } else { Ok(()) }
    }
}

impl Plan {
    /// Returns the same plan with these means, and with the faults that they are for.
    #[must_use]
    pub fn with_means(mut self, means: Means) -> Self {
        self.shape.means = means;
        if means.recover_after.is_some() {
            // A reaction needs most of a minute in which little else hits its hosts.
            self.pause = self.pause.times(4);
            self.kinds.extend(vec![Kind::PartialFailures; self.kinds.len()]);
        } else if !means.is_none() {
            self.kinds.extend([Kind::Fallbacks, Kind::Fallbacks]);
        }
        self
    }
}
