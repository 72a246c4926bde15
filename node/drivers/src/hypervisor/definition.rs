//! Parser for libvirt domain definitions: identity, memory and the opt-in tag.
//!
//! Definitions come from operators and other hosts, so any bad input must yield an [`Error`], never a panic.

use quorumfence_machine::InstanceId;
use roxmltree::{Document, Node, ParsingOptions};

/// The XML namespace of the metadata tag `<vm enabled="true" priority="900"/>`.
pub const TAG_NAMESPACE: &str = "https://quorumfence.dev/xmlns/vm/1";

/// The key under which libvirt shows the tag (`virsh metadata VM NAMESPACE --key qf`).
pub const TAG_KEY: &str = "qf";

/// The highest recovery priority.
pub const PRIORITY_MAX: u16 = quorumfence_machine::PRIORITY_MAX;

/// The recovery priority of a tag that names none.
pub const PRIORITY_DEFAULT: u16 = 500;

/// Longest accepted definition. Libvirt's own limit for a string in a remote call is 4 MiB; real definitions have 10 KiB.
pub const DEFINITION_BYTES_MAX: usize = 1 << 20;

/// Most XML nodes in one definition. The parser itself does not recurse.
const NODES_MAX: u32 = 1_000_000;

/// A parsed definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    /// The domain's UUID.
    pub instance: InstanceId,
    /// The domain's name.
    pub name: String,
    /// The memory it needs, rounded up to whole MiB.
    pub memory_mib: u64,
    /// The tag, or why it cannot be read. A wrong tag does not hide the domain.
    pub tag: Result<Tag, TagError>,
}

/// The operator's recovery settings for one instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tag {
    /// Restart it elsewhere when its host is fenced. Off unless asked for.
    pub enabled: bool,
    /// Recovery order: higher first. 0 to [`PRIORITY_MAX`].
    pub priority: u16,
}

/// Why a definition was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Longer than [`DEFINITION_BYTES_MAX`].
    #[error("the definition has {bytes} bytes, more than {DEFINITION_BYTES_MAX}")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// Not XML.
    #[error("the definition is not well-formed XML")]
    Xml(#[source] roxmltree::Error),
    /// XML, but of something else.
    #[error("the definition is of a <{root}>, not of a <domain>")]
    NotADomain {
        /// The root element.
        root: String,
    },
    /// A part is missing.
    #[error("the definition has no <{element}>")]
    Missing {
        /// The element that should be there.
        element: &'static str,
    },
    /// The UUID is not one.
    #[error("the definition's <uuid> '{text}' is not a UUID")]
    Uuid {
        /// The invalid value.
        text: String,
    },
    /// The memory cannot be counted.
    #[error("the definition's <memory> '{text}' in '{unit}' is not an amount of memory")]
    Memory {
        /// The amount as written.
        text: String,
        /// Its unit.
        unit: String,
    },
}

/// Why a tag was not understood.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TagError {
    /// `enabled` is neither true nor false.
    #[error("the tag's enabled=\"{text}\" is neither \"true\" nor \"false\"")]
    Enabled {
        /// The invalid value.
        text: String,
    },
    /// `priority` is not a number in range.
    #[error("the tag's priority=\"{text}\" is not a number from 0 to {PRIORITY_MAX}")]
    Priority {
        /// The invalid value.
        text: String,
    },
}

/// Reads a domain definition.
pub fn parse(xml: &str) -> Result<Definition, Error> {
    read(document(xml)?.root_element())
}

pub(super) fn read(domain: Node<'_, '_>) -> Result<Definition, Error> {
    let uuid = text_of(domain, "uuid")?;
    let instance = uuid.parse().map_err(|_| Error::Uuid { text: uuid.into() })?;
    Ok(Definition {
        instance,
        name: text_of(domain, "name")?.into(),
        memory_mib: memory_mib(domain)?,
        tag: tag(domain),
    })
}

/// Returns the document of a domain, or why the text is none.
pub(super) fn document(xml: &str) -> Result<Document<'_>, Error> {
    if xml.len() > DEFINITION_BYTES_MAX {
        return Err(Error::TooLong { bytes: xml.len() });
    }
    document_of_any_length(xml)
}

/// The same for a text from the local libvirt, which has its own limit.
pub(super) fn document_of_any_length(xml: &str) -> Result<Document<'_>, Error> {
    let options = ParsingOptions { allow_dtd: false, nodes_limit: NODES_MAX, ..ParsingOptions::default() };
    let document = Document::parse_with_options(xml, options).map_err(Error::Xml)?;
    let root = document.root_element().tag_name().name();
    if root == "domain" { Ok(document) } else { Err(Error::NotADomain { root: root.into() }) }
}

/// Returns a definition with its console passwords blanked, as libvirt shows it to read-only clients.
pub fn without_passwords(xml: &str) -> Result<String, Error> {
    let document = document(xml)?;
    let attributes = document.descendants().flat_map(|node| node.attributes());
    let passwords =
        attributes.filter(|attribute| attribute.name() == "passwd").map(|attribute| attribute.range_value());
    let mut shown = xml.to_string();
    // From the end, so that earlier offsets stay valid.
    for place in passwords.collect::<Vec<_>>().into_iter().rev() {
        shown.replace_range(place, "");
    }
    Ok(shown)
}

/// Returns the MAC addresses of a guest's network interfaces, in lower case.
pub fn mac_addresses(xml: &str) -> Result<Vec<String>, Error> {
    let document = document(xml)?;
    let interfaces = devices(document.root_element()).filter(|device| device.has_tag_name("interface"));
    Ok(interfaces
        .filter_map(|interface| child(interface, "mac")?.attribute("address"))
        .map(str::to_lowercase)
        .collect())
}

/// Returns the target of the channel that leads to a guest's QEMU guest agent.
pub(super) fn agent_channel<'a, 'input>(domain: Node<'a, 'input>) -> Option<Node<'a, 'input>> {
    let channels = devices(domain).filter(|device| device.has_tag_name("channel"));
    let mut targets = channels.filter_map(|channel| child(channel, "target"));
    targets.find(|target| target.attribute("name") == Some("org.qemu.guest_agent.0"))
}

/// Returns the first child element of a name.
pub(super) fn child<'a, 'input>(node: Node<'a, 'input>, name: &str) -> Option<Node<'a, 'input>> {
    node.children().find(|child| child.has_tag_name(name))
}

/// Returns the devices of a domain.
pub(super) fn devices<'a, 'input>(domain: Node<'a, 'input>) -> impl Iterator<Item = Node<'a, 'input>> {
    child(domain, "devices").into_iter().flat_map(|devices| devices.children()).filter(Node::is_element)
}

fn text_of<'a>(domain: Node<'a, '_>, element: &'static str) -> Result<&'a str, Error> {
    let node = domain.children().find(|child| child.has_tag_name(element)).ok_or(Error::Missing { element })?;
    match node.text().map(str::trim) {
        Some(text) if !text.is_empty() => Ok(text),
        Some(_) | None => Err(Error::Missing { element }),
    }
}

/// Returns the bytes in one of libvirt's units.
pub(super) fn unit_bytes(unit: &str) -> Option<u64> {
    match unit {
        "b" | "bytes" => Some(1),
        "KB" => Some(1_000),
        "k" | "K" | "KiB" => Some(1 << 10),
        "MB" => Some(1_000_000),
        "m" | "M" | "MiB" => Some(1 << 20),
        "GB" => Some(1_000_000_000),
        "g" | "G" | "GiB" => Some(1 << 30),
        "TB" => Some(1_000_000_000_000),
        "t" | "T" | "TiB" => Some(1 << 40),
        _ => None,
    }
}

fn memory_mib(domain: Node<'_, '_>) -> Result<u64, Error> {
    let text = text_of(domain, "memory")?;
    let unit = domain
        .children()
        .find(|child| child.has_tag_name("memory"))
        .and_then(|node| node.attribute("unit"))
        .unwrap_or("KiB");
    let amount: Option<u64> = text.parse().ok().filter(|amount| *amount > 0);
    unit_bytes(unit)
        .zip(amount)
        .and_then(|(unit_bytes, amount)| amount.checked_mul(unit_bytes))
        .map(|bytes| bytes.div_ceil(1 << 20))
        .ok_or_else(|| Error::Memory { text: text.into(), unit: unit.into() })
}

/// Reads the tag; without one, Masakari's `HA_Enabled` anywhere in the metadata; without that, not opted in.
fn tag(domain: Node<'_, '_>) -> Result<Tag, TagError> {
    let off = Tag { enabled: false, priority: PRIORITY_DEFAULT };
    let Some(metadata) = domain.children().find(|child| child.has_tag_name("metadata")) else {
        return Ok(off);
    };
    if let Some(vm) = metadata.children().find(|child| child.has_tag_name((TAG_NAMESPACE, "vm"))) {
        return Ok(Tag { enabled: enabled(vm.attribute("enabled"))?, priority: priority(vm.attribute("priority"))? });
    }
    Ok(Tag { enabled: metadata.descendants().any(says_ha_enabled), ..off })
}

pub(super) fn enabled(text: Option<&str>) -> Result<bool, TagError> {
    let Some(text) = text else { return Ok(false) };
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(TagError::Enabled { text: text.into() }),
    }
}

pub(super) fn priority(text: Option<&str>) -> Result<u16, TagError> {
    let Some(text) = text else { return Ok(PRIORITY_DEFAULT) };
    match text.trim().parse() {
        Ok(priority) if priority <= PRIORITY_MAX => Ok(priority),
        Ok(_) | Err(_) => Err(TagError::Priority { text: text.into() }),
    }
}

/// Accepts `<any HA_Enabled="True"/>`, `<HA_Enabled>True</HA_Enabled>` and `<any name="HA_Enabled">True</any>`.
pub(super) fn says_ha_enabled(node: Node<'_, '_>) -> bool {
    ha_enabled(node) == Some(true)
}

/// Returns the value of Masakari's `HA_Enabled`, if this element has one.
pub(super) fn ha_enabled(node: Node<'_, '_>) -> Option<bool> {
    let as_attribute = node.attributes().find(|attribute| attribute.name() == "HA_Enabled").map(|found| found.value());
    let named = node.tag_name().name() == "HA_Enabled" || node.attribute("name") == Some("HA_Enabled");
    let as_text = if named { node.text() } else { None };
    as_attribute.or(as_text).map(|value| value.trim().eq_ignore_ascii_case("true"))
}

#[cfg(test)]
mod tests;
