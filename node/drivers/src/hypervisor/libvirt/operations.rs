//! Stops a libvirt domain, and changes its metadata and its autostart.

use quorumfence_machine::{InstanceId, InstanceState, TagChange};
use virt::connect::Connect;
use virt::domain::Domain as Guest;
use virt::sys;

use super::session::Session;
use super::state::{find, is_in_post_copy, runs};
use super::tags::TagMemory;
use super::{Failure, inventory};
use crate::hypervisor::definition::{TAG_KEY, TAG_NAMESPACE};
use crate::hypervisor::metadata::{AUTOSTART_NAMESPACE, Protection, autostart_note};
use crate::hypervisor::needs::{HostView, has_managed_state};

/// Stops a guest at once, and reads back that it has stopped.
pub(super) fn destroy(session: &Session, instance: InstanceId) -> Result<InstanceState, Failure> {
    let Some(guest) = running(session.connect(), instance)? else { return Ok(InstanceState::Stopped) };
    keep_state(session.before_deadline()?, &guest)?;
    let destroyed = guest.destroy();
    match running(session.connect(), instance)? {
        Some(_) => Err(destroyed.map_or_else(Failure::Libvirt, |()| Failure::Ambiguous)),
        None => Ok(InstanceState::Stopped),
    }
}

/// Stops a guest that runs on memory which is still on another host. libvirt would wait for that host for ever.
pub(super) fn destroy_incomplete(session: &Session, instance: InstanceId) -> Result<(), Failure> {
    match running(session.connect(), instance)? {
        Some(guest) if is_in_post_copy(&guest)? => {
            tracing::warn!(%instance, "stopping an incomplete copy: the source of its post-copy migration is dead");
            destroy(session, instance).map(drop)
        }
        Some(_) | None => Ok(()),
    }
}

/// Asks a guest's operating system to shut down.
pub(super) fn shutdown(session: &Session, instance: InstanceId) -> Result<(), Failure> {
    let Some(guest) = running(session.connect(), instance)? else { return Ok(()) };
    keep_state(session.before_deadline()?, &guest)?;
    Ok(guest.shutdown()?)
}

/// Refuses to let go of a guest that runs, or whose memory is saved here.
pub(super) fn release(session: &Session, instance: InstanceId) -> Result<(), Failure> {
    // A transient guest has no definition while it is down.
    let Some(guest) = find(session.before_deadline()?, instance)? else { return Ok(()) };
    if runs(&guest)? {
        return Err(Failure::Refused("it is running again; repeat the command to move it live".into()));
    }
    if guest.has_managed_save(0)? {
        return Err(Failure::Refused("it has a saved image, which does not move; start it and move it live".into()));
    }
    Ok(())
}

pub(super) fn tag(
    session: &Session,
    instance: InstanceId,
    change: &TagChange,
    memory: Option<&TagMemory>,
) -> Result<(), Failure> {
    let guest = defined(session, instance)?;
    let before = inventory::read(&guest, &HostView::default(), None, memory)?.domain;
    if let Some(protection) = Protection::changed(&before, change) {
        // A segment's default is nobody's choice, so a tag in a later definition overrules it. If that definition has
        // none, the log has the tag written again.
        let is_default = before.details.notes.is_undecided && protection.enabled;
        match memory.filter(|memory| !is_default || memory.knows(instance)) {
            Some(memory) => memory.write(&guest, instance, protection.element_of(instance))?,
            None => set_metadata(&guest, TAG_NAMESPACE, Some(&protection.element_of(instance)))?,
        }
    }
    // If the guest is protected, the agent takes its autostart over afterwards.
    change.autostart.map_or(Ok(()), |autostart| give_autostart(session, instance, autostart))
}

/// The note is written first, so that the autostart is not lost if the agent ends in between.
pub(super) fn take_autostart(session: &Session, instance: InstanceId) -> Result<(), Failure> {
    let guest = defined(session, instance)?;
    set_metadata(&guest, AUTOSTART_NAMESPACE, Some(&autostart_note(instance)))?;
    Ok(guest.set_autostart(false)?)
}

/// Sets libvirt's own autostart, and removes the cluster's note.
pub(super) fn give_autostart(session: &Session, instance: InstanceId, autostart: bool) -> Result<(), Failure> {
    set_autostart(&defined(session, instance)?, autostart)
}

/// Like [`give_autostart`], without the session's deadline.
pub(super) fn set_autostart(guest: &Guest, autostart: bool) -> Result<(), Failure> {
    if autostart || guest.is_persistent()? {
        guest.set_autostart(autostart)?;
    }
    set_metadata(guest, AUTOSTART_NAMESPACE, None)
}

/// libvirt deletes the TPM state, snapshots and checkpoints of a transient domain when it stops, so such a domain is defined first.
pub(super) fn keep_state(connect: &Connect, guest: &Guest) -> Result<(), Failure> {
    if !guest.is_persistent()? {
        let definition = inventory::inactive_definition(guest)?;
        let flags = sys::VIR_CONNECT_LIST_DOMAINS_HAS_CHECKPOINT;
        let has_checkpoint = connect.list_all_domains(flags)?.iter().any(|other| other.uuid() == guest.uuid());
        if has_managed_state(&definition) || has_checkpoint || !guest.list_all_snapshots(0)?.is_empty() {
            connect.define_domain_xml(&definition)?;
        }
    }
    Ok(())
}

pub(super) fn set_metadata(guest: &Guest, namespace: &str, element: Option<&str>) -> Result<(), Failure> {
    let live = if runs(guest)? { sys::VIR_DOMAIN_AFFECT_LIVE } else { 0 };
    let persistent = if guest.is_persistent()? { sys::VIR_DOMAIN_AFFECT_CONFIG } else { 0 };
    set_metadata_in(guest, namespace, element, live | persistent)
}

/// Changes the live definition, the persistent one or both, as `flags` say.
pub(super) fn set_metadata_in(
    guest: &Guest,
    namespace: &str,
    element: Option<&str>,
    flags: u32,
) -> Result<(), Failure> {
    let kind = sys::VIR_DOMAIN_METADATA_ELEMENT.cast_signed();
    Ok(guest.set_metadata(kind, element, element.map(|_| TAG_KEY), Some(namespace), flags)?)
}

pub(super) fn running(connect: &Connect, instance: InstanceId) -> Result<Option<Guest>, Failure> {
    let Some(guest) = find(connect, instance)? else { return Ok(None) };
    Ok(runs(&guest)?.then_some(guest))
}

fn defined(session: &Session, instance: InstanceId) -> Result<Guest, Failure> {
    find(session.before_deadline()?, instance)?
        .ok_or_else(|| Failure::Refused("its host has no definition of it".into()))
}
