//! Metrics as OpenMetrics text.
//!
//! Each process has one table with every metric's name, help text and reader. Values come from state that the process
//! keeps anyway, so there is no registry. Names are a contract: alerts and dashboards depend on them.

pub(crate) mod agent;
pub(crate) mod controller;

use std::borrow::Cow;
use std::fmt::{Display, Write};
use std::time::SystemTime;

use quorumfence_machine::Millis;
use quorumfence_node_pki::validity::Validity;

/// The media type of a scrape.
pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The media type of Prometheus' older text format.
const CLASSIC_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A metric computed from a snapshot of type `R`.
struct Metric<R> {
    /// The name as queried, with its unit and any `_total` or `_info` suffix.
    name: &'static str,
    kind: MetricType,
    help: &'static str,
    read: fn(&R, &mut Samples<'_>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MetricType {
    Gauge,
    Counter,
    Histogram,
    Info,
}

/// Takes the samples of one metric.
struct Samples<'a> {
    name: &'static str,
    text: &'a mut String,
}

fn text<R>(metrics: &[Metric<R>], scrape: &R) -> String {
    let mut text = String::new();
    for Metric { name, kind, help, read } in metrics {
        let (family, kind) = match kind {
            MetricType::Gauge => (*name, "gauge"),
            MetricType::Counter => (name.trim_end_matches("_total"), "counter"),
            MetricType::Histogram => (*name, "histogram"),
            MetricType::Info => (name.trim_end_matches("_info"), "info"),
        };
        put(&mut text, format_args!("# TYPE {family} {kind}\n# HELP {family} {help}\n"));
        read(scrape, &mut Samples { name, text: &mut text });
    }
    text.push_str("# EOF\n");
    text
}

/// Returns a scrape with its media type. It stays OpenMetrics unless the `Accept` header asks for plain text only.
pub(crate) fn negotiated(accept: &str, scrape: String) -> (&'static str, String) {
    let accept = accept.to_ascii_lowercase();
    if accept.contains("application/openmetrics-text") || !accept.contains("text/plain") {
        return (CONTENT_TYPE, scrape);
    }
    // The older format names a family with its suffix, and has no type `info`.
    let mut text = String::with_capacity(scrape.len());
    let mut suffix = "";
    for line in scrape.lines().filter(|line| *line != "# EOF") {
        if let Some((family, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            suffix = match kind {
                "counter" => "_total",
                "info" => "_info",
                _ => "",
            };
            let kind = if kind == "info" { "gauge" } else { kind };
            put(&mut text, format_args!("# TYPE {family}{suffix} {kind}\n"));
        } else if let Some((family, help)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
            put(&mut text, format_args!("# HELP {family}{suffix} {help}\n"));
        } else {
            put(&mut text, format_args!("{line}\n"));
        }
    }
    (CLASSIC_TYPE, text)
}

impl Samples<'_> {
    /// Adds the one value of a metric without labels.
    fn value(&mut self, value: impl Display) {
        put(self.text, format_args!("{} {value}\n", self.name));
    }

    /// Adds one value.
    fn labelled<const N: usize>(&mut self, labels: [(&str, &str); N], value: impl Display) {
        self.part("", labels, value);
    }

    /// Adds a sample with a name suffix, such as `_bucket`.
    fn part<const N: usize>(&mut self, suffix: &str, labels: [(&str, &str); N], value: impl Display) {
        put(self.text, format_args!("{}{suffix}", self.name));
        for (at, (label, value)) in labels.into_iter().enumerate() {
            let before = if at == 0 { '{' } else { ',' };
            put(self.text, format_args!("{before}{label}=\"{}\"", escaped(value)));
        }
        let end = if N == 0 { "" } else { "}" };
        put(self.text, format_args!("{end} {value}\n"));
    }
}

fn put(text: &mut String, words: std::fmt::Arguments<'_>) {
    text.write_fmt(words).expect("writing to a String cannot fail");
}

fn escaped(value: &str) -> Cow<'_, str> {
    if value.contains(['\\', '"', '\n']) {
        value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").into()
    } else {
        value.into()
    }
}

fn seconds(time: Millis) -> f64 {
    std::time::Duration::from(time).as_secs_f64()
}

fn expiry(certificate: Validity) -> u64 {
    certificate.ends.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    const METRICS: [Metric<u8>; 3] = [
        Metric { name: "a", kind: MetricType::Gauge, help: "A.", read: |scrape, samples| samples.value(*scrape) },
        Metric {
            name: "b_total",
            kind: MetricType::Counter,
            help: "B.",
            read: |_, samples| samples.labelled([("x", "a\"\\\n"), ("y", "")], seconds(Millis(1500))),
        },
        Metric { name: "c_info", kind: MetricType::Info, help: "C.", read: |_, _| {} },
    ];

    #[test]
    fn a_table_is_written_as_open_metrics() {
        let expected = "# TYPE a gauge\n# HELP a A.\na 7\n\
                        # TYPE b counter\n# HELP b B.\nb_total{x=\"a\\\"\\\\\\n\",y=\"\"} 1.5\n\
                        # TYPE c info\n# HELP c C.\n# EOF\n";
        assert_eq!(text(&METRICS, &7), expected);
    }

    #[test]
    fn only_a_scraper_that_asks_for_plain_text_alone_gets_the_older_format() {
        let scrape = text(&METRICS, &7);
        for accept in ["", "*/*", "application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5"] {
            assert_eq!(negotiated(accept, scrape.clone()), (CONTENT_TYPE, scrape.clone()));
        }
        let expected = "# TYPE a gauge\n# HELP a A.\na 7\n\
                        # TYPE b_total counter\n# HELP b_total B.\nb_total{x=\"a\\\"\\\\\\n\",y=\"\"} 1.5\n\
                        # TYPE c_info gauge\n# HELP c_info C.\n";
        assert_eq!(negotiated("text/plain;version=0.0.4;q=1,*/*;q=0.1", scrape), (CLASSIC_TYPE, expected.into()));
    }
}
