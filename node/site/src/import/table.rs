//! Reads a CSV file as spreadsheets save it: with any usual separator, title rows, empty rows and any letter case.

use std::collections::BTreeMap;

/// Rows that may come before the header.
const TITLE_ROWS_MAX: usize = 50;

/// A column's own name, and the headings that mean it, without case, blanks and punctuation.
pub(super) type Column = (&'static str, &'static [&'static str]);

pub(super) struct Table {
    /// The columns that are there.
    pub(super) columns: Vec<&'static str>,
    pub(super) rows: Vec<Row>,
    /// What was not read, and where it is.
    pub(super) ignored: Vec<(String, &'static str)>,
}

pub(super) struct Row {
    /// The line on which it begins.
    pub(super) number: u64,
    /// The cells that are not empty. All are trimmed, but for the password.
    pub(super) cells: BTreeMap<&'static str, String>,
}

type Record = (u64, Vec<String>);

/// The first of `columns` is required.
pub(super) fn read(text: &str, columns: &[Column]) -> Result<Table, String> {
    let column = |heading: &String| {
        let key: String = heading.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase();
        columns.iter().find(|(_, headings)| headings.contains(&key.as_str())).map(|(name, _)| *name)
    };
    let header = |separator: u8| {
        let scored = records(text, separator).take(TITLE_ROWS_MAX).enumerate().filter_map(|(at, (_, cells))| {
            let found = Vec::from_iter(cells.iter().filter_map(column));
            found.contains(&columns[0].0).then_some((found.len(), std::cmp::Reverse(at), separator))
        });
        scored.max()
    };
    let Some((_, std::cmp::Reverse(at), separator)) =
        [b'|', b'\t', b';', b','].into_iter().filter_map(header).max_by_key(|found| found.0)
    else {
        let names = Vec::from_iter(columns.iter().map(|(name, _)| *name)).join(", ");
        return Err(format!("no row is a header with the column '{}'; the columns are {names}", columns[0].0));
    };
    let mut all = Vec::from_iter(records(text, separator));
    if let Some((line, cells)) = all.last()
        && cells.iter().any(|cell| cell.contains('\n'))
        && text.matches('"').count() % 2 == 1
    {
        return Err(format!("row {line}: a quotation mark is not closed"));
    }
    let body = all.split_off(at + 1);
    let (line, headings) = all.pop().expect("the header was found among them");
    let titles = all.iter().filter(|(_, cells)| !is_empty(cells));
    let mut ignored = Vec::from_iter(titles.map(|(line, _)| (format!("row {line}"), "above the header, so not read")));
    let names = Vec::from_iter(headings.iter().map(column));
    for (at, (heading, name)) in headings.iter().zip(&names).enumerate() {
        if let Some(name) = name.filter(|_| names[..at].contains(name)) {
            return Err(format!("row {line}: two columns mean '{name}'; rename one"));
        }
        if name.is_none() && body.iter().any(|(_, cells)| cells.get(at).is_some_and(|cell| !cell.trim().is_empty())) {
            ignored.push((format!("column {} ({:?})", at + 1, heading.trim()), "not a known heading, so not read"));
        }
    }
    // In a file that was typed with blanks around its separators, they are not part of a password.
    let is_padded = headings.iter().skip(1).all(|heading| heading.starts_with(' ')) && headings.len() > 1;
    let body = body.into_iter().filter(|(_, cells)| !is_empty(cells) && *cells != headings);
    let rows = body.map(|record| row(record, &names, is_padded)).collect::<Result<_, _>>()?;
    Ok(Table { columns: names.into_iter().flatten().collect(), rows, ignored })
}

fn records(text: &str, separator: u8) -> impl Iterator<Item = Record> {
    let reader =
        csv::ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text.as_bytes());
    reader.into_records().map(|record| {
        let record = record.expect("text in memory, in rows of any length, can be read");
        // The position is where the reader began, before any empty lines.
        let (line, byte) = record.position().map_or((0, 0), |at| (at.line(), at.byte()));
        let skipped = text.bytes().skip(usize::try_from(byte).unwrap_or(0)).take_while(|byte| *byte == b'\n').count();
        (line + skipped as u64, record.iter().map(String::from).collect())
    })
}

fn is_empty(cells: &[String]) -> bool {
    cells.iter().all(|cell| cell.trim().is_empty())
}

fn row((number, cells): Record, names: &[Option<&'static str>], is_padded: bool) -> Result<Row, String> {
    if !is_empty(cells.get(names.len()..).unwrap_or_default()) {
        return Err(format!("row {number} has more cells than the header; put quotes around a value with a separator"));
    }
    let mut row = Row { number, cells: BTreeMap::new() };
    for (name, cell) in names.iter().zip(&cells).filter_map(|(name, cell)| Some(((*name)?, cell))) {
        let cell = if name == super::PASSWORD && !is_padded { cell } else { cell.trim() };
        // A spreadsheet keeps leading zeros only in this form.
        let cell = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"')).unwrap_or(cell);
        if cell.contains('\n') && !["ping", "health"].contains(&name) {
            return Err(format!("row {number}: '{name}' has a line break; check the quotation marks"));
        }
        if !cell.trim().is_empty() {
            row.cells.insert(name, cell.into());
        }
    }
    Ok(row)
}
