//! Reads what a libvirt host offers to guests: storage, networks, secrets and CPUs.
//!
//! libvirt's storage, network and secret drivers are optional. A host on which one of them fails offers nothing of that kind.

use quorumfence_machine::{HostDetails, Resource};
use roxmltree::Document;
use virt::connect::Connect;
use virt::sys;

use super::pools::{self, Pools};
use super::secrets;
use crate::hypervisor::definition::child;
use crate::hypervisor::mounts::Mounts;
use crate::hypervisor::needs::HostView;
use crate::hypervisor::sizes;

/// Interfaces that come and go with guests and containers.
const GUEST_INTERFACES: [&str; 4] = ["vnet", "macvtap", "tap", "veth"];

/// Reads the host's mounts, and the pools that a definition names.
pub(super) fn storage(connect: &Connect, definition: &str) -> HostView {
    with_pools(&pools::named_in(connect, definition))
}

fn with_pools(pools: &Pools) -> HostView {
    let mounts = Mounts::read().unwrap_or_else(|error| {
        tracing::warn!(%error, "the mount table cannot be read, so no file server is recognised");
        Mounts::default()
    });
    let pools = pools.iter().map(|(name, listed)| (name.clone(), listed.pool.clone())).collect();
    HostView { mounts, pools, details: HostDetails::default() }
}

/// Reads everything but the CPUs and the pools, which are passed in.
pub(super) fn view(connect: &Connect, cpus: HostDetails, pools: &Pools) -> HostView {
    let mut host = HostView { details: cpus, ..with_pools(pools) };
    host.details.offer(Resource::Mount, host.mounts.names());
    host.details.hardware.huge_pages_mib = sizes::huge_pages_mib(sizes::POOLS.as_ref());
    let usable = pools.values().filter(|listed| listed.is_usable);
    host.details.offer(Resource::Pool, usable.map(|listed| listed.pool.identity.clone()));
    let networks = connect.list_all_networks(sys::VIR_CONNECT_LIST_NETWORKS_ACTIVE).unwrap_or_default();
    host.details.offer(Resource::Network, networks.iter().flat_map(|network| network.name()));
    host.details.offer(Resource::Secret, secrets::names(connect));
    let interfaces = std::fs::read_to_string("/proc/self/net/dev").unwrap_or_default();
    let interfaces = interfaces.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
    let is_bridge = |name: &str| std::path::Path::new("/sys/class/net").join(name).join("bridge").exists();
    let lasts = |name: &&str| !GUEST_INTERFACES.iter().any(|prefix| name.starts_with(prefix)) || is_bridge(name);
    host.details.offer(Resource::Interface, interfaces.filter(lasts).map(String::from));
    host
}

/// Reads the domain types, CPU models and CPU features of the host's own architecture. It takes libvirt long.
pub(super) fn cpus(connect: &Connect) -> Option<HostDetails> {
    let text = connect.capabilities().ok()?;
    let capabilities = Document::parse(&text).ok()?;
    let cpu = child(child(capabilities.root_element(), "host")?, "cpu")?;
    let architecture = child(cpu, "arch")?.text()?;
    let native = capabilities
        .descendants()
        .filter(|node| node.has_tag_name("arch") && node.attribute("name") == Some(architecture));
    let kinds = native.flat_map(|node| node.children()).filter(|node| node.has_tag_name("domain"));
    let kinds: Vec<&str> = kinds.filter_map(|node| node.attribute("type")).collect();

    let models = |kind: &&str| {
        let text = connect.domain_capabilities(None, Some(architecture), None, Some(kind), 0).ok()?;
        let document = Document::parse(&text).ok()?;
        let usable = document.descendants().filter(|node| node.attribute("usable") == Some("yes"));
        Some(Vec::from_iter(usable.filter_map(|model| Some(format!("{kind} {}", model.text()?)))))
    };
    let features = || {
        let text = connect.baseline_cpu(&[&text[cpu.range()]], sys::VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES).ok()?;
        let document = Document::parse(&text).ok()?;
        let present = document.descendants().filter(|node| node.attribute("policy") == Some("require"));
        Some(Vec::from_iter(present.filter_map(|feature| feature.attribute("name")).map(String::from)))
    };
    let mut details = HostDetails::default();
    let threads = capabilities.descendants().filter(|node| node.has_tag_name("cpu") && node.has_attribute("id"));
    details.hardware.cpus = u32::try_from(threads.count()).unwrap_or(u32::MAX);
    details.offer(Resource::Platform, kinds.iter().map(|kind| format!("{kind} {architecture}")));
    details.offer(Resource::CpuModel, kinds.iter().filter_map(models).flatten());
    details.offer(Resource::CpuFeature, features().unwrap_or_default());
    Some(details)
}
