//! Reads what a libvirt host offers to guests: storage, networks, secrets, CPUs and the start guard.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use std::{fs, io};

use quorumfence_machine::{HostDetails, Resource};
use roxmltree::Document;
use virt::connect::Connect;
use virt::sys;

use super::last_known::LastKnown;
use super::pools::{self, Pools};
use super::session::{ConnectionManager, Session, none_if_unsupported};
use super::{Failure, lock, secrets};
use crate::hypervisor::definition::child;
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::mounts::Mounts;
use crate::hypervisor::needs::HostView;
use crate::hypervisor::sizes;

/// Interfaces that come and go with guests and containers.
const GUEST_INTERFACES: [&str; 4] = ["vnet", "macvtap", "tap", "veth"];

/// Reads the host's mounts, and the pools that a definition names.
pub(super) fn storage(connect: &Connect, definition: &str) -> Result<HostView, Failure> {
    with_pools(&pools::named_in(connect, definition)?)
}

fn with_pools(pools: &Pools) -> Result<HostView, Failure> {
    // Without its mount, a file on a server would pass for a local one.
    let mounts = Mounts::read().map_err(|error| {
        tracing::warn!(%error, "the mount table cannot be read");
        Failure::Ambiguous
    })?;
    let pools = pools.iter().map(|(name, listed)| (name.clone(), listed.pool.clone())).collect();
    Ok(HostView { mounts, pools, details: HostDetails::default() })
}

/// Reads the host for each inventory, and bridges a short failure of one of its daemons.
#[derive(Debug)]
pub(super) struct HostReader {
    /// It has no events to lose when it connects again.
    link: ConnectionManager,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    cpus: LastKnown<HostDetails>,
    names: BTreeMap<Resource, LastKnown<Vec<String>>>,
    has_guard: LastKnown<bool>,
}

impl HostReader {
    pub(super) fn new(uri: &str) -> Self {
        Self { link: ConnectionManager::new(uri, Arc::default()), known: Mutex::default() }
    }

    /// Reads everything but the pools. A fact that stays unknown is not offered, and is named among the monitors' errors.
    pub(super) fn view(
        &self,
        session: &Session,
        pools: &Pools,
        guard: Option<&GuardFiles>,
    ) -> Result<HostView, Failure> {
        // Each of these calls can hang, so all come before the lock.
        let mut host = with_pools(pools)?;
        let cpus = session.cpus().ok_or("'virsh capabilities' fails");
        let lists = [
            (Resource::Network, "libvirt's networks", self.link.ask(networks).map_err(|error| error.message().into())),
            (
                Resource::Secret,
                "libvirt's secrets",
                self.link.ask(secrets::names).map_err(|error| error.message().into()),
            ),
            (Resource::Interface, "the network interfaces", interfaces().map_err(|error| error.to_string())),
        ];
        let has_guard = guard.map_or(Ok(true), GuardFiles::check);

        let now = Instant::now();
        let mut known = lock(&self.known);
        let mut details = known.cpus.update(cpus, now);
        if let Some(why) = known.cpus.why_unknown(now) {
            details.monitors.errors.push(format!("the CPUs cannot be read: {why}"));
        }
        for (resource, what, reading) in lists {
            let names = known.names.entry(resource).or_default();
            details.offer(resource, names.update(reading, now));
            // A site that uses nothing of this kind need not run its daemon.
            if let Some(why) = names.why_unknown(now)
                && !names.last().is_empty()
            {
                details.monitors.errors.push(format!("{what} cannot be listed: {why}"));
            }
        }
        details.guard_missing = !known.has_guard.update(has_guard, now);
        if let Some(why) = known.has_guard.why_unknown(now) {
            details.monitors.errors.push(format!("the agent cannot see whether the start guard is installed: {why}"));
        }
        details.offer(Resource::Mount, host.mounts.names());
        details.hardware.huge_pages_mib = sizes::huge_pages_mib(sizes::POOLS.as_ref());
        let usable = pools.values().filter(|listed| listed.is_usable);
        details.offer(Resource::Pool, usable.map(|listed| listed.pool.identity.clone()));
        host.details = details;
        Ok(host)
    }
}

fn networks(connect: &Connect) -> Result<Vec<String>, virt::error::Error> {
    let active = none_if_unsupported(connect.list_all_networks(sys::VIR_CONNECT_LIST_NETWORKS_ACTIVE))?;
    active.iter().map(|network| network.name()).collect()
}

fn interfaces() -> io::Result<Vec<String>> {
    let table = fs::read_to_string("/proc/self/net/dev")?;
    let names = table.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
    let is_bridge = |name: &str| std::path::Path::new("/sys/class/net").join(name).join("bridge").exists();
    let lasts = |name: &&str| !GUEST_INTERFACES.iter().any(|prefix| name.starts_with(prefix)) || is_bridge(name);
    Ok(names.filter(lasts).map(String::from).collect())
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
