//! A rate that slows down whoever waits for each answer, and refuses whoever asks much at once (the generic cell rate algorithm,
//! ITU-T I.371).

pub(super) mod per_peer;

use std::ops::{Add, Sub};
use std::time::Duration;

/// What somebody who was quiet may ask at once: the requests of this long.
pub(crate) const ADVANCE: Duration = Duration::from_secs(2);

/// Requests that wait under one rate. Those of all rates together leave most turns free.
const WAITING_MAX: u32 = 16;

/// Returns how long a request has to wait that arrives at `now`; `None` when it is refused, which costs nothing.
///
/// `taken_until` is the moment up to which earlier requests have taken the time of this rate.
pub(crate) fn wait<T>(taken_until: &mut T, per_second: u32, now: T) -> Option<Duration>
where
    T: Copy + Ord + Add<Duration, Output = T> + Sub<Output = Duration>,
{
    let each = Duration::from_secs(1) / per_second;
    let next = now.max(*taken_until) + each;
    let wait = (next - now).saturating_sub(ADVANCE);
    if wait > each * WAITING_MAX {
        return None;
    }
    *taken_until = next;
    Some(wait)
}
