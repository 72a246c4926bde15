//! Silence: how long a host may be unheard before it is voted dead. Controllers vote by these times, and `apply` checks
//! votes, limits and drills against them.

use crate::segment::Segment;
use crate::state::{Host, Settings, State};
use crate::time::Millis;

/// The longest that an agent needs to reconnect once its controllers are reachable: one backoff, one failed attempt and
/// one that succeeds.
pub const RECONNECT_TIME: Millis = Millis(5000);

/// A dead vote on a host that is not lost is cast again after this long, on the cluster's clock.
pub const VOTE_REFRESH: Millis = Millis(10_000);

/// The fewest heartbeats that a host misses before it is voted dead.
pub(crate) const BEATS_MISSED_MIN: u64 = 3;

/// Returns the silence after which a host is voted dead, once its agent knows the current heartbeat interval.
pub fn failure_timeout(state: &State, host: &Host) -> Millis {
    failure_timeout_under(state, host, &state.settings())
}

/// Returns the [`failure_timeout`] for a caller that already has a copy of the settings.
pub(crate) fn failure_timeout_under(state: &State, host: &Host, settings: &Settings) -> Millis {
    match host.segment().and_then(|id| state.segment(id)) {
        Some(segment) => segment.silence_limit(settings),
        None => silence_min(settings),
    }
}

impl Segment {
    /// Returns how long a host of this segment may be silent before controllers vote it dead.
    pub fn silence_limit(&self, settings: &Settings) -> Millis {
        self.check_interval.times(u64::from(self.failure_threshold)).max(silence_min(settings))
    }
}

/// Returns after how long without a heartbeat a host is called silent, whatever its segment's threshold.
pub(crate) fn silence_min(settings: &Settings) -> Millis {
    settings.suspect_after.max(settings.heartbeat_interval.times(BEATS_MISSED_MIN))
}
