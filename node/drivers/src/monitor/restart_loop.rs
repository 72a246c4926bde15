//! Restart loops: a service that fails slowly enough never reaches systemd's start limit, and so is never `failed`.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use quorumfence_machine::UnitFault;

/// So many restarts within [`WINDOW`] are a loop.
const RESTARTS_MAX: usize = 5;
const WINDOW: Duration = Duration::from_secs(300);

/// A loop is over once the service has run for this long. That is longer than the pauses of the slowest loop.
const CALM: Duration = Duration::from_secs(90);

/// The recent restarts of one service.
#[derive(Debug, Default)]
pub(super) struct RestartLoop {
    /// systemd's counter at the last reading.
    counter: Option<u32>,
    /// When the last restarts were seen, oldest first.
    restarts: VecDeque<Instant>,
    is_looping: bool,
    /// The loops so far, which tells one from the next.
    loops: u64,
}

impl RestartLoop {
    /// Takes a reading of systemd's counter, and returns the fault while the service is in a loop.
    pub(super) fn observe(&mut self, counter: u32, now: Instant) -> Option<UnitFault> {
        // A start by hand sets the counter back to zero.
        let new = self.counter.replace(counter).map_or(0, |last| counter.checked_sub(last).unwrap_or(counter));
        self.restarts.extend((0..new).take(RESTARTS_MAX).map(|_| now));
        self.restarts.drain(..self.restarts.len().saturating_sub(RESTARTS_MAX));
        if self.is_looping && self.restarts.back().is_some_and(|last| now - *last >= CALM) {
            self.is_looping = false;
            self.restarts.clear();
        }
        if !self.is_looping && self.restarts.len() == RESTARTS_MAX && now - self.restarts[0] <= WINDOW {
            self.is_looping = true;
            self.loops += 1;
        }
        let reason =
            format!("systemd keeps restarting it, {RESTARTS_MAX} times or more in {} min", WINDOW.as_secs() / 60);
        self.is_looping.then_some(UnitFault { failure: self.loops, reason })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays readings of a time in seconds and a counter, and returns the loop that each finds.
    fn loops(readings: &[(u64, u32)]) -> Vec<u64> {
        let began = Instant::now();
        let mut watch = RestartLoop::default();
        let read = |(seconds, counter): &(u64, u32)| watch.observe(*counter, began + Duration::from_secs(*seconds));
        readings.iter().map(read).map(|fault| fault.map_or(0, |fault| fault.failure)).collect()
    }

    #[test]
    fn restarts_from_before_the_first_reading_and_rare_ones_are_no_loop() {
        assert_eq!(loops(&[(0, 40), (100, 41), (200, 42), (300, 43), (400, 44), (500, 45)]), [0; 6]);
    }

    #[test]
    fn a_loop_outlasts_a_reset_of_the_counter_and_ends_with_a_calm() {
        let readings = [(0, 0), (16, 4), (20, 5), (22, 0), (100, 1), (180, 1), (190, 1), (192, 2), (200, 6)];
        assert_eq!(loops(&readings), [0, 0, 1, 1, 1, 1, 0, 0, 2]);
    }
}
