//! The text of a guest's record: its definition as it runs, made fit for a cold start on another host.
//!
//! It begins with the *migratable* form of the live definition, which older versions of libvirt accept. That has the
//! devices that were plugged in or out, and no names or ports that were made up for this run. Then:
//!
//! | part | comes from the persistent definition, because |
//! | --- | --- |
//! | boot settings, and whether a drive has a medium | no installer may run again |
//! | a CPU of the mode `host-model`, labels, virtiofsd's path | the live one has this host's values |
//! | the end of a backing chain | it would overrule the image's header |
//! | metadata | the cluster's tag is there |
//!
//! If the result differs from the persistent definition, it carries that in an element which libvirt ignores. So the
//! pending edits are sealed, backed up and sent wherever the record is, and older agents can start it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use roxmltree::Node;

use super::definition::{Error, child, devices, document_of_any_length};
use super::describe::fingerprint;
use super::xml::{Edits, statements, text_of};

const NAMESPACE: &str = "https://quorumfence.dev/xmlns/record/1";

const FROM_PERSISTENT: [&str; 4] = ["metadata", "on_poweroff", "on_reboot", "on_crash"];
const BOOT_SETTINGS: [&str; 6] = ["boot", "bootmenu", "kernel", "initrd", "cmdline", "dtb"];

/// Elements that libvirt adds at a start.
const ADDED_BY_HOST: [&str; 2] = ["resource", "seclabel"];

/// Elements that do not decide whether a guest starts.
const DESCRIPTIVE: [&str; 4] = ["metadata", "title", "description", "currentMemory"];

/// The beginnings of statements that a start replaces with what it has chosen.
const RESOLVED_AT_START: [&str; 6] = ["os@firmware", "firmware=", "feature", "loader=", "nvram=", "cpu@check"];

/// The two definitions in a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The one that is checked and started.
    pub started: String,
    /// The persistent one, if it differs.
    pub persistent: Option<String>,
}

impl Record {
    /// Splits a stored text. One that cannot be read is passed on whole, for libvirt to judge.
    pub fn read(text: &str) -> Self {
        if let Ok(document) = document_of_any_length(text)
            && let Some(wrapper) = document.root_element().last_element_child()
            && wrapper.has_tag_name((NAMESPACE, "persistent"))
            && let Some(persistent) = wrapper.first_element_child()
        {
            let mut edits = Edits::of(wrapper);
            edits.remove(wrapper);
            return Self { started: edits.finish(), persistent: Some(text_of(persistent).into()) };
        }
        Self { started: text.into(), persistent: None }
    }

    /// Returns the text to store.
    pub(super) fn text(&self) -> Result<String, Error> {
        let Some(persistent) = &self.persistent else { return Ok(self.started.clone()) };
        let document = document_of_any_length(&self.started)?;
        let mut edits = Edits::of(document.root_element());
        let wrapper = format!("<qfr:persistent xmlns:qfr='{NAMESPACE}'>{}</qfr:persistent>", persistent.trim());
        edits.append(document.root_element(), &wrapper);
        Ok(edits.finish())
    }

    /// Returns the definition that a host is to keep.
    pub(super) fn to_define(&self) -> &str {
        self.persistent.as_ref().unwrap_or(&self.started)
    }

    /// Makes the record of a running guest from the migratable forms of its two definitions.
    pub(super) fn of_running(persistent: &str, live: &str) -> Result<Self, Error> {
        let stored = document_of_any_length(persistent)?;
        let started = for_cold_start(stored.root_element(), document_of_any_length(live)?.root_element());
        if statements(document_of_any_length(&started)?.root_element()) == statements(stored.root_element()) {
            return Ok(Self { started: persistent.into(), persistent: None });
        }
        Ok(Self { started, persistent: Some(persistent.into()) })
    }
}

fn for_cold_start(stored: Node<'_, '_>, live: Node<'_, '_>) -> String {
    let mut edits = Edits::of(live);
    for name in FROM_PERSISTENT {
        take_children(&mut edits, live, Some(stored), name);
    }
    for name in ADDED_BY_HOST.into_iter().filter(|name| child(stored, name).is_none()) {
        take_children(&mut edits, live, None, name);
    }
    // A pending edit may boot from a device that the guest does not have yet. What is left of that order may not boot.
    let mut stored_boot_devices = devices(stored).filter(|device| child(*device, "boot").is_some());
    let is_order_usable = stored_boot_devices.all(|device| devices(live).any(|other| is_same_device(device, other)));
    if let Some(os) = child(live, "os") {
        for name in BOOT_SETTINGS.into_iter().filter(|name| is_order_usable || *name != "boot") {
            take_children(&mut edits, os, child(stored, "os"), name);
        }
    }
    if let Some(cpu) = child(live, "cpu")
        && let Some(stored_cpu) = child(stored, "cpu")
        && stored_cpu.attribute("mode") == Some("host-model")
    {
        edits.replace(cpu.range(), host_model(stored_cpu, cpu));
    }
    for device in devices(live) {
        let twin = devices(stored).find(|other| is_same_device(*other, device));
        if is_order_usable {
            take_children(&mut edits, device, twin, "boot");
        }
        let twins_child = |name| twin.and_then(|twin| child(twin, name));
        if child(device, "transient").is_some() && twins_child("transient").is_some() {
            // It runs on an overlay, which ends with this run.
            for name in ["driver", "source", "backingStore"] {
                take_children(&mut edits, device, twin, name);
            }
        } else if device.has_tag_name("disk") {
            clean_disk(&mut edits, device, twins_child("source"), twins_child("backingStore"));
        }
        if let Some(binary) = child(device, "binary")
            && !twins_child("binary").is_some_and(|stored| stored.has_attribute("path"))
        {
            edits.remove_attribute(binary, "path");
        }
    }
    edits.finish()
}

/// Replaces the children of one name with those of another element.
fn take_children(edits: &mut Edits<'_>, parent: Node<'_, '_>, other: Option<Node<'_, '_>>, name: &str) {
    let mut new = other.iter().flat_map(Node::children).filter(|node| node.has_tag_name(name)).map(text_of);
    for old in parent.children().filter(|node| node.has_tag_name(name)) {
        match new.next() {
            Some(text) => edits.replace(old.range(), text),
            None => edits.remove(old),
        }
    }
    for text in new {
        edits.append(parent, text);
    }
}

/// Returns the persistent CPU with the live topology, which must fit the live number of vCPUs.
fn host_model(stored: Node<'_, '_>, live: Node<'_, '_>) -> String {
    let is_of_model = |node: &Node<'_, '_>| matches!(node.tag_name().name(), "model" | "vendor" | "feature");
    let input = stored.document().input_text();
    let attributes = Vec::from_iter(stored.attributes().map(|attribute| &input[attribute.range()])).join(" ");
    let model: String = stored.children().filter(is_of_model).map(text_of).collect();
    let rest: String = live.children().filter(|node| node.is_element() && !is_of_model(node)).map(text_of).collect();
    format!("<cpu {attributes}>{model}{rest}</cpu>")
}

fn clean_disk(
    edits: &mut Edits<'_>,
    disk: Node<'_, '_>,
    stored_source: Option<Node<'_, '_>>,
    stored_chain: Option<Node<'_, '_>>,
) {
    // A block job ends with its QEMU.
    take_children(edits, disk, None, "mirror");
    // virt-install gives its installer and cloud-init's seed to the first run only, and deletes the seed at once.
    if matches!(disk.attribute("device"), Some("cdrom" | "floppy")) && stored_source.is_none() {
        take_children(edits, disk, None, "source");
        take_children(edits, disk, None, "backingStore");
    } else if let Some(chain) = child(disk, "backingStore")
        && !chain.has_children()
        && stored_chain.is_none()
    {
        edits.remove(chain);
    }
}

fn is_same_device(one: Node<'_, '_>, other: Node<'_, '_>) -> bool {
    if one.tag_name() != other.tag_name() {
        return false;
    }
    match label(one) {
        Some(known) => label(other) == Some(known),
        None => child(one, "address").map(statements) == child(other, "address").map(statements),
    }
}

/// Returns the name by which `virsh` knows a disk, a network card or a shared folder.
fn label<'a>(device: Node<'a, '_>) -> Option<&'a str> {
    match device.tag_name().name() {
        "disk" => child(device, "target")?.attribute("dev"),
        "interface" => child(device, "mac")?.attribute("address"),
        "filesystem" => child(device, "target")?.attribute("dir"),
        _ => None,
    }
}

/// Names the parts that would change if the persistent definition were started instead.
pub(super) fn pending_edits(started: Node<'_, '_>, persistent: Node<'_, '_>) -> String {
    let running = parts(started);
    let stored = parts(persistent);
    let mut names = BTreeSet::from_iter(running.keys().chain(stored.keys()).map(String::as_str));
    names.retain(|name| match (running.get(*name), stored.get(*name)) {
        // A start fills these in, so the live ones may say more.
        (Some(running), Some(stored)) if matches!(*name, "os" | "features" | "cpu" | "tpm") => {
            let is_resolved = |statement: &str| RESOLVED_AT_START.iter().any(|start| statement.starts_with(start));
            stored.iter().any(|statement| !running.contains(statement) && !is_resolved(statement))
        }
        (running, stored) => running != stored,
    });
    Vec::from_iter(names).join(", ")
}

fn parts(domain: Node<'_, '_>) -> BTreeMap<String, BTreeSet<String>> {
    let mut parts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let settings = domain.children().filter(|node| node.is_element() && !node.has_tag_name("devices"));
    for part in settings.chain(devices(domain)) {
        let name = format!("{} {}", part.tag_name().name(), label(part).unwrap_or_default());
        // Removing virtiofsd's path leaves an empty element.
        let said = statements(part).into_iter().filter(|statement| statement != "binary=");
        parts.entry(name.trim().into()).or_default().extend(said);
    }
    parts
}

/// Returns a digest of all that can decide whether a definition starts.
pub(super) fn digest(domain: Node<'_, '_>) -> u64 {
    let parts = domain.children().filter(|node| !DESCRIPTIVE.contains(&node.tag_name().name()));
    // Readers see this digest, and could try out a short password.
    let mut said = Vec::from_iter(parts.flat_map(statements).filter(|statement| !statement.contains("@passwd")));
    said.extend(domain.attribute("type").map(String::from));
    fingerprint(&said.join("\0"))
}
