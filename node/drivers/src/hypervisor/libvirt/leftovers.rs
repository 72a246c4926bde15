//! Leftover definitions on a guest's former host, which would keep a renamed or rebuilt guest from being defined there.
//!
//! They are renamed, which keeps their snapshots and their state (S11).

use quorumfence_machine::{GuardTable, InstanceId, Location};
use virt::connect::Connect;
use virt::error::ErrorNumber;

use super::Failure;
use super::state::{find, runs};
use crate::hypervisor::definition;

/// Frees the name in a guest's definition, and gives that name to the guest's own earlier definition.
pub(super) fn make_way(connect: &Connect, definition: &str, table: &GuardTable) -> Result<(), Failure> {
    let definition::Definition { instance, name, .. } = definition::parse(definition)?;
    match connect.lookup_domain_by_name(&name) {
        Err(error) if error.code() == ErrorNumber::NoDomain.into() => {}
        Err(error) => return Err(error.into()),
        Ok(holder) => {
            let other = InstanceId(holder.uuid()?.into_bytes());
            // Anything else is this host's own guest, and libvirt's refusal will name it.
            if other == instance || runs(&holder)? || !is_leftover(table, other) {
                return Ok(());
            }
            let aside = format!("{name}.leftover-{:.8}", other.to_string());
            holder.rename(&aside, 0)?;
            tracing::info!(instance = %other, name = aside, "renamed a leftover definition");
        }
    }
    if let Some(earlier) = find(connect, instance)?
        && !runs(&earlier)?
    {
        earlier.rename(&name, 0)?;
    }
    Ok(())
}

fn is_leftover(table: &GuardTable, instance: InstanceId) -> bool {
    let known = table.guests.get(&instance);
    known.is_some_and(|known| *known.is_forgotten || matches!(known.location, Location::Elsewhere(_)))
}
