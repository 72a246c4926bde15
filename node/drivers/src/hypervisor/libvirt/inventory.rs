//! Lists the domains of a libvirt host. It changes nothing, except to write a tag again that a copy has replaced.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Added, FaultKind, GuestDetails, GuestFault, GuestNotes, InstanceId, InstanceState};
use virt::connect::Connect;
use virt::domain::{Domain as Guest, DomainPausedReason, DomainStateReason};
use virt::error::ErrorNumber;
use virt::sys;

use super::outgoing::{self, Outgoing};
use super::reader::GuestReader;
use super::records::RecordReader;
use super::session::Fault;
use super::state::{has_failed_post_copy, is_saved, is_suspended, state, was_booted};
use super::tags::TagMemory;
use super::{Failure, snapshots};
use crate::hypervisor::definition::PRIORITY_DEFAULT;
use crate::hypervisor::describe::{describe, one_line};
use crate::hypervisor::needs::HostView;
use crate::order::Domain;

const FAILED_POST_COPY: &str = "its post-copy migration has failed; if the target still has its copy, continue with 'virsh \
    migrate --postcopy-resume', or else stop it with --force and start it";

/// What was read of one domain.
#[derive(Debug, Clone)]
pub(super) struct Reading {
    pub(super) domain: Domain,
    /// Its definition carries snapshot records.
    pub(super) has_parcel: bool,
    /// libvirt has an image of its memory, from which it would resume it.
    pub(super) has_image: bool,
    /// Whether a migration is taking it away. Only a protected guest is asked.
    pub(super) outgoing: Outgoing,
}

impl Reading {
    pub(super) fn of(domain: Domain) -> Self {
        Self { domain, has_parcel: false, has_image: false, outgoing: Outgoing::Unknown }
    }
}

/// Lists every domain that libvirt knows, running or not, in the order of their UUIDs. Without a `reader`, each is read
/// on this connection.
pub(super) fn list(connect: &Connect, host: &HostView, reader: Option<&GuestReader>) -> Result<Vec<Reading>, Failure> {
    let uuids = |flags| connect.list_all_domains(flags)?.iter().map(Guest::uuid).collect::<Result<BTreeSet<_>, _>>();
    let guests = connect.list_all_domains(0)?;
    let transient = uuids(sys::VIR_CONNECT_LIST_DOMAINS_TRANSIENT)?;
    let autostart = uuids(sys::VIR_CONNECT_LIST_DOMAINS_AUTOSTART)?;
    let saved = uuids(sys::VIR_CONNECT_LIST_DOMAINS_MANAGEDSAVE)?;
    let mut by_reader = reader.map(|reader| reader.read_all(&guests, host)).transpose()?;
    let mut readings = Vec::new();
    for guest in guests {
        let uuid = guest.uuid()?;
        let read = match by_reader.as_mut() {
            Some(by_reader) => by_reader.remove(&InstanceId(uuid.into_bytes())).unwrap_or(Err(Failure::Ambiguous)),
            None => read(&guest, host, None, None),
        };
        let mut reading = match read {
            Ok(reading) => reading,
            Err(Failure::Libvirt(error)) if error.code() == ErrorNumber::NoDomain.into() => continue,
            Err(Failure::Libvirt(error)) if Fault::of(&error) != Fault::Permission && connect.is_alive()? => {
                unreadable(&guest, error.message())?
            }
            Err(Failure::Refused(why)) => unreadable(&guest, &why)?,
            Err(failure) => return Err(failure),
        };
        reading.has_image = saved.contains(&uuid);
        let domain = &mut reading.domain;
        (domain.autostart, domain.details.transient) = (autostart.contains(&uuid), transient.contains(&uuid));
        let has_no_process = matches!(domain.state, InstanceState::Stopped | InstanceState::Crashed);
        domain.details.notes.is_paused |= has_no_process && reading.has_image;
        if domain.state == InstanceState::Moving && guest.state().is_ok_and(|(_, reason)| has_failed_post_copy(reason))
        {
            *domain.details.stall = FAILED_POST_COPY.into();
        }
        readings.push(reading);
    }
    readings.sort_by_key(|reading| reading.domain.instance);
    Ok(readings)
}

/// Returns the domains that an I/O error or their watchdog has paused.
pub(super) fn paused_by_faults(connect: &Connect) -> Result<BTreeMap<InstanceId, GuestFault>, Failure> {
    let kinds = [(DomainPausedReason::IOError, FaultKind::IoError), (DomainPausedReason::Watchdog, FaultKind::Hung)];
    let fault = |guest: &Guest| {
        let reason = guest.state().ok()?.1;
        let (_, kind) =
            kinds.into_iter().find(|(paused, _)| reason == DomainStateReason::Paused((*paused).into()).into())?;
        Some((InstanceId(guest.uuid().ok()?.into_bytes()), GuestFault { kind, since: None }))
    };
    Ok(connect.list_all_domains(sys::VIR_CONNECT_LIST_DOMAINS_PAUSED)?.iter().filter_map(fault).collect())
}

/// Returns the definition with which a domain would be started, with its passwords.
pub(super) fn inactive_definition(guest: &Guest) -> Result<String, Failure> {
    Ok(guest.xml_desc(sys::VIR_DOMAIN_XML_INACTIVE | sys::VIR_DOMAIN_XML_SECURE)?)
}

/// Returns a domain's persistent definition in the form that older versions of libvirt accept.
pub(super) fn migratable_definition(guest: &Guest) -> Result<String, Failure> {
    Ok(guest.xml_desc(sys::VIR_DOMAIN_XML_INACTIVE | sys::VIR_DOMAIN_XML_SECURE | sys::VIR_DOMAIN_XML_MIGRATABLE)?)
}

/// Returns a domain's persistent definition, its state, and its live definition if it has a process.
fn definitions(guest: &Guest) -> Result<(String, InstanceState, Option<String>), Failure> {
    let persistent = inactive_definition(guest)?;
    let state = state(guest)?;
    let live = state.is_here().then(|| guest.xml_desc(sys::VIR_DOMAIN_XML_SECURE)).transpose()?;
    Ok((persistent, state, live))
}

/// Reads one domain. Since libvirt 11, that waits for whatever job the domain has.
pub(super) fn read(
    guest: &Guest,
    host: &HostView,
    records: Option<&RecordReader>,
    tags: Option<&TagMemory>,
) -> Result<Reading, Failure> {
    let instance = InstanceId(guest.uuid()?.into_bytes());
    let (mut persistent, mut state, mut live) = definitions(guest)?;
    let mut lost_tag = None;
    if let Some(tags) = tags
        && state != InstanceState::Moving
        && tags.is_outdated(instance, &persistent, live.as_deref())
    {
        // `Ambiguous` means that somebody else is writing the tag.
        lost_tag = tags.restore(guest, instance).err().filter(|failure| !matches!(failure, Failure::Ambiguous));
        (persistent, state, live) = definitions(guest)?;
    }
    let mut domain = match records {
        Some(records) => records.describe(guest, &persistent, live.as_deref(), host)?,
        None => describe(&persistent, live.as_deref(), host)?,
    };
    domain.state = state;
    if state == InstanceState::Running {
        let (_, reason) = guest.state()?;
        domain.details.booted = was_booted(reason);
        domain.details.notes.is_paused = is_suspended(reason);
    } else if state == InstanceState::Stopped {
        domain.details.notes.is_paused = is_saved(guest.state()?.1);
    }
    if let Some(failure) = lost_tag {
        domain.details.add_problem(&one_line(&format!("its last tag cannot be written again: {failure}")));
        domain.details.notes.is_undecided = !domain.ha_enabled;
    }
    let has_parcel = snapshots::has_parcel(live.as_ref().unwrap_or(&persistent));
    let outgoing = if state.is_here() && domain.ha_enabled { outgoing::read(guest, state) } else { Outgoing::Unknown };
    Ok(Reading { has_parcel, outgoing, ..Reading::of(domain) })
}

/// Returns the row of a domain of which only the name and the state are known. Its memory of zero tells the controllers
/// to keep the record that they have.
pub(super) fn unread(guest: &Guest) -> Result<Domain, Failure> {
    Ok(Domain {
        instance: InstanceId(guest.uuid()?.into_bytes()),
        name: guest.name()?,
        state: state(guest)?,
        definition: String::new(),
        ha_enabled: false,
        priority: PRIORITY_DEFAULT,
        memory_mib: 0,
        autostart: false,
        details: GuestDetails::default(),
    })
}

/// Returns the row of a domain whose definition cannot be read. It is named, and the others stay protected.
fn unreadable(guest: &Guest, why: &str) -> Result<Reading, Failure> {
    let details = GuestDetails {
        problem: one_line(&format!("its definition cannot be read: {why}")),
        notes: Added(GuestNotes { is_undecided: true, ..GuestNotes::default() }),
        ..GuestDetails::default()
    };
    let domain = Domain { memory_mib: guest.max_memory()?.div_ceil(1024), details, ..unread(guest)? };
    Ok(Reading::of(domain))
}
