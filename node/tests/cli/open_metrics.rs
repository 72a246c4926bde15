//! Strict parser for the subset of OpenMetrics text that the product writes.

use std::collections::{BTreeMap, BTreeSet};

/// The suffixes that the samples of each kind of metric may have.
const KINDS: [(&str, &[&str]); 4] =
    [("gauge", &[""]), ("counter", &["_total"]), ("histogram", &["_bucket", "_count", "_sum"]), ("info", &["_info"])];

/// What a scrape said.
#[derive(Debug, Default)]
pub(crate) struct Scrape {
    /// Every metric by the name that its samples have; a histogram by its own. In the order of the text.
    pub(crate) names: Vec<String>,
    /// Every sample, by its name and labels.
    pub(crate) samples: BTreeMap<String, f64>,
}

/// Reads a whole text; panics at the first thing that the format does not allow.
pub(crate) fn read(text: &str) -> Scrape {
    let text = text.strip_suffix("# EOF\n").expect("it ends with the mark of its end");
    let mut scrape = Scrape::default();
    let mut family: Option<(&str, &[&str])> = None;
    let mut helped = BTreeSet::new();
    for line in text.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            let (name, kind) = declared.split_once(' ').expect("a name and a kind");
            let (_, suffixes) = KINDS.into_iter().find(|(known, _)| *known == kind).expect("a known kind");
            assert!(
                !KINDS.iter().flat_map(|(_, all)| *all).any(|end| !end.is_empty() && name.ends_with(end)),
                "{line}"
            );
            let sampled = if suffixes.len() == 1 { format!("{name}{}", suffixes[0]) } else { name.into() };
            assert!(!scrape.names.contains(&sampled), "{name} is declared twice");
            scrape.names.push(sampled);
            family = Some((name, suffixes));
        } else if let Some(help) = line.strip_prefix("# HELP ") {
            let (name, help) = help.split_once(' ').expect("a name and words");
            assert_eq!(family.map(|(family, _)| family), Some(name), "{line}");
            assert!(help.ends_with('.') && !help.contains(['\\', '"']) && helped.insert(name), "{line}");
        } else {
            let (name, suffixes) = family.expect("a declaration comes first");
            let (series, value) = line.rsplit_once(' ').expect("a series and a value");
            let sampled = labelled(series);
            let suffix =
                sampled.strip_prefix(name).unwrap_or_else(|| panic!("{line} stands among the samples of {name}"));
            assert!(suffixes.contains(&suffix), "{line}");
            let value: f64 = value.parse().unwrap_or_else(|_| panic!("{line} has no number"));
            assert!(value.is_finite(), "{line}");
            assert_eq!(scrape.samples.insert(series.into(), value), None, "{line} is there twice");
        }
    }
    assert_eq!(helped.len(), scrape.names.len(), "every metric says what it means");
    scrape
}

/// Returns the name of a series whose labels are well written: no value that is written here needs an escape.
fn labelled(series: &str) -> &str {
    let Some((name, labels)) = series.split_once('{') else { return series };
    let labels = labels.strip_suffix("\"}").unwrap_or_else(|| panic!("{series} does not end"));
    for label in labels.split("\",") {
        let (key, value) = label.split_once("=\"").unwrap_or_else(|| panic!("{series} has no labels"));
        let is_name = |key: &str| !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        assert!(is_name(key) && !value.contains(['"', '\\', '{']), "{series}");
    }
    name
}

#[test]
#[should_panic(expected = "stands among the samples of a")]
fn a_sample_in_the_wrong_place_is_found() {
    read("# TYPE a gauge\n# HELP a A.\nb 1\n# EOF\n");
}

#[test]
#[should_panic(expected = "a_total{x=\"1\"} 2 is there twice")]
fn a_sample_that_is_there_twice_is_found() {
    read("# TYPE a counter\n# HELP a A.\na_total{x=\"1\"} 1\na_total{x=\"1\"} 2\n# EOF\n");
}
