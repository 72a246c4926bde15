//! A fence agent's metadata: its parameters and actions.

use std::collections::BTreeMap;

use roxmltree::{Document, Node, ParsingOptions};

/// What an agent says about itself.
#[derive(Debug)]
pub(super) struct Metadata {
    pub(super) parameters: BTreeMap<String, Parameter>,
    actions: Vec<String>,
    /// Whether it cuts access to storage or a network, which the host itself restores when it returns.
    unfences: bool,
}

/// One option of an agent.
#[derive(Debug)]
pub(super) struct Parameter {
    /// Whether it is required and has no default.
    pub(super) is_needed: bool,
    pub(super) is_deprecated: bool,
    /// The deprecated name that it replaces.
    pub(super) obsoletes: Option<String>,
    /// `string`, `boolean`, `integer`, `second` or `select`.
    pub(super) kind: String,
    /// The values of a `select`.
    pub(super) choices: Vec<String>,
}

impl Metadata {
    pub(super) fn parse(xml: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(xml);
        let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
        let document = Document::parse_with_options(text.trim(), options).ok()?;
        let root = Some(document.root_element()).filter(|root| root.has_tag_name("resource-agent"))?;
        let all = |tag: &'static str| root.descendants().filter(move |node| node.has_tag_name(tag));
        Some(Self {
            parameters: all("parameter")
                .filter_map(|node| Some((node.attribute("name")?.into(), Parameter::of(node))))
                .collect(),
            actions: all("action").filter_map(|node| node.attribute("name").map(Into::into)).collect(),
            unfences: all("action").any(|node| is_set(node, "automatic") || is_set(node, "on_target")),
        })
    }

    /// Refuses an agent whose Off is not the power, or cannot be read.
    pub(super) fn check_actions(&self) -> Result<(), String> {
        if self.unfences {
            return Err(
                "cuts access to storage or a network, and the guests would keep running; use a power switch".into()
            );
        }
        match ["status", "off"].into_iter().find(|needed| !self.actions.iter().any(|action| action == needed)) {
            Some(missing) => Err(format!("has no action {missing}, so it cannot prove a host off")),
            None => Ok(()),
        }
    }
}

impl Parameter {
    fn of(node: Node<'_, '_>) -> Self {
        let content = node.children().find(|child| child.has_tag_name("content"));
        let choices = content.iter().flat_map(Node::children).filter_map(|option| option.attribute("value"));
        Self {
            is_needed: is_set(node, "required") && content.is_none_or(|content| !content.has_attribute("default")),
            is_deprecated: is_set(node, "deprecated"),
            obsoletes: node.attribute("obsoletes").map(Into::into),
            kind: content.and_then(|content| content.attribute("type")).unwrap_or("string").into(),
            choices: choices.map(Into::into).collect(),
        }
    }
}

fn is_set(node: Node<'_, '_>, attribute: &str) -> bool {
    node.attribute(attribute) == Some("1")
}
