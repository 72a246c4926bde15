//! The list of incidents, the page of one, and its report.

use std::collections::BTreeMap;

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use quorumfence_machine::health::present::{Outage, down_line};
use quorumfence_machine::incident::Incident;
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::incident::{AffectedGuestView, IncidentStage, IncidentView};

use super::{PageRequest, present};
use crate::api::console::chart::{self, Span};
use crate::api::console::not_found;
use crate::api::console::page::{ActionKind, Block, Body, Cell, Page, Stat, Tone, age, link, text, time};
use crate::service::incidents;
use crate::service::snapshot::Snapshot;

/// Bars in the drawing, and events on the page. The report has all.
const SHOWN_MAX: usize = 80;

fn stage(stage: IncidentStage) -> Cell {
    let tone = match stage {
        IncidentStage::NeedsPerson | IncidentStage::Lost | IncidentStage::Survived | IncidentStage::RanTwice => {
            Tone::Bad
        }
        IncidentStage::Fencing | IncidentStage::Recovering | IncidentStage::UnprotectedDown => Tone::Warn,
        IncidentStage::Recovered => Tone::Ok,
        IncidentStage::CameBack | IncidentStage::LeftStopped => Tone::Idle,
    };
    tone.cell(stage.text())
}

const COLUMNS: [&str; 6] = ["Incident", "Stage", "Host", "Began (UTC)", "Cause", "Recovered after"];
const NONE: &str = "There is no incident.";

fn row(incident: &Incident, outages: &BTreeMap<u64, Vec<&Outage>>) -> Vec<Cell> {
    let number = incident.number;
    let needs_person = outages.get(&number).is_some_and(|own| incidents::needs_person(own));
    let took = incident.recovery_time().map(|took| took.0);
    vec![
        text(format!("Incident {number}")).to(format!("/incidents/{number}")),
        stage(IncidentStage::of(incident, needs_person)),
        link("hosts", &incident.host),
        text(time(incident.began)),
        text(incident.cause.describe(incident.host.as_str())),
        text(age(took)).sorted_by(took.unwrap_or_default()),
    ]
}

/// Returns the newest incidents, with the columns that fit half a page.
pub(super) fn table(snapshot: &Snapshot, most: usize) -> Block {
    let outages = snapshot.protection.health.present.by_incident();
    let newest = snapshot.state.incidents().into_iter().rev().take(most);
    Block::table("Incidents", &COLUMNS[..4], newest.map(|incident| row(&incident, &outages)[..4].into()), NONE)
}

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let outages = request.snapshot.protection.health.present.by_incident();
    let mut all = request.snapshot.state.incidents();
    all.reverse();
    Ok(Page::new("Incidents", vec![request.sortable("", &COLUMNS, all, |incident| row(incident, &outages), NONE)]))
}

fn find(request: &PageRequest) -> Result<IncidentView, Failure> {
    let number = request.parameter("incident").parse().map_err(|_| not_found("incident"))?;
    IncidentView::of(
        incidents::whole_report(&request.snapshot.protection, number).ok_or_else(|| not_found("incident"))?,
    )
}

pub(in crate::api::console) fn show(request: &PageRequest) -> Result<Page, Failure> {
    let incident = find(request)?;
    let IncidentView { number, host, .. } = &incident;
    let all = &request.snapshot.protection.health.present;
    let outages = all.of_incidents(&[*number].into());
    let headline = match down_line(&outages, all.total()) {
        Some(line) => Tone::Bad.cell(line),
        None => Cell { text: format!("{}: {}", incident.summary, incident.stage.text()), ..stage(incident.stage) },
    };
    let reached = |label, after: Option<u64>| match after {
        Some(_) => Stat { label, value: text(age(after)), detail: "after it began".into() },
        None => Stat { label, value: text(if outages.is_empty() { "-" } else { "not yet" }), detail: String::new() },
    };
    let count = |is_meant: fn(&&AffectedGuestView) -> bool| incident.guests.iter().filter(is_meant).count();
    let stats = vec![
        reached("Found", Some(incident.lost_after_ms)),
        reached("Proven off", incident.proven_after_ms),
        reached("Last protected guest running", incident.recovered_after_ms),
        Stat {
            label: "Guests recovered",
            value: text(count(|guest| guest.host.is_some())),
            detail: format!("{} stay down", count(|guest| guest.is_down())),
        },
    ];
    let columns = ["Guest", "Protection", "Outcome", "Downtime"];
    let mut spans = timeline(&incident);
    let began = request.snapshot.state.incident(*number).map(|row| format!("It began at {} UTC. ", time(row.began)));
    let chart_footer = began.unwrap_or_default() + &shortened_to_fit(spans.len());
    spans.truncate(SHOWN_MAX);
    let events =
        incident.events.iter().take(SHOWN_MAX).map(|event| vec![text(age(Some(event.after_ms))), text(&event.message)]);
    let blocks = vec![
        present::block(headline, &outages, Vec::new()),
        request.sortable("Guests", &columns, incident.guests.clone(), guest_row, "No guest was running there."),
        Block::new("", Body::Stats(stats)).footer(
            incident.age_of_records().map(|age| format!("The guests' records were {age}.")).unwrap_or_default(),
        ),
        Block::new("Timeline", Body::Chart(chart::draw(&spans))).footer(chart_footer),
        Block::table("Events", &["After", "Event"], events, "They are now only in the audit trail.")
            .footer(shortened_to_fit(incident.events.len())),
    ];
    let actions = vec![
        ActionKind::Look.to(format!("Host {host}"), format!("/hosts/{host}")),
        ActionKind::Look.to("Export as Markdown", format!("/incidents/{number}/report.md")),
    ];
    Ok(Page { badges: vec![stage(incident.stage)], actions, ..Page::new(format!("Incident {number}: {host}"), blocks) })
}

fn shortened_to_fit(count: usize) -> String {
    if count <= SHOWN_MAX {
        String::new()
    } else {
        format!("The first {SHOWN_MAX} of {count}; the Markdown report has all.")
    }
}

fn guest_row(guest: &AffectedGuestView) -> Vec<Cell> {
    let mut cells = Vec::from_iter(guest.row().into_iter().map(text));
    cells[0].href = Some(format!("/instances/{}", guest.instance));
    cells[2].tone = if guest.is_down() || guest.ran_twice { Tone::Bad } else { Tone::Plain };
    cells[3] = text(age(Some(guest.downtime_ms))).sorted_by(guest.downtime_ms);
    cells
}

fn timeline(incident: &IncidentView) -> Vec<Span> {
    let IncidentView { lost_after_ms: lost, decided_after_ms: decided, proven_after_ms: proven, .. } = *incident;
    let mut spans = Vec::new();
    if lost > 0 {
        spans.push(Span { class: "detect", label: "Last heartbeat to quorum".into(), from: 0, to: Some(lost) });
    }
    if let Some(decided) = decided {
        spans.push(Span { class: "fence", label: "Decision".into(), from: lost, to: Some(decided) });
        spans.push(Span { class: "fence", label: "Power-off and proof".into(), from: decided, to: proven });
    }
    for guest in &incident.guests {
        spans.push(Span {
            class: if guest.host.is_some() { "start" } else { "down" },
            label: format!("{} {}", guest.name, guest.fate()),
            from: 0,
            to: Some(guest.downtime_ms),
        });
    }
    spans
}

pub(in crate::api::console) async fn export(request: PageRequest) -> Response {
    match find(&request).and_then(|found| Ok((found, request.cluster()?))) {
        Ok((incident, cluster)) => {
            let file = format!("attachment; filename=\"incident-{}.md\"", incident.number);
            let headers = [(CONTENT_TYPE, "text/markdown; charset=utf-8".into()), (CONTENT_DISPOSITION, file)];
            (headers, markdown(&incident, &cluster.name)).into_response()
        }
        Err(failure) => request.respond(Err(failure)),
    }
}

/// Returns a report for a post-mortem. Unlike a page, it does not round its times.
fn markdown(incident: &IncidentView, cluster: &str) -> String {
    let exact = |millis| quorumfence_node_client::view::age(Some(millis));
    let row = |cells: &[String]| format!("| {} |", Vec::from_iter(cells.iter().map(|cell| plain(cell))).join(" | "));
    let mut lines = vec![
        format!("# Incident {}: {}\n", incident.number, plain(&incident.host)),
        format!("- Cluster: {}\n- Cause: {}", plain(cluster), plain(&incident.summary)),
        format!("- Began: {}\n- Outcome: {}", incident.began, incident.stage.text()),
    ];
    lines.extend(incident.age_of_records().map(|age| format!("- Guests' records: {age}")));
    lines.extend(incident.outages.iter().map(|now| format!("- Now: {} {}", plain(&now.why), plain(&now.next_step))));
    lines.push("\n## Guests\n\n| guest | protection | outcome | downtime |\n| --- | --- | --- | ---: |".into());
    lines.extend(incident.guests.iter().map(|guest| row(&guest.row())));
    lines.push("\n## Phases\n\n| phase | from | took |\n| --- | ---: | ---: |".into());
    for span in timeline(incident) {
        let took = span.took_ms().map_or_else(|| chart::UNFINISHED.into(), exact);
        lines.push(row(&[span.label, exact(span.from), took]));
    }
    lines.push("\n## Events\n\n| time | UTC | by | event |\n| ---: | --- | --- | --- |".into());
    for event in &incident.events {
        lines.push(row(&[exact(event.after_ms), event.time.clone(), event.by.clone(), event.message.clone()]));
    }
    lines.join("\n") + "\n"
}

/// Escapes text so that Markdown shows it as it is, on one line.
fn plain(text: &str) -> String {
    let escaped = |letter: char| match letter {
        '<' => "&lt;".into(),
        '>' => "&gt;".into(),
        '&' => "&amp;".into(),
        '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '~' | '$' | '@' => format!("\\{letter}"),
        _ if letter.is_control() => " ".into(),
        _ => letter.to_string(),
    };
    text.chars().map(escaped).collect::<String>().replace("://", "\\://")
}
