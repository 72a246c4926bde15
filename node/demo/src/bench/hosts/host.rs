//! A simulated host: what its agent reports, and when it last spoke.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use quorumfence_drivers::hypervisor::{describe::describe, mounts::Mounts, needs::HostView};
use quorumfence_machine::{
    Added, AgentReport, BootId, CanStart, Custody, HostDetails, HostId, InstanceId, InstanceReport, InstanceState,
    LogIndex, Millis, Resource, StartAnswer, StartChecks, StorageReport, StoreReading,
};
use quorumfence_node_client::client::request_id;
use quorumfence_node_core::message::Ack;
use quorumfence_node_pki::identity::Identity;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::connection::{CONNECTIONS, lock};

/// What libvirt 9.0 made of a guest with one disk and one network card: 4.3 KB, which compress as real ones do.
const DEFINITION: &str = include_str!("guest.xml");

const MEMORY_MIB: u64 = 256 * 1024;
const INSTANCE_MEMORY_MIB: u64 = 2048;

/// A simulated host.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) id: HostId,
    pub(super) boot: BootId,
    pub(super) identity: Identity,
    /// Its report, renewed whenever a controller asks for a later inventory.
    pub(super) list: watch::Sender<Arc<AgentReport>>,
    /// The highest log index that it has received.
    known_index: AtomicU64,
    /// Indexed by connection number.
    pub(super) last: Mutex<[LastActivity; CONNECTIONS]>,
    is_silent: AtomicBool,
    /// Tells its health endpoint to stop answering.
    pub(super) silenced: Notify,
    pub(super) was_held_up: AtomicBool,
    began: Instant,
}

/// Times of a connection's last heartbeat and acknowledgement.
#[derive(Debug, Default)]
pub(super) struct LastActivity {
    pub(super) heartbeat_at: Option<Instant>,
    pub(super) answered: Option<Instant>,
}

impl Host {
    /// Returns a host that runs so many instances.
    pub(super) fn new(id: HostId, identity: Identity, instances: u32) -> Self {
        let view = host_view();
        let mut instances: Vec<InstanceReport> = (1..=instances).map(|number| instance(&id, number, &view)).collect();
        instances.sort_by_key(|instance| instance.id);
        let boot = BootId(request_id().0);
        let list = watch::Sender::new(Arc::new(AgentReport {
            boot,
            system_uuid: None,
            memory_mib: MEMORY_MIB,
            instances,
            cannot_refuse: false,
            listed: Millis::ZERO,
            as_of: Some(LogIndex::default()),
            details: Added(Some(Arc::new(view.details))),
        }));
        Self {
            id,
            boot,
            identity,
            list,
            known_index: AtomicU64::default(),
            last: Mutex::default(),
            is_silent: AtomicBool::default(),
            silenced: Notify::new(),
            was_held_up: AtomicBool::default(),
            began: Instant::now(),
        }
    }

    /// Stops all its messages. Its connections stay open, as after a power loss.
    pub(super) fn silence(&self) {
        self.is_silent.store(true, Ordering::SeqCst);
        self.silenced.notify_one();
    }

    pub(super) fn is_active(&self) -> bool {
        !self.is_silent.load(Ordering::SeqCst)
    }

    /// Returns whether its worker ever sent a heartbeat late enough to justify a dead vote.
    pub(super) fn was_held_up(&self) -> bool {
        self.was_held_up.load(Ordering::SeqCst)
    }

    /// Returns when it sent the last heartbeat to each controller.
    pub(super) fn heartbeat_at(&self) -> Vec<Instant> {
        lock(&self.last).iter().filter_map(|last| last.heartbeat_at).collect()
    }

    /// Returns how many controllers have answered it after this moment.
    pub(super) fn answered_since(&self, moment: Option<Instant>) -> usize {
        lock(&self.last).iter().filter(|last| last.answered > moment).count()
    }

    pub(super) fn clock(&self) -> Millis {
        Millis(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Reports that it reaches every store, and could start every guest, that a custody asks about.
    pub(super) fn answer(&self, custody: &Custody) {
        let yes = |fingerprint| StartAnswer { fingerprint, can_start: CanStart::Yes };
        let answers = custody.start_questions.iter().map(|(guest, fingerprint)| (*guest, yes(*fingerprint))).collect();
        let stores = custody.storage.iter().flat_map(|storage| &storage.stores);
        let stores = stores.map(|store| (store.clone(), StoreReading::identified("shared".into()))).collect();
        self.list.send_if_modified(|list| {
            let Some(before) = list.details.as_deref() else { return false };
            let details = HostDetails {
                start_checks: Added(Some(StartChecks { answers, ..StartChecks::default() })),
                storage: Added(Some(StorageReport { stores, ..StorageReport::default() })),
                ..before.clone()
            };
            if details == *before {
                return false;
            }
            *list = Arc::new(AgentReport {
                details: Added(Some(Arc::new(details))),
                listed: self.clock(),
                ..(**list).clone()
            });
            true
        });
    }

    /// Returns the highest log index that it has received.
    pub(super) fn known_index(&self) -> LogIndex {
        LogIndex(self.known_index.load(Ordering::SeqCst))
    }

    /// Renews the report when a controller asks for a later inventory.
    pub(super) fn refresh_report(&self, ack: &Ack) {
        let known_index = self.known_index.fetch_max(ack.applied.0, Ordering::SeqCst).max(ack.applied.0);
        if ack.list_as_of.is_none() {
            return;
        }
        self.list.send_if_modified(|list| {
            let is_wanted = ack.list_as_of > list.as_of;
            if is_wanted {
                let as_of = Some(LogIndex(known_index)).max(ack.list_as_of);
                *list = Arc::new(AgentReport { as_of, listed: self.clock(), ..(**list).clone() });
            }
            is_wanted
        });
    }
}

/// Returns a host with its guests' disks on a file server, and as many CPU models and features as a current server
/// reports.
fn host_view() -> HostView {
    let mounts = Mounts::parse("40 1 0:50 / /srv rw - nfs4 nas.example:/vm rw");
    let mut details = HostDetails::default();
    *details.start_checks = Some(StartChecks::default());
    details.offer(Resource::Mount, mounts.names());
    details.offer(Resource::Interface, ["br0", "eno1", "eno2", "lo"].map(String::from));
    details.offer(Resource::Platform, ["kvm x86_64".into()]);
    details.offer(Resource::CpuModel, (0..40).map(|number| format!("kvm Model-{number}")));
    details.offer(Resource::CpuFeature, (0..130).map(|number| format!("flag{number}")));
    HostView { mounts, details, ..HostView::default() }
}

fn instance(host: &HostId, number: u32, view: &HostView) -> InstanceReport {
    let id = InstanceId(request_id().0);
    let name = format!("{host}-vm{number}");
    let definition: Arc<str> = DEFINITION.replace("NAME", &name).replace("UUID", &id.to_string()).into();
    let details = describe(&definition, None, view).expect("the benchmark's definition is valid").details;
    InstanceReport {
        id,
        name,
        state: InstanceState::Running,
        ha_enabled: true,
        priority: 500,
        memory_mib: INSTANCE_MEMORY_MIB,
        definition,
        details: Added(Some(Arc::new(details))),
    }
}
