//! Hang detection for one guest, from checks through its QEMU guest agent.
//!
//! | result of a check | a guest that is not watched | a watched guest |
//! | --- | --- | --- |
//! | `Answers` | It becomes watched. | Its quiet intervals count from zero. |
//! | `Silent` | It has missed a check. | The interval was *quiet* if it did no I/O; otherwise they count from zero. |
//! | `Disconnected` | It has missed a check. | It is no longer watched. |
//! | `Skipped` | Nothing changes. | Its quiet intervals count from zero. |
//!
//! Invariant: a guest hangs only after a run of quiet intervals. One that has never answered, or that still does I/O,
//! is never taken for hung (S10 in deploy/docs/safety.md).

/// A guest is reported as unwatched once its connected guest agent has missed this many checks before its first answer.
/// A guest agent that is connected has started, so it does not get the time of a whole boot.
const SILENCES_MAX: u32 = 2;

/// The result of one check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pulse {
    /// Its guest agent answered.
    Answers,
    /// Its guest agent is connected and gave no valid answer.
    Silent {
        /// Changes with each disk request, each packet sent, and each start.
        activity: u64,
    },
    /// Its guest agent is not connected: the guest boots or reboots, or its owner stopped that agent.
    Disconnected,
    /// The check says nothing: the guest is paused, migrating or in a snapshot, or the hypervisor did not answer.
    Skipped,
}

/// What the checks of one guest have shown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GuestWatch {
    /// It has answered since it booted.
    is_watched: bool,
    /// Its activity at the last check, if that got no answer.
    activity: Option<u64>,
    /// Consecutive intervals without an answer and without activity.
    quiet: u32,
    /// Checks without an answer while it is not watched.
    unwatched: u32,
    /// How many of those checks in a row have found its guest agent connected.
    silences: u32,
}

impl GuestWatch {
    /// Takes the result of a check.
    pub fn observe(&mut self, pulse: Pulse) {
        match pulse {
            Pulse::Answers => *self = Self { is_watched: true, ..Self::default() },
            // The guest may be rebooting, so it is not watched again until it answers.
            Pulse::Disconnected => *self = Self { unwatched: self.unwatched.saturating_add(1), ..Self::default() },
            Pulse::Silent { activity } if self.is_watched => {
                // A guest that does I/O is working, although its guest agent is silent.
                let was_idle = self.activity == Some(activity);
                self.quiet = if was_idle { self.quiet.saturating_add(1) } else { 0 };
                self.activity = Some(activity);
            }
            Pulse::Silent { .. } => {
                self.unwatched = self.unwatched.saturating_add(1);
                self.silences = self.silences.saturating_add(1);
            }
            Pulse::Skipped => {
                self.activity = None;
                self.quiet = 0;
            }
        }
    }

    /// Returns whether the guest's first answer is overdue, so that a hang would go unnoticed. `checks_of_a_boot` is
    /// the number of checks that a booting guest may miss.
    pub fn is_unwatched(&self, checks_of_a_boot: u32) -> bool {
        self.unwatched > checks_of_a_boot || self.silences >= SILENCES_MAX
    }

    /// Returns whether the guest has been quiet for `threshold` intervals, and for one at least.
    pub fn is_hung(&self, threshold: u32) -> bool {
        self.quiet >= threshold.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a` answers, `d` is disconnected, `-` is skipped, and a digit is silence with that activity.
    fn after(checks: &str) -> GuestWatch {
        let mut watch = GuestWatch::default();
        for check in checks.chars() {
            watch.observe(match check {
                'a' => Pulse::Answers,
                'd' => Pulse::Disconnected,
                '-' => Pulse::Skipped,
                digit => Pulse::Silent { activity: digit.into() },
            });
        }
        watch
    }

    fn is_hung(checks: &str) -> bool {
        after(checks).is_hung(2)
    }

    #[test]
    fn a_guest_that_never_answers_is_unwatched_and_sooner_if_its_agent_is_connected() {
        let boot = "d".repeat(30);
        for (checks, is_unwatched) in [
            (&*boot, false),
            (&format!("{boot}-d"), true),
            ("d1", false),
            ("1-1", true),
            ("1111a", false),
            ("a1111", false),
        ] {
            assert_eq!(after(checks).is_unwatched(30), is_unwatched, "{checks}");
        }
    }

    #[test]
    fn a_guest_hangs_only_after_its_first_answer_and_without_activity() {
        for hung in ["a111", "a1222", "a1-111", "ada111"] {
            assert!(is_hung(hung), "{hung}");
        }
        for healthy in ["1111", "a11", "a12345", "a111a", "a11-11", "ad1111", "a111-"] {
            assert!(!is_hung(healthy), "{healthy}");
        }
    }
}
