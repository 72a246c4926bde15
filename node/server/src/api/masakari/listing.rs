//! List queries: filtering, sorting and paging.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use axum::response::{IntoResponse, Response};
use percent_encoding::percent_decode_str;
use quorumfence_drivers::calendar::instant;
use quorumfence_machine::WallMillis;
use schemars::JsonSchema;
use serde::Serialize;

use super::body::{Flag, Json};
use super::fault::Fault;
use super::schema;
use crate::service::masakari::ids::ObjectId;

/// Rows on one page, at most and by default.
const PAGE_ROWS_MAX: usize = 1000;

/// What every resource says beside its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct Stamp {
    id: u64,
    #[schemars(with = "Option<schema::Moment>")]
    created_at: Option<String>,
    #[schemars(with = "Option<schema::Moment>")]
    updated_at: Option<String>,
    #[schemars(with = "()")]
    deleted_at: Option<String>,
    #[schemars(extend("const" = false))]
    deleted: bool,
}

impl Stamp {
    pub(super) fn new(object_id: &ObjectId, made: Option<WallMillis>, changed: Option<WallMillis>) -> Self {
        let (created_at, updated_at) = (made.map(format_time), changed.map(format_time));
        Self { id: object_id.number, created_at, updated_at, deleted_at: None, deleted: false }
    }

    pub(super) fn number(&self) -> u64 {
        self.id
    }
}

/// Formats a time as Masakari does: in UTC, without a zone.
pub(super) fn format_time(moment: WallMillis) -> String {
    let mut text = instant(moment);
    text.pop();
    text + "000"
}

/// A sortable value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cell<'a> {
    Number(u64),
    Flag(bool),
    Text(Option<&'a str>),
}

impl<'a> From<&'a str> for Cell<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(Some(text))
    }
}

/// A row of a list.
pub(super) trait Row: Serialize {
    /// Returns the fields common to all resources.
    fn stamp(&self) -> &Stamp;

    /// Returns its UUID.
    fn uuid(&self) -> &str;

    /// Returns the value of a column of its own; `None` where there is no such column.
    fn cell(&self, column: &str) -> Option<Cell<'_>>;
}

fn cell<'a>(row: &'a impl Row, column: &str) -> Option<Cell<'a>> {
    let stamp = row.stamp();
    match column {
        "id" => Some(Cell::Number(stamp.id)),
        "created_at" => Some(Cell::Text(stamp.created_at.as_deref())),
        "updated_at" => Some(Cell::Text(stamp.updated_at.as_deref())),
        "deleted_at" => Some(Cell::Text(None)),
        "deleted" => Some(Cell::Flag(false)),
        _ => row.cell(column),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    Ascending,
    Descending,
}

/// The query parameters of a list. Unknown ones are ignored, as in Masakari.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ListQuery(Vec<(String, String)>);

impl ListQuery {
    pub(super) fn of(query: Option<&str>) -> Result<Self, Fault> {
        let decoded = |text: &str| {
            let text = text.replace('+', " ");
            let decoded = percent_decode_str(&text).decode_utf8().map(String::from);
            decoded.map_err(|_| Fault::bad("Invalid input received: the query is not UTF-8"))
        };
        let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decoded(name)?, decoded(value)?))
        });
        pairs.collect::<Result<_, Fault>>().map(Self)
    }

    fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns the value of a filter.
    pub(super) fn filter(&self, name: &str) -> Option<&str> {
        self.0.iter().rev().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns whether a value passes a text filter; any does if the filter is absent.
    pub(super) fn passes(&self, name: &str, value: &str) -> bool {
        self.filter(name).is_none_or(|wanted| wanted == value)
    }

    /// Returns the value of a boolean filter.
    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, Fault> {
        let flag = self.filter(name).map(|word| {
            Flag::of(word)
                .ok_or_else(|| Fault::bad(format!("Invalid value for {name}: '{word}' is neither true nor false")))
        });
        flag.transpose().map(|flag| flag.map(|Flag(flag)| flag))
    }

    /// Returns the page size.
    fn limit(&self) -> Result<usize, Fault> {
        let Some(limit) = self.filter("limit") else { return Ok(PAGE_ROWS_MAX) };
        match limit.parse::<i64>() {
            Ok(limit) if limit < 0 => Err(Fault::bad("limit must be >= 0")),
            Ok(limit) => Ok(usize::try_from(limit).map_or(PAGE_ROWS_MAX, |limit| limit.min(PAGE_ROWS_MAX))),
            Err(_) => Err(Fault::bad("limit must be an integer")),
        }
    }

    /// Returns the columns to sort by. Ties are ordered by creation.
    fn order(&self) -> Result<Vec<(&str, Direction)>, Fault> {
        let directions = self.all("sort_dir").map(|word| match word {
            "asc" => Ok(Direction::Ascending),
            "desc" => Ok(Direction::Descending),
            _ => Err(Fault::bad("Invalid input received: Unknown sort direction, must be 'asc' or 'desc'")),
        });
        let directions = directions.collect::<Result<Vec<_>, Fault>>()?;
        let first = directions.first().copied().unwrap_or(Direction::Descending);
        let mut keys: Vec<&str> = self.all("sort_key").collect();
        if directions.len() > keys.len().max(1) {
            return Err(Fault::bad("Invalid input received: Sort direction size exceeds sort key size"));
        }
        keys.extend(["created_at", "id"]);
        let directions = directions.into_iter().chain(std::iter::repeat(first));
        // A column that is named again decides nothing, and would be compared again for every row.
        let mut named = BTreeSet::new();
        Ok(keys.into_iter().zip(directions).filter(|(key, _)| named.insert(*key)).collect())
    }

    /// Answers with one page of these rows.
    pub(super) fn page<T: Row>(&self, name: &'static str, mut rows: Vec<T>) -> Result<Response, Fault> {
        let (limit, order) = (self.limit()?, self.order()?);
        if let Some((unknown, _)) =
            order.iter().find(|(key, _)| rows.first().is_some_and(|row| cell(row, key).is_none()))
        {
            return Err(Fault::bad(format!("Sort key supplied is invalid: {unknown}")));
        }
        rows.sort_by(|one, other| compare(one, other, &order));
        let begin = match self.filter("marker").filter(|marker| !marker.is_empty()) {
            None => 0,
            Some(marker) => {
                let matches = |row: &T| row.uuid() == marker || marker.parse() == Ok(row.stamp().id);
                let last = rows.iter().position(matches);
                last.ok_or_else(|| Fault::bad(format!("Marker {marker} could not be found.")))? + 1
            }
        };
        let page = &rows[begin..rows.len().min(begin + limit)];
        Ok(Json([(name, page)]).into_response())
    }
}

/// Compares two rows by the first column in which they differ.
fn compare<T: Row>(one: &T, other: &T, order: &[(&str, Direction)]) -> Ordering {
    let by = |(key, direction): &(&str, Direction)| match direction {
        Direction::Ascending => cell(one, key).cmp(&cell(other, key)),
        Direction::Descending => cell(other, key).cmp(&cell(one, key)),
    };
    order.iter().map(by).find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::ClusterId;

    use super::*;
    use crate::service::masakari::ids::ObjectKind;

    #[derive(Debug, Serialize)]
    struct Thing {
        #[serde(skip)]
        stamp: Stamp,
        #[serde(skip)]
        uuid: String,
        name: &'static str,
        #[serde(skip)]
        size: u64,
    }

    impl Row for Thing {
        fn stamp(&self) -> &Stamp {
            &self.stamp
        }

        fn uuid(&self) -> &str {
            &self.uuid
        }

        fn cell(&self, column: &str) -> Option<Cell<'_>> {
            match column {
                "name" => Some(self.name.into()),
                "size" => Some(Cell::Number(self.size)),
                _ => None,
            }
        }
    }

    fn things() -> Vec<Thing> {
        let thing = |(name, size, made)| {
            let object_id = ObjectId::of(ClusterId([1; 16]), ObjectKind::Host, name);
            let stamp = Stamp::new(&object_id, Some(WallMillis(made)), None);
            Thing { stamp, uuid: object_id.uuid, name, size }
        };
        [("a", 2, 10), ("b", 1, 30), ("c", 2, 20)].map(thing).into()
    }

    async fn names(query: &str) -> Result<String, Fault> {
        let response = ListQuery::of(Some(query))?.page("things", things())?;
        let body = axum::body::to_bytes(response.into_body(), 1000).await.expect("it is short");
        let text = String::from_utf8(body.into()).expect("it is JSON");
        Ok(text.split('"').skip(5).step_by(4).collect())
    }

    #[tokio::test]
    async fn a_list_is_sorted_by_its_keys_and_the_newest_come_first() {
        let table = [
            ("", "bca"),
            ("sort_key=name", "cba"),
            ("sort_key=name&sort_dir=asc", "abc"),
            ("sort_key=size&sort_dir=asc", "bac"),
            ("sort_key=size&sort_key=name&sort_dir=desc&sort_dir=asc", "acb"),
            ("sort_key=name&sort_key=name&sort_dir=asc&sort_dir=desc", "abc"),
            ("sort_dir=asc", "acb"),
            ("something=else&limit=2", "bc"),
            ("limit=0", ""),
        ];
        for (query, expected) in table {
            assert_eq!(names(query).await.as_deref(), Ok(expected), "{query}");
        }
    }

    #[tokio::test]
    async fn a_page_goes_on_behind_its_marker_until_there_is_no_more() {
        let things = things();
        let marked = |at: usize| format!("sort_key=name&sort_dir=asc&marker={}", things[at].stamp.id);
        assert_eq!(names(&marked(0)).await.as_deref(), Ok("bc"));
        assert_eq!(names(&marked(2)).await.as_deref(), Ok(""));
        assert_eq!(names(&format!("sort_dir=asc&marker={}", things[2].uuid)).await.as_deref(), Ok("b"));
    }

    #[tokio::test]
    async fn what_cannot_be_answered_is_refused() {
        let table = [
            ("limit=many", "limit must be an integer"),
            ("limit=-1", "limit must be >= 0"),
            ("marker=7", "Marker 7 could not be found."),
            ("sort_key=colour", "Sort key supplied is invalid: colour"),
            ("sort_dir=up", "Invalid input received: Unknown sort direction, must be 'asc' or 'desc'"),
            ("sort_dir=asc&sort_dir=asc", "Invalid input received: Sort direction size exceeds sort key size"),
            ("name=%ff", "Invalid input received: the query is not UTF-8"),
        ];
        for (query, why) in table {
            assert_eq!(names(query).await, Err(Fault::bad(why)), "{query}");
        }
    }

    #[test]
    fn a_filter_is_decoded_and_a_flag_is_any_word_for_yes_or_no() {
        let wanted = ListQuery::of(Some("name=a%20b+c&on=False&off=maybe")).expect("it is a query");
        assert!(wanted.passes("name", "a b c") && wanted.passes("else", "x") && !wanted.passes("name", "a"));
        assert_eq!((wanted.flag("on"), wanted.flag("else")), (Ok(Some(false)), Ok(None)));
        assert!(wanted.flag("off").is_err());
    }
}
