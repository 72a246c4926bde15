//! History: the times of recoveries, and each guest's downtime by month.

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::downtime::{self, DowntimeView, WHAT_COUNTS};

use super::PageRequest;
use crate::api::console::chart::{self, Span};
use crate::api::console::page::{ActionKind, Block, Body, Page, age, text, time};
use crate::service::snapshot::Snapshot;

/// Recoveries in the chart.
const RECOVERIES_SHOWN: usize = 20;

fn rows(snapshot: &Snapshot) -> Vec<DowntimeView> {
    DowntimeView::all(snapshot.state.incidents().iter().map(AsRef::as_ref), snapshot.taken)
}

fn recoveries(snapshot: &Snapshot) -> Option<Block> {
    let mut spans = Vec::new();
    for incident in snapshot.state.incidents().iter().rev() {
        if let Some(took) = incident.recovery_time() {
            let class = if incident.cause.is_host_failure() { "fence" } else { "detect" };
            spans.push(Span {
                class,
                label: format!("{} {}", time(incident.began), incident.host),
                from: 0,
                to: Some(took.0),
            });
        }
    }
    let mut times = Vec::from_iter(spans.iter().map(|span| span.to));
    times.sort_unstable();
    let footer = format!(
        "From each failure until its last protected guest was started, newest first. Grey bars are crashes and hangs of \
         guests. Of all {}, the median is {} and the longest {}.",
        times.len(),
        age(*times.get(times.len() / 2)?),
        age(*times.last()?)
    );
    spans.truncate(RECOVERIES_SHOWN);
    Some(Block::new("Recovery times", Body::Chart(chart::draw(&spans))).footer(footer))
}

pub(in crate::api::console) fn show(request: &PageRequest) -> Result<Page, Failure> {
    let name = request.query("name").to_lowercase();
    let mut rows = rows(&request.snapshot);
    rows.retain(|row| row.name.to_lowercase().contains(&name));
    let cells = |row: &DowntimeView| {
        vec![
            text(&row.name).to(format!("/instances/{}", row.instance)),
            text(&row.month),
            text(row.incidents),
            text(age(Some(row.downtime_ms))).sorted_by(row.downtime_ms),
        ]
    };
    let columns = ["Guest", "Month", "Incidents", "Downtime"];
    let mut blocks = Vec::from_iter(recoveries(&request.snapshot));
    blocks.push(request.sortable("By guest and month", &columns, rows, cells, "No guest has been down."));
    blocks.push(Block::new("", Body::Notes(vec![text("What counts").advise(WHAT_COUNTS)])));
    Ok(Page {
        actions: vec![ActionKind::Look.to("Export as CSV", "/downtime.csv")],
        filter: vec![request.search_text("name", "Guest")],
        ..Page::new("Downtime", blocks)
    })
}

pub(in crate::api::console) async fn export(request: PageRequest) -> Response {
    let headers =
        [(CONTENT_TYPE, "text/csv; charset=utf-8"), (CONTENT_DISPOSITION, "attachment; filename=\"downtime.csv\"")];
    (headers, downtime::csv(&rows(&request.snapshot))).into_response()
}
