//! The list of incidents, and one incident as a timeline.

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use quorumfence_machine::Millis;
use quorumfence_node_client::Failure;
use quorumfence_node_client::duration::written;

use super::{PageRequest, events};
use crate::api::console::not_found;
use crate::api::console::page::{ActionKind, Bar, Block, Body, Cell, Chart, Page, Stat, Tone, link, text, time};
use crate::service::incidents::{self, Incident, Outcome, Phase, Span};

/// Bars in the drawing. The report has all.
const BARS_MAX: usize = 80;

/// The drawing's geometry: it is 1000 wide, with labels on the left and durations on the right.
const PLOT_LEFT: u64 = 290;
const PLOT_WIDTH: u64 = 600;
const PLOT_TOP: u64 = 28;
const ROW_HEIGHT: u64 = 24;
const LABEL_CHARS_MAX: usize = 40;

fn outcome(incident: &Incident<'_>) -> Cell {
    let outcome = incident.outcome();
    let tone = match outcome {
        Outcome::NeedsPerson | Outcome::GuestsDown | Outcome::Lost | Outcome::Survived | Outcome::RanTwice => Tone::Bad,
        Outcome::Fencing | Outcome::Recovering => Tone::Warn,
        Outcome::Recovered => Tone::Ok,
        Outcome::CameBack => Tone::Idle,
    };
    tone.cell(outcome.text())
}

const COLUMNS: [&str; 4] = ["Incident", "Host", "Opened (UTC)", "Outcome"];
const NONE: &str = "No host has failed.";

fn row(incident: &Incident<'_>) -> Vec<Cell> {
    let number = incident.first.sequence;
    let name = text(format!("Incident {number}")).to(format!("/incidents/{number}"));
    vec![name, link("hosts", incident.host), text(time(incident.first.wall)), outcome(incident)]
}

/// Returns the newest of these incidents.
pub(super) fn table(all: &[Incident<'_>], most: usize) -> Block {
    Block::table("Incidents", &COLUMNS, all.iter().rev().take(most).map(row), NONE)
}

pub(in crate::api::console) fn list(request: &PageRequest) -> Result<Page, Failure> {
    let mut all = incidents::all(&request.snapshot.state);
    all.reverse();
    Ok(Page::new("Incidents", vec![request.sortable("", &COLUMNS, all, row, NONE)]))
}

/// Returns the incident that the path names, and the silence before it if this controller saw that.
fn find(request: &PageRequest) -> Result<(Incident<'_>, Option<Millis>), Failure> {
    let number = request.parameter("incident").parse().ok();
    let found =
        incidents::all(&request.snapshot.state).into_iter().find(|incident| Some(incident.first.sequence) == number);
    let incident = found.ok_or_else(|| not_found("incident"))?;
    let silence = request.snapshot.silences.get(&(incident.first.at, incident.host.clone())).copied();
    Ok((incident, silence))
}

pub(in crate::api::console) fn show(request: &PageRequest) -> Result<Page, Failure> {
    let (incident, silence) = find(request)?;
    let (timeline, number) = (incident.timeline(silence), incident.first.sequence);
    let of = |phase| timeline.spans.iter().filter(move |span| span.phase == phase);
    let origin = if timeline.knows_heartbeat { "the last heartbeat" } else { "the first event" };
    let reached = |label, span: Option<&Span>| {
        let value = span.and_then(|span| span.to).map_or_else(|| Tone::Idle.cell("-"), |to| text(Millis(to)));
        Stat { label, value, detail: format!("after {origin}") }
    };
    let is_fenced = matches!(incident.outcome(), Outcome::Recovering | Outcome::Recovered | Outcome::GuestsDown);
    let (started, down) = (of(Phase::Start).filter(|span| span.to.is_some()).count(), of(Phase::Down).count());
    let stats = vec![
        reached("Found lost", of(Phase::Detection).next()),
        reached("Proven off", of(Phase::Fence).next_back().filter(|_| is_fenced)),
        reached("Last guest running", of(Phase::Start).max_by_key(|span| span.to.unwrap_or(u64::MAX))),
        Stat { label: "Guests recovered", value: text(started), detail: format!("{down} stay down") },
    ];
    let footer = match timeline.spans.len() {
        all if all > BARS_MAX => format!("The first {BARS_MAX} of {all} rows; the Markdown report has all."),
        _ if timeline.knows_heartbeat => String::new(),
        _ => "This controller does not know the time of the last heartbeat.".into(),
    };
    let rows = Vec::from_iter(incident.events.iter().zip(&timeline.times));
    let log = request.paged(&rows, |rows| {
        let rows =
            rows.iter().map(|(record, time)| vec![text(Millis(**time)), text(&record.by), events::message(record)]);
        Block::table("Events", &["Time", "By", "Event"], rows, "")
    });
    let mut blocks = vec![
        Block::new("", Body::Stats(stats)),
        Block::new("Timeline", Body::Chart(chart(&timeline.spans))).footer(footer),
        log,
    ];
    if let Some(damage) = incident.damage() {
        blocks.insert(0, Block::new("Double run", Body::Notes(vec![text(damage).advise("")])));
    }
    let actions = vec![
        ActionKind::Look.to(format!("Host {}", incident.host), format!("/hosts/{}", incident.host)),
        ActionKind::Look.to("Export as Markdown", format!("/incidents/{number}/report.md")),
    ];
    Ok(Page {
        badges: vec![outcome(&incident)],
        actions,
        ..Page::new(format!("Incident {number}: {}", incident.host), blocks)
    })
}

fn chart(spans: &[Span]) -> Chart {
    let last = spans.iter().map(|span| span.to.unwrap_or(span.from)).max().unwrap_or(0).max(1);
    let steps = [10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 30_000, 60_000, 300_000, 900_000, 3_600_000];
    let step =
        steps.into_iter().find(|step| step * 6 > last).unwrap_or_else(|| last.div_ceil(5).next_multiple_of(3_600_000));
    let end = (last + 1).next_multiple_of(step);
    let x = |time: u64| PLOT_LEFT + time.saturating_mul(PLOT_WIDTH) / end;
    let bars = spans.iter().take(BARS_MAX).zip(0..).map(|(span, row)| {
        let is_moment = matches!(span.phase, Phase::Vote | Phase::Down);
        let cut = span.label.char_indices().nth(LABEL_CHARS_MAX).map(|(at, _)| format!("{}...", &span.label[..at]));
        Bar {
            class: match span.phase {
                _ if span.to.is_none() => "open",
                Phase::Detection | Phase::Vote => "detect",
                Phase::Fence => "fence",
                Phase::Start => "start",
                Phase::Down => "down",
            },
            label: cut.unwrap_or_else(|| span.label.clone()),
            took: if is_moment { format!("at {}", Millis(span.from)) } else { span.took() },
            x: x(span.from),
            y: PLOT_TOP + row * ROW_HEIGHT,
            width: if is_moment { 0 } else { x(span.to.unwrap_or(end)).saturating_sub(x(span.from)).max(2) },
        }
    });
    let bars = Vec::from_iter(bars);
    let ticks =
        (0..=end / step).map(|count| (x(count * step), if count == 0 { "0".into() } else { written(count * step) }));
    Chart { height: PLOT_TOP + bars.len() as u64 * ROW_HEIGHT, ticks: ticks.collect(), bars }
}

pub(in crate::api::console) async fn export(request: PageRequest) -> Response {
    match find(&request).and_then(|found| Ok((found, request.cluster()?))) {
        Ok(((incident, silence), cluster)) => {
            let file = format!("attachment; filename=\"incident-{}.md\"", incident.first.sequence);
            let headers = [(CONTENT_TYPE, "text/markdown; charset=utf-8".into()), (CONTENT_DISPOSITION, file)];
            (headers, incident.markdown(&cluster.name, silence)).into_response()
        }
        Err(failure) => request.respond(Err(failure)),
    }
}
