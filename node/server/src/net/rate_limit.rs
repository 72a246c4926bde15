//! Rate limiter (generic cell rate algorithm, ITU-T I.371): delays sequential clients and refuses concurrent floods.

pub(super) mod per_peer;

use std::ops::{Add, Sub};
use std::time::Duration;

/// An idle client may send this much time's worth of requests at once.
pub(crate) const BURST: Duration = Duration::from_secs(2);

/// Delayed requests per rate. All rates together leave most of a member's concurrency permits free.
const WAITING_MAX: u32 = 16;

/// Returns how long a request has to wait that arrives at `now`; `None` when it is refused, which costs nothing.
///
/// `taken_until` is the time up to which earlier requests have used the budget.
pub(crate) fn wait<T>(taken_until: &mut T, per_second: u32, now: T) -> Option<Duration>
where
    T: Copy + Ord + Add<Duration, Output = T> + Sub<Output = Duration>,
{
    let each = Duration::from_secs(1) / per_second;
    let next = now.max(*taken_until) + each;
    let wait = (next - now).saturating_sub(BURST);
    if wait > each * WAITING_MAX {
        return None;
    }
    *taken_until = next;
    Some(wait)
}
