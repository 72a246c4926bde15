//! Keeps the last `instance set` in force when a guest's definition is reverted or replaced.
//!
//! With each tag the agent writes a *stamp* into the definition, whose serial number counts up. It remembers the highest
//! number that it has seen for each guest, with the tag that went with it. The stamp travels with the guest.
//!
//! | the definition's stamp | what has happened | its tag |
//! | --- | --- | --- |
//! | is the remembered one, or newer | Nothing, or a person has edited the tag. | counts, and is remembered |
//! | is older or missing | A copy of an earlier text has replaced it. | is written again |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use quorumfence_machine::InstanceId;
use roxmltree::Node;
use serde::{Deserialize, Serialize};
use virt::domain::Domain as Guest;

use super::operations::set_metadata;
use super::{Failure, lock};
use crate::hypervisor::definition::{TAG_NAMESPACE, document_of_any_length};
use crate::hypervisor::guard::{GuardFiles, write_durably};
use crate::hypervisor::metadata::{self, Protection};

/// The XML namespace of the stamp `<set of='UUID' serial='3'/>`.
const NAMESPACE: &str = "https://quorumfence.dev/xmlns/set/1";

const FILE: &str = "tags.json";

/// Past this many guests, those that the host no longer has are forgotten.
const GUESTS_MAX: usize = 10_000;

/// The tags of one host's guests.
#[derive(Debug)]
pub(super) struct TagMemory {
    files: GuardFiles,
    known: Mutex<BTreeMap<InstanceId, Stamped>>,
    /// The guests whose tag is being written. It takes two calls, which must not mix with those of another writer.
    writing: Mutex<BTreeSet<InstanceId>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Stamped {
    serial: u64,
    /// `None` once a person has removed the tag, or written one that cannot be read.
    tag: Option<String>,
}

impl TagMemory {
    pub(super) fn open(files: GuardFiles) -> Self {
        let stored = std::fs::read(files.data_dir.join(FILE)).ok();
        // The stamps in the definitions fill it again.
        let known = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        Self { files, known: Mutex::new(known), writing: Mutex::default() }
    }

    pub(super) fn knows(&self, instance: InstanceId) -> bool {
        lock(&self.known).contains_key(&instance)
    }

    /// Writes a tag that an operator has chosen, under a new stamp.
    pub(super) fn write(&self, guest: &Guest, instance: InstanceId, tag: String) -> Result<(), Failure> {
        self.alone(instance, || {
            let serial = lock(&self.known).get(&instance).map_or(0, |known| known.serial).saturating_add(1);
            let stamped = Stamped { serial, tag: Some(tag) };
            write_stamped(guest, instance, &stamped)?;
            self.remember(instance, stamped);
            Ok(())
        })
    }

    /// Writes the remembered tag again.
    pub(super) fn restore(&self, guest: &Guest, instance: InstanceId) -> Result<(), Failure> {
        self.alone(instance, || {
            let Some(known) = lock(&self.known).get(&instance).cloned() else { return Ok(()) };
            tracing::info!(%instance, "a guest's definition was replaced; writing its last tag again");
            write_stamped(guest, instance, &known)
        })
    }

    /// Learns from a guest's persistent and live definition. Returns whether one of them is older than its last tag.
    pub(super) fn is_outdated(&self, instance: InstanceId, persistent: &str, live: Option<&str>) -> bool {
        let texts = Vec::from_iter([Some(persistent), live].into_iter().flatten());
        let known = lock(&self.known).get(&instance).cloned();
        if known.is_none() && !texts.iter().any(|text| text.contains(NAMESPACE)) {
            return false;
        }
        let documents = Vec::from_iter(texts.into_iter().filter_map(|text| document_of_any_length(text).ok()));
        let domains = Vec::from_iter(documents.iter().map(|document| document.root_element()));
        let serials = Vec::from_iter(domains.iter().map(|domain| serial(*domain, instance)));
        let known_serial = known.as_ref().map(|known| known.serial);
        let Some(newest) = serials.iter().copied().chain([known_serial]).flatten().max() else { return false };
        let current = domains.iter().zip(&serials).filter(|(_, serial)| **serial == Some(newest));
        let current = Vec::from_iter(current.map(|(domain, _)| *domain));
        if !current.is_empty() && !lock(&self.writing).contains(&instance) {
            self.remember(instance, Stamped { serial: newest, tag: tag_in_effect(&current, instance) });
        }
        current.len() < domains.len()
    }

    /// Makes room, if it is needed.
    pub(super) fn forget_all_but(&self, is_listed: impl Fn(&InstanceId) -> bool) {
        let mut known = lock(&self.known);
        if known.len() > GUESTS_MAX {
            known.retain(|instance, _| is_listed(instance));
        }
    }

    fn remember(&self, instance: InstanceId, stamped: Stamped) {
        let mut known = lock(&self.known);
        if known.get(&instance).is_some_and(|last| last.serial > stamped.serial || *last == stamped) {
            return;
        }
        known.insert(instance, stamped);
        let text = serde_json::to_vec(&*known).unwrap_or_default();
        if let Err(error) = write_durably(&self.files.data_dir, FILE, &text) {
            tracing::warn!(%error, "cannot save the guests' last tags; a restart of the agent would forget them");
        }
    }

    fn alone(&self, instance: InstanceId, write: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
        if !lock(&self.writing).insert(instance) {
            return Err(Failure::Ambiguous);
        }
        let written = write();
        lock(&self.writing).remove(&instance);
        written
    }
}

/// The stamp comes last, because it says that the tag beside it counts.
fn write_stamped(guest: &Guest, instance: InstanceId, stamped: &Stamped) -> Result<(), Failure> {
    if let Some(tag) = &stamped.tag {
        set_metadata(guest, TAG_NAMESPACE, Some(tag))?;
    }
    set_metadata(guest, NAMESPACE, Some(&format!("<set of='{instance}' serial='{}'/>", stamped.serial)))
}

/// A clone has its template's stamp, which says nothing about it.
fn serial(domain: Node<'_, '_>, instance: InstanceId) -> Option<u64> {
    let stamp = metadata::element(domain, NAMESPACE)?;
    if stamp.attribute("of")? != instance.to_string() {
        return None;
    }
    stamp.attribute("serial")?.parse().ok()
}

fn tag_in_effect(domains: &[Node<'_, '_>], instance: InstanceId) -> Option<String> {
    let mut problems = BTreeSet::new();
    let tags = domains.iter().filter_map(|domain| Protection::read(*domain, &mut problems));
    let tag = tags.reduce(|persistent, live| Protection::combine(Some(persistent), Some(live)))?;
    problems.is_empty().then(|| tag.element_of(instance))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUEST: InstanceId = InstanceId([1; 16]);

    fn definition(enabled: bool, stamp: Option<(InstanceId, u64)>) -> String {
        let stamp = stamp.map(|(of, serial)| format!("<set xmlns='{NAMESPACE}' of='{of}' serial='{serial}'/>"));
        let tag = format!("<vm xmlns='{TAG_NAMESPACE}' enabled='{enabled}'/>");
        format!("<domain><metadata>{tag}{}</metadata></domain>", stamp.unwrap_or_default())
    }

    #[test]
    fn an_edited_tag_counts_and_an_older_definition_does_not_also_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let open = || TagMemory::open(GuardFiles::new(directory.path()));
        let remembered = || lock(&open().known)[&GUEST].tag.clone().unwrap();
        assert!(!open().is_outdated(GUEST, &definition(true, Some((GUEST, 2))), None));
        assert!(!open().is_outdated(GUEST, &definition(false, Some((GUEST, 2))), None));
        let opt_out = format!("<vm enabled='false' priority='500' of='{GUEST}'/>");
        assert_eq!(remembered(), opt_out);

        let live = definition(false, Some((GUEST, 2)));
        for replaced in [None, Some((GUEST, 1)), Some((InstanceId([2; 16]), 7))] {
            assert!(open().is_outdated(GUEST, &definition(true, replaced), Some(&live)));
            assert!(open().is_outdated(GUEST, &definition(true, replaced), None));
            assert_eq!(remembered(), opt_out);
        }
    }

    #[test]
    fn a_clone_and_a_guest_of_an_earlier_release_have_nothing_to_restore() {
        let directory = tempfile::tempdir().unwrap();
        let memory = TagMemory::open(GuardFiles::new(directory.path()));
        for stamp in [None, Some((InstanceId([2; 16]), 7))] {
            assert!(!memory.is_outdated(GUEST, &definition(false, stamp), None));
        }
        assert!(!memory.knows(GUEST));
    }
}
