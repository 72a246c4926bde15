//! libvirt event subscription. Signals that the inventory must be read again, and records outgoing live migrations and
//! crashes, of which a transient domain leaves no other trace.
//!
//! It needs unsafe code: `virt` does not wrap event registration. A callback runs on the event loop's thread and
//! touches only [`EventState`], whose lock is held briefly, so it can neither block nor panic.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::{CStr, c_char, c_int, c_uchar, c_void};
use std::ptr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, SystemTime};

use quorumfence_machine::{HostDetails, InstanceId};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use virt::connect::Connect;
use virt::error::Error;
use virt::sys;

use crate::order::Domain;

/// Most migrated domains to remember, and most crashed ones. Older ones have long been reported.
const MIGRATED_MAX: usize = 1024;

/// How long an I/O error is reported. A guest that has made its file system read-only causes no further ones.
const IO_ERROR_LIFE: Duration = Duration::from_secs(900);

/// How long the stop of a domain is awaited after its signal. The event is lost if libvirt ends meanwhile.
const SIGNAL_LIFE: Duration = Duration::from_secs(60);

/// How long an inventory waits for the event of a transient domain that has vanished. That event may be lost too.
const EVENT_DELAY_MAX: Duration = Duration::from_secs(3);

/// Pause between two looks for that event.
const POLL: Duration = Duration::from_millis(20);

/// State that the event callbacks update.
#[derive(Debug, Default)]
pub(super) struct EventState {
    /// Something changed.
    pub(super) change: Notify,
    migrated: Mutex<VecDeque<Migrated>>,
    crashed: Mutex<VecDeque<InstanceId>>,
    /// When the QEMU of each domain got a signal to end, until it has stopped.
    signalled: Mutex<BTreeMap<InstanceId, Instant>>,
    /// The transient domains of the last inventory, until the event of their stop arrives.
    transient: Mutex<BTreeSet<InstanceId>>,
    /// The first disk that failed, and the time of the last error.
    io_errors: Mutex<BTreeMap<InstanceId, (String, Instant)>>,
}

/// A domain that a live migration took away.
#[derive(Debug, Clone, Copy)]
struct Migrated {
    instance: InstanceId,
    /// Whether another migration is bringing it back. It has not left for good before it runs here again.
    comes_back: bool,
}

impl EventState {
    /// Waits for the events that say why transient domains have vanished from libvirt's list, which may be ahead of them.
    /// An inventory that merely omitted a guest would hide its departure from the controllers (rule 90).
    pub(super) async fn catch_up(&self, listed: &[Domain]) {
        // The event may also have come while the last inventory was being taken.
        let mut explained = &self.migrated() | &self.crashed();
        explained.extend(listed.iter().map(|domain| domain.instance));
        let until = Instant::now() + EVENT_DELAY_MAX;
        while !super::lock(&self.transient).is_subset(&explained) && Instant::now() < until {
            sleep(POLL).await;
        }
        let transient = listed.iter().filter(|domain| domain.details.transient && domain.state.is_here());
        *super::lock(&self.transient) = transient.map(|domain| domain.instance).collect();
    }

    /// Returns the domains that a live migration took away, and that did not come back since.
    pub(super) fn migrated(&self) -> BTreeSet<InstanceId> {
        self.lock().iter().map(|row| row.instance).collect()
    }

    /// Returns the domains that crashed, and were neither started nor stopped since.
    pub(super) fn crashed(&self) -> BTreeSet<InstanceId> {
        super::lock(&self.crashed).iter().copied().collect()
    }

    /// Returns the domains whose QEMU got a signal to end, from libvirt or from outside, and has not stopped yet.
    pub(super) fn signalled(&self) -> BTreeSet<InstanceId> {
        let mut signalled = super::lock(&self.signalled);
        signalled.retain(|_, at| at.elapsed() < SIGNAL_LIFE);
        signalled.keys().copied().collect()
    }

    /// Returns the running domains that were recently given an I/O error, each with the disk.
    pub(super) fn io_errors(&self) -> BTreeMap<InstanceId, String> {
        let mut errors = super::lock(&self.io_errors);
        errors.retain(|_, (_, last)| last.elapsed() < IO_ERROR_LIFE);
        errors.iter().map(|(instance, (disk, _))| (*instance, disk.clone())).collect()
    }

    fn note_io_error(&self, instance: InstanceId, disk: String) {
        let now = Instant::now();
        super::lock(&self.io_errors).entry(instance).and_modify(|(_, last)| *last = now).or_insert_with(|| {
            self.change.notify_one();
            (disk, now)
        });
    }

    pub(super) fn forget_crash(&self, instance: InstanceId) {
        super::lock(&self.crashed).retain(|id| *id != instance);
    }

    fn note_crash(&self, instance: InstanceId, event: u32, detail: u32) {
        let mut signalled = super::lock(&self.signalled);
        let has_crashed = match event {
            sys::VIR_DOMAIN_EVENT_SHUTDOWN if detail == sys::VIR_DOMAIN_EVENT_SHUTDOWN_HOST => {
                signalled.insert(instance, Instant::now());
                return;
            }
            // After a signal of its own, libvirt says why it sent that.
            sys::VIR_DOMAIN_EVENT_STOPPED if detail == sys::VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN => {
                signalled.contains_key(&instance)
            }
            // The list may lack a panicked domain before the event of its stop arrives.
            sys::VIR_DOMAIN_EVENT_CRASHED => detail == sys::VIR_DOMAIN_EVENT_CRASHED_PANICKED,
            sys::VIR_DOMAIN_EVENT_STOPPED => {
                matches!(detail, sys::VIR_DOMAIN_EVENT_STOPPED_CRASHED | sys::VIR_DOMAIN_EVENT_STOPPED_FAILED)
            }
            sys::VIR_DOMAIN_EVENT_STARTED | sys::VIR_DOMAIN_EVENT_RESUMED | sys::VIR_DOMAIN_EVENT_UNDEFINED => false,
            _ => return,
        };
        signalled.remove(&instance);
        let mut crashed = super::lock(&self.crashed);
        crashed.retain(|id| *id != instance);
        crashed.extend(has_crashed.then_some(instance));
        if crashed.len() > MIGRATED_MAX {
            crashed.pop_front();
        }
    }

    /// Takes a lifecycle event (`virDomainEventType`) and its detail.
    fn lifecycle(&self, instance: InstanceId, event: c_int, detail: c_int) {
        self.note_crash(instance, event.cast_unsigned(), detail.cast_unsigned());
        self.note_migration(instance, event, detail);
        if event.cast_unsigned() == sys::VIR_DOMAIN_EVENT_STOPPED {
            super::lock(&self.io_errors).remove(&instance);
            // This comes last, because an inventory that waits for it then reads the rest.
            super::lock(&self.transient).remove(&instance);
        }
    }

    fn note_migration(&self, instance: InstanceId, event: c_int, detail: c_int) {
        let is = |number: u32, of: c_int| c_int::try_from(number) == Ok(of);
        let mut migrated = self.lock();
        let known = migrated.iter().position(|row| row.instance == instance);
        if is(sys::VIR_DOMAIN_EVENT_STOPPED, event) && is(sys::VIR_DOMAIN_EVENT_STOPPED_MIGRATED, detail) {
            known.and_then(|at| migrated.remove(at));
            let surplus = (migrated.len() + 1).saturating_sub(MIGRATED_MAX);
            migrated.drain(..surplus);
            migrated.push_back(Migrated { instance, comes_back: false });
            return;
        }
        let Some((at, row)) = known.and_then(|at| Some((at, migrated.get_mut(at)?))) else { return };
        let begins_to_come =
            is(sys::VIR_DOMAIN_EVENT_STARTED, event) && is(sys::VIR_DOMAIN_EVENT_STARTED_MIGRATED, detail);
        let failed_to_come = row.comes_back && is(sys::VIR_DOMAIN_EVENT_STOPPED, event);
        if begins_to_come || failed_to_come {
            row.comes_back = begins_to_come;
            return;
        }
        // One that was paused when it left comes back paused.
        let came_paused = row.comes_back
            && is(sys::VIR_DOMAIN_EVENT_SUSPENDED, event)
            && is(sys::VIR_DOMAIN_EVENT_SUSPENDED_PAUSED, detail);
        let kinds = [sys::VIR_DOMAIN_EVENT_STARTED, sys::VIR_DOMAIN_EVENT_RESUMED, sys::VIR_DOMAIN_EVENT_STOPPED];
        if came_paused || kinds.into_iter().any(|kind| is(kind, event)) {
            migrated.remove(at);
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Migrated>> {
        self.migrated.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts libvirt's event loop once per process. It MUST run before the first connection is opened.
pub(super) fn run_loop() -> Result<(), Error> {
    static LOOP: OnceLock<Result<(), Error>> = OnceLock::new();
    LOOP.get_or_init(|| {
        virt::error::clear_error_callback();
        virt::event::event_register_default_impl()?;
        thread::Builder::new()
            .name("libvirt-events".into())
            .spawn(|| {
                loop {
                    if let Err(error) = virt::event::event_run_default_impl() {
                        tracing::error!(%error, "an iteration of libvirt's event loop failed");
                        thread::yield_now();
                    }
                }
            })
            .expect("a process that cannot start one thread cannot run an agent");
        Ok(())
    })
    .clone()
}

/// An open connection with its event registrations. Dropping it may block as long as libvirt does.
#[derive(Debug)]
pub(super) struct Connection {
    connect: Connect,
    callbacks: Vec<c_int>,
    pub(super) cpus: OnceLock<HostDetails>,
    /// It differs from that of the connection before, also in another process. Events between the two are lost.
    pub(super) subscription: u32,
}

impl Connection {
    /// Subscribes to lifecycle, metadata, device, block job, I/O error, migration and connection close events.
    pub(super) fn register(connect: Connect, event_state: &Arc<EventState>) -> Result<Self, Error> {
        let subscription = SystemTime::UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO).subsec_nanos();
        let mut watch = Self { connect, callbacks: Vec::new(), cpus: OnceLock::new(), subscription };
        watch.add(sys::VIR_DOMAIN_EVENT_ID_LIFECYCLE, generic_lifecycle(), event_state)?;
        watch.add(sys::VIR_DOMAIN_EVENT_ID_METADATA_CHANGE, generic_metadata(), event_state)?;
        watch.add(sys::VIR_DOMAIN_EVENT_ID_DEVICE_ADDED, generic_device(), event_state)?;
        watch.add(sys::VIR_DOMAIN_EVENT_ID_DEVICE_REMOVED, generic_device(), event_state)?;
        watch.add(sys::VIR_DOMAIN_EVENT_ID_BLOCK_JOB_2, generic_block_job(), event_state)?;
        watch.add(sys::VIR_DOMAIN_EVENT_ID_IO_ERROR, generic_io_error(), event_state)?;
        watch.add(sys::VIR_DOMAIN_EVENT_ID_MIGRATION_ITERATION, generic_migration(), event_state)?;
        watch.add_close(event_state)?;
        Ok(watch)
    }

    pub(super) fn connect(&self) -> &Connect {
        &self.connect
    }

    #[expect(unsafe_code, reason = "virt 0.5 does not wrap virConnectDomainEventRegisterAny")]
    fn add(
        &mut self,
        event: sys::virDomainEventID,
        callback: sys::virConnectDomainEventGenericCallback,
        event_state: &Arc<EventState>,
    ) -> Result<(), Error> {
        let event = c_int::try_from(event).expect("libvirt has fewer than 2^31 kinds of events");
        let opaque = opaque(event_state);
        // SAFETY: the connection is open and referenced by `self`; a null domain means all domains; `callback` has the
        // signature that belongs to `event`; `opaque` is an Arc<EventState> that `release` gives back exactly once,
        // when libvirt drops the registration.
        let id = unsafe {
            sys::virConnectDomainEventRegisterAny(
                self.connect.as_ptr(),
                ptr::null_mut(),
                event,
                callback,
                opaque,
                Some(release),
            )
        };
        if id < 0 {
            let error = Error::last_error();
            // SAFETY: libvirt calls `release` only for registrations that it accepted, so this is the one owner.
            unsafe { release(opaque) };
            return Err(error);
        }
        self.callbacks.push(id);
        Ok(())
    }

    #[expect(unsafe_code, reason = "virt 0.5 does not wrap virConnectRegisterCloseCallback")]
    fn add_close(&mut self, event_state: &Arc<EventState>) -> Result<(), Error> {
        let opaque = opaque(event_state);
        // SAFETY: as in `add`; `on_close` has the signature of a close function.
        let answer = unsafe {
            sys::virConnectRegisterCloseCallback(self.connect.as_ptr(), Some(on_close), opaque, Some(release))
        };
        if answer < 0 {
            let error = Error::last_error();
            // SAFETY: libvirt calls `release` only for registrations that it accepted, so this is the one owner.
            unsafe { release(opaque) };
            return Err(error);
        }
        Ok(())
    }
}

impl Drop for Connection {
    #[expect(unsafe_code, reason = "virt 0.5 does not wrap the removal of callbacks")]
    fn drop(&mut self) {
        for callback in &self.callbacks {
            // SAFETY: the connection is referenced by `self` and the callback was registered with it. An error means that
            // the connection is gone, and libvirt has then dropped the registration itself.
            unsafe { sys::virConnectDomainEventDeregisterAny(self.connect.as_ptr(), *callback) };
        }
        // SAFETY: the connection is referenced by `self`; `on_close` is what was registered, if anything was.
        unsafe { sys::virConnectUnregisterCloseCallback(self.connect.as_ptr(), Some(on_close)) };
    }
}

fn opaque(event_state: &Arc<EventState>) -> *mut c_void {
    Arc::into_raw(Arc::clone(event_state)).cast_mut().cast()
}

#[expect(unsafe_code, reason = "libvirt takes every callback as a generic one")]
fn generic_lifecycle() -> sys::virConnectDomainEventGenericCallback {
    type Lifecycle = unsafe extern "C" fn(sys::virConnectPtr, sys::virDomainPtr, c_int, c_int, *mut c_void) -> c_int;
    let callback: Lifecycle = on_lifecycle;
    // SAFETY: libvirt casts it back to this type before it calls it for VIR_DOMAIN_EVENT_ID_LIFECYCLE.
    Some(unsafe { std::mem::transmute::<Lifecycle, GenericCallback>(callback) })
}

#[expect(unsafe_code, reason = "libvirt takes every callback as a generic one")]
fn generic_metadata() -> sys::virConnectDomainEventGenericCallback {
    type Metadata = unsafe extern "C" fn(sys::virConnectPtr, sys::virDomainPtr, c_int, *const c_char, *mut c_void);
    let callback: Metadata = on_metadata;
    // SAFETY: libvirt casts it back to this type before it calls it for VIR_DOMAIN_EVENT_ID_METADATA_CHANGE.
    Some(unsafe { std::mem::transmute::<Metadata, GenericCallback>(callback) })
}

#[expect(unsafe_code, reason = "libvirt takes every callback as a generic one")]
fn generic_device() -> sys::virConnectDomainEventGenericCallback {
    type Device = unsafe extern "C" fn(sys::virConnectPtr, sys::virDomainPtr, *const c_char, *mut c_void);
    unsafe extern "C" fn on_device(_: sys::virConnectPtr, _: sys::virDomainPtr, _: *const c_char, opaque: *mut c_void) {
        // SAFETY: `opaque` is the Arc<EventState> of the registration, alive until `release`.
        unsafe { event_state(opaque) }.change.notify_one();
    }
    // SAFETY: libvirt casts it back to this type before it calls it for a device that was added or removed.
    Some(unsafe { std::mem::transmute::<Device, GenericCallback>(on_device) })
}

#[expect(unsafe_code, reason = "libvirt takes every callback as a generic one")]
fn generic_block_job() -> sys::virConnectDomainEventGenericCallback {
    type BlockJob =
        unsafe extern "C" fn(sys::virConnectPtr, sys::virDomainPtr, *const c_char, c_int, c_int, *mut c_void);
    unsafe extern "C" fn on_block_job(
        _: sys::virConnectPtr,
        _: sys::virDomainPtr,
        _: *const c_char,
        _: c_int,
        _: c_int,
        opaque: *mut c_void,
    ) {
        // SAFETY: `opaque` is the Arc<EventState> of the registration, alive until `release`.
        unsafe { event_state(opaque) }.change.notify_one();
    }
    // SAFETY: libvirt casts it back to this type before it calls it for VIR_DOMAIN_EVENT_ID_BLOCK_JOB_2.
    Some(unsafe { std::mem::transmute::<BlockJob, GenericCallback>(on_block_job) })
}

#[expect(unsafe_code, reason = "libvirt takes every callback as a generic one")]
fn generic_migration() -> sys::virConnectDomainEventGenericCallback {
    type Iteration = unsafe extern "C" fn(sys::virConnectPtr, sys::virDomainPtr, c_int, *mut c_void);
    unsafe extern "C" fn on_iteration(_: sys::virConnectPtr, _: sys::virDomainPtr, pass: c_int, opaque: *mut c_void) {
        // The first pass over a guest's memory is the source's only sign that a migration has begun.
        if pass == 1 {
            // SAFETY: `opaque` is the Arc<EventState> of the registration, alive until `release`.
            unsafe { event_state(opaque) }.change.notify_one();
        }
    }
    // SAFETY: libvirt casts it back to this type before it calls it for VIR_DOMAIN_EVENT_ID_MIGRATION_ITERATION.
    Some(unsafe { std::mem::transmute::<Iteration, GenericCallback>(on_iteration) })
}

#[expect(unsafe_code, reason = "libvirt takes every callback as a generic one")]
fn generic_io_error() -> sys::virConnectDomainEventGenericCallback {
    type IoError =
        unsafe extern "C" fn(sys::virConnectPtr, sys::virDomainPtr, *const c_char, *const c_char, c_int, *mut c_void);
    unsafe extern "C" fn on_io_error(
        _: sys::virConnectPtr,
        domain: sys::virDomainPtr,
        _: *const c_char,
        alias: *const c_char,
        action: c_int,
        opaque: *mut c_void,
    ) {
        // The inventory shows a guest that the error has paused.
        if action.cast_unsigned() == sys::VIR_DOMAIN_EVENT_IO_ERROR_PAUSE || alias.is_null() {
            return;
        }
        // SAFETY: the domain and the alias live as long as the call; `opaque` is the Arc<EventState> of the
        // registration, alive until `release`.
        unsafe {
            if let Some(instance) = instance_of(domain) {
                event_state(opaque).note_io_error(instance, CStr::from_ptr(alias).to_string_lossy().into_owned());
            }
        }
    }
    // SAFETY: libvirt casts it back to this type before it calls it for VIR_DOMAIN_EVENT_ID_IO_ERROR.
    Some(unsafe { std::mem::transmute::<IoError, GenericCallback>(on_io_error) })
}

#[expect(unsafe_code, reason = "reads the domain that libvirt passes to a callback")]
unsafe fn instance_of(domain: sys::virDomainPtr) -> Option<InstanceId> {
    let mut uuid = InstanceId([0; 16]);
    // SAFETY: the caller guarantees a live domain. libvirt writes VIR_UUID_BUFLEN bytes, which are 16. It reads them from
    // the local handle, without a remote call.
    let code = unsafe { sys::virDomainGetUUID(domain, uuid.0.as_mut_ptr().cast::<c_uchar>()) };
    (code == 0).then_some(uuid)
}

type GenericCallback = unsafe extern "C" fn(sys::virConnectPtr, sys::virDomainPtr, *mut c_void);

#[expect(unsafe_code, reason = "called by libvirt")]
unsafe extern "C" fn on_lifecycle(
    _: sys::virConnectPtr,
    domain: sys::virDomainPtr,
    event: c_int,
    detail: c_int,
    opaque: *mut c_void,
) -> c_int {
    // SAFETY: `opaque` is the Arc<EventState> of the registration, alive until `release`.
    let event_state = unsafe { event_state(opaque) };
    // SAFETY: libvirt passes a domain that lives as long as the call.
    if let Some(uuid) = unsafe { instance_of(domain) } {
        event_state.lifecycle(uuid, event, detail);
    }
    event_state.change.notify_one();
    0
}

#[expect(unsafe_code, reason = "called by libvirt")]
unsafe extern "C" fn on_metadata(
    _: sys::virConnectPtr,
    _: sys::virDomainPtr,
    _: c_int,
    _: *const c_char,
    opaque: *mut c_void,
) {
    // SAFETY: `opaque` is the Arc<EventState> of the registration, alive until `release`.
    unsafe { event_state(opaque) }.change.notify_one();
}

#[expect(unsafe_code, reason = "called by libvirt")]
unsafe extern "C" fn on_close(_: sys::virConnectPtr, _: c_int, opaque: *mut c_void) {
    // SAFETY: `opaque` is the Arc<EventState> of the registration, alive until `release`.
    unsafe { event_state(opaque) }.change.notify_one();
}

#[expect(unsafe_code, reason = "reads the pointer that libvirt hands back")]
unsafe fn event_state<'a>(opaque: *mut c_void) -> &'a EventState {
    // SAFETY: the caller guarantees a live Arc<EventState>; it is borrowed, not consumed.
    unsafe { &*opaque.cast::<EventState>() }
}

#[expect(unsafe_code, reason = "called by libvirt when it drops a registration")]
unsafe extern "C" fn release(opaque: *mut c_void) {
    // SAFETY: `opaque` came from Arc::into_raw and is given back once.
    drop(unsafe { Arc::from_raw(opaque.cast::<EventState>()) });
}

#[cfg(test)]
mod tests;
