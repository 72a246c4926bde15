//! Guest checks through the QEMU guest agent.
//!
//! libvirt blocks for five seconds on a frozen guest agent, and serves five calls of a connection at a time. So checks
//! have their own connections and threads, and guests that were silent last time queue apart from the others.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_machine::{InstanceId, Pulse};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;
use virt::connect::Connect;
use virt::domain::{Domain as Guest, DomainState};
use virt::sys;

use super::{Failure, lock, session, state};
use crate::hypervisor::definition::{agent_channel, child, devices, document_of_any_length};
use crate::order::GuestProbe;

/// Concurrent checks in each of the two queues. libvirtd has 20 workers.
const CHECKS_MAX: usize = 4;

/// How long a guest agent may take to answer.
const ANSWER_SECONDS: i32 = 5;

/// A check that takes longer says nothing: libvirt or QEMU hangs, perhaps on storage.
///
/// Another program's call to a frozen guest agent can block for ever. libvirt then fails ours after 30 s, and that is
/// silence too.
const DEADLINE: Duration = Duration::from_secs(40);

/// The guest agents behind a libvirt connection URI.
#[derive(Debug)]
pub struct GuestAgents {
    uri: String,
    /// The slots of the other guests, and of the silent ones.
    slots: [Arc<Semaphore>; 2],
    checks: Arc<Mutex<Checks>>,
}

#[derive(Debug, Default)]
struct Checks {
    idle: Vec<Connect>,
    silent: BTreeSet<InstanceId>,
    /// Held during each guest's check, so that one whose check hangs takes no second slot.
    turns: BTreeMap<InstanceId, Arc<Semaphore>>,
}

impl GuestAgents {
    /// Connects with the first check.
    pub fn new(uri: &str) -> Self {
        Self { uri: uri.into(), slots: [(); 2].map(|()| Arc::new(Semaphore::new(CHECKS_MAX))), checks: Arc::default() }
    }
}

#[async_trait]
impl GuestProbe for GuestAgents {
    async fn pulse(&self, instance: InstanceId) -> Pulse {
        let turn = Arc::clone(lock(&self.checks).turns.entry(instance).or_insert_with(|| Arc::new(Semaphore::new(1))));
        let Ok(Ok(turn)) = timeout(DEADLINE, turn.acquire_owned()).await else { return Pulse::Skipped };
        let slots = Arc::clone(&self.slots[usize::from(lock(&self.checks).silent.contains(&instance))]);
        let Ok(Ok(slot)) = timeout(DEADLINE * 2, slots.acquire_owned()).await else { return Pulse::Skipped };
        let (uri, checks, (sender, receiver)) = (self.uri.clone(), Arc::clone(&self.checks), oneshot::channel());
        let started = thread::Builder::new().name("guest-check".into()).spawn(move || {
            let found = with_guest(&uri, &checks, instance, check).map(|pulse| pulse.unwrap_or(Pulse::Disconnected));
            let pulse = found.unwrap_or_else(|error| {
                tracing::debug!(%instance, %error, "a guest check says nothing");
                Pulse::Skipped
            });
            let mut checks = lock(&checks);
            checks.silent.remove(&instance);
            checks.silent.extend(matches!(pulse, Pulse::Silent { .. }).then_some(instance));
            drop((slot, turn));
            checks.turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            drop((checks, sender.send(pulse)));
        });
        if let Err(error) = started {
            tracing::error!(%error, "cannot start a thread for a guest check");
        }
        timeout(DEADLINE, receiver).await.ok().and_then(Result::ok).unwrap_or(Pulse::Skipped)
    }

    async fn has_written(&self, instance: InstanceId) -> bool {
        matches!(self.completed_writes(instance).await, Some(1..))
    }

    async fn completed_writes(&self, instance: InstanceId) -> Option<u64> {
        // QEMU counts only the requests that have succeeded. An empty name stands for all disks.
        let count = self.ask_libvirt(instance, |guest| Ok(guest.block_stats("")?.wr_req)).await.ok()??;
        count.try_into().ok()
    }

    async fn has_no_process(&self, instance: InstanceId) -> bool {
        matches!(self.ask_libvirt(instance, |guest| Ok(guest.is_active()?)).await, Ok(None | Some(false)))
    }
}

impl GuestAgents {
    /// Asks libvirt about a guest on a thread of its own; `None` if there is no such guest.
    async fn ask_libvirt<T: Send + 'static>(
        &self,
        instance: InstanceId,
        ask: fn(&Guest) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        let Ok(Ok(slot)) = timeout(DEADLINE, Arc::clone(&self.slots[0]).acquire_owned()).await else {
            return Err(Failure::Ambiguous);
        };
        let uri = self.uri.clone();
        let checks = Arc::clone(&self.checks);
        let (sender, receiver) = oneshot::channel();
        let asking = move || {
            let answer = with_guest(&uri, &checks, instance, ask);
            if let Err(error) = &answer {
                tracing::debug!(%instance, %error, "libvirt does not answer about a guest");
            }
            drop((slot, sender.send(answer)));
        };
        thread::Builder::new().name("guest-query".into()).spawn(asking).map_err(|_| Failure::Ambiguous)?;
        match timeout(DEADLINE, receiver).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => Err(Failure::Ambiguous),
        }
    }
}

/// Asks about a guest on a pooled connection; `None` if there is no such guest.
fn with_guest<T>(
    uri: &str,
    checks: &Mutex<Checks>,
    instance: InstanceId,
    ask: impl FnOnce(&Guest) -> Result<T, Failure>,
) -> Result<Option<T>, Failure> {
    let idle = lock(checks).idle.pop();
    let connect =
        idle.filter(|connect| connect.is_alive().unwrap_or(false)).map_or_else(|| session::connect(uri), Ok)?;
    let answer = state::find(&connect, instance).and_then(|guest| guest.as_ref().map(ask).transpose());
    lock(checks).idle.push(connect);
    answer
}

fn check(guest: &Guest) -> Result<Pulse, Failure> {
    // libvirt bounds and parses the answer, and fails unless it has a `return` value. Its content does not matter.
    if guest.qemu_agent_command(r#"{"execute":"guest-ping"}"#, ANSWER_SECONDS, 0).is_ok() {
        return Ok(Pulse::Answers);
    }
    let text = guest.xml_desc(0)?;
    let document = document_of_any_length(&text)?;
    let targets = |kind: &'static str| {
        devices(document.root_element())
            .filter(move |device| device.has_tag_name(kind))
            .filter_map(|device| child(device, "target"))
    };
    if agent_channel(document.root_element()).is_none_or(|port| port.attribute("state") != Some("connected")) {
        return Ok(Pulse::Disconnected);
    }
    if guest.state()?.0 != DomainState::Running.into()
        || guest.job_info()?.r#type != sys::VIR_DOMAIN_JOB_NONE.cast_signed()
    {
        return Ok(Pulse::Skipped);
    }
    let mut activity = DefaultHasher::new();
    guest.id().hash(&mut activity);
    if targets("disk").next().is_some() {
        // An empty name stands for all disks.
        let disks = guest.block_stats("")?;
        (disks.rd_req, disks.wr_req).hash(&mut activity);
    }
    for name in targets("interface").filter_map(|target| target.attribute("dev")) {
        // A hung guest still receives packets.
        guest.interface_stats(name)?.tx_packets.hash(&mut activity);
    }
    Ok(Pulse::Silent { activity: activity.finish() })
}
