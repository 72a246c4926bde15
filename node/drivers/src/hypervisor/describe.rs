//! Builds a guest's inventory row from its persistent and its live definition.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorumfence_machine::{Added, GuestDetails, GuestFile, InstanceState, RecordFacts, RecordOrigin, StateKind};
use roxmltree::Node;
use sha2::{Digest, Sha256};

use super::definition::{self, DEFINITION_BYTES_MAX, Error, TAG_NAMESPACE, child, devices, document_of_any_length};
use super::metadata::{self, Protection};
use super::mounts::Mount;
use super::needs::{HostView, Needs, exclusive_disks};
use super::record::{self, Record};
use super::state_files::Place;
use super::{sizes, unknown_elements, xml};
use crate::order::Domain;

/// What the XML namespace of Nova's metadata begins with, in every version.
pub(super) const NOVA_NAMESPACES: &str = "http://openstack.org/xmlns/libvirt/nova/";

/// Longest text about one guest that enters the log. A longer one ends with a mark that says so.
const MESSAGE_CHARACTERS_MAX: usize = 1000;

/// A guest's definitions in the form that older versions of libvirt accept.
#[derive(Debug, Clone)]
pub(super) struct Migratable {
    pub(super) persistent: String,
    pub(super) live: Option<String>,
}

/// Returns the row of a stopped, persistent guest; the caller sets what only the hypervisor knows.
///
/// The definition of a protected guest is its [record](super::record), with the tag that is in effect.
pub fn describe(persistent: &str, live: Option<&str>, host: &HostView) -> Result<Domain, Error> {
    let as_given = || Ok::<_, Error>(Migratable { persistent: persistent.into(), live: live.map(String::from) });
    let mut row = describe_with(persistent, live, host, as_given)?;
    // Only libvirt's QEMU driver can complete these facts, and answer for a target.
    *row.details.notes.record = None;
    Ok(row)
}

/// Describes a guest. Its migratable forms take libvirt long, and are asked for only if it is protected or runs.
pub(super) fn describe_with<E: From<Error>>(
    persistent: &str,
    live: Option<&str>,
    host: &HostView,
    migratable: impl FnOnce() -> Result<Migratable, E>,
) -> Result<Domain, E> {
    let document = document_of_any_length(persistent)?;
    let live = live.map(document_of_any_length).transpose()?;
    let (domain, live) = (document.root_element(), live.as_ref().map(|live| live.root_element()));
    let guest = definition::read(domain)?;

    let mut problems = BTreeSet::new();
    let (mut protection, stored) = protection_in_effect(domain, live, &mut problems);
    // An operator may start an unprotected guest elsewhere after its host has died.
    let has_record = protection.enabled || live.is_some_and(|live| !is_novas(live));
    let mut forms = if has_record { migratable()? } else { Migratable { persistent: persistent.into(), live: None } };
    if protection != stored.unwrap_or_default() {
        forms.persistent = metadata::with_element(&forms.persistent, TAG_NAMESPACE, Some(&protection.element()))?;
    }
    let record = match &forms.live {
        Some(live) => Record::of_running(&forms.persistent, live)?,
        None => Record { started: forms.persistent, persistent: None },
    };
    let mut text = record.text()?;
    if text.len() > DEFINITION_BYTES_MAX && record.started.len() <= DEFINITION_BYTES_MAX {
        problems.insert("its definition is so large that edits with --config would not follow it".into());
        text.clone_from(&record.started);
    }
    let digest = fingerprint(&text);
    if text.len() > DEFINITION_BYTES_MAX {
        problems.extend(protection.enabled.then(|| Error::TooLong { bytes: text.len() }.to_string()));
        (protection.enabled, text) = (false, String::new());
    }

    let mut details = GuestDetails {
        autostart: metadata::has_autostart_note(domain, guest.instance),
        may_lose: protection.may_lose,
        max_restarts: protection.max_restarts,
        heartbeat: protection.heartbeat,
        refuses_copies: Added(!protection.copies_state),
        problem: one_line(&Vec::from_iter(problems).join("; ")),
        digest,
        exclusive_disks: Added(exclusive_disks(live.unwrap_or(domain), host)),
        size: Added(sizes::of_guest(live.unwrap_or(domain))),
        ..GuestDetails::default()
    };
    details.notes.is_undecided =
        !protection.enabled && !metadata::opts_out(domain) && !live.is_some_and(metadata::opts_out);
    if has_record && !text.is_empty() {
        add_record(&mut details, &record, live, host, protection.enabled)?;
    } else if let Some(live) = live.filter(|live| is_novas(*live)) {
        // Ceph's blocklist stops a server only if it writes nowhere else, so its other disks and devices count too.
        let Needs { network_disks, files, .. } = Needs::of(live, &guest, host);
        *details.network_disks = Vec::from_iter(network_disks);
        details.files =
            files.into_iter().filter(|file| matches!(file.kind, StateKind::Disk | StateKind::Device)).collect();
    }
    Ok(Domain {
        instance: guest.instance,
        name: guest.name,
        state: InstanceState::Stopped,
        definition: text,
        ha_enabled: protection.enabled,
        priority: protection.priority,
        memory_mib: definition::read(live.unwrap_or(domain))?.memory_mib,
        autostart: false,
        details,
    })
}

/// Returns the tag that counts, and that of the persistent definition.
fn protection_in_effect(
    domain: Node<'_, '_>,
    live: Option<Node<'_, '_>>,
    problems: &mut BTreeSet<String>,
) -> (Protection, Option<Protection>) {
    let stored = Protection::read(domain, problems);
    let running = live.map_or_else(|| stored.clone(), |live| Protection::read(live, problems));
    if stored.clone().unwrap_or_default() != running.clone().unwrap_or_default() {
        problems.insert("its live and its persistent tag differ".into());
    }
    let protection = Protection::combine(stored.clone(), running);
    if protection.enabled && live.is_some_and(|live| sources(live) != sources(domain)) {
        problems.insert("it runs on other disks than its persistent definition names".into());
    }
    if protection.enabled && protection.heartbeat && definition::agent_channel(live.unwrap_or(domain)).is_none() {
        problems.insert("a hang would go unnoticed: its heartbeat needs a channel to the QEMU guest agent".into());
    }
    // libvirt 9.0 cannot encode the event of such a disk's I/O error, and drops the agent's connection at each one.
    let mut disks = devices(live.unwrap_or(domain)).filter_map(|device| child(device, "source"));
    if disks.any(|source| source.attribute("protocol") == Some("nbd") && source.attribute("name").is_none()) {
        problems.insert("libvirt can hang on an I/O error of its NBD disk, because that names no export".into());
    }
    (protection, stored)
}

/// Adds what a start of the record needs. Only the plain live definition has the backing chains that libvirt has found.
fn add_record(
    details: &mut GuestDetails,
    record: &Record,
    live: Option<Node<'_, '_>>,
    host: &HostView,
    is_protected: bool,
) -> Result<(), Error> {
    let started = document_of_any_length(&record.started)?;
    let started = started.root_element();
    let guest = definition::read(started)?;
    let mut needs = Needs::of(started, &guest, host);
    if let Some(live) = live {
        needs.backing_files(live);
    }
    details.files = Vec::from_iter(needs.files);
    details.needs = Vec::from_iter(needs.resources);
    *details.network_disks = Vec::from_iter(needs.network_disks);
    *details.exclusive_disks = exclusive_disks(started, host);
    *details.disks_digest = Some(disks_digest(started));
    let unknown = [Some(started), live].into_iter().flatten().find_map(unknown_elements::first);
    details.notes.unknown_element = unknown.unwrap_or_default();
    if is_protected && !*details.refuses_copies {
        *details.copied_state = copied_state(&Place::all(started, &guest), &details.files, host);
    }

    let digest = record::digest(started);
    let mut facts = RecordFacts {
        origin: if live.is_some() { RecordOrigin::Running } else { RecordOrigin::Persistent },
        fingerprint: digest,
        persistent_digest: digest,
        metadata_digest: fingerprint(child(started, "metadata").map_or("", xml::text_of)),
        ..RecordFacts::default()
    };
    if let Some(persistent) = &record.persistent {
        let persistent = document_of_any_length(persistent)?;
        facts.persistent_digest = record::digest(persistent.root_element());
        facts.pending_edits = one_line(&record::pending_edits(started, persistent.root_element()));
        facts.dormant_disks = exclusive_disks(persistent.root_element(), host);
        facts.dormant_disks.retain(|disk| !details.exclusive_disks.contains(disk));
    }
    *details.notes.record = Some(Box::new(facts));
    Ok(())
}

/// Returns whether Nova has written a definition. The locks on such a guest's RBD images are removed if its host dies.
pub(super) fn is_novas(domain: Node<'_, '_>) -> bool {
    let mut elements = child(domain, "metadata").into_iter().flat_map(|metadata| metadata.children());
    elements.any(|node| node.tag_name().namespace().is_some_and(|name| name.starts_with(NOVA_NAMESPACES)))
}

/// Returns the kinds of state that can be copied. What is on a cluster file system may be seen by other hosts, where a
/// copy would replace it.
fn copied_state(places: &[Place], files: &[GuestFile], host: &HostView) -> BTreeMap<StateKind, String> {
    let local = files.iter().filter(|file| host.mounts.file_system(Path::new(&file.path)).is_none_or(Mount::is_local));
    let kinds = local.map(|file| file.kind).filter(|kind| places.iter().any(|place| place.kind() == *kind));
    kinds.map(|kind| (kind, String::new())).collect()
}

/// Returns a message on one line, and of bounded length.
pub fn one_line(message: &str) -> String {
    let mut letters = message.trim().chars().map(|letter| if letter.is_control() { ' ' } else { letter });
    let line: String = letters.by_ref().take(MESSAGE_CHARACTERS_MAX).collect();
    if letters.next().is_some() { line + " [shortened]" } else { line }
}

/// Returns whether two definitions have the same disks, each with the same source.
pub(super) fn has_same_disks(one: &str, other: &str) -> Result<bool, Error> {
    let one = document_of_any_length(one)?;
    let other = document_of_any_length(other)?;
    Ok(sources(one.root_element()) == sources(other.root_element()))
}

/// Returns a fingerprint of the disks that a definition writes. It is equal on all hosts, and in all releases.
pub(super) fn disks_digest(domain: Node<'_, '_>) -> u64 {
    let words = sources(domain).into_iter().flat_map(|(target, source)| [Some(target)].into_iter().chain(source));
    fingerprint(&Vec::from_iter(words.map(Option::unwrap_or_default)).join("\0"))
}

pub(super) fn fingerprint(text: &str) -> u64 {
    Sha256::digest(text).first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

fn sources<'a>(domain: Node<'a, '_>) -> BTreeMap<&'a str, [Option<&'a str>; 5]> {
    disks(domain).into_iter().map(|(target, disk)| (target, source(disk))).collect()
}

fn disks<'a, 'input>(domain: Node<'a, 'input>) -> Vec<(&'a str, Node<'a, 'input>)> {
    let is_disk = |node: &Node<'_, '_>| {
        let is_scratch = child(*node, "transient").is_some();
        node.has_tag_name("disk") && node.attribute("device").is_none_or(|kind| kind == "disk") && !is_scratch
    };
    devices(domain).filter(is_disk).filter_map(|disk| Some((child(disk, "target")?.attribute("dev")?, disk))).collect()
}

fn source<'a>(disk: Node<'a, '_>) -> [Option<&'a str>; 5] {
    ["file", "dev", "pool", "volume", "name"].map(|attribute| child(disk, "source")?.attribute(attribute))
}
