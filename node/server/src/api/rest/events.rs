//! Events in the REST API, as a list and as server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use quorumfence_machine::{EventRecord, Version};
use quorumfence_node_client::client::from_proto;
use quorumfence_node_client::view::event::EventView;
use quorumfence_node_client::view::event_filter::{EventFilter, EventStatus, EventTopic, EventType, time};
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};
use tonic::Streaming;
use utoipa::IntoParams;

use super::endpoint::{Problem, authenticate};
use crate::api::web::STREAMS_MAX;
use crate::api::web::call::{Call, invalid, parse};

/// A stream ends after this long, and its client goes on with `Last-Event-ID`.
const STREAM_LIFE: Duration = Duration::from_secs(300);

/// An idle stream gets a comment this often, which also finds a client that has gone.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct EventQuery {
    /// The first event's number.
    from: Option<u64>,
    #[serde(rename = "type")]
    #[param(inline)]
    kind: Option<EventType>,
    #[param(inline)]
    topic: Option<EventTopic>,
    host: Option<String>,
    /// A name or a UUID.
    instance: Option<String>,
    #[param(inline)]
    status: Option<EventStatus>,
    /// A time in UTC, a date, or an age such as 2h.
    since: Option<String>,
    until: Option<String>,
}

impl EventQuery {
    fn filter(self) -> Result<EventFilter, Failure> {
        let time =
            |field, text: Option<String>| text.map(|text| time(&text).map_err(|why| invalid(field, why))).transpose();
        Ok(EventFilter {
            kind: self.kind,
            topic: self.topic,
            host: self.host.map(|name| parse("host", &name)).transpose()?,
            instance: self.instance,
            status: self.status,
            since: time("since", self.since)?,
            until: time("until", self.until)?,
        })
    }
}

async fn open(call: &mut Call, from: u64, follow: bool) -> Result<Streaming<pb::EventRecord>, Failure> {
    let client = &mut call.client;
    rpc!(client.read, event_list, pb::EventListRequest { from, follow, known_version: Version::NEWEST.0 })
}

pub(super) async fn list(mut call: Call, query: EventQuery) -> Result<Vec<EventView>, Failure> {
    let (from, filter) = (query.from.unwrap_or(0), query.filter()?);
    let (mut rows, mut events) = (open(&mut call, from, false).await?, Vec::new());
    while let Some(row) = rows.message().await? {
        events.extend(Some(from_proto(row)?).filter(|record| filter.matches(record)).map(EventView::from));
    }
    Ok(events)
}

pub(super) async fn follow(mut call: Call, query: EventQuery, headers: HeaderMap) -> Result<Response, Problem> {
    let last = headers.get("last-event-id").map(|id| parse::<u64>("Last-Event-ID", id.to_str().unwrap_or_default()));
    let from = last.transpose()?.map(|last| last.saturating_add(1)).or(query.from).unwrap_or(0);
    let filter = query.filter()?;
    let permit = Arc::clone(&call.web.streams).try_acquire_owned().map_err(|_| {
        Problem::new(StatusCode::TOO_MANY_REQUESTS, format!("this controller serves at most {STREAMS_MAX} streams"))
    })?;
    let (rows, ends) = (open(&mut call, from, true).await?, Instant::now() + STREAM_LIFE);
    let events = stream::unfold((rows, filter, call, headers, permit), move |mut all| async move {
        let (rows, filter, call, headers, _) = &mut all;
        let idle = Instant::now() + KEEP_ALIVE;
        let event = loop {
            let Ok(row) = timeout_at(idle.min(ends), rows.message()).await else { break Event::default().comment("") };
            let record: EventRecord = from_proto(row.ok()??).ok()?;
            if filter.matches(&record) {
                let id = record.sequence.to_string();
                break Event::default().id(id).data(serde_json::to_string(&EventView::from(record)).ok()?);
            }
        };
        let goes_on = Instant::now() < ends && authenticate(&call.web, headers).is_ok();
        goes_on.then_some((Ok::<_, Infallible>(event), all))
    });
    // Without this header nginx holds events back until its buffer is full.
    Ok(([("x-accel-buffering", "no")], Sse::new(events)).into_response())
}
