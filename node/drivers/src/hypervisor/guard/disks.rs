//! The start guard's question about disks: which ones a definition would write, and the list that answers without a quorum.
//!
//! Nothing here calls libvirt, or waits more than a moment for a file server.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use quorumfence_machine::{DiskList, DiskQuestion, DiskWriter, GuestFile, HostDisks, InstanceId};
use serde::{Deserialize, Serialize};

use super::{GuardFiles, server_names, write_durably};
use crate::hypervisor::mounts::Mounts;
use crate::hypervisor::needs::{self, HostView, Pool};
use crate::hypervisor::{definition, links, xml};

/// The hook sends this in place of a guest's UUID, and then a [`DiskQuestion`] in JSON.
pub const DISK_QUESTION: InstanceId = InstanceId([0; 16]);

/// Its first line is the list without its guests. Each further line has one guest, so that the hook parses only those
/// in which it finds a key.
const LIST: &str = "disks.jsonl";

/// No controller has a list with this digest, so the agent asks for a new one.
const DIGEST_IF_DAMAGED: u64 = u64::MAX;

/// The agent's answer to a [`DiskQuestion`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskAnswer {
    /// A quorum knows of no other writer.
    Free,
    /// A quorum knows of this one.
    Taken(DiskWriter),
    /// No quorum answered.
    NoQuorum,
}

/// The disks that a definition would write.
#[derive(Debug, Default)]
pub(super) struct WrittenDisks {
    pub(super) disks: Vec<GuestFile>,
    /// Why they may have names that are missing here.
    pub(super) doubt: Option<String>,
}

/// The list of disks as it is in its file.
#[derive(Debug, Default)]
pub(super) struct StoredList {
    header: DiskList,
    /// One line for each.
    guests: String,
}

impl StoredList {
    pub(super) fn is_empty(&self) -> bool {
        self.guests.is_empty()
    }

    /// Returns the protected guests that have one of a question's disks.
    pub(super) fn users(&self, question: &DiskQuestion) -> io::Result<Vec<DiskWriter>> {
        let mut list = self.header.clone();
        for key in BTreeSet::from_iter(question.disks.iter().flat_map(|disk| list.keys_of(disk))) {
            for (at, _) in self.guests.match_indices(&key.to_string()) {
                let start = self.guests[..at].rfind('\n').map_or(0, |end_of_last| end_of_last + 1);
                let line = self.guests[start..].lines().next().unwrap_or_default();
                list.hosts.push(Arc::new(serde_json::from_str(line)?));
            }
        }
        Ok(list.users(question))
    }
}

impl GuardFiles {
    /// Replaces the list of disks durably.
    pub fn store_disk_list(&self, list: &DiskList) -> io::Result<()> {
        let mut text = serde_json::to_vec(&DiskList { hosts: Vec::new(), ..list.clone() })?;
        for owner in &list.hosts {
            for guest in &owner.guests {
                text.push(b'\n');
                serde_json::to_writer(&mut text, &HostDisks { host: owner.host.clone(), guests: vec![guest.clone()] })?;
            }
        }
        text.push(b'\n');
        write_durably(&self.data_dir, LIST, &text)
    }

    /// Returns the stored list. It is empty until the agent has stored one.
    pub(super) fn disk_list(&self) -> io::Result<StoredList> {
        let mut text = match fs::read_to_string(self.data_dir.join(LIST)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(StoredList::default()),
            text => text?,
        };
        let end_of_header = text.find('\n').ok_or(io::ErrorKind::UnexpectedEof)?;
        let header = serde_json::from_str(&text[..end_of_header])?;
        text.drain(..=end_of_header);
        Ok(StoredList { header, guests: text })
    }

    /// Returns the digest of the stored list.
    pub(in crate::hypervisor) fn disk_list_digest(&self) -> u64 {
        self.disk_list().map_or(DIGEST_IF_DAMAGED, |list| list.header.digest)
    }

    /// Returns the disks that a definition would write, under each name that this host has for them.
    pub(super) fn written_disks(&self, text: &str) -> WrittenDisks {
        let Ok(document) = definition::document_of_any_length(text) else { return WrittenDisks::default() };
        let names = BTreeSet::from_iter(needs::volumes(text).into_iter().map(|(pool, _)| pool));
        let pools = BTreeMap::from_iter(names.iter().filter_map(|name| self.pool(name)));
        let mounts = Mounts::read().map_err(|error| format!("it cannot read this host's mounts: {error}"));
        let mut doubt = mounts.as_ref().err().cloned();
        let host = HostView { mounts: mounts.unwrap_or_default(), pools, ..HostView::default() };
        let mut disks = needs::exclusive_disks(document.root_element(), &host);
        for disk in &mut disks {
            // QEMU is about to have it mounted, and only file servers are mounted on demand.
            disk.is_remote |= host.mounts.is_mounted_on_demand(Path::new(&disk.path));
        }
        match links::targets_promptly(&disks, &host.mounts, &self.root) {
            Ok(targets) => disks.extend(targets),
            Err(why) => doubt = Some(why),
        }
        let links = Vec::from_iter(disks.iter().flat_map(|disk| self.other_names(disk)));
        let spellings = server_names::other_spellings(&disks, server_names::resolve);
        disks.extend(links.into_iter().chain(spellings));
        WrittenDisks { disks, doubt }
    }

    /// Reads a storage pool from libvirt's files. A transient one has only the file of its state.
    fn pool(&self, name: &str) -> Option<(String, Pool)> {
        if name.contains('/') {
            return None;
        }
        ["run/libvirt/storage", "etc/libvirt/storage"].into_iter().find_map(|directory| {
            let text = fs::read_to_string(self.root.join(directory).join(format!("{name}.xml"))).ok()?;
            let document = roxmltree::Document::parse(&text).ok()?;
            Pool::parse(xml::text_of(document.descendants().find(|node| node.has_tag_name("pool"))?))
        })
    }

    /// Returns a block device under each of udev's links. Another host may name it by any of them.
    fn other_names(&self, disk: &GuestFile) -> Vec<GuestFile> {
        let device = disk.path.starts_with("/dev/").then(|| fs::metadata(&disk.path).ok()).flatten();
        let Some(device) = device.filter(|device| device.file_type().is_block_device()) else { return Vec::new() };
        let (major, minor) = (rustix::fs::major(device.rdev()), rustix::fs::minor(device.rdev()));
        let facts = fs::read_to_string(self.root.join(format!("run/udev/data/b{major}:{minor}"))).unwrap_or_default();
        let links = facts.lines().filter_map(|line| line.strip_prefix("S:"));
        links.map(|link| GuestFile { path: format!("/dev/{link}"), ..disk.clone() }).collect()
    }
}
