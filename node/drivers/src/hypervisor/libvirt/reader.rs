//! Reads each guest by itself, so that one that is busy hides no other.
//!
//! Since libvirt 11, reading a guest's XML waits up to 30 s for its job lock, which any call to a hung QEMU holds. So a
//! thread with its own connection reads the guests in turn. If one keeps it waiting, another thread takes the rest.
//!
//! Invariant: a busy guest is listed with its present state and its last record. If that record is of another process,
//! the guest is listed as in transit, so that the log does not take the record for what runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use quorumfence_machine::{InstanceId, InstanceState};
use virt::connect::Connect;
use virt::domain::Domain as Guest;
use virt::sys;

use super::events::EventState;
use super::inventory::{self, Reading};
use super::outgoing::Pauses;
use super::records::RecordReader;
use super::session::{ConnectionManager, Fault};
use super::state::state;
use super::tags::TagMemory;
use super::{Failure, lock};
use crate::hypervisor::needs::HostView;

/// How long one guest may keep an inventory waiting.
const PATIENCE: Duration = Duration::from_secs(1);

/// An inventory waits for this many busy guests. The guests that are left then count as busy too, until the next one.
const WAITS_MAX: usize = 3;

/// Most threads that wait for a guest. Each holds one of libvirt's 20 workers.
const STUCK_MAX: usize = 8;

type Readings = BTreeMap<InstanceId, Result<Reading, Failure>>;

/// Reads the guests of libvirt's QEMU driver.
#[derive(Debug)]
pub(super) struct GuestReader {
    shared: Arc<Shared>,
    /// Each guest's last reading, with the number of its process.
    last: Mutex<BTreeMap<InstanceId, (Option<u32>, Reading)>>,
    pauses: Mutex<Pauses>,
}

#[derive(Debug)]
struct Shared {
    link: ConnectionManager,
    records: Arc<RecordReader>,
    tags: Option<Arc<TagMemory>>,
    /// Wakes the inventory.
    events: Arc<EventState>,
    /// The guests that some thread is reading.
    in_progress: Mutex<BTreeSet<InstanceId>>,
}

impl GuestReader {
    pub(super) fn new(
        uri: &str,
        records: Arc<RecordReader>,
        tags: Option<Arc<TagMemory>>,
        events: Arc<EventState>,
    ) -> Self {
        let link = ConnectionManager::new(uri, Arc::default());
        Self {
            shared: Arc::new(Shared { link, records, tags, events, in_progress: Mutex::default() }),
            last: Mutex::default(),
            pauses: Mutex::default(),
        }
    }

    /// Returns a result for each of these guests.
    pub(super) fn read_all(&self, guests: &[Guest], host: &HostView) -> Result<Readings, Failure> {
        let guests =
            guests.iter().map(|guest| Ok((id_of(guest)?, guest))).collect::<Result<BTreeMap<_, _>, Failure>>()?;
        let mut readings = Readings::new();
        let mut left = BTreeSet::from_iter(guests.keys().copied());
        for _ in 0..WAITS_MAX {
            let stuck = lock(&self.shared.in_progress).clone();
            left.retain(|id| !stuck.contains(id) && !readings.contains_key(id));
            if left.is_empty() || stuck.len() >= STUCK_MAX || self.read_on_a_thread(&left, host, &mut readings)? {
                break;
            }
            // libvirt serves five calls of a connection at a time, so the next thread gets another.
            self.shared.link.discard();
        }

        let earlier = lock(&self.last).clone();
        let mut last = BTreeMap::new();
        for (id, guest) in &guests {
            match readings.get(id) {
                Some(Ok(reading)) => drop(last.insert(*id, (guest.id(), reading.clone()))),
                Some(Err(failure)) if !is_timeout(failure) => {}
                Some(Err(_)) | None => {
                    readings.insert(*id, as_last_read(guest, earlier.get(id)));
                    last.extend(earlier.get(id).map(|kept| (*id, kept.clone())));
                }
            }
            if let Some(Ok(reading)) = readings.get_mut(id) {
                lock(&self.pauses).mark(guest, reading);
            }
        }
        *lock(&self.last) = last;
        lock(&self.pauses).retain(|id| guests.contains_key(id));
        self.shared.tags.iter().for_each(|tags| tags.forget_all_but(|id| guests.contains_key(id)));
        Ok(readings)
    }

    /// Returns whether the thread has got through its guests.
    fn read_on_a_thread(
        &self,
        wanted: &BTreeSet<InstanceId>,
        host: &HostView,
        readings: &mut Readings,
    ) -> Result<bool, Failure> {
        let (sender, results) = mpsc::sync_channel(wanted.len());
        let (shared, wanted, host) = (Arc::clone(&self.shared), wanted.clone(), host.clone());
        let read = move || shared.link.read(|connect| shared.read_in_turn(connect, &wanted, &host, &sender));
        let thread = thread::Builder::new().name("libvirt-read".into()).spawn(read).map_err(|_| Failure::Ambiguous)?;
        loop {
            match results.recv_timeout(PATIENCE) {
                Ok((id, reading)) => drop(readings.insert(id, reading)),
                Err(RecvTimeoutError::Timeout) => return Ok(false),
                // Without a connection its errors are not about the guests.
                Err(RecvTimeoutError::Disconnected) => {
                    return thread.join().ok().flatten().unwrap_or(Err(Failure::Ambiguous)).map(|()| true);
                }
            }
        }
    }
}

impl Shared {
    fn read_in_turn(
        &self,
        connect: &Connect,
        wanted: &BTreeSet<InstanceId>,
        host: &HostView,
        results: &mpsc::SyncSender<(InstanceId, Result<Reading, Failure>)>,
    ) -> Result<(), Failure> {
        for guest in connect.list_all_domains(0)? {
            let id = id_of(&guest)?;
            if !wanted.contains(&id) || is_locked(&guest) || !lock(&self.in_progress).insert(id) {
                continue;
            }
            let reading = inventory::read(&guest, host, Some(&self.records), self.tags.as_deref());
            lock(&self.in_progress).remove(&id);
            if results.send((id, reading)).is_err() {
                // Its inventory has gone on without it.
                self.events.change.notify_one();
                break;
            }
        }
        Ok(())
    }
}

fn id_of(guest: &Guest) -> Result<InstanceId, Failure> {
    Ok(InstanceId(guest.uuid()?.into_bytes()))
}

fn is_timeout(failure: &Failure) -> bool {
    matches!(failure, Failure::Libvirt(error) if Fault::of(error) == Fault::Late)
}

/// Returns the row of a busy guest.
fn as_last_read(guest: &Guest, last: Option<&(Option<u32>, Reading)>) -> Result<Reading, Failure> {
    let Some((process, last)) = last else {
        return Ok(Reading::of(inventory::unread(guest)?));
    };
    let mut domain = last.domain.clone();
    domain.state = state(guest)?;
    let is_same_process = *process == guest.id() && last.domain.state.is_here();
    if domain.state == InstanceState::Running && !is_same_process {
        domain.state = InstanceState::Moving;
    }
    Ok(Reading::of(domain))
}

/// Returns whether a call to the guest's QEMU has held its job lock for a while. Asking never waits.
#[expect(unsafe_code, reason = "virt 0.5 does not wrap virDomainGetControlInfo")]
fn is_locked(guest: &Guest) -> bool {
    if guest.id().is_none() {
        return false;
    }
    let mut info = sys::virDomainControlInfo { state: sys::VIR_DOMAIN_CONTROL_OK, details: 0, stateTime: 0 };
    // SAFETY: `guest` holds a reference to the domain during the call, and libvirt writes only into `info`.
    let has_answered = unsafe { sys::virDomainGetControlInfo(guest.as_ptr(), &raw mut info, 0) } == 0;
    // A migration or a backup is a long job too, but lets others ask in between.
    has_answered && info.state == sys::VIR_DOMAIN_CONTROL_OCCUPIED && Duration::from_millis(info.stateTime) >= PATIENCE
}
