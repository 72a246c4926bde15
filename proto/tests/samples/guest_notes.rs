//! Samples of what cluster version 6 adds to a guest.

use std::sync::Arc;

use quorumfence_machine::{
    Added, Event, EventRecord, GuestAction, GuestDetails, GuestEvent, GuestNotes, Record, Unconfirmed,
};

pub(super) fn records(older: &[Record]) -> [Record; 2] {
    let Record::Instance(mut guest) = super::crashes::records(older).remove(0) else { panic!("a guest comes first") };
    let notes = Added(GuestNotes {
        is_paused: true,
        is_undecided: true,
        has_libvirt_autostart: Added(false),
        unknown_element: "pstore".into(),
        record: Added(None),
    });
    *guest.details = Some(Arc::new(GuestDetails { notes, ..GuestDetails::default() }));
    *guest.tracking.lost_protection = true;
    let event = Event::InstanceChanged { instance: guest.id, host: super::host(), what: GuestEvent::StartedTwice };
    let Some(Record::Event(last)) = older.iter().rfind(|record| matches!(record, Record::Event(_))) else {
        panic!("no event")
    };
    [Record::Instance(guest), Record::Event(EventRecord { event, ..last.clone() })]
}

pub(super) fn restored(older: &[Record]) -> [Record; 2] {
    let [Record::Instance(mut guest), Record::Event(last)] = records(older) else { panic!("a guest and its event") };
    *guest.tracking.unconfirmed = Some(Unconfirmed { is_to_run: false });
    guest.tracking.dead_sessions.insert("192.0.2.1:0/7".into());
    let what = GuestEvent::Done(GuestAction::ConfirmDisks);
    let event = Event::InstanceChanged { instance: guest.id, host: super::host(), what };
    [Record::Instance(guest), Record::Event(EventRecord { event, ..last })]
}
