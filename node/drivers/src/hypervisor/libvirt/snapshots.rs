//! libvirt's records of snapshots and checkpoints, and how they follow a guest that moves. No image is touched.
//!
//! Only libvirt's daemons reach each other, so the records travel as a *parcel* in the metadata of the guest's definition.
//!
//! | step | live migration | stopped guest |
//! | --- | --- | --- |
//! | 1. The owner | syncs the records to `moving/`, adds the parcel, and has libvirt forget the snapshots | adds the parcel |
//! | 2. The target | redefines the records and removes the parcel, once the guest runs there | does so when it defines the guest |
//! | 3. The owner | puts the records back if the guest has stayed, and else keeps them in `replaced/` | removes the parcel, and the records if the guest has left |
//!
//! Invariant: libvirt forgets no record before it is on the agent's disk (S11 in deploy/docs/safety.md).

use std::collections::BTreeMap;
use std::{fs, io};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorumfence_machine::InstanceId;
use quorumfence_machine::definitions::SnapshotRecords;
use serde::{Deserialize, Serialize};
use virt::connect::Connect;
use virt::domain::Domain as Guest;
use virt::sys;

use super::checkpoints::Checkpoint;
use super::operations::{set_metadata, set_metadata_in};
use super::state::{find, runs};
use super::{Failure, inventory};
use crate::hypervisor::definition::{devices, document_of_any_length};
use crate::hypervisor::describe::one_line;
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::metadata;
use crate::hypervisor::xml::Edits;

/// The XML namespace of the parcel `<records data='…'/>`.
const NAMESPACE: &str = "https://quorumfence.dev/xmlns/snapshots/1";

/// The folder of the records whose guest is being migrated.
pub(super) const MOVING: &str = "moving";

/// A parcel leaves most of a definition's limit to the guest. It holds several hundred records.
const PARCEL_BYTES_MAX: usize = 256 << 10;
const UNPACKED_BYTES_MAX: usize = 64 << 20;
const COMPRESSION_LEVEL: u8 = 6;

/// The log gets this many names of each kind.
const NAMES_MAX: usize = 5;

/// The records of one guest, parents first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Records {
    snapshots: Vec<String>,
    /// The place of the current snapshot.
    current: Option<usize>,
    checkpoints: Vec<String>,
}

/// Says why records cannot be written to the agent's directory, or read from it.
pub(super) fn unsaved(error: io::Error) -> Failure {
    Failure::Refused(format!("the agent cannot keep its definition and snapshot records: {error}"))
}

impl Records {
    /// Reads them with the passwords of the guest's console.
    pub(super) fn of(guest: &Guest) -> Result<Self, Failure> {
        Self::read(guest, sys::VIR_DOMAIN_SNAPSHOT_XML_SECURE)
    }

    fn read(guest: &Guest, flags: u32) -> Result<Self, Failure> {
        let mut records = Self::default();
        for snapshot in guest.list_all_snapshots(sys::VIR_DOMAIN_SNAPSHOT_LIST_TOPOLOGICAL)? {
            if snapshot.is_current(0)? {
                records.current = Some(records.snapshots.len());
            }
            records.snapshots.push(snapshot.xml_desc(flags)?);
        }
        records.checkpoints = Checkpoint::all(guest)?.iter().map(Checkpoint::xml).collect::<Result<_, _>>()?;
        Ok(records)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.snapshots.is_empty() && self.checkpoints.is_empty()
    }

    pub(super) fn save(&self, files: &GuardFiles, folder: &str, instance: InstanceId) -> Result<(), Failure> {
        files.write(folder, &format!("{instance}.json"), &self.json()).map_err(unsaved)
    }

    /// Reads what [`Self::save`] has written; `None` if there is no such file.
    pub(super) fn load(files: &GuardFiles, folder: &str, instance: InstanceId) -> Result<Option<Self>, Failure> {
        match fs::read(files.data_dir.join(folder).join(format!("{instance}.json"))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.and_then(|bytes| Ok(Some(serde_json::from_slice(&bytes)?))).map_err(unsaved),
        }
    }

    /// Moves what [`Self::save`] has written to `replaced/`.
    pub(super) fn retire(files: &GuardFiles, folder: &str, instance: InstanceId) -> Result<(), Failure> {
        let Some(records) = Self::load(files, folder, instance)? else { return Ok(()) };
        records.keep(files, instance)?;
        fs::remove_file(files.data_dir.join(folder).join(format!("{instance}.json"))).map_err(unsaved)
    }

    fn keep(&self, files: &GuardFiles, instance: InstanceId) -> Result<(), Failure> {
        if self.is_empty() { Ok(()) } else { files.keep(instance, "json", &self.json()).map_err(unsaved) }
    }

    fn json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("texts can be written as JSON")
    }

    /// Gives a guest these records, beside those that it has.
    pub(super) fn redefine(&self, guest: &Guest) -> Result<(), Failure> {
        for (place, xml) in self.snapshots.iter().enumerate() {
            let current = if self.current == Some(place) { sys::VIR_DOMAIN_SNAPSHOT_CREATE_CURRENT } else { 0 };
            guest.create_snapshot_xml(xml, sys::VIR_DOMAIN_SNAPSHOT_CREATE_REDEFINE | current)?;
        }
        self.checkpoints.iter().try_for_each(|xml| Checkpoint::redefine(guest, xml))
    }
}

/// Names the records of each guest that has any.
pub(super) fn list(connect: &Connect) -> Result<BTreeMap<InstanceId, SnapshotRecords>, Failure> {
    let mut all = BTreeMap::<_, SnapshotRecords>::new();
    let kinds =
        [(sys::VIR_CONNECT_LIST_DOMAINS_HAS_SNAPSHOT, true), (sys::VIR_CONNECT_LIST_DOMAINS_HAS_CHECKPOINT, false)];
    for (flag, is_snapshot) in kinds {
        for guest in connect.list_all_domains(flag)? {
            // The guest may have vanished since.
            let Ok(names) = names(&guest, is_snapshot) else { continue };
            let records = all.entry(InstanceId(guest.uuid()?.into_bytes())).or_default();
            records.has_snapshots |= is_snapshot;
            records.names += &format!("{}{names}", if records.names.is_empty() { "" } else { " and " });
        }
    }
    Ok(all)
}

fn names(guest: &Guest, of_snapshots: bool) -> Result<String, Failure> {
    let (kind, mut names) = if of_snapshots {
        ("snapshot", guest.list_all_snapshots(0)?.iter().map(|snapshot| snapshot.name()).collect::<Result<_, _>>()?)
    } else {
        ("checkpoint", Vec::from_iter(Checkpoint::all(guest)?.iter().map(Checkpoint::name)))
    };
    names.sort();
    let plural = if names.len() == 1 { "" } else { "s" };
    let more = if names.len() > NAMES_MAX { format!(", and {} more", names.len() - NAMES_MAX) } else { String::new() };
    names.truncate(NAMES_MAX);
    Ok(one_line(&format!("the {kind}{plural} {}{more}", names.join(", "))))
}

/// Returns whether a definition may carry records.
pub(super) fn has_parcel(definition: &str) -> bool {
    definition.contains(NAMESPACE)
}

/// Adds a guest's records to the definition that is about to move. Of a running guest, libvirt then forgets the snapshots.
pub(super) fn pack(guest: &Guest, instance: InstanceId, files: &GuardFiles) -> Result<(), Failure> {
    // Whoever may list guests can read metadata, so the parcel has no passwords.
    let public = Records::read(guest, 0)?;
    if public.is_empty() {
        return Ok(());
    }
    let data = BASE64.encode(miniz_oxide::deflate::compress_to_vec(&public.json(), COMPRESSION_LEVEL));
    if data.len() > PARCEL_BYTES_MAX {
        let limit = PARCEL_BYTES_MAX >> 10;
        return Err(Failure::Refused(format!(
            "its snapshot records take more than {limit} KiB; delete some snapshots"
        )));
    }
    let parcel = format!("<records data='{data}'/>");
    if !runs(guest)? {
        return set_metadata(guest, NAMESPACE, Some(&parcel));
    }
    Records::of(guest)?.save(files, MOVING, instance)?;
    set_metadata_in(guest, NAMESPACE, Some(&parcel), sys::VIR_DOMAIN_AFFECT_LIVE)?;
    forget_snapshots(guest)
}

/// Gives a guest that has arrived the records in its parcel, in place of those from an earlier stay.
pub(super) fn unpack(guest: &Guest, instance: InstanceId, files: &GuardFiles) -> Result<(), Failure> {
    let definition = guest.xml_desc(sys::VIR_DOMAIN_XML_SECURE)?;
    let document = document_of_any_length(&definition)?;
    let Some(parcel) = metadata::element(document.root_element(), NAMESPACE) else { return Ok(()) };
    let Some(mut records) = open_parcel(parcel.attribute("data").unwrap_or_default()) else {
        tracing::warn!(%instance, "the snapshot records that came with a guest are damaged; its former host has them");
        return remove_parcel(guest);
    };
    let persistent = inventory::inactive_definition(guest)?;
    records.snapshots.iter_mut().for_each(|xml| *xml = with_passwords(xml, &[&definition, &persistent]));
    records.keep(files, instance)?;
    forget_all(guest, instance, files)?;
    // If libvirt refuses a record, the parcel stays, and the guest is named as misconfigured.
    records.redefine(guest)?;
    remove_parcel(guest)
}

/// Ends a live migration on its source. `stayed` is the guest, unless it has left.
pub(super) fn settle(
    connect: &Connect,
    stayed: Option<&Guest>,
    instance: InstanceId,
    files: &GuardFiles,
) -> Result<(), Failure> {
    let Some(records) = Records::load(files, MOVING, instance)? else { return Ok(()) };
    if let Some(guest) = stayed {
        Records { checkpoints: Vec::new(), ..records }.redefine(guest)?;
        remove_parcel(guest)?;
    } else if let Some(leftover) = find(connect, instance)? {
        forget_all(&leftover, instance, files)?;
    }
    Records::retire(files, MOVING, instance)
}

/// Has libvirt forget a guest's records, and keeps them in `replaced/`.
///
/// A host does that once they have followed their guest. If it came back, they would name bitmaps that are long gone.
pub(super) fn forget_all(guest: &Guest, instance: InstanceId, files: &GuardFiles) -> Result<(), Failure> {
    Records::of(guest)?.keep(files, instance)?;
    forget_snapshots(guest)?;
    Checkpoint::all(guest)?.iter().rev().try_for_each(Checkpoint::forget)
}

pub(super) fn remove_parcel(guest: &Guest) -> Result<(), Failure> {
    set_metadata(guest, NAMESPACE, None)
}

fn forget_snapshots(guest: &Guest) -> Result<(), Failure> {
    for snapshot in guest.list_all_snapshots(sys::VIR_DOMAIN_SNAPSHOT_LIST_TOPOLOGICAL)?.iter().rev() {
        snapshot.delete(sys::VIR_DOMAIN_SNAPSHOT_DELETE_METADATA_ONLY)?;
    }
    Ok(())
}

fn open_parcel(data: &str) -> Option<Records> {
    let json = miniz_oxide::inflate::decompress_to_vec_with_limit(&BASE64.decode(data).ok()?, UNPACKED_BYTES_MAX);
    serde_json::from_slice(&json.ok()?).ok()
}

/// Gives each console in a snapshot the password that the guest has now, so that a revert does not open it to everybody.
fn with_passwords(snapshot: &str, definitions: &[&str]) -> String {
    let Ok(document) = roxmltree::Document::parse(snapshot) else { return snapshot.into() };
    let password_of = |kind: Option<&str>| {
        definitions.iter().find_map(|text| {
            let present = document_of_any_length(text).ok()?;
            let mut consoles = devices(present.root_element()).filter(|node| node.has_tag_name("graphics"));
            let console = consoles.find(|node| node.attribute("type") == kind)?;
            Some(&text[console.attributes().find(|attribute| attribute.name() == "passwd")?.range()])
        })
    };
    let mut edits = Edits::of(document.root_element());
    for console in document.descendants().filter(|node| node.has_tag_name("graphics") && !node.has_attribute("passwd"))
    {
        if let Some((password, first)) = password_of(console.attribute("type")).zip(console.attributes().next()) {
            edits.replace(first.range().start..first.range().start, format!("{password} "));
        }
    }
    edits.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_that_has_moved_has_the_guests_present_console_password() {
        let snapshot = |console: &str| {
            format!("<domainsnapshot><domain><graphics type='spice'/>{console}</domain></domainsnapshot>")
        };
        let present = "<domain><devices><graphics type='vnc' passwd='a&amp;b'/></devices></domain>";
        assert_eq!(
            with_passwords(&snapshot("<graphics type='vnc'/>"), &[present]),
            snapshot("<graphics passwd='a&amp;b' type='vnc'/>")
        );
    }

    #[test]
    fn a_damaged_parcel_holds_nothing() {
        let packed = |json: &str| BASE64.encode(miniz_oxide::deflate::compress_to_vec(json.as_bytes(), 1));
        assert_eq!(open_parcel(&packed(r#"{"snapshots":[],"checkpoints":[]}"#)), Some(Records::default()));
        assert_eq!([open_parcel("!"), open_parcel("AAAA"), open_parcel(&packed("[1"))], [None, None, None]);
    }
}
