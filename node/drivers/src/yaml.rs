//! YAML documents as trees of text, with aliases and merge keys resolved.
//!
//! Scalars stay as they are written. A YAML loader would turn the password `0815` or `1e5` into another number.

#![expect(clippy::wildcard_enum_match_arm, reason = "the events are the parser's, and most begin a value")]

use std::collections::BTreeMap;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StrInput};

const DEPTH_MAX: usize = 32;
const PLAIN_DEPTH_MAX: usize = 8;

/// Counts each use of an alias, so that a small file cannot expand without bound.
const NODES_MAX: usize = 100_000;

pub(crate) type Map = BTreeMap<String, Node>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Node {
    Null,
    Text(String),
    List(Vec<Node>),
    Map(Map),
}

impl Node {
    /// Reads the first document of a file.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        Self::documents(text, false).next().unwrap_or(Ok(Self::Null))
    }

    /// Reads one document after another. A plain one has few levels, no alias and no key twice.
    pub(crate) fn documents(text: &str, is_plain: bool) -> impl Iterator<Item = Result<Self, String>> {
        let parser = Parser::new_from_str(text.trim_start_matches('\u{feff}'));
        let mut reader = Reader { parser, anchors: BTreeMap::new(), nodes: 0, is_plain };
        std::iter::from_fn(move || match reader.next() {
            Ok(Event::StreamEnd { .. }) => None,
            first => Some(first.and_then(|first| reader.node(first, 0))),
        })
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.map()?.get(key)
    }

    pub(crate) fn map(&self) -> Option<&Map> {
        if let Self::Map(map) = self { Some(map) } else { None }
    }

    /// Returns a scalar, unless it is empty.
    pub(crate) fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text.as_str()).filter(|text| !text.is_empty()) } else { None }
    }

    /// Returns whether one of these keys has a value, at any depth.
    pub(crate) fn has_any(&self, keys: &[&str]) -> bool {
        match self {
            Self::Null | Self::Text(_) => false,
            Self::List(items) => items.iter().any(|item| item.has_any(keys)),
            Self::Map(map) => map.iter().any(|(key, value)| {
                (value.text().is_some() && keys.contains(&key.replace('-', "_").as_str())) || value.has_any(keys)
            }),
        }
    }
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    /// Each with its number of nodes.
    anchors: BTreeMap<usize, (Node, usize)>,
    nodes: usize,
    is_plain: bool,
}

impl<'a> Reader<'a> {
    /// Returns the next event that begins or ends something, and skips comments and the marks of documents.
    fn next(&mut self) -> Result<Event<'a>, String> {
        for parsed in &mut self.parser {
            // What the parser quotes may be a password.
            let (event, _) = parsed
                .map_err(|error| format!("line {}, column {}", error.marker().line(), error.marker().col() + 1))?;
            if event.is_node()
                || matches!(event, Event::SequenceEnd { .. } | Event::MappingEnd { .. } | Event::StreamEnd { .. })
            {
                return Ok(event);
            }
        }
        Err("a value is missing".into())
    }

    fn node(&mut self, event: Event<'_>, depth: usize) -> Result<Node, String> {
        let before = self.nodes;
        self.nodes += 1;
        if depth > DEPTH_MAX || self.nodes > NODES_MAX {
            return Err(format!("it has more than {DEPTH_MAX} levels or {NODES_MAX} values"));
        }
        if self.is_plain && (depth > PLAIN_DEPTH_MAX || matches!(event, Event::Alias { .. })) {
            return Err(format!("it has aliases or more than {PLAIN_DEPTH_MAX} levels"));
        }
        let anchor = event.anchor_id();
        let node = match event {
            Event::Scalar { value, style: ScalarStyle::Plain { .. }, tag: None, .. }
                if ["", "~", "null", "Null", "NULL"].contains(&&*value) =>
            {
                Node::Null
            }
            Event::Scalar { value, .. } => Node::Text(value.into()),
            Event::SequenceStart { .. } => self.list(depth)?,
            Event::MappingStart { .. } => self.map(depth)?,
            Event::Alias { anchor_id: anchor, .. } => {
                let known = self.anchors.get(&anchor).cloned();
                let (node, nodes) = known.ok_or("an alias refers to itself")?;
                self.nodes += nodes;
                return Ok(node);
            }
            _ => return Err("a value is missing".into()),
        };
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, (node.clone(), self.nodes - before));
        }
        Ok(node)
    }

    fn list(&mut self, depth: usize) -> Result<Node, String> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd { .. } => return Ok(Node::List(items)),
                event => items.push(self.node(event, depth + 1)?),
            }
        }
    }

    /// A mapping's own keys win over merged ones, and an earlier merged mapping over a later one.
    fn map(&mut self, depth: usize) -> Result<Node, String> {
        let (mut map, mut merged) = (Map::new(), Vec::new());
        loop {
            let key = match self.next()? {
                Event::MappingEnd { .. } => break,
                event => self.node(event, depth + 1)?,
            };
            let value = self.next().and_then(|event| self.node(event, depth + 1))?;
            match (key.text().unwrap_or_default(), value) {
                ("<<", Node::List(maps)) => merged.extend(maps),
                ("<<", other) => merged.push(other),
                (key, _) if self.is_plain && map.contains_key(key) => return Err(format!("'{key}' is given twice")),
                (key, value) => drop(map.insert(key.into(), value)),
            }
        }
        for other in merged {
            let Node::Map(other) = other else {
                return Err("'<<' merges something that is no mapping".into());
            };
            for (key, value) in other {
                map.entry(key).or_insert(value);
            }
        }
        Ok(Node::Map(map))
    }
}
