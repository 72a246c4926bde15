//! Samples of incidents, which cluster version 6 adds.

use quorumfence_machine::incident::{
    AffectedGuest, GuestOutcome, Incident, IncidentCause, IncidentNews, IncidentPhase,
};
use quorumfence_machine::protection::{FindingChange, FindingEvent};
use quorumfence_machine::{Change, Event, EventRecord, InstanceId, Record, TargetKind, WallMillis};

use super::{host, other_host};

fn news(phase: IncidentPhase) -> Box<IncidentNews> {
    Box::new(IncidentNews {
        incidents: [7, 9].into(),
        phase,
        is_first: true,
        has_waited: true,
        steps: ["Run {}.".into()].into(),
        text: "db is down".into(),
        link: "https://ha.example.org/".into(),
    })
}

pub(super) fn changes() -> [Change; 3] {
    [IncidentPhase::Working, IncidentPhase::Waiting, IncidentPhase::Ended]
        .map(|phase| Change::Finding(FindingChange::Incidents(news(phase))))
}

fn incident(cause: IncidentCause) -> Record {
    let outcomes = [
        None,
        Some(GuestOutcome::Runs(other_host())),
        Some(GuestOutcome::KeptRunning),
        Some(GuestOutcome::LeftStopped),
    ];
    let guests = (1..).zip(outcomes).map(|(number, outcome)| {
        let end = outcome.map(|outcome| (WallMillis(8), outcome));
        (InstanceId([number; 16]), AffectedGuest { name: "db".into(), is_protected: true, end })
    });
    Record::Incident(Incident {
        number: 7,
        host: host(),
        cause,
        began: WallMillis(1),
        opened: WallMillis(2),
        decided: Some(WallMillis(3)),
        proven: Some(WallMillis(4)),
        host_back: Some(WallMillis(5)),
        ended: Some(WallMillis(6)),
        survived_until: Some(WallMillis(7)),
        guests: guests.collect(),
        announced: Some(IncidentPhase::Waiting),
        announced_steps: ["Run {}.".into()].into(),
    })
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    use IncidentCause::{GuestCrash, GuestHang, IoError, Order, PowerLoss, Reboot, Silence};
    let mut records = Vec::from([PowerLoss, Silence, Reboot, Order, GuestCrash, GuestHang, IoError].map(incident));
    records
        .extend([TargetKind::Teams, TargetKind::GoogleChat].map(super::integrations::target).map(Record::NotifyTarget));
    let [Record::Instance(mut guest), _] = super::guest_notes::records(older) else { panic!("a guest comes first") };
    *std::sync::Arc::make_mut(guest.details.as_mut().expect("it has details")).notes.has_libvirt_autostart = true;
    records.push(Record::Instance(guest));
    let Some(Record::Event(any)) = older.iter().find(|record| matches!(record, Record::Event(_))) else {
        panic!("an event")
    };
    let event = Event::FindingChanged(FindingEvent::Incidents(news(IncidentPhase::Ended)));
    records.push(Record::Event(EventRecord { event, ..any.clone() }));
    records
}
