//! Finds the guests that a live migration is taking away, whoever has begun it. libvirt calls no hook on the source.

use std::ffi::c_int;
use std::ptr;

use quorumfence_machine::InstanceState;
use quorumfence_machine::definitions::DefinitionReport;
use virt::domain::Domain as Guest;
use virt::sys;

use crate::order::Domain;

/// Returns whether a guest's job is a migration to another host. Like any job, this waits for the guest's lock.
#[expect(unsafe_code, reason = "`job_stats` of virt 0.5 frees its result with the wrong allocator")]
pub(super) fn is_leaving(guest: &Guest) -> bool {
    let mut kind: c_int = 0;
    let mut parameters = ptr::null_mut();
    let mut count: c_int = 0;
    let mut operation: c_int = 0;
    // SAFETY: `guest` holds a reference to the domain during the calls. On success libvirt has allocated `count`
    // parameters, or none, and they are freed once, by libvirt.
    unsafe {
        if sys::virDomainGetJobStats(guest.as_ptr(), &raw mut kind, &raw mut parameters, &raw mut count, 0) != 0 {
            return false;
        }
        if count > 0 {
            sys::virTypedParamsGetInt(parameters, count, sys::VIR_DOMAIN_JOB_OPERATION.as_ptr(), &raw mut operation);
        }
        sys::virTypedParamsFree(parameters, count);
    }
    operation.cast_unsigned() == sys::VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT
}

/// Adds the guests that were leaving in the last report, and are now paused for the switch or gone. The log may get the
/// new report before the inventory that says where they are.
pub(super) fn with_still_leaving(
    report: Option<DefinitionReport>,
    last: Option<&DefinitionReport>,
    domains: &[Domain],
) -> Option<DefinitionReport> {
    let mut report = report?;
    for domain in domains {
        let was_leaving = last.is_some_and(|last| last.leaving.contains(&domain.instance));
        if was_leaving && matches!(domain.state, InstanceState::Moving | InstanceState::Migrated) {
            report.leaving.insert(domain.instance);
        }
    }
    Some(report)
}
