//! Defines a running guest as it runs, where its definition on this host would lose data at its next start (S11).
//!
//! A live migration without `--persistent` leaves the target's old definition in place, or none at all. The old one may
//! name a disk that is a backing file by now. Without one, libvirt deletes the guest's TPM when its QEMU ends.

use std::collections::BTreeMap;

use quorumfence_machine::{GuardTable, InstanceId, InstanceState, Location};
use virt::domain::Domain as Guest;
use virt::sys;

use super::inventory::inactive_definition;
use super::session::Session;
use super::state::{find, runs};
use super::{Failure, operations};
use crate::hypervisor::describe::has_same_disks;
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::needs::has_managed_state;
use crate::order::Domain;

/// Returns whether any of the listed guests has got a definition. A failure must not hide the host's other guests, and a
/// guest that runs on other disks than its definition names is shown as misconfigured.
pub(super) fn define_all(
    session: &Session,
    domains: &[Domain],
    table: &GuardTable,
    arriving: &BTreeMap<InstanceId, String>,
    files: &GuardFiles,
) -> bool {
    let mut has_changed = false;
    for Domain { instance, name, .. } in domains.iter().filter(|domain| is_due(domain, table)) {
        match define(session, *instance, arriving.get(instance), files) {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(%instance, name, "defined a guest as it runs");
                has_changed = true;
            }
            Err(error) => tracing::warn!(%instance, name, %error, "cannot define a guest as it runs"),
        }
    }
    has_changed
}

/// Returns whether a listed guest may need a definition. Until the cluster is armed, none is changed.
fn is_due(domain: &Domain, table: &GuardTable) -> bool {
    let known = table.guests.get(&domain.instance);
    let is_protected = domain.ha_enabled || known.is_some_and(|known| known.protected);
    if !table.enforced || !is_protected || domain.state != InstanceState::Running {
        return false;
    }
    if domain.details.transient {
        return has_managed_state(&domain.definition);
    }
    // The log gives it to this host only after this inventory. So a later edit by its owner is never taken back.
    !domain.details.booted && known.is_some_and(|known| known.location != Location::Here)
}

/// Returns whether the guest has got a definition. `brought` is the persistent one that came with it, if that is known.
fn define(
    session: &Session,
    instance: InstanceId,
    brought: Option<&String>,
    files: &GuardFiles,
) -> Result<bool, Failure> {
    let Some(guest) = find(session.before_deadline()?, instance)? else { return Ok(false) };
    if guest.is_persistent()? {
        // Its other disks are pending edits then, and no leftover.
        if let Some(brought) = brought
            && has_same_disks(brought, &inactive_definition(&guest)?)?
        {
            return Ok(false);
        }
        replace_leftover(session, instance, &guest, files)
    } else {
        operations::keep_state(session.connect(), &guest).map(|()| true)
    }
}

fn replace_leftover(
    session: &Session,
    instance: InstanceId,
    guest: &Guest,
    files: &GuardFiles,
) -> Result<bool, Failure> {
    let old = inactive_definition(guest)?;
    let live = guest.xml_desc(sys::VIR_DOMAIN_XML_MIGRATABLE | sys::VIR_DOMAIN_XML_SECURE)?;
    if has_same_disks(&old, &live)? || !runs(guest)? {
        return Ok(false);
    }
    files
        .keep_definition(instance, &old)
        .map_err(|error| Failure::Refused(format!("the agent cannot keep the definition that is there: {error}")))?;
    session.before_deadline()?.define_domain_xml(&live)?;
    Ok(true)
}
