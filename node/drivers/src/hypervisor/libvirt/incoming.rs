//! The target's check before a live migration (S11). libvirt copies a disk into any file that it finds at the disk's path.

use std::io;
use std::path::Path;

use quorumfence_machine::{GuestFile, InstanceId, StateKind};
use virt::connect::Connect;

use super::inventory::migratable_definition;
use super::state::{find, runs};
use super::{Failure, aside, host, leftovers, networks, pools};
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::needs;
use crate::hypervisor::record::Record;
use crate::order::MigrationPlan;

/// Refuses a migration that would overwrite a file here or run on another disk, and keeps the definition that it will replace.
pub(super) fn prepare(
    connect: &Connect,
    instance: InstanceId,
    plan: &MigrationPlan,
    guard: Option<&GuardFiles>,
) -> Result<(), Failure> {
    let to = &plan.migration.to;
    let host = host::storage(connect, &plan.definition)?;
    pools::discover_volumes(connect, &plan.definition);
    aside::put_back(connect, instance, guard);
    let present = find(connect, instance)?;
    if present.as_ref().map(runs).transpose()? == Some(true) {
        return Err(Failure::Refused(format!("a copy of it is running on {to}")));
    }
    let record = Record::read(&plan.definition);
    networks::require_free_taps(&record.started)?;
    let old = present.as_ref().map(migratable_definition).transpose()?;
    let old_files = old.as_ref().map(|xml| needs::files(xml, &host)).transpose()?.unwrap_or_default();
    // The migration brings the guest's own TPM state and UEFI variables up to date. An old disk may hold internal snapshots.
    let is_own_state = |file: &GuestFile| file.kind != StateKind::Disk && old_files.contains(file);
    for file in needs::files(&plan.definition, &host)?.iter().filter(|file| file.kind != StateKind::Media) {
        let is_copied = plan.migration.copy_files.contains(&file.path);
        if !is_copied && !file.is_among(&plan.files) {
            return Err(Failure::Refused(format!("its {file} is on other storage on {to} than on its own host")));
        }
        if is_copied && !is_own_state(file) && exists(connect, &file.path)? {
            return Err(Failure::Refused(format!(
                "{} exists on {to} and would be overwritten. If both hosts see the same file, declare it with 'segment set \
                 --shared-storage'; if an earlier migration left it, move it aside there",
                file.path
            )));
        }
    }
    leftovers::make_way(connect, &plan.definition, &guard.map(GuardFiles::table).unwrap_or_default())?;
    let Some((guard, old)) = guard.zip(old.filter(|old| old.trim() != record.to_define().trim())) else {
        return Ok(());
    };
    let kept = guard.keep_definition(instance, &old);
    kept.map_err(|error| {
        Failure::Refused(format!("the agent of {to} cannot keep the definition that is there: {error}"))
    })
}

/// Asks libvirt first, because the agent may not read most of libvirt's directories.
fn exists(connect: &Connect, path: &str) -> Result<bool, Failure> {
    let volume = super::session::reconnect(connect).and_then(|connect| pools::volume_at(&connect, path));
    match (volume, Path::new(path).symlink_metadata()) {
        (Ok(volume), seen) => Ok(volume.is_some() || seen.is_ok()),
        (Err(_), Ok(_)) => Ok(true),
        // The agent's service has temporary directories of its own.
        (Err(_), Err(error)) if error.kind() == io::ErrorKind::NotFound && !path.contains("/tmp/") => Ok(false),
        (Err(error), Err(_)) => {
            Err(Failure::Refused(format!("the target cannot tell whether {path} exists: {}", error.message())))
        }
    }
}
