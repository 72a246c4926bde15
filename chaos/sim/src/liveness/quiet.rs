//! L3: once the cluster has converged, nothing more happens.

use quorumfence_machine::{Event, GuestEvent, HostId, LogIndex, Millis};

use super::QUIET;
use crate::invariants::Promise;
use crate::invariants::committed::Committed;
use crate::invariants::fleet::{Fleet, Standing};
use crate::observation::{Cause, GuestChange, Observation, Seen};

/// Entries without events in the last [`QUIET`] of a run: one of a new leader, and one of a late word.
const SILENT_MAX: usize = 1;

/// An agent reports a start within this time: that the guest runs, and then what it has written at its boot.
const START_REPORTED: Millis = Millis(3000);

/// Judges L3: in the last [`QUIET`] of a run no order is sent, nothing starts, no BMC acts and no event is committed.
///
/// A few entries without events (a new leader's, a change of nothing) are silent; what is proposed again and again is not. A
/// fence that waits for a person goes on trying at its slow pace by design: its permits, failed attempts and orders are no
/// noise.
#[derive(Debug, Default)]
pub struct Quiet {
    committed: Committed,
    fleet: Fleet,
    healed: Option<Millis>,
    /// The last noise, and when it was.
    noise: Option<(Millis, String)>,
    /// When a guest last started.
    started: Option<Millis>,
    /// Whether the entry that is being applied has recorded newer disks or state of a guest, which has no event.
    has_recorded: bool,
    /// The last entries that changed nothing.
    silent: Vec<(Millis, LogIndex)>,
    judged: u64,
}

impl Promise for Quiet {
    fn id(&self) -> &'static str {
        "L3"
    }

    fn see(&mut self, observation: &Observation) -> Result<(), String> {
        let is_noise = matches!(
            &observation.seen,
            Seen::Started { .. } | Seen::PowerOff { cause: Cause::Bmc, .. } | Seen::OffSent { .. }
        );
        let excused = matches!(&observation.seen, Seen::OffSent { host, .. } if self.waits_for_a_person(host));
        if is_noise && !excused {
            self.noise = Some((observation.at, observation.seen.to_string()));
        }
        if matches!(observation.seen, Seen::Started { .. }) {
            self.started = Some(observation.at);
        }
        if matches!(observation.seen, Seen::Changed { change: GuestChange::Recorded(_), .. }) {
            self.has_recorded = true;
        }
        if let Some(entry) = self.committed.entry(observation) {
            let has_recorded = std::mem::take(&mut self.has_recorded);
            let changes_nothing = entry.events.is_empty() && !has_recorded;
            if changes_nothing && self.started.is_none_or(|started| entry.at > started + START_REPORTED) {
                self.silent.retain(|(at, _)| *at + QUIET > entry.at);
                self.silent.push((entry.at, entry.index));
            }
            for event in entry.events {
                // An outage is announced once, up to minutes after it began. That orders nothing.
                let is_announcement = matches!(event, Event::InstanceChanged { what: GuestEvent::Down(_), .. });
                if !self.is_slow_retry(event) && !is_announcement {
                    self.noise = Some((entry.at, format!("{} is committed: {event}", entry.index)));
                }
                self.fleet.take(&entry, event);
            }
        } else if observation.seen == Seen::Healed {
            self.healed = Some(observation.at);
        } else if observation.seen == Seen::Closed {
            return self.closed(observation.at);
        }
        Ok(())
    }

    fn judged(&self) -> u64 {
        self.judged
    }
}

impl Quiet {
    fn waits_for_a_person(&self, host: &HostId) -> bool {
        matches!(self.fleet.standing(host), Standing::NeedsHuman(_))
    }

    fn is_slow_retry(&self, event: &Event) -> bool {
        matches!(
            event,
            Event::PermitGranted { host, .. } | Event::FenceAttemptFailed { host, .. } if self.waits_for_a_person(host)
        )
    }

    fn closed(&mut self, at: Millis) -> Result<(), String> {
        let Some(healed) = self.healed else { return Ok(()) };
        self.judged += 1;
        match &self.noise {
            Some((noise, what)) if *noise >= healed && *noise + QUIET > at => {
                Err(format!("{} before the end it is not quiet: {what}", at - *noise))
            }
            Some(_) | None => self.repeats(at, healed),
        }
    }

    fn repeats(&self, at: Millis, healed: Millis) -> Result<(), String> {
        let lately = self.silent.iter().filter(|(entry, _)| *entry >= healed && *entry + QUIET > at);
        let indexes: Vec<String> = lately.map(|(_, index)| index.to_string()).collect();
        if indexes.len() > SILENT_MAX {
            return Err(format!("entries that change nothing are committed to the end: {}", indexes.join(", ")));
        }
        Ok(())
    }
}
