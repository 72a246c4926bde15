//! YAML documents as trees of text, with aliases and merge keys resolved.
//!
//! Scalars stay as they are written. A YAML loader would turn the password `0815` or `1e5` into another number.

#![expect(clippy::wildcard_enum_match_arm, reason = "the events are the parser's, and most begin a value")]

use std::collections::BTreeMap;

use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::Error;

const DEPTH_MAX: usize = 32;

/// Counts each use of an alias, so that a small file cannot expand without bound.
const NODES_MAX: usize = 100_000;

pub(super) type Map = BTreeMap<String, Node>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Node {
    Null,
    Text(String),
    List(Vec<Node>),
    Map(Map),
}

impl Node {
    /// Reads the first document of a file.
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let parser = Parser::new_from_str(text.trim_start_matches('\u{feff}'));
        let mut reader = Reader { parser, anchors: BTreeMap::new(), nodes: 0 };
        loop {
            match reader.next()? {
                Event::StreamStart | Event::DocumentStart => {}
                Event::StreamEnd => return Ok(Self::Null),
                first => return reader.node(first, 0),
            }
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        self.map()?.get(key)
    }

    pub(super) fn map(&self) -> Option<&Map> {
        if let Self::Map(map) = self { Some(map) } else { None }
    }

    /// Returns a scalar, unless it is empty.
    pub(super) fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text.as_str()).filter(|text| !text.is_empty()) } else { None }
    }

    /// Returns whether one of these keys has a value, at any depth.
    pub(super) fn has_any(&self, keys: &[&str]) -> bool {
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
    parser: Parser<std::str::Chars<'a>>,
    /// Each with its number of nodes.
    anchors: BTreeMap<usize, (Node, usize)>,
    nodes: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Result<Event, Error> {
        // What the parser quotes may be a password.
        self.parser.next_token().map(|(event, _)| event).map_err(|error| {
            let at = error.marker();
            Error::Yaml(format!("line {}, column {}", at.line(), at.col() + 1))
        })
    }

    fn node(&mut self, event: Event, depth: usize) -> Result<Node, Error> {
        let before = self.nodes;
        self.nodes += 1;
        if depth > DEPTH_MAX || self.nodes > NODES_MAX {
            return Err(Error::Yaml(format!("it has more than {DEPTH_MAX} levels or {NODES_MAX} values")));
        }
        let (node, anchor) = match event {
            Event::Scalar(text, TScalarStyle::Plain, anchor, None)
                if ["", "~", "null", "Null", "NULL"].contains(&&*text) =>
            {
                (Node::Null, anchor)
            }
            Event::Scalar(text, _, anchor, _) => (Node::Text(text), anchor),
            Event::SequenceStart(anchor, _) => (self.list(depth)?, anchor),
            Event::MappingStart(anchor, _) => (self.map(depth)?, anchor),
            Event::Alias(anchor) => {
                let known = self.anchors.get(&anchor).cloned();
                let (node, nodes) = known.ok_or_else(|| Error::Yaml("an alias refers to itself".into()))?;
                self.nodes += nodes;
                return Ok(node);
            }
            _ => return Err(Error::Yaml("a value is missing".into())),
        };
        if anchor > 0 {
            self.anchors.insert(anchor, (node.clone(), self.nodes - before));
        }
        Ok(node)
    }

    fn list(&mut self, depth: usize) -> Result<Node, Error> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd => return Ok(Node::List(items)),
                event => items.push(self.node(event, depth + 1)?),
            }
        }
    }

    /// A mapping's own keys win over merged ones, and an earlier merged mapping over a later one.
    fn map(&mut self, depth: usize) -> Result<Node, Error> {
        let (mut map, mut merged) = (Map::new(), Vec::new());
        loop {
            let key = match self.next()? {
                Event::MappingEnd => break,
                event => self.node(event, depth + 1)?,
            };
            let value = self.next().and_then(|event| self.node(event, depth + 1))?;
            match (key.text().unwrap_or_default(), value) {
                ("<<", Node::List(maps)) => merged.extend(maps),
                ("<<", other) => merged.push(other),
                (key, value) => drop(map.insert(key.into(), value)),
            }
        }
        for other in merged {
            let Node::Map(other) = other else {
                return Err(Error::Yaml("'<<' merges something that is no mapping".into()));
            };
            for (key, value) in other {
                map.entry(key).or_insert(value);
            }
        }
        Ok(Node::Map(map))
    }
}
