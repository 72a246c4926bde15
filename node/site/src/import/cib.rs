//! Reader of the XML of a Pacemaker CIB: its nodes, and the attributes of its resources.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use roxmltree::{Document, Node};

use super::Remarks;
use super::bmc::Fields;

/// A CIB has about ten levels of elements. The parser recurses.
const DEPTH_MAX: usize = 64;

/// Pacemaker's `INFINITY`.
const SCORE_MAX: i64 = 1_000_000;

pub(super) fn parse(text: &str) -> Result<Document<'_>, String> {
    check_depth(text)?;
    Document::parse(text).map_err(|error| format!("it is not valid XML at line {}", error.pos().row))
}

pub(super) fn elements<'a>(document: &'a Document<'a>, tag: &'static str) -> impl Iterator<Item = Node<'a, 'a>> {
    document.descendants().filter(move |node| node.has_tag_name(tag))
}

pub(super) fn id<'a>(node: Node<'a, '_>) -> &'a str {
    node.attribute("id").unwrap_or("an element without an id")
}

/// Returns the values in force of an element's sets of one kind, and the names that also have another value there.
pub(super) fn attributes(node: Node<'_, '_>, kind: &str) -> (Fields, BTreeSet<String>) {
    let mut sets = Vec::from_iter(node.children().filter(|child| child.has_tag_name(kind)));
    sets.sort_by_key(|set| Reverse(score(*set)));
    let mut values = BTreeMap::<String, String>::new();
    let mut overridden = BTreeSet::new();
    for pair in sets.iter().flat_map(Node::children) {
        let Some((name, value)) = pair.attribute("name").zip(pair.attribute("value")) else { continue };
        if values.entry(name.into()).or_insert_with(|| value.into()) != value {
            overridden.insert(name.into());
        }
    }
    (Fields::of(values), overridden)
}

fn score(set: Node<'_, '_>) -> i64 {
    match set.attribute("score").unwrap_or_default().trim() {
        "INFINITY" | "+INFINITY" => SCORE_MAX,
        "-INFINITY" => -SCORE_MAX,
        number => number.parse().unwrap_or(0).clamp(-SCORE_MAX, SCORE_MAX),
    }
}

fn meta_attribute(node: Node<'_, '_>, name: &str) -> Option<String> {
    attributes(node, "meta_attributes").0.take(&[name])
}

/// Returns the resources, groups and clones that are disabled.
pub(super) fn disabled<'a>(document: &'a Document<'a>) -> BTreeSet<Node<'a, 'a>> {
    let mut owners = BTreeSet::from_iter(elements(document, "meta_attributes").filter_map(|set| set.parent()));
    owners
        .retain(|owner| meta_attribute(*owner, "target-role").is_some_and(|role| role.eq_ignore_ascii_case("stopped")));
    owners
}

/// Returns the cluster nodes and the remote nodes. A remote node is a resource, and need not be among the nodes.
pub(super) fn node_names(document: &Document<'_>, remarks: &mut Remarks) -> BTreeSet<String> {
    let members = elements(document, "node").filter_map(|node| node.attribute("uname"));
    let mut names = BTreeSet::from_iter(members.map(str::to_ascii_lowercase));
    for node in elements(document, "primitive") {
        if node.attribute("provider") == Some("pacemaker") && node.attribute("type") == Some("remote") {
            names.insert(id(node).to_ascii_lowercase());
            attributes(node, "instance_attributes").0.list_rest(&id(node), remarks);
        } else if let Some(guest) = meta_attribute(node, "remote-node") {
            names.remove(&guest.to_ascii_lowercase());
            remarks.add(&guest, "a guest node is a virtual machine, so it is no host");
        }
    }
    names
}

/// Counts open tags.
fn check_depth(text: &str) -> Result<(), String> {
    let mut depth = 0_usize;
    for tag in text.split('<').skip(1).filter(|tag| !tag.starts_with(['!', '?'])) {
        if tag.starts_with('/') {
            depth = depth.saturating_sub(1);
        } else if !tag.trim_end().ends_with("/>") {
            depth += 1;
        }
        if depth > DEPTH_MAX {
            return Err(format!("its elements are nested more than {DEPTH_MAX} deep"));
        }
    }
    Ok(())
}
