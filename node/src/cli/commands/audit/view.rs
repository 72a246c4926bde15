//! Output of `audit verify`.

use quorumfence_node_client::output::{Printed, table};
use quorumfence_node_client::view::{dash, instant};
use serde::Serialize;

use crate::cli::trail::{Chain, Comparison};

/// The trail of one file or controller, and the result of checking it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct TrailView {
    /// The file or the controller.
    pub(in crate::cli) trail: String,
    first: Option<u64>,
    last: Option<u64>,
    /// When the last event happened, by its proposer's clock; changes of the voters have none.
    until: Option<String>,
    /// The hash that covers everything up to the last event.
    link: Option<String>,
    pub(in crate::cli) finding: Finding,
    pub(in crate::cli) message: String,
}

/// What a comparison found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::cli) enum Finding {
    /// It matches the majority's trail.
    Equal,
    /// No controller contradicts it, but too few answered.
    Unconfirmed,
    /// It is consistent, and was not compared with a controller's.
    Whole,
    /// It differs from the trusted trail.
    Differs,
    /// It has no event in common with the others.
    Apart,
    /// It could not be read.
    Silent,
}

/// How many controllers have the trusted trail.
#[derive(Debug, Clone, Copy)]
pub(in crate::cli) struct Agreement {
    pub(in crate::cli) agreeing: usize,
    pub(in crate::cli) voters: usize,
}

impl Printed for TrailView {
    const KIND: &'static str = "AuditTrail";
}

impl TrailView {
    pub(in crate::cli) fn new(trail: &str, chain: Option<&Chain>, (finding, message): (Finding, String)) -> Self {
        let head = chain.and_then(Chain::head);
        let wall = chain.and_then(Chain::last).map(|record| record.wall).filter(|wall| wall.0 > 0);
        Self {
            trail: trail.into(),
            first: chain.map(Chain::first),
            last: head.map(|(event, _)| event),
            until: wall.map(instant),
            link: head.map(|(_, link)| link.to_string()),
            finding,
            message,
        }
    }
}

/// Describes the result of a comparison with the trusted trail.
pub(in crate::cli) fn found(comparison: &Comparison, Agreement { agreeing, voters }: Agreement) -> (Finding, String) {
    let is_majority = agreeing * 2 > voters;
    let than = if is_majority { "" } else { ", or the others are wrong: no majority agrees on one trail" };
    match comparison {
        Comparison::Equal { until } if is_majority => (Finding::Equal, format!("equal up to event {until}")),
        Comparison::Equal { until } => {
            (Finding::Unconfirmed, format!("up to event {until} confirmed by {agreeing} of {voters} controllers"))
        }
        Comparison::Differs { event, how } => (Finding::Differs, format!("event {event} was {how}{than}")),
        Comparison::DiffersBefore { event } => {
            (Finding::Differs, format!("something older than event {event} was changed{than}"))
        }
        Comparison::Apart => {
            let message = "it ends before the oldest event that the controllers keep, so they cannot confirm it";
            (Finding::Apart, message.into())
        }
    }
}

/// Returns one line for each trail.
pub(in crate::cli) fn trail_table(views: &[TrailView]) -> String {
    let row = |view: &TrailView| {
        // Enough to compare by eye; the document has all of it.
        let link = view.link.as_ref().map(|link| link.chars().take(16).collect::<String>());
        let until = dash(view.until.as_ref());
        vec![view.trail.clone(), dash(view.first), dash(view.last), until, dash(link), view.message.clone()]
    };
    let columns = ["TRAIL", "FROM", "TO", "UNTIL", "LINK", "FINDING"];
    table(&columns, views.iter().map(row).collect(), "No controller is known.")
}
