//! Events as the command line shows them.

use super::event_filter::{EventStatus, EventType, status_of, type_of};
use quorumfence_machine::text::one_line;
use quorumfence_machine::{Event, EventRecord, WallMillis};
use serde::Serialize;
use utoipa::ToSchema;

use super::super::output::Printed;
use super::{dash, instant};
use crate::output::columns::{Column, Listed};

/// One event.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct EventView {
    pub sequence: u64,
    pub log_index: u64,
    /// The proposer's wall clock, for display; changes of the voters have none.
    pub wall: Option<String>,
    pub cluster_clock_ms: u64,
    pub by: String,
    pub message: String,
    #[serde(rename = "type")]
    pub kind: EventType,
    pub status: EventStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance_name: Option<String>,
    #[schema(value_type = Value)]
    pub event: Event,
}

impl Printed for EventView {
    const KIND: &'static str = "Event";
}

impl Listed for EventView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("EVENT", |event| event.sequence.to_string()),
        Column::new("TIME", |event| dash(event.wall.as_ref())),
        Column::new("LOG", |event| format!("#{}", event.log_index)),
        Column::new("BY", |event| event.by.clone()),
        Column::new("MESSAGE", |event| event.message.clone()),
    ];
    const NONE: &'static str = "No retained event matches.";
}

impl From<EventRecord> for EventView {
    fn from(record: EventRecord) -> Self {
        Self {
            sequence: record.sequence,
            log_index: record.at.0,
            wall: (record.wall != WallMillis(0)).then(|| instant(record.wall)),
            cluster_clock_ms: record.clock.0,
            by: record.by.to_string(),
            message: record.message(),
            kind: type_of(&record.event),
            status: status_of(&record.event),
            instance_name: record.instance_name.into_set(),
            event: record.event,
        }
    }
}

impl EventView {
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns the event as one line.
    pub fn line(&self) -> String {
        let wall = self.wall.as_deref().unwrap_or("-");
        format!(
            "{:>6}  {wall:<24}  #{:<6} {:<20} {}\n",
            self.sequence,
            self.log_index,
            self.by,
            one_line(&self.message)
        )
    }
}
