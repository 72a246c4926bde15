//! Charts of durations, with one bar in each row.

use quorumfence_node_client::duration::written;

use super::page::{Bar, Chart, age};
use crate::notify::channel::shortened;

/// The drawing's geometry: it is 1000 wide, with labels on the left and durations on the right.
const PLOT_LEFT: u64 = 290;
const PLOT_WIDTH: u64 = 600;
const PLOT_TOP: u64 = 28;
const ROW_HEIGHT: u64 = 24;
const LABEL_CHARS_MAX: usize = 40;

/// Stands for the length of a span that lasts.
pub(super) const UNFINISHED: &str = "not finished";

/// One bar, in milliseconds.
pub(super) struct Span {
    pub(super) class: &'static str,
    pub(super) label: String,
    pub(super) from: u64,
    /// `None` while it lasts.
    pub(super) to: Option<u64>,
}

impl Span {
    pub(super) fn took_ms(&self) -> Option<u64> {
        self.to.map(|to| to.saturating_sub(self.from))
    }
}

pub(super) fn draw(spans: &[Span]) -> Chart {
    let last = spans.iter().map(|span| span.to.unwrap_or(span.from)).max().unwrap_or(0).max(1);
    let steps = [10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 30_000, 60_000, 300_000, 900_000, 3_600_000];
    let step =
        steps.into_iter().find(|step| step * 6 > last).unwrap_or_else(|| last.div_ceil(5).next_multiple_of(3_600_000));
    let end = (last + 1).next_multiple_of(step);
    let x = |time: u64| PLOT_LEFT + time.saturating_mul(PLOT_WIDTH) / end;
    let bars = Vec::from_iter(spans.iter().zip(0..).map(|(span, row)| Bar {
        class: if span.to.is_none() { "open" } else { span.class },
        label: shortened(&span.label, LABEL_CHARS_MAX),
        took: span.took_ms().map_or_else(|| UNFINISHED.into(), |took| age(Some(took))),
        x: x(span.from),
        y: PLOT_TOP + row * ROW_HEIGHT,
        width: x(span.to.unwrap_or(last)).saturating_sub(x(span.from)).max(2),
    }));
    let ticks =
        (0..=end / step).map(|count| (x(count * step), if count == 0 { "0".into() } else { written(count * step) }));
    Chart { height: PLOT_TOP + bars.len() as u64 * ROW_HEIGHT, ticks: ticks.collect(), bars }
}
