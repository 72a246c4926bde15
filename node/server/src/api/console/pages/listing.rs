//! Long tables: their pages, and their order.

use super::{PageRequest, ROWS_MAX};
use crate::api::console::page::{ActionKind, Block, Body, Cell, Tone};

/// Numbers of up to this many digits sort by their value.
const DIGITS_MAX: usize = 20;

impl PageRequest {
    /// Builds a table from the items of the page that the query names, with links to the pages beside it.
    pub(super) fn paged<T>(&self, items: &[T], table: impl FnOnce(&[T]) -> Block) -> Block {
        let pages = items.len().div_ceil(ROWS_MAX).max(1);
        let page = self.query("page").parse().unwrap_or(1).clamp(1, pages);
        let from = (page - 1) * ROWS_MAX;
        let to = items.len().min(page * ROWS_MAX);
        let mut block = table(&items[from..to]);
        for (text, other) in [("Previous", page - 1), ("Next", page + 1)] {
            let action = ActionKind::Look.to(text, self.with_query(&[("page", &other.to_string())]));
            block.actions.extend((1..=pages).contains(&other).then_some(action));
        }
        if pages > 1 { block.footer(format!("{} to {to} of {}", from + 1, items.len())) } else { block }
    }

    /// Builds one page of a table whose headings sort all of its items. A `-` before the query's column reverses that.
    pub(super) fn sortable<T>(
        &self,
        title: &str,
        columns: &[&str],
        mut items: Vec<T>,
        row: impl Fn(&T) -> Vec<Cell>,
        empty: &str,
    ) -> Block {
        let wanted = self.query("sort");
        let is_descending = wanted.starts_with('-');
        let chosen = columns.iter().position(|name| name.eq_ignore_ascii_case(wanted.trim_start_matches('-')));
        if let Some(column) = chosen {
            items.sort_by_cached_key(|item| sort_key(&row(item)[column]));
            if is_descending {
                items.reverse();
            }
        }
        let mut block = self.paged(&items, |page| Block::table(title, columns, page.iter().map(&row), empty));
        let Body::Table(table) = &mut block.body else { unreachable!("it was made as a table") };
        for (place, column) in table.columns.iter_mut().enumerate().filter(|(_, column)| column.name != "Actions") {
            let is_chosen = chosen == Some(place);
            let sign = if is_chosen && !is_descending { "-" } else { "" };
            let next = format!("{sign}{}", column.name.to_lowercase());
            column.href = Some(self.with_query(&[("sort", &next), ("page", "1")]));
            column.direction = is_chosen.then_some(if is_descending { "descending" } else { "ascending" });
        }
        block
    }
}

/// Trouble comes first, and host2 before host10.
fn sort_key(cell: &Cell) -> (Option<u64>, Tone, Vec<u8>) {
    let mut key = Vec::new();
    let text = cell.text.to_lowercase();
    for run in text.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit()) {
        if run[0].is_ascii_digit() {
            key.resize(key.len() + DIGITS_MAX.saturating_sub(run.len()), b'0');
        }
        key.extend(run);
    }
    (cell.order, cell.tone, key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::console::page::text;

    #[test]
    fn cells_sort_by_trouble_and_then_as_people_count() {
        let mut cells = [text("host10"), text("Host9"), Tone::Ok.cell("up"), text("512 MiB"), Tone::Bad.cell("zero")];
        cells.sort_by_key(sort_key);
        assert_eq!(cells.map(|cell| cell.text), ["zero", "up", "512 MiB", "Host9", "host10"]);
    }
}
