//! Builds an agent's monitors from its configuration.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumfence_drivers::feeder::FeederClient;
use quorumfence_drivers::hypervisor::libvirt::{GuestAgents, TargetChecker};
use quorumfence_drivers::monitor::heartbeat_files::HeartbeatFiles;
use quorumfence_drivers::monitor::processes::UnitsAndProcesses;
use quorumfence_drivers::monitor::services;
use quorumfence_machine::Millis;
use quorumfence_node_core::agent::{GuestChecks, Monitors};
use quorumfence_raft::{Clock, SystemClock};

use super::crash_loop::STABLE_AFTER;
use crate::config;
use crate::production::HostHypervisor;

const CHECK_SECONDS: u32 = 30;
const CHECK_THRESHOLD: u32 = 3;

/// A bad process list is reported and does not stop the agent: without its heartbeats the host would be fenced.
pub(super) fn configured(config: &config::Agent, hypervisor: &HostHypervisor, is_crash_looping: bool) -> Monitors {
    let (mut groups, errors) = config.process_list.as_deref().map(services::process_list).unwrap_or_default();
    errors.iter().for_each(|error| tracing::error!("{error}"));
    groups.extend(config.services.iter().flat_map(|name| services::group(name)));
    // Hosts compare these paths, so a trailing slash must make no difference.
    let paths: BTreeSet<PathBuf> =
        config.storage_heartbeat_dirs.iter().map(|path| Path::new(path).components().collect()).collect();
    let files = |path: PathBuf| Arc::new(HeartbeatFiles::new(path.display().to_string(), config.host.clone())) as _;
    let storage = match hypervisor {
        HostHypervisor::Libvirt(libvirt) => Some(libvirt.stores()),
        HostHypervisor::Laboratory(_) => None,
    };
    Monitors {
        guests: config.hypervisor.starts_with("qemu").then(|| GuestChecks {
            probe: Arc::new(GuestAgents::new(&config.hypervisor)),
            interval: Millis(1000).times(config.instance_check_interval.unwrap_or(CHECK_SECONDS).into()),
            threshold: config.instance_check_threshold.unwrap_or(CHECK_THRESHOLD),
            checks_all: config.check_all_instances,
        }),
        starts: config
            .hypervisor
            .starts_with("qemu")
            .then(|| Arc::new(TargetChecker::new(&config.hypervisor).with_stores(storage.clone())) as _),
        services: (!groups.is_empty()).then(|| (Arc::new(UnitsAndProcesses::default()) as _, groups)),
        directories: paths.into_iter().map(files).collect(),
        storage: storage.map(|stores| stores as _),
        state: super::guard_files(config).map(|files| Arc::new(files.state_client()) as _),
        // A simulated host has no watchdog, and must never arm that of the machine on which it runs.
        feeder: matches!(hypervisor, HostHypervisor::Libvirt(_))
            .then(|| Arc::new(FeederClient::new(Path::new("/"))) as _),
        crash_looping_until: is_crash_looping.then(|| SystemClock.now() + STABLE_AFTER),
        errors,
    }
}
