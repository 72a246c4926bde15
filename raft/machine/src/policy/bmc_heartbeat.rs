//! The BMC timer as evidence: a host restarts a timer of its BMC every second, and controllers read how far it has
//! run down (rule 25 in deploy/docs/safety.md). It shortens or keeps a wait, and proves nothing.
//!
//! | the timer | the host's heartbeats | conclusion |
//! | --- | --- | --- |
//! | is restarted | arrive | The timer works, and is trusted for a while. |
//! | is restarted | have stopped | The kernel is still running. |
//! | runs down | went on after its last restart | Only the feeder, which restarts it, has stopped. The trust ends. |
//! | runs down for some seconds | stopped with it, or earlier | None yet: the BMC may be busy. |
//! | runs down for longer | stopped with it, or earlier | The kernel hangs. |
//!
//! Invariant: a timer says nothing about a silent host unless it was seen to work in the same boot.

use crate::id::{BootId, HostId};
use crate::policy::{HostObservation, View};
use crate::state::Settings;
use crate::time::Millis;

/// How often a host restarts the timer.
pub const TIMER_INTERVAL: Millis = Millis(1000);

/// A timer that has run down this far counts as stopped. A restart takes two requests, and Linux lets a BMC take 5 s
/// for each.
pub const TIMER_STOPPED_AFTER: Millis = Millis(TIMER_INTERVAL.0 + 10_000);

/// A timer that has run down this far has missed two restarts, so it does not show that its host runs.
const TIMER_LATE_AFTER: Millis = Millis(3000);

/// The processes of a host that freezes stop within this time of each other.
const STOP_SPREAD: Millis = Millis(10_000);

/// For how long a timer counts after it was seen to work. Every controller reads it about once a minute.
const TRUSTED_FOR: Millis = Millis(600_000);

/// What one controller has read of a host's timer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimerEvidence {
    /// When it was last seen to count down and be restarted, beside heartbeats of this boot.
    pub worked: Option<(Millis, BootId)>,
    /// When it was last seen to be restarted although the host was silent.
    pub restarted: Option<Millis>,
    /// When it was last seen to have been left alone since the host fell silent, or later.
    pub stopped: Option<Millis>,
}

/// What the timer says about a silent host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TimerVerdict {
    /// Its kernel has stopped.
    Hung,
    /// Its kernel runs.
    Running,
    /// The timer is not trusted, or no reading since the last heartbeat was conclusive.
    Unknown,
}

impl HostObservation {
    /// Returns whether the timer was seen to work shortly before the last heartbeat, and in the same boot.
    pub fn trusts_timer(&self) -> bool {
        let Some((worked_at, boot)) = self.timer.worked else { return false };
        let Some(beat) = self.heartbeat else { return false };
        boot == beat.boot && beat.at - worked_at <= TRUSTED_FOR
    }

    /// Returns when the timer was last read as stopped, if it stopped together with the heartbeats.
    ///
    /// If it went on for longer, the agent failed on a host that was running. The feeder may have ended later for the
    /// same reason, such as a broken upgrade.
    pub(super) fn timer_stopped_with_agent(&self) -> Option<Millis> {
        let beat = self.heartbeat?;
        let outlasted_agent = self.timer.restarted.is_some_and(|at| at - beat.at > STOP_SPREAD);
        if self.timer_verdict() != TimerVerdict::Hung || outlasted_agent {
            return None;
        }
        self.timer.stopped
    }

    pub(super) fn timer_verdict(&self) -> TimerVerdict {
        if !self.trusts_timer() {
            TimerVerdict::Unknown
        } else if self.is_after_last_heartbeat(self.timer.stopped) {
            TimerVerdict::Hung
        } else if self.is_after_last_heartbeat(self.timer.restarted) {
            TimerVerdict::Running
        } else {
            TimerVerdict::Unknown
        }
    }
}

impl View {
    /// Takes a reading of how far a host's timer had run down at a moment; `None` if the BMC does not run that timer.
    pub fn read_timer(&mut self, host: &HostId, at: Millis, run_down: Option<Millis>, settings: &Settings) {
        let Some(observed) = self.hosts.get_mut(host) else { return };
        let Some(beat) = observed.heartbeat else { return };
        let is_heard = at - beat.at <= settings.suspect_after;
        let timer = &mut observed.timer;
        let Some(run_down) = run_down else {
            // A live host has no timer, so the trust ends. The BMC of a silent host may only have restarted.
            if is_heard {
                timer.worked = None;
            }
            return;
        };
        let last_restart = at - run_down;
        if run_down < TIMER_LATE_AFTER {
            // A countdown that never moves would pass for a host that runs.
            if is_heard && run_down > Millis::ZERO {
                timer.worked = Some((at, beat.boot));
            } else if last_restart - beat.at > settings.suspect_after {
                timer.restarted = Some(at);
                timer.stopped = None;
            }
        } else if beat.at - last_restart > TIMER_LATE_AFTER {
            // The heartbeats outlasted the restarts, so it is the feeder that has stopped.
            timer.worked = None;
        } else if run_down >= TIMER_STOPPED_AFTER {
            timer.stopped = Some(at);
            if last_restart - beat.at > STOP_SPREAD {
                timer.restarted = timer.restarted.max(Some(last_restart));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdict on a host that was heard until second 100, after readings of (second, run down in tenths).
    fn verdict(readings: &[(u64, Option<u64>)]) -> TimerVerdict {
        let host: HostId = "a".parse().unwrap();
        let mut view = View::default();
        for (second, run_down) in readings {
            view.heard(&host, BootId([1; 16]), Millis(1000 * *second.min(&100)), Millis(2500));
            let run_down = run_down.map(|tenths| Millis(100 * tenths));
            view.read_timer(&host, Millis(1000 * second), run_down, &Settings::default());
        }
        view.hosts[&host].timer_verdict()
    }

    #[test]
    fn a_timer_that_stops_with_the_heartbeats_or_later_shows_a_hang() {
        assert_eq!(verdict(&[(50, Some(4)), (111, Some(115))]), TimerVerdict::Hung);
        assert_eq!(verdict(&[(50, Some(4)), (110, Some(4))]), TimerVerdict::Running);
        assert_eq!(verdict(&[(50, Some(4)), (110, Some(4)), (130, Some(120))]), TimerVerdict::Hung);
        assert_eq!(verdict(&[(50, Some(4)), (111, Some(115)), (120, Some(2))]), TimerVerdict::Running);
    }

    #[test]
    fn a_timer_counts_only_after_it_has_worked_beside_heartbeats() {
        for before in
            [vec![], vec![(50, Some(0))], vec![(50, Some(4)), (90, None)], vec![(50, Some(4)), (90, Some(99))]]
        {
            assert_eq!(verdict(&[before, vec![(111, Some(115))]].concat()), TimerVerdict::Unknown);
        }
        assert_eq!(verdict(&[(50, Some(4)), (104, Some(200))]), TimerVerdict::Unknown, "its feeder stopped earlier");
        assert_eq!(verdict(&[(50, Some(4)), (104, None)]), TimerVerdict::Unknown, "its BMC has restarted");
    }

    #[test]
    fn a_bmc_that_is_busy_for_ten_seconds_shows_no_hang() {
        assert_eq!(verdict(&[(50, Some(4)), (110, Some(109))]), TimerVerdict::Unknown);
        assert_eq!(verdict(&[(50, Some(4)), (110, Some(4)), (120, Some(109))]), TimerVerdict::Running);
    }
}
