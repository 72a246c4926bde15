//! The number of host failures that a segment tolerates, worded for `doctor`, `status` and the console.

use quorumfence_machine::{Segment, Tolerance};

/// How many hosts a segment may lose by all its limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Losses {
    pub count: usize,
    /// Whether one more is known to be too many.
    pub is_exact: bool,
    /// What limits it, as the end of a sentence about the segment.
    pub limit: String,
}

impl Losses {
    /// `allowed` is what the minimum healthy share allows.
    pub fn of(segment: &Segment, tolerance: &Tolerance, allowed: usize) -> Self {
        let room = tolerance.capacity.losses;
        if !segment.is_enabled() {
            Self { count: 0, is_exact: true, limit: ", which recovers no guest".into() }
        } else if allowed < room || (allowed == room && !tolerance.is_exact) {
            let limit = format!(", which keeps {} % healthy", segment.minimum_healthy_percent);
            Self { count: allowed, is_exact: true, limit }
        } else {
            let limit = tolerance.limit.as_ref().map(|limit| format!("; {}", limit.summary())).unwrap_or_default();
            Self { count: room, is_exact: tolerance.is_exact, limit }
        }
    }

    /// Returns the number, marked if it is a lower bound.
    pub fn figure(&self) -> String {
        format!("{}{}", if self.is_exact { "" } else { "at least " }, self.count)
    }

    /// Says so if the segment asks for more.
    pub fn below_wanted(&self, segment: &Segment) -> Option<String> {
        let wanted = segment.policy.planning.losses_wanted;
        let verb = if self.is_exact { "may be lost" } else { "are proven to be safe to lose" };
        (self.count < usize::from(wanted)).then(|| {
            format!(
                "the loss of {wanted} host(s) should be tolerated, but only {} {verb} in segment {}{}",
                self.count, segment.id, self.limit
            )
        })
    }
}
