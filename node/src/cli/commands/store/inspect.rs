//! `quorumfence store inspect`

use std::ops::RangeInclusive;

use quorumfence_node_client::{Failure, output};
use quorumfence_raft::offline;

use super::StoreArgs;
use super::view::{EntryView, StoreView};
use crate::cli::Globals;

/// Arguments of `store inspect`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    store: StoreArgs,
    /// Show these log entries instead of the summary, such as 40..52 (inclusive), 40.. or 40.
    #[arg(long, value_name = "FROM..TO", value_parser = range)]
    entries: Option<RangeInclusive<u64>>,
}

pub(super) fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let files = args.store.files()?;
    let mut entries: Vec<EntryView> = Vec::new();
    let survey = offline::survey(&files.place, &files.identity, |at, term, content| {
        if args.entries.as_ref().is_some_and(|wanted| wanted.contains(&at.0)) {
            entries.push(EntryView::new(at, term, content));
        }
    });
    let survey = survey.map_err(|error| files.failure(&error))?;
    if args.entries.is_none() {
        let view = files.view(&survey);
        return output::print(globals.output, &[view], |stores| stores.iter().map(StoreView::facts).collect());
    }
    if let Some(state) = &survey.state {
        entries.iter_mut().for_each(|entry| entry.add_events(state));
    }
    output::print(globals.output, &entries, |entries| {
        if entries.is_empty() {
            return "The log holds none of these entries; 'quorumfence store inspect' shows its range.\n".into();
        }
        entries.iter().map(EntryView::lines).collect()
    })
}

fn range(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (from, to) = text.split_once("..").unwrap_or((text, text));
    let number = |text: &str, absent: u64| match text.trim_start_matches('#') {
        "" => Ok(absent),
        digits => digits.parse().map_err(|_| format!("'{text}' is not a log index")),
    };
    let range = number(from, 0)?..=number(to, u64::MAX)?;
    if range.is_empty() {
        return Err("the first entry comes after the last".into());
    }
    Ok(range)
}

#[cfg(test)]
mod tests {
    use super::range;

    #[test]
    fn ranges_of_entries_include_both_ends() {
        assert_eq!(range("40..52"), Ok(40..=52));
        assert_eq!(range("#40..#52"), Ok(40..=52));
        assert_eq!(range("40"), Ok(40..=40));
        assert_eq!((range("40.."), range("..52")), (Ok(40..=u64::MAX), Ok(0..=52)));
        assert_eq!(range("52..40"), Err("the first entry comes after the last".into()));
        assert_eq!(range("a..4"), Err("'a' is not a log index".into()));
    }
}
