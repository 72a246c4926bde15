//! Guest requirements: the files, devices, pools, networks, secrets and CPU that a definition needs on a host.
//!
//! The names of networks and secrets serve clusters before version 6 and targets with an older agent. Otherwise the
//! target checks the whole definition: see `libvirt/start_check.rs`.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{GuestFile, HostDetails, Need, NetworkDisk, Resource, StateKind, Store};
use roxmltree::Node;

use super::definition::{self, Definition, child, devices};
use super::mounts::Mounts;
use super::network_disk::{self, is_served_locally};
use super::state_files::{TPM_DIRECTORY, has_nvram, nvram_path};

/// What is known of the host on which definitions are read.
#[derive(Debug, Clone, Default)]
pub struct HostView {
    /// Its mounts.
    pub mounts: Mounts,
    /// Its storage pools, by name.
    pub pools: BTreeMap<String, Pool>,
    /// What it offers.
    pub details: HostDetails,
}

/// A storage pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pool {
    /// Its name with its directory or its source.
    pub identity: String,
    /// The directory of its volumes; `None` if a server provides them.
    pub directory: Option<String>,
}

impl Pool {
    /// Reads a pool's definition, and returns it with its name.
    pub fn parse(xml: &str) -> Option<(String, Self)> {
        let document = roxmltree::Document::parse(xml).ok()?;
        let pool = document.root_element();
        let (name, kind) = (child(pool, "name")?.text()?, pool.attribute("type")?);
        let source = child(pool, "source");
        let served = source.filter(|_| ["rbd", "iscsi", "iscsi-direct", "gluster"].contains(&kind));
        if let Some(source) = served.filter(|source| !is_served_locally(*source)) {
            let parts = source.children().filter_map(|part| match part.tag_name().name() {
                "name" => part.text(),
                "host" => part.attribute("name"),
                _ => part.attribute("path"),
            });
            let parts = Vec::from_iter(BTreeSet::from_iter(parts)).join(" ");
            return Some((name.into(), Self { identity: format!("{name} ({kind} {parts})"), directory: None }));
        }
        let directory = child(child(pool, "target")?, "path")?.text()?;
        Some((name.into(), Self { identity: format!("{name} at {directory}"), directory: Some(directory.into()) }))
    }
}

/// The needs of one guest, as they are collected.
#[derive(Debug)]
pub(super) struct Needs<'a> {
    host: &'a HostView,
    pub(super) files: BTreeSet<GuestFile>,
    pub(super) resources: BTreeSet<Need>,
    pub(super) network_disks: BTreeSet<NetworkDisk>,
}

impl<'a> Needs<'a> {
    fn none(host: &'a HostView) -> Self {
        Self { host, files: BTreeSet::new(), resources: BTreeSet::new(), network_disks: BTreeSet::new() }
    }

    /// Collects the needs of a definition.
    pub(super) fn of(domain: Node<'_, '_>, guest: &Definition, host: &'a HostView) -> Self {
        let mut needs = Self::none(host);
        devices(domain).for_each(|device| needs.device(device, guest));
        child(domain, "os").into_iter().for_each(|os| needs.firmware(os, guest));
        needs.cpu(domain);
        needs.backing_files(domain);
        needs
    }

    /// Adds the backing chains and the external data files of the disks. Usually only a live definition shows them.
    pub(super) fn backing_files(&mut self, domain: Node<'_, '_>) {
        for disk in devices(domain) {
            for store in
                disk.descendants().filter(|node| matches!(node.tag_name().name(), "backingStore" | "dataStore"))
            {
                let Some(source) = child(store, "source") else { continue };
                let is_backing = store.ancestors().any(|node| node.has_tag_name("backingStore"));
                let is_media = is_backing || child(disk, "readonly").is_some();
                self.source(if is_media { StateKind::Media } else { StateKind::Disk }, source);
            }
        }
    }

    fn device(&mut self, device: Node<'_, '_>, guest: &Definition) {
        let source = child(device, "source");
        let named = |attribute| source.and_then(|source| source.attribute(attribute));
        match (device.tag_name().name(), device.attribute("type")) {
            // libvirt leaves such a drive empty where the image is missing.
            ("disk", _)
                if named("startupPolicy") == Some("optional")
                    && matches!(device.attribute("device"), Some("cdrom" | "floppy")) => {}
            ("disk" | "filesystem", _) => {
                let is_media = child(device, "readonly").is_some() || device.attribute("device") == Some("cdrom");
                let kind = if is_media { StateKind::Media } else { StateKind::Disk };
                source.into_iter().for_each(|source| self.source(kind, source));
            }
            ("memory", _) => {
                let path = source.and_then(|source| child(source, "path")?.text());
                path.into_iter().for_each(|path| self.file(StateKind::Disk, path));
            }
            ("tpm", _) => match child(device, "backend").filter(|node| node.attribute("type") == Some("emulator")) {
                Some(backend) => {
                    let path = child(backend, "source").and_then(|source| source.attribute("path"));
                    self.file(StateKind::Tpm, path.unwrap_or(&format!("{TPM_DIRECTORY}/{}", guest.instance)));
                }
                None => self.local(StateKind::Device, "(TPM)".into()),
            },
            ("hostdev", kind) => self.local(StateKind::Device, format!("({})", kind.unwrap_or("unknown"))),
            ("interface", Some("hostdev" | "vdpa")) => self.local(StateKind::Device, "(network card)".into()),
            ("interface", _) if named("network").is_some() => self.need(Resource::Network, named("network")),
            ("interface", Some("bridge" | "direct")) => {
                self.need(Resource::Interface, named("bridge").or(named("dev")))
            }
            _ => {}
        }
        for node in device.descendants() {
            let secret = node.has_tag_name("secret").then(|| node.attribute("uuid").or(node.attribute("usage")));
            self.need(Resource::Secret, secret.flatten().or(node.attribute("secret")));
        }
    }

    fn source(&mut self, kind: StateKind, source: Node<'_, '_>) {
        if let Some((name, volume)) = source.attribute("pool").zip(source.attribute("volume")) {
            let Some(pool) = self.host.pools.get(name) else {
                return self.local(kind, format!("{volume} in the inactive pool {name}"));
            };
            self.need(Resource::Pool, Some(&pool.identity));
            pool.directory.iter().for_each(|directory| self.file(kind, &format!("{directory}/{volume}")));
        } else if let Some(protocol) = source.attribute("protocol") {
            if is_served_locally(source) {
                self.local(kind, format!("served by its own host over {protocol}"));
            } else {
                self.network_disks.insert(network_disk::read(source, protocol, kind != StateKind::Media));
            }
        } else if let Some(path) = ["file", "dev", "dir", "path", "socket"].iter().find_map(|at| source.attribute(*at))
        {
            self.file(kind, path);
        } else if child(source, "address").is_some() {
            self.local(kind, "(NVMe device)".into());
        }
    }

    fn firmware(&mut self, os: Node<'_, '_>, guest: &Definition) {
        for path in ["kernel", "initrd", "dtb"].iter().filter_map(|name| child(os, name)?.text()) {
            self.file(StateKind::Media, path);
        }
        if let Some(varstore) = child(os, "varstore") {
            match varstore.attribute("path") {
                Some(path) => self.file(StateKind::Nvram, path),
                None => self.local(StateKind::Nvram, "(varstore)".into()),
            }
        } else if let Some(source) = child(os, "nvram").and_then(|nvram| child(nvram, "source")) {
            self.source(StateKind::Nvram, source);
        } else if let Some(path) = nvram_path(os, guest) {
            self.file(StateKind::Nvram, &path);
        }
    }

    /// A guest also runs on a model that libvirt calls unusable, with features missing. So it needs only what its own host has.
    fn cpu(&mut self, domain: Node<'_, '_>) {
        let kind = domain.attribute("type").unwrap_or_default();
        let architecture = child(domain, "os").and_then(|os| child(os, "type")?.attribute("arch"));
        let mut wanted = Vec::from_iter(architecture.map(|name| (Resource::Platform, format!("{kind} {name}"))));
        let cpu = child(domain, "cpu");
        let is_custom = cpu.is_some_and(|cpu| cpu.attribute("mode").is_none_or(|mode| mode == "custom"));
        for node in cpu.iter().flat_map(Node::children) {
            if node.has_tag_name("model") && is_custom {
                wanted.extend(node.text().map(|model| (Resource::CpuModel, format!("{kind} {model}"))));
            } else if node.has_tag_name("feature") && node.attribute("policy") == Some("require") && kind == "kvm" {
                wanted.extend(node.attribute("name").map(|name| (Resource::CpuFeature, name.into())));
            }
        }
        wanted.retain(|(resource, name)| self.host.details.has(*resource, name));
        self.resources.extend(wanted.into_iter().map(|(resource, name)| Need { resource, name }));
    }

    fn file(&mut self, kind: StateKind, path: &str) {
        self.files.insert(self.host.mounts.locate(kind, path));
    }

    fn local(&mut self, kind: StateKind, path: String) {
        self.files.insert(GuestFile { kind, path, mount: String::new(), is_remote: false });
    }

    fn need(&mut self, resource: Resource, name: Option<&str>) {
        self.resources.extend(name.map(|name| Need { resource, name: name.into() }));
    }
}

/// Returns the files of a definition as they resolve on a host, whether or not the guest is protected.
pub(super) fn files(xml: &str, host: &HostView) -> Result<BTreeSet<GuestFile>, definition::Error> {
    let document = definition::document_of_any_length(xml)?;
    let domain = document.root_element();
    Ok(Needs::of(domain, &definition::read(domain)?, host).files)
}

/// Returns the target devices, such as `vda`, of the disks that a live migration can copy, by their resolved paths.
pub(super) fn copyable_disks(xml: &str, host: &HostView) -> Result<BTreeMap<String, String>, definition::Error> {
    let document = definition::document_of_any_length(xml)?;
    let is_copyable = |disk: &Node<'_, '_>| {
        let is_image = disk.has_tag_name("disk") && matches!(disk.attribute("type"), Some("file" | "volume"));
        is_image && child(*disk, "shareable").is_none()
    };
    let entry = |disk: Node<'_, '_>| {
        Some((file_of(child(disk, "source")?, host)?.path, child(disk, "target")?.attribute("dev")?.to_string()))
    };
    Ok(devices(document.root_element()).filter(is_copyable).filter_map(entry).collect())
}

/// Returns the file or the device that the source of a disk names; `None` if a server provides it.
pub(super) fn file_of(source: Node<'_, '_>, host: &HostView) -> Option<GuestFile> {
    let mut needs = Needs::none(host);
    needs.source(StateKind::Disk, source);
    needs.files.pop_first()
}

/// Returns the disks that a guest writes and that no other guest may. A network disk has its address as its path.
pub(super) fn exclusive_disks(domain: Node<'_, '_>, host: &HostView) -> Vec<GuestFile> {
    let is_exclusive = |disk: &Node<'_, '_>| {
        let is_disk = disk.has_tag_name("disk") && matches!(disk.attribute("device"), None | Some("disk" | "lun"));
        is_disk && ["readonly", "shareable", "transient"].iter().all(|mark| child(*disk, mark).is_none())
    };
    let sources = devices(domain).filter(is_exclusive).filter_map(|disk| child(disk, "source"));
    Vec::from_iter(sources.filter_map(|source| exclusive_disk(source, host)).collect::<BTreeSet<_>>())
}

fn exclusive_disk(source: Node<'_, '_>, host: &HostView) -> Option<GuestFile> {
    let mut needs = Needs::none(host);
    needs.source(StateKind::Disk, source);
    if let Some(file) = needs.files.pop_first() {
        // A description in place of a path identifies nothing.
        return file.path.starts_with('/').then_some(file);
    }
    let path = match needs.network_disks.pop_first().map(|disk| disk.store) {
        Some(Store::Ceph(ceph)) => {
            format!("rbd:{} at {}", source.attribute("name")?, [ceph.monitors.join(","), ceph.config].concat())
        }
        Some(server) => format!("{} on the {server}", source.attribute("name").unwrap_or_default()),
        None => format!("{} in the pool {}", source.attribute("volume")?, needs.resources.pop_first()?.name),
    };
    Some(GuestFile { kind: StateKind::Disk, path, mount: String::new(), is_remote: true })
}

/// Returns the pool and the name of each storage volume in a definition.
pub(super) fn volumes(xml: &str) -> BTreeSet<(String, String)> {
    let Ok(document) = definition::document_of_any_length(xml) else { return BTreeSet::new() };
    let sources = document.descendants().filter(|node| node.has_tag_name("source"));
    sources.filter_map(|source| Some((source.attribute("pool")?.into(), source.attribute("volume")?.into()))).collect()
}

/// Returns whether a domain has a TPM or UEFI variables, which libvirt deletes with a transient domain.
pub(super) fn has_managed_state(xml: &str) -> bool {
    let Ok(document) = definition::document_of_any_length(xml) else { return false };
    let os = child(document.root_element(), "os");
    os.is_some_and(|os| has_nvram(os) || child(os, "varstore").is_some()) || has_tpm(xml)
}

pub(super) fn has_tpm(xml: &str) -> bool {
    let Ok(document) = definition::document_of_any_length(xml) else { return false };
    devices(document.root_element()).any(|device| device.has_tag_name("tpm"))
}

/// Returns the lock that keeps a second copy of a domain from writing its disks, as far as its definition shows one.
pub fn disk_lock(xml: &str) -> Option<&'static str> {
    let document = definition::document(xml).ok()?;
    let all = || devices(document.root_element());
    if all().any(|device| device.has_tag_name("lease")) {
        return Some("lease");
    }
    let mut written = all().filter(|device| device.has_tag_name("disk") && child(*device, "readonly").is_none());
    let is_locked = |disk: Node<'_, '_>| disk.attribute("type") == Some("file") && child(disk, "shareable").is_none();
    written.any(is_locked).then_some("QEMU image lock")
}
