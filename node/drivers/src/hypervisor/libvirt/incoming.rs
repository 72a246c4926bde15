//! The target's check before a live migration (S11). libvirt copies a disk into any file that it finds at the disk's path.

use std::io;
use std::path::Path;

use quorumfence_machine::{GuestFile, InstanceId, StateKind};
use virt::connect::Connect;
use virt::error::{Error, ErrorNumber};
use virt::storage_pool::StoragePool;

use super::inventory::inactive_definition;
use super::state::{find, runs};
use super::{Failure, host, leftovers, pools};
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::needs;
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
    let present = find(connect, instance)?;
    if present.as_ref().map(runs).transpose()? == Some(true) {
        return Err(Failure::Refused(format!("a copy of it is running on {to}")));
    }
    let old = present.as_ref().map(inactive_definition).transpose()?;
    let old_files = old.as_ref().map(|xml| needs::files(xml, &host)).transpose()?.unwrap_or_default();
    // The migration brings the guest's own TPM state and UEFI variables up to date. An old disk may hold internal snapshots.
    let is_own_state = |file: &GuestFile| file.kind != StateKind::Disk && old_files.contains(file);
    for file in needs::files(&plan.definition, &host)?.iter().filter(|file| file.kind != StateKind::Media) {
        let is_copied = plan.migration.copy_files.contains(&file.path);
        if !is_copied && !file.is_among(&plan.files) {
            return Err(Failure::Refused(format!("its {file} is on other storage on {to} than on its own host")));
        }
        if is_copied && !is_own_state(file) && exists(connect, instance, &file.path)? {
            return Err(Failure::Refused(format!(
                "{} exists on {to} and would be overwritten. If both hosts see the same file, declare it with 'segment set \
                 --shared-storage'; if an earlier migration left it, move it aside there",
                file.path
            )));
        }
    }
    leftovers::make_way(connect, &plan.definition, &guard.map(GuardFiles::table).unwrap_or_default())?;
    let Some((guard, old)) = guard.zip(old.filter(|old| *old != plan.definition)) else { return Ok(()) };
    let kept = guard.keep_definition(instance, &old);
    kept.map_err(|error| {
        Failure::Refused(format!("the agent of {to} cannot keep the definition that is there: {error}"))
    })
}

/// Asks libvirt first, because the agent may not read most of libvirt's directories.
fn exists(connect: &Connect, instance: InstanceId, path: &str) -> Result<bool, Failure> {
    let (directory, name) = path.rsplit_once('/').unwrap_or_default();
    match (is_listed(connect, instance, directory, name), Path::new(path).symlink_metadata()) {
        (Ok(is_listed), seen) => Ok(is_listed || seen.is_ok()),
        (Err(_), Ok(_)) => Ok(true),
        // The agent's service has temporary directories of its own.
        (Err(_), Err(error)) if error.kind() == io::ErrorKind::NotFound && !path.contains("/tmp/") => Ok(false),
        (Err(error), Err(_)) => {
            Err(Failure::Refused(format!("the target cannot tell whether {path} exists: {}", error.message())))
        }
    }
}

/// Looks into a directory through its storage pool, or through a transient one. Stopping a pool leaves its files alone.
fn is_listed(connect: &Connect, instance: InstanceId, directory: &str, name: &str) -> Result<bool, Error> {
    let holds = |pool: &StoragePool| match pool.lookup_storage_vol_by_name(name) {
        Err(error) if error.code() == ErrorNumber::NoStorageVolume.into() => Ok(false),
        found => found.map(|_| true),
    };
    let connect = super::session::reconnect(connect)?;
    if let Ok(pool) = connect.lookup_storage_pool_by_target_path(directory) {
        pool.refresh(0)?;
        return holds(&pool);
    }
    let path = directory.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let xml =
        format!("<pool type='dir'><name>quorumfence-{instance}</name><target><path>{path}</path></target></pool>");
    let pool = connect.create_storage_pool_xml(&xml, 0)?;
    let found = holds(&pool);
    pool.destroy()?;
    found
}
