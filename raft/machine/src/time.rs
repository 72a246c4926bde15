//! Time types: durations and clock readings as plain numbers. This crate reads no clock.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Milliseconds: a duration, or a moment on one machine's monotonic clock.
///
/// Moments of two machines are never compared. Subtraction saturates at zero: an age is never negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Millis(pub u64);

impl Millis {
    /// No time at all.
    pub const ZERO: Self = Self(0);

    /// Multiplies the duration, saturating at the maximum.
    #[must_use]
    pub const fn times(self, times: u64) -> Self {
        Self(self.0.saturating_mul(times))
    }
}

impl Add for Millis {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl Sub for Millis {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

impl From<Millis> for Duration {
    fn from(millis: Millis) -> Self {
        Self::from_millis(millis.0)
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}.{:03} s", self.0 / 1000, self.0 % 1000))
    }
}

/// Milliseconds since 1970-01-01T00:00:00Z on the proposer's wall clock. No fence depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct WallMillis(pub u64);

/// The cluster's own clock: it counts while there is a leader, never goes back, and is part of every command.
///
/// Each leader continues it from the highest value that it has applied, by its own monotonic clock. It can lose time
/// at a change of leader and never gains any, so whatever waits for it waits long enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct ClusterTime(pub u64);

impl ClusterTime {
    /// Returns the moment `duration` after this one.
    #[must_use]
    pub const fn after(self, duration: Millis) -> Self {
        Self(self.0.saturating_add(duration.0))
    }

    /// Returns the time that has passed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Millis {
        Millis(self.0.saturating_sub(earlier.0))
    }
}

/// Formats a duration in its two largest units, rounded down. Below two minutes it uses seconds alone.
pub fn span(Millis(millis): Millis) -> String {
    let seconds = millis / 1000;
    let minutes = seconds / 60;
    let hours = minutes / 60;
    match minutes {
        ..2 => format!("{seconds} s"),
        2..60 => in_two_units(minutes, "min", seconds % 60, "s"),
        60..1440 => in_two_units(hours, "h", minutes % 60, "min"),
        1440.. => in_two_units(hours / 24, "d", hours % 24, "h"),
    }
}

/// Formats a duration as people say it. Tenths of a second matter only in a short one.
pub fn rounded(time: Millis) -> String {
    let tenths = time.0.saturating_add(50) / 100;
    if time < Millis(1000) {
        format!("{} ms", time.0)
    } else if tenths < 100 && !tenths.is_multiple_of(10) {
        format!("{}.{} s", tenths / 10, tenths % 10)
    } else {
        span(Millis(time.0.saturating_add(500)))
    }
}

fn in_two_units(large: u64, large_unit: &str, small: u64, small_unit: &str) -> String {
    if small == 0 { format!("{large} {large_unit}") } else { format!("{large} {large_unit} {small} {small_unit}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_as_people_say_them() {
        let times = [250, 1000, 1460, 1960, 29_997, 90_000, 900_000].map(|millis| rounded(Millis(millis)));
        assert_eq!(times, ["250 ms", "1 s", "1.5 s", "2 s", "30 s", "90 s", "15 min"]);
    }
}
