//! Quorumfence's metadata in a domain definition: the operator's tag, and the note that the cluster has taken over autostart.
//!
//! The note has a namespace of its own, so that it survives when an operator replaces the tag with `virsh metadata`.

use std::collections::BTreeSet;

use quorumfence_machine::{InstanceId, RESTARTS_MAX, StateKind, TagChange};
use roxmltree::Node;

use super::definition::{self, Error, PRIORITY_DEFAULT, TAG_NAMESPACE, child};

/// The XML namespace of the note `<autostart/>`.
pub const AUTOSTART_NAMESPACE: &str = "https://quorumfence.dev/xmlns/autostart/1";

/// The note as releases up to 0.2.0 wrote it, without its namespace. It names no guest.
pub const AUTOSTART_ELEMENT: &str = "<autostart/>";

/// Returns a guest's note, without its namespace. It names the guest, because a clone gets a copy of the metadata.
pub(crate) fn autostart_note(instance: InstanceId) -> String {
    format!("<autostart of='{instance}'/>")
}

/// Returns whether a definition has the note, and that is not another guest's.
pub(super) fn has_autostart_note(domain: Node<'_, '_>, instance: InstanceId) -> bool {
    element(domain, AUTOSTART_NAMESPACE)
        .is_some_and(|note| note.attribute("of").is_none_or(|of| of == instance.to_string()))
}

/// Returns whether a definition says that the guest is not to be protected. A missing or misspelt tag says nothing,
/// and neither does an opt-out that names another guest.
pub(super) fn opts_out(domain: Node<'_, '_>) -> bool {
    if let Some(tag) = element(domain, TAG_NAMESPACE) {
        // A clone gets a copy of its template's tag.
        let uuid = child(domain, "uuid").and_then(|uuid| uuid.text()).map(str::trim);
        let is_copied = tag.attribute("of").is_some_and(|of| Some(of) != uuid);
        let says_no =
            tag.has_attribute("enabled") && matches!(definition::enabled(tag.attribute("enabled")), Ok(false));
        return says_no && !is_copied;
    }
    let Some(metadata) = child(domain, "metadata") else { return false };
    metadata.descendants().any(|node| definition::ha_enabled(node) == Some(false))
}

/// What a guest's tag asks for. A value that cannot be read has its default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protection {
    /// Whether the guest is protected.
    pub enabled: bool,
    /// Its recovery priority.
    pub priority: u16,
    /// The host-local state that a recovery may leave behind.
    pub may_lose: BTreeSet<StateKind>,
    /// Its own limit of restarts in place.
    pub max_restarts: Option<u32>,
    /// Whether it is checked through its QEMU guest agent.
    pub heartbeat: bool,
    /// Whether its TPM state and UEFI variables are copied to the cluster.
    pub copies_state: bool,
}

impl Default for Protection {
    fn default() -> Self {
        Self {
            enabled: false,
            priority: PRIORITY_DEFAULT,
            may_lose: BTreeSet::new(),
            max_restarts: None,
            heartbeat: false,
            copies_state: true,
        }
    }
}

impl Protection {
    /// Reads the tag, or Masakari's `HA_Enabled`; `None` if there is neither. Adds what is wrong with it to `problems`.
    pub(super) fn read(domain: Node<'_, '_>, problems: &mut BTreeSet<String>) -> Option<Self> {
        let Some(tag) = element(domain, TAG_NAMESPACE) else {
            let enabled = child(domain, "metadata")?.descendants().any(definition::says_ha_enabled);
            return enabled.then(|| Self { enabled, ..Self::default() });
        };
        if tag.tag_name().name() != "vm" || !tag.has_attribute("enabled") {
            problems.insert("its tag is not of the form <vm enabled=\"true\"/>".into());
            return Some(Self::default());
        }
        let enabled = definition::enabled(tag.attribute("enabled")).map_err(|error| problems.insert(error.to_string()));
        let priority = definition::priority(tag.attribute("priority"));
        let priority = priority.map_err(|error| problems.insert(error.to_string()));
        let may_lose = StateKind::parse_list(tag.attribute("may-lose").unwrap_or("none"));
        let may_lose = may_lose.map_err(|error| problems.insert(format!("in the tag's may-lose, {error}")));
        let max_restarts =
            tag.attribute("max-restarts").map(|text| text.trim().parse().ok().filter(|most| *most <= RESTARTS_MAX));
        if max_restarts == Some(None) {
            problems.insert(format!("the tag's max-restarts is not a number from 0 to {RESTARTS_MAX}"));
        }
        let heartbeat = definition::enabled(tag.attribute("heartbeat"));
        let heartbeat = heartbeat.map_err(|_| problems.insert("the tag's heartbeat is neither true nor false".into()));
        let copies_state = definition::enabled(tag.attribute("copy-state").or(Some("true")));
        let copies_state =
            copies_state.map_err(|_| problems.insert("the tag's copy-state is neither true nor false".into()));
        Some(Self {
            // A misspelt opt-out must not send a guest's keys to the cluster.
            copies_state: copies_state.unwrap_or(false),
            enabled: enabled.unwrap_or(false),
            priority: priority.unwrap_or(PRIORITY_DEFAULT),
            may_lose: may_lose.unwrap_or_default(),
            max_restarts: max_restarts.flatten(),
            heartbeat: heartbeat.unwrap_or(false),
        })
    }

    /// Combines the tags of the persistent and the live definition. libvirt does not say which is newer, so an opt-out in either
    /// counts, and only a loss that both accept.
    pub(super) fn combine(persistent: Option<Self>, live: Option<Self>) -> Self {
        match (persistent, live) {
            (Some(persistent), Some(live)) => Self {
                enabled: persistent.enabled && live.enabled,
                priority: persistent.priority,
                may_lose: &persistent.may_lose & &live.may_lose,
                max_restarts: persistent.max_restarts,
                heartbeat: persistent.heartbeat && live.heartbeat,
                copies_state: persistent.copies_state && live.copies_state,
            },
            (one, other) => one.or(other).unwrap_or_default(),
        }
    }

    /// Returns the tag that a listed guest gets by a change; `None` if the change is only about autostart.
    pub fn changed(guest: &crate::order::Domain, change: &TagChange) -> Option<Self> {
        (*change != TagChange { autostart: change.autostart, ..TagChange::default() }).then(|| Self {
            enabled: change.enabled.unwrap_or(guest.ha_enabled),
            priority: change.priority.unwrap_or(guest.priority),
            may_lose: change.may_lose.as_ref().unwrap_or(&guest.details.may_lose).clone(),
            max_restarts: change.max_restarts_after(guest.details.max_restarts),
            heartbeat: change.heartbeat.unwrap_or(guest.details.heartbeat),
            copies_state: change.copy_state.unwrap_or(!*guest.details.refuses_copies),
        })
    }

    /// Returns the tag that the cluster writes for a guest. An opt-out names the guest, so that it does not hold for a clone.
    pub(super) fn element_of(&self, instance: InstanceId) -> String {
        let element = self.element();
        if self.enabled { element } else { element.replacen("/>", &format!(" of='{instance}'/>"), 1) }
    }

    /// Returns the tag, without its namespace.
    pub fn element(&self) -> String {
        let Self { enabled, priority, may_lose, max_restarts, heartbeat, copies_state } = self;
        let may_lose =
            if may_lose.is_empty() { String::new() } else { format!(" may-lose='{}'", StateKind::list(may_lose)) };
        let max_restarts = max_restarts.map(|most| format!(" max-restarts='{most}'")).unwrap_or_default();
        let heartbeat = if *heartbeat { " heartbeat='true'" } else { "" };
        let copy_state = if *copies_state { "" } else { " copy-state='false'" };
        format!("<vm enabled='{enabled}' priority='{priority}'{may_lose}{max_restarts}{heartbeat}{copy_state}/>")
    }
}

/// Returns the metadata element of a namespace. libvirt keeps one for each.
pub(super) fn element<'a, 'input>(domain: Node<'a, 'input>, namespace: &str) -> Option<Node<'a, 'input>> {
    child(domain, "metadata")?.children().find(|node| node.tag_name().namespace() == Some(namespace))
}

/// Returns a definition in which the metadata of a namespace is an empty element such as `<vm enabled='true'/>`, or absent.
pub fn with_element(xml: &str, namespace: &str, new: Option<&str>) -> Result<String, Error> {
    let document = definition::document_of_any_length(xml)?;
    let domain = document.root_element();
    let new = new.map(|new| new.replacen('<', "<qf:", 1).replacen("/>", &format!(" xmlns:qf='{namespace}'/>"), 1));
    let new = new.unwrap_or_default();
    let before = |node: Node<'_, '_>| node.range().start..node.range().start;
    let metadata = child(domain, "metadata");
    let (range, text) = match (element(domain, namespace), metadata.and_then(|node| node.first_child())) {
        (Some(old), _) => (old.range(), new),
        (None, Some(first)) => (before(first), new),
        (None, None) => {
            let range = metadata.map(|empty| empty.range()).or(child(domain, "name").map(before));
            (range.ok_or(Error::Missing { element: "name" })?, format!("<metadata>{new}</metadata>"))
        }
    };
    let mut changed = xml.to_string();
    changed.replace_range(range, &text);
    Ok(changed)
}
