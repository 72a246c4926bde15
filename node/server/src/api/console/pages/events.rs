//! Events, the notifications of the Masakari API, and the audit trail.

use clap::ValueEnum;
use quorumfence_machine::{Actor, EventRecord, Finding, Notification};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::event_filter::{
    self, EventFilter, EventStatus, EventTopic, EventType, hosts_of, status_of, type_of,
};

use super::PageRequest;
use crate::api::console::form::Field;
use crate::api::console::page::{ActionKind, Block, Cell, Page, Tone, link, sentence, text, time};
use crate::api::masakari::notifications as masakari;
use crate::service::masakari::notifications::{NotificationState, type_name};

fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().into()).unwrap_or_default()
}

pub(super) fn message(record: &EventRecord) -> Cell {
    let tone = match status_of(&record.event) {
        EventStatus::Ok => Tone::Plain,
        EventStatus::Warning => Tone::Warn,
        EventStatus::Failed => Tone::Bad,
    };
    tone.cell(record.plain_message())
}

const COLUMNS: [&str; 5] = ["Time (UTC)", "Type", "Host", "Event", "By"];
const NONE: &str = "No event matches.";

fn row(record: &EventRecord) -> Vec<Cell> {
    let host = hosts_of(&record.event).into_iter().flatten().next();
    vec![
        text(time(record.wall)).sorted_by(record.sequence),
        text(name(&type_of(&record.event))),
        host.map_or_else(|| text("-"), |host| link("hosts", host)),
        message(record),
        text(&record.by),
    ]
}

pub(super) fn table<'a>(title: &str, records: impl Iterator<Item = &'a EventRecord>) -> Block {
    Block::table(title, &COLUMNS, records.map(row), NONE)
}

/// Parses a field of a search. An empty one selects all, and a wrong one gets its error.
fn parsed<T, E: ToString>(field: &mut Field, parse: impl Fn(&str) -> Result<T, E>) -> Option<T> {
    let value = Some(field.value.as_str()).filter(|value| !value.is_empty())?;
    parse(value).map_err(|why| field.error = Some(sentence(&why.to_string()))).ok()
}

/// Returns the conditions on host, instance and time, and their fields.
fn common(request: &PageRequest) -> (EventFilter, [Field; 4]) {
    let [mut host, instance, mut since, mut until] =
        [("host", "Host"), ("instance", "Guest"), ("since", "Since"), ("until", "Until")]
            .map(|(name, label)| request.search_text(name, label));
    let filter = EventFilter {
        host: parsed(&mut host, str::parse),
        instance: Some(instance.value.clone()).filter(|name| !name.is_empty()),
        since: parsed(&mut since, event_filter::time),
        until: parsed(&mut until, event_filter::time),
        ..EventFilter::default()
    };
    (filter, [host, instance, since.help("2026-05-01 14:00, or 2h"), until])
}

fn results(request: &PageRequest, title: &str, filter: Vec<Field>, is_wanted: impl Fn(&EventRecord) -> bool) -> Page {
    let is_valid = filter.iter().all(|field| field.error.is_none());
    let mut records =
        Vec::from_iter(request.snapshot.state.events_from(0).filter(|record| is_valid && is_wanted(record)));
    records.reverse();
    Page { filter, ..Page::new(title, vec![request.sortable("", &COLUMNS, records, |record| row(record), NONE)]) }
}

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let (filter, fields) = common(request);
    let mut kind = request.search_choice("type", "Type", EventType::value_variants().iter().map(name));
    let mut topic = request.search_choice("topic", "Topic", EventTopic::value_variants().iter().map(name));
    let mut status = request.search_choice("status", "Status", EventStatus::value_variants().iter().map(name));
    let filter = EventFilter {
        kind: parsed(&mut kind, |word| EventType::from_str(word, true)),
        topic: parsed(&mut topic, |word| EventTopic::from_str(word, true)),
        status: parsed(&mut status, |word| EventStatus::from_str(word, true)),
        ..filter
    };
    Ok(results(request, "Events", [topic, kind, status].into_iter().chain(fields).collect(), |record| {
        filter.matches(record)
    }))
}

pub(in crate::api::console) fn audit(request: &PageRequest) -> Result<Page, Failure> {
    let ((filter, fields), user) = (common(request), request.search_text("user", "User"));
    let wanted = user.value.clone();
    let is_wanted = |record: &EventRecord| {
        let (Actor::Operator(name) | Actor::Reader(name)) = &record.by else { return false };
        (wanted.is_empty() || *name == wanted) && filter.matches(record)
    };
    let mut page = results(request, "Audit trail", std::iter::once(user).chain(fields).collect(), is_wanted);
    page.blocks[0].title = "What people and API tokens did".into();
    page.blocks[0].footer +=
        " 'quorumfence audit export' saves the hash-chained trail, and 'quorumfence audit verify' checks it.";
    Ok(page)
}

pub(in crate::api::console) fn notifications(request: &PageRequest) -> Result<Page, Failure> {
    let (state, cluster, (filter, fields)) = (&*request.snapshot.state, request.cluster()?.id, common(request));
    let kind = request.search_choice("type", "Type", ["COMPUTE_HOST", "VM", "PROCESS"]);
    let status = request.search_choice("status", "Status", ["new", "running", "finished", "failed", "ignored"]);
    let instance = |row: &Notification| {
        let found = row.settled.as_ref().and_then(|settled| {
            if let Finding::Instance { instance, .. } = settled.finding { Some(instance) } else { None }
        });
        let id = found.or_else(|| row.notice.details.get("instance_uuid")?.parse().ok())?;
        Some((id.to_string(), state.instance(&id).map(|guest| guest.name.clone())))
    };
    let is_wanted = |report: &NotificationState| {
        let row = &report.row;
        [(&kind.value, type_name(row.notice.kind)), (&status.value, masakari::status(report))]
            .iter()
            .all(|(wanted, is)| wanted.is_empty() || wanted == is)
            && filter.covers(row.wall)
            && filter.host.as_ref().is_none_or(|host| *host == row.notice.host)
            && filter.instance.as_ref().is_none_or(|wanted| {
                instance(row).is_some_and(|(id, name)| id == *wanted || name.as_ref() == Some(wanted))
            })
    };
    let is_valid = fields.iter().all(|field| field.error.is_none());
    let all = state.notifications().rev().map(|row| NotificationState::of(cluster, state, row));
    let reports = Vec::from_iter(all.filter(|report| is_valid && is_wanted(report)));
    let row = |report: &NotificationState| {
        let (row, status) = (&report.row, masakari::status(report));
        let tones = [("finished", Tone::Ok), ("failed", Tone::Bad), ("ignored", Tone::Idle)];
        let tone = tones.into_iter().find(|(name, _)| *name == status).map_or(Tone::Warn, |(_, tone)| tone);
        let guest = instance(row).map_or_else(|| "-".into(), |(id, name)| name.unwrap_or(id));
        let [when, kind] = [text(time(row.wall)), text(type_name(row.notice.kind))];
        vec![
            when,
            kind,
            link("hosts", &row.notice.host),
            text(guest),
            tone.cell(status),
            text(masakari::message(report)),
        ]
    };
    let columns = ["Time (UTC)", "Type", "Host", "Guest", "Status", "Result"];
    let title = "Failures as the Masakari API reports them";
    let empty = "No notification matches. The failure of a libvirt host makes none: it is under Incidents.";
    let block =
        request.sortable(title, &columns, reports, row, empty).with(ActionKind::Look.to("Host failures", "/incidents"));
    Ok(Page {
        filter: [kind.clone(), status.clone()].into_iter().chain(fields).collect(),
        ..Page::new("Notifications", vec![block])
    })
}
