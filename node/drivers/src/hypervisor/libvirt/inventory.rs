//! Lists the domains of a libvirt host. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Added, FaultKind, GuestDetails, GuestFault, GuestNotes, InstanceId, InstanceState};
use virt::connect::Connect;
use virt::domain::{Domain as Guest, DomainPausedReason, DomainStateReason};
use virt::error::ErrorNumber;
use virt::sys;

use super::Failure;
use super::records::RecordReader;
use super::session::Fault;
use super::state::{is_saved, is_suspended, state, was_booted};
use crate::hypervisor::definition::PRIORITY_DEFAULT;
use crate::hypervisor::describe::{describe, one_line};
use crate::hypervisor::needs::HostView;
use crate::order::Domain;

/// Lists every domain that libvirt knows, running or not, in the order of their UUIDs.
pub(super) fn list(connect: &Connect, host: &HostView, records: Option<&RecordReader>) -> Result<Vec<Domain>, Failure> {
    let uuids = |flags| connect.list_all_domains(flags)?.iter().map(Guest::uuid).collect::<Result<BTreeSet<_>, _>>();
    let guests = connect.list_all_domains(0)?;
    let transient = uuids(sys::VIR_CONNECT_LIST_DOMAINS_TRANSIENT)?;
    let autostart = uuids(sys::VIR_CONNECT_LIST_DOMAINS_AUTOSTART)?;
    let saved = uuids(sys::VIR_CONNECT_LIST_DOMAINS_MANAGEDSAVE)?;
    let mut domains = Vec::new();
    for guest in guests {
        let uuid = guest.uuid()?;
        let mut domain = match read(&guest, host, records) {
            Ok(domain) => domain,
            Err(Failure::Libvirt(error)) if error.code() == ErrorNumber::NoDomain.into() => continue,
            Err(Failure::Libvirt(error)) if Fault::of(&error) != Fault::Permission && connect.is_alive()? => {
                unreadable(&guest, error.message())?
            }
            Err(Failure::Refused(why)) => unreadable(&guest, &why)?,
            Err(failure) => return Err(failure),
        };
        (domain.autostart, domain.details.transient) = (autostart.contains(&uuid), transient.contains(&uuid));
        let has_no_process = matches!(domain.state, InstanceState::Stopped | InstanceState::Crashed);
        domain.details.notes.is_paused |= has_no_process && saved.contains(&uuid);
        domains.push(domain);
    }
    domains.sort_by_key(|domain| domain.instance);
    Ok(domains)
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

/// Reads one domain.
pub(super) fn read(guest: &Guest, host: &HostView, records: Option<&RecordReader>) -> Result<Domain, Failure> {
    let persistent = inactive_definition(guest)?;
    let state = state(guest)?;
    let live = state.is_here().then(|| guest.xml_desc(sys::VIR_DOMAIN_XML_SECURE)).transpose()?;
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
    Ok(domain)
}

/// Returns the row of a domain whose definition cannot be read. It is named, and the others stay protected.
fn unreadable(guest: &Guest, why: &str) -> Result<Domain, Failure> {
    Ok(Domain {
        instance: InstanceId(guest.uuid()?.into_bytes()),
        name: guest.name()?,
        state: state(guest)?,
        definition: String::new(),
        ha_enabled: false,
        priority: PRIORITY_DEFAULT,
        memory_mib: guest.max_memory()?.div_ceil(1024),
        autostart: false,
        details: GuestDetails {
            problem: one_line(&format!("its definition cannot be read: {why}")),
            notes: Added(GuestNotes { is_undecided: true, ..GuestNotes::default() }),
            ..GuestDetails::default()
        },
    })
}
