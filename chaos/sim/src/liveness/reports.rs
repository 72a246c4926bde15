//! A part of L2: a monitor that was told "accepted" learns what came of its report, whoever has led since.

use std::collections::BTreeMap;

use quorumfence_machine::{Event, HostId, LogIndex, Millis, NoticeKind};

use super::TIMEOUT;
use crate::invariants::committed::Entry;

/// The reports that a host stopped which are not settled: of which host, and since when.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<LogIndex, (HostId, Millis)>);

impl Reports {
    pub(super) fn take(&mut self, entry: &Entry<'_>, event: &Event) {
        if let Event::HostReported { host, kind: NoticeKind::HostStopped } = event {
            self.0.insert(entry.index, (host.clone(), entry.at));
        } else if let Event::NotificationSettled { notification, .. } = event {
            self.0.remove(notification);
        }
    }

    /// Detects a report that is open for long about a host that is well. That about any other waits for its fence, or for a person.
    pub(super) fn closed(
        &self,
        at: Millis,
        healed: Millis,
        well_since: impl Fn(&HostId) -> Option<Millis>,
    ) -> Result<(), String> {
        for (notification, (host, since)) in &self.0 {
            if well_since(host).is_some_and(|well| well.max(*since).max(healed) + TIMEOUT <= at) {
                return Err(format!(
                    "{host} is well for long, and notification {notification} about it is not settled"
                ));
            }
        }
        Ok(())
    }
}
