//! Edits and comparisons of parsed XML. An edit leaves the rest of the text as it is, with all that we do not know.

use std::ops::Range;

use roxmltree::Node;

/// Changes to one document. One that lies inside a part which is replaced has no effect.
pub(super) struct Edits<'input> {
    text: &'input str,
    changes: Vec<(Range<usize>, String)>,
}

impl<'input> Edits<'input> {
    pub(super) fn of(root: Node<'_, 'input>) -> Self {
        Self { text: root.document().input_text(), changes: Vec::new() }
    }

    pub(super) fn replace(&mut self, range: Range<usize>, new: impl Into<String>) {
        self.changes.push((range, new.into()));
    }

    /// Removes an element with its indentation.
    pub(super) fn remove(&mut self, element: Node<'_, '_>) {
        let Range { start, end } = element.range();
        self.replace(self.text[..start].trim_end().len()..end, "");
    }

    pub(super) fn remove_attribute(&mut self, element: Node<'_, '_>, name: &str) {
        for attribute in element.attributes().filter(|attribute| attribute.name() == name) {
            self.replace(attribute.range(), "");
        }
    }

    /// Adds text after the last child of an element, which must have one.
    pub(super) fn append(&mut self, parent: Node<'_, '_>, new: &str) {
        let Some(last) = parent.last_element_child() else { return };
        let before = &self.text[..last.range().start];
        let indentation = &before[before.trim_end().len()..];
        self.replace(last.range().end..last.range().end, format!("{indentation}{new}"));
    }

    pub(super) fn finish(mut self) -> String {
        self.changes.sort_by_key(|(range, _)| (range.start, range.end));
        let mut result = String::new();
        let mut done = 0;
        for (range, new) in self.changes {
            if range.start >= done {
                result.push_str(&self.text[done..range.start]);
                result.push_str(&new);
                done = range.end;
            }
        }
        result + &self.text[done..]
    }
}

/// Returns an element as it is written.
pub(super) fn text_of<'input>(element: Node<'_, 'input>) -> &'input str {
    &element.document().input_text()[element.range()]
}

/// Returns all that an element says, in order, whatever its layout: `name=text` and `name@attribute=value`.
pub(super) fn statements(element: Node<'_, '_>) -> Vec<String> {
    let mut all = Vec::new();
    for node in element.descendants().filter(Node::is_element) {
        let name = node.tag_name().name();
        all.push(format!("{name}={}", node.text().unwrap_or_default().trim()));
        all.extend(node.attributes().map(|attribute| format!("{name}@{}={}", attribute.name(), attribute.value())));
    }
    all
}
