//! Samples of what cluster version 6 adds to a guest.

use std::sync::Arc;

use quorumfence_machine::{Added, Event, EventRecord, GuestDetails, GuestEvent, GuestNotes, Record};

pub(super) fn records(older: &[Record]) -> [Record; 2] {
    let Record::Instance(mut guest) = super::crashes::records(older).remove(0) else { panic!("a guest comes first") };
    let notes = Added(GuestNotes { is_paused: true, is_undecided: true, unknown_element: "pstore".into() });
    *guest.details = Some(Arc::new(GuestDetails { notes, ..GuestDetails::default() }));
    *guest.tracking.lost_protection = true;
    let event = Event::InstanceChanged { instance: guest.id, host: super::host(), what: GuestEvent::StartedTwice };
    let Some(Record::Event(last)) = older.iter().rfind(|record| matches!(record, Record::Event(_))) else {
        panic!("no event")
    };
    [Record::Instance(guest), Record::Event(EventRecord { event, ..last.clone() })]
}
