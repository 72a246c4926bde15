//! Columns of a listing, and the table that is printed from them.

use super::{Format, Printed, table};

/// One column of a listing.
#[derive(Debug)]
pub struct Column<T> {
    name: &'static str,
    visibility: Visibility,
    cell: fn(&T) -> String,
}

/// When a column is shown by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Visibility {
    Everywhere,
    Wide,
}

impl<T> Column<T> {
    /// Creates a column that is always shown.
    pub const fn new(name: &'static str, cell: fn(&T) -> String) -> Self {
        Self { name, visibility: Visibility::Everywhere, cell }
    }

    /// Creates a column that is shown with `-o wide`, or when it is asked for.
    pub const fn wide(name: &'static str, cell: fn(&T) -> String) -> Self {
        Self { name, visibility: Visibility::Wide, cell }
    }

    /// Returns the same column for another kind of item.
    pub(crate) const fn with_cell<U>(&self, cell: fn(&U) -> String) -> Column<U> {
        Column { name: self.name, visibility: self.visibility, cell }
    }

    /// Returns the heading, in capitals.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns an item's cell.
    pub fn cell(&self, item: &T) -> String {
        (self.cell)(item)
    }

    /// Returns the name as it is typed: without capitals and spaces.
    pub fn key(&self) -> String {
        self.name.to_ascii_lowercase().replace(' ', "-")
    }
}

/// An item that is listed as a table row.
pub trait Listed: Printed + Sized + 'static {
    /// Its columns, in order.
    const COLUMNS: &'static [Column<Self>];
    /// The message for an empty list.
    const NONE: &'static str;
}

/// Returns a listing for people.
pub fn listing<T: Listed>(format: Format, items: &[T]) -> String {
    rows(&usual(format), items)
}

pub fn usual<T: Listed>(format: Format) -> Vec<&'static Column<T>> {
    T::COLUMNS.iter().filter(|column| column.visibility == Visibility::Everywhere || format == Format::Wide).collect()
}

/// Returns the output of a command that prints only a list.
pub fn list<T: Listed>(format: Format, columns: &[&Column<T>], items: &[T]) -> String {
    match T::COLUMNS.first().filter(|_| format == Format::Name) {
        Some(name) => items.iter().map(|item| (name.cell)(item) + "\n").collect(),
        None => rows(columns, items),
    }
}

/// Returns a listing with these columns.
fn rows<T: Listed>(columns: &[&Column<T>], items: &[T]) -> String {
    let names: Vec<&str> = columns.iter().map(|column| column.name).collect();
    let row = |item: &T| columns.iter().map(|column| (column.cell)(item)).collect();
    table(&names, items.iter().map(row).collect(), T::NONE)
}
