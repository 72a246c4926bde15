//! The parts that pages are made of. They hold plain text, which the template escapes.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quorumfence_machine::WallMillis;
use quorumfence_node_client::output::Format;
use quorumfence_node_client::output::columns::{Listed, usual};
use quorumfence_node_client::view::instant;

use super::advice::Help;
use super::form::Field;

const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// What a colour says. Each also has a symbol of its own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    Bad,
    Warn,
    Idle,
    Ok,
    #[default]
    Plain,
}

#[derive(Debug, Default)]
pub(super) struct Page {
    pub(super) title: String,
    pub(super) badges: Vec<Cell>,
    pub(super) actions: Vec<Action>,
    /// The fields of a search, outside the part that updates.
    pub(super) filter: Vec<Field>,
    pub(super) blocks: Vec<Block>,
    /// The page is not fetched again by itself.
    pub(super) is_still: bool,
}

/// A text, which may be a link or a state.
#[derive(Debug, Clone, Default)]
pub(super) struct Cell {
    pub(super) text: String,
    pub(super) href: Option<String>,
    pub(super) tone: Tone,
    /// Buttons in place of the text.
    pub(super) actions: Vec<Action>,
    /// What it is sorted by, if that is not its text.
    pub(super) order: Option<u64>,
    /// A bar before the text: a part, and the whole.
    pub(super) meter: Option<(u64, u64)>,
    /// Advice in place of the text.
    pub(super) advice: Option<Help>,
}

/// A button. Read-only users get none that changes something.
#[derive(Debug, Clone)]
pub(super) struct Action {
    pub(super) text: String,
    pub(super) href: String,
    pub(super) kind: ActionKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ActionKind {
    /// Leads to a page.
    Look,
    /// Leads to a form.
    Form,
    /// Leads to a form that asks for a name.
    Danger,
    /// Acts at once.
    Post,
}

#[derive(Debug)]
pub(super) struct Block {
    pub(super) title: String,
    pub(super) is_half: bool,
    pub(super) actions: Vec<Action>,
    pub(super) body: Body,
    pub(super) footer: String,
}

#[derive(Debug)]
pub(super) enum Body {
    Stats(Vec<Stat>),
    Notes(Vec<Note>),
    Facts(Vec<(String, Cell)>),
    Table(Table),
    /// A headline, its explanations, and the findings that follow from those.
    Present(Cell, Vec<Note>, Vec<Note>),
    Fleet(Fleet),
    /// Instructions, each with a text to copy.
    Steps(Vec<(Help, String)>),
    Chart(Chart),
    Form(FormView),
}

#[derive(Debug)]
pub(super) struct Stat {
    pub(super) label: &'static str,
    pub(super) value: Cell,
    pub(super) detail: String,
}

#[derive(Debug)]
pub(super) struct Note {
    pub(super) what: Cell,
    pub(super) advice: Help,
}

#[derive(Debug)]
pub(super) struct Table {
    pub(super) columns: Vec<Column>,
    pub(super) rows: Vec<Vec<Cell>>,
    pub(super) empty: String,
}

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// The link that sorts by it.
    pub(super) href: Option<String>,
    /// `ascending` or `descending`, if the table is sorted by it.
    pub(super) direction: Option<&'static str>,
}

#[derive(Debug, Default)]
pub(super) struct Fleet {
    pub(super) cards: Vec<HostCard>,
    /// By segment.
    pub(super) squares: BTreeMap<String, Vec<HostSquare>>,
}

#[derive(Debug)]
pub(super) struct HostCard {
    pub(super) title: Cell,
    pub(super) segment: String,
    pub(super) memory: Cell,
    pub(super) guests: Vec<Cell>,
}

#[derive(Debug)]
pub(super) struct HostSquare {
    pub(super) title: Cell,
    /// How full its memory is, from 0 to 3.
    pub(super) quarter: u64,
}

/// A chart, in the coordinates of its drawing.
#[derive(Debug)]
pub(super) struct Chart {
    pub(super) height: u64,
    pub(super) ticks: Vec<(u64, String)>,
    pub(super) bars: Vec<Bar>,
}

#[derive(Debug)]
pub(super) struct Bar {
    pub(super) class: &'static str,
    pub(super) label: String,
    pub(super) took: String,
    pub(super) x: u64,
    pub(super) y: u64,
    pub(super) width: u64,
}

#[derive(Debug)]
pub(super) struct FormView {
    pub(super) intro: Vec<String>,
    pub(super) errors: Vec<String>,
    pub(super) fields: Vec<Field>,
    pub(super) hidden: [(&'static str, String); 2],
    pub(super) submit: String,
    pub(super) is_dangerous: bool,
    pub(super) back: String,
}

impl Tone {
    pub(super) fn class(self) -> &'static str {
        match self {
            Self::Bad => "bad",
            Self::Warn => "warn",
            Self::Idle => "idle",
            Self::Ok => "ok",
            Self::Plain => "plain",
        }
    }

    pub(super) fn cell(self, text: impl ToString) -> Cell {
        Cell { text: text.to_string(), tone: self, ..Cell::default() }
    }
}

pub(super) fn text(text: impl ToString) -> Cell {
    Tone::Plain.cell(text)
}

pub(super) fn advice(advice: Help) -> Cell {
    let words = String::from_iter(advice.parts(false).into_iter().map(|part| part.text));
    Cell { advice: Some(advice), ..text(words) }
}

/// Returns a link to the page of a host or an instance.
pub(super) fn link(folder: &str, name: impl ToString) -> Cell {
    text(name.to_string()).to(format!("/{folder}/{}", encoded(&name.to_string())))
}

pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, UNRESERVED).to_string()
}

pub(super) fn switch(is_on: bool) -> Cell {
    if is_on { Tone::Ok.cell("on") } else { Tone::Warn.cell("off") }
}

/// Returns a measured time as people say it, or a dash.
pub(super) fn age(millis: Option<u64>) -> String {
    millis.map_or_else(|| "-".into(), |millis| quorumfence_machine::rounded(quorumfence_machine::Millis(millis)))
}

/// Returns a time in UTC, to the second.
pub(super) fn time(wall: WallMillis) -> String {
    let written = instant(wall).replace('T', " ");
    written.split_once('.').filter(|_| wall.0 > 0).map_or("-", |(seconds, _)| seconds).into()
}

/// Returns a message of the command line as a sentence.
pub(super) fn sentence(message: &str) -> String {
    let is_name = message.split(' ').next().is_some_and(|word| !word.bytes().all(|byte| byte.is_ascii_lowercase()));
    let mut letters = message.chars();
    let first = letters.next().map(|letter| if is_name { letter } else { letter.to_ascii_uppercase() });
    first.into_iter().chain(letters).chain((!message.ends_with('.')).then_some('.')).collect()
}

impl Cell {
    #[must_use]
    pub(super) fn to(self, href: impl Into<String>) -> Self {
        Self { href: Some(href.into()), ..self }
    }

    #[must_use]
    pub(super) fn sorted_by(self, order: u64) -> Self {
        Self { order: Some(order), ..self }
    }

    pub(super) fn buttons(actions: Vec<Action>) -> Self {
        Self { actions, ..Self::default() }
    }

    pub(super) fn advise(self, advice: impl Into<Help>) -> Note {
        Note { what: self, advice: advice.into() }
    }

    /// Short texts such as names and times are not broken over lines.
    pub(super) fn is_short(&self) -> bool {
        self.text.len() <= 24
    }
}

impl ActionKind {
    pub(super) fn to(self, text: impl Into<String>, href: impl Into<String>) -> Action {
        Action { text: text.into(), href: href.into(), kind: self }
    }
}

impl Column {
    fn new(name: impl ToString) -> Self {
        Self { name: name.to_string(), href: None, direction: None }
    }
}

impl Block {
    pub(super) fn new(title: impl Into<String>, body: Body) -> Self {
        Self { title: title.into(), is_half: false, actions: Vec::new(), body, footer: String::new() }
    }

    pub(super) fn table(title: &str, columns: &[&str], rows: impl IntoIterator<Item = Vec<Cell>>, empty: &str) -> Self {
        let columns = columns.iter().map(Column::new).collect();
        Self::new(title, Body::Table(Table { columns, rows: Vec::from_iter(rows), empty: empty.into() }))
    }

    /// Returns the table that the command line prints for these items.
    pub(super) fn listing<T: Listed>(title: &str, items: &[T]) -> Self {
        let columns = usual::<T>(Format::Table);
        let heading = |name: &str| name[..1].to_string() + name[1..].to_ascii_lowercase().as_str();
        let rows = items.iter().map(|item| columns.iter().map(|column| text(column.cell(item))).collect()).collect();
        let columns = columns.iter().map(|column| Column::new(heading(column.name()))).collect();
        Self::new(title, Body::Table(Table { columns, rows, empty: T::NONE.into() }))
    }

    pub(super) fn facts(title: &str, facts: impl IntoIterator<Item = (impl Into<String>, Cell)>) -> Self {
        Self::new(title, Body::Facts(facts.into_iter().map(|(name, value)| (name.into(), value)).collect()))
    }

    /// Figures bring their own frames.
    pub(super) fn is_bare(&self) -> bool {
        matches!(self.body, Body::Stats(_) | Body::Present(..))
    }

    #[must_use]
    pub(super) fn half(self) -> Self {
        Self { is_half: true, ..self }
    }

    #[must_use]
    pub(super) fn with(mut self, action: Action) -> Self {
        self.actions.push(action);
        self
    }

    #[must_use]
    pub(super) fn footer(self, footer: impl Into<String>) -> Self {
        Self { footer: footer.into(), ..self }
    }
}

impl Page {
    pub(super) fn new(title: impl ToString, blocks: Vec<Block>) -> Self {
        Self { title: title.to_string(), blocks, ..Self::default() }
    }
}
