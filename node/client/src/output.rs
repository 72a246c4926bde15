//! Command output: tables for people, stable documents for scripts.

pub mod columns;
pub mod progress;
pub mod yaml;

use std::io::{self, Write};
use std::path::Path;

use comfy_table::{ContentArrangement, Table, presets};
use quorumfence_machine::text::{one_line, shell_word};
use serde::Serialize;

use self::progress::Pause;
use super::{Exit, Failure};

/// How an answer is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A table with the main columns.
    Table,
    /// A table with all columns.
    Wide,
    /// For scripts: {"apiVersion", "kind", "items"}.
    Json,
    /// The same document as json, in YAML.
    Yaml,
    /// One JSON item per line.
    Jsonl,
    /// Only the first column, without a heading, for shell loops.
    Name,
}

/// Something that can be printed.
pub trait Printed: Serialize {
    /// The document's `kind`.
    const KIND: &'static str;
}

/// Schema version of all documents; it changes only when a field changes its meaning or is removed.
pub const API_VERSION: &str = "quorumfence.dev/v1";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Document<'a, T> {
    api_version: &'static str,
    kind: &'static str,
    items: &'a [T],
}

/// Returns `items`, as `text` for people or as one document.
pub fn document<T: Printed>(format: Format, items: &[T], text: impl FnOnce(&[T]) -> String) -> String {
    let document = Document { api_version: API_VERSION, kind: T::KIND, items };
    match format {
        Format::Table | Format::Wide | Format::Name => printable(&text(items)),
        Format::Jsonl => {
            items.iter().map(|item| serde_json::to_string(item).expect("documents have text keys") + "\n").collect()
        }
        Format::Json => serde_json::to_string_pretty(&document).expect("documents have text keys") + "\n",
        Format::Yaml => yaml::to_string(&document),
    }
}

/// Returns `items` as one of several documents: JSON on one line, YAML after a separator.
pub fn part<T: Printed>(format: Format, items: &[T], text: impl FnOnce(&[T]) -> String) -> String {
    match format {
        Format::Table | Format::Wide | Format::Jsonl | Format::Name => document(format, items, text),
        Format::Json => {
            let document = Document { api_version: API_VERSION, kind: T::KIND, items };
            serde_json::to_string(&document).expect("documents have text keys") + "\n"
        }
        Format::Yaml => format!("---\n{}", document(format, items, text)),
    }
}

/// Prints `items`, as `text` for people or as one document.
pub fn print<T: Printed>(format: Format, items: &[T], text: impl FnOnce(&[T]) -> String) -> Result<(), Failure> {
    write(&document(format, items, text))
}

/// Prints one item of a stream: its line for people, or one document.
pub fn print_line<T: Printed>(format: Format, item: &T, text: impl FnOnce(&T) -> String) -> Result<(), Failure> {
    write(&part(format, std::slice::from_ref(item), |items| items.first().map(text).unwrap_or_default()))
}

/// Returns rows in columns, or `empty` when there is no row.
pub fn table(columns: &[&str], rows: Vec<Vec<String>>, empty: &str) -> String {
    if rows.is_empty() {
        return format!("{empty}\n");
    }
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(columns.iter().copied());
    table.add_rows(rows.iter().map(|row| Vec::from_iter(row.iter().map(|cell| one_line(cell)))));
    table.column_iter_mut().for_each(|column| {
        column.set_padding((0, 2));
    });
    table.lines().map(|line| line.trim_end().to_string() + "\n").collect()
}

/// Returns facts one below the other, their names in one column.
pub fn facts(facts: &[(&str, String)]) -> String {
    let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or(0) + 2;
    facts.iter().map(|(name, value)| format!("{name:width$}{}\n", one_line(value))).collect()
}

/// Returns a path as one argument of a command that is offered for pasting.
pub fn path_argument(path: &Path) -> String {
    shell_word(&path.to_string_lossy()).into()
}

/// Returns lines without the control characters by which users' text could steer a terminal.
pub fn printable(lines: &str) -> String {
    // These would show the rest of a line backwards.
    let changes_direction = |letter| matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    Vec::from_iter(lines.split('\n').map(one_line)).join("\n").replace(changes_direction, " ")
}

/// Writes to standard output. A reader that went away (`| head`) is no failure.
pub fn write(text: &str) -> Result<(), Failure> {
    let _pause = Pause::begin();
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(Failure::of(Exit::Failed, &error)),
    }
}

/// Writes a remark for people: to standard output beside a table, to standard error beside a document.
pub fn remark(format: Format, text: &str) -> Result<(), Failure> {
    if matches!(format, Format::Table | Format::Wide) {
        return write(text);
    }
    let _pause = Pause::begin();
    io::stderr().write_all(text.as_bytes()).map_err(|error| Failure::of(Exit::Failed, &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_has_columns_and_no_trailing_space() {
        let rows = vec![vec!["host1".into(), "up".into()], vec!["h2".into(), "fencing".into()]];
        assert_eq!(table(&["HOST", "STATE"], rows, "no hosts"), "HOST   STATE\nhost1  up\nh2     fencing\n");
        assert_eq!(table(&["HOST"], Vec::new(), "no hosts"), "no hosts\n");
    }

    #[test]
    fn no_text_turns_the_rest_of_its_line_around() {
        assert_eq!(printable("a\u{202e}b\nc"), "a b\nc");
    }

    #[test]
    fn a_cell_and_a_fact_stay_on_their_line() {
        assert_eq!(table(&["NAME"], vec![vec!["a\tb\nc".into()]], "none"), "NAME\na b c\n");
        assert_eq!(facts(&[("reason", "a\nstate  up".into())]), "reason  a state  up\n");
    }

    #[test]
    fn facts_stand_in_two_columns() {
        assert_eq!(facts(&[("name", "a".into()), ("leader", "b".into())]), "name    a\nleader  b\n");
    }
}
