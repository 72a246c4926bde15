//! Obstacles to an offline migration, which moves a stopped guest. Only its definition and the cluster's copies of its
//! TPM state and UEFI variables go with it.

use super::live::{current_details, target_obstacle};
use crate::guest::{GuestDetails, GuestFile, StateKind};
use crate::segment::Segment;
use crate::state::placement::eligibility::CANNOT_RESTORE;
use crate::state::{Cluster, Host, Instance, Obstacle, State};

/// Returns why a stopped guest cannot move to any host.
pub(crate) fn offline_obstacle(state: &State, segment: &Segment, guest: &Instance) -> Option<String> {
    let Some(details) = current_details(guest) else {
        return Some(Obstacle::DefinitionOutdated.to_string());
    };
    let owner = state.host(&guest.owner)?;
    if let Some(why) = why_owner_cannot_release(state, owner, guest) {
        return Some(why.into());
    }
    if let Some(why) = state.why_kernel_may_hold_writes(guest) {
        return Some(why);
    }
    let mut local = details.files.iter().filter(|file| !segment.placement.is_shared(file));
    local.find_map(|file| why_file_stays(guest, details, file))
}

/// To release a guest, its owner must hand in the newest state and refuse every later start (rule 53 in
/// deploy/docs/safety.md).
fn why_owner_cannot_release(state: &State, owner: &Host, guest: &Instance) -> Option<&'static str> {
    if !state.records_guests() {
        return Some("a stopped guest moves from cluster version 5 on; see 'quorumfence cluster upgrade'");
    }
    if !state.cluster().is_some_and(Cluster::was_armed) {
        // The start guard is not in force before that.
        return Some("a stopped guest moves only once the cluster has been armed");
    }
    if !knows_offline_migrations(owner) {
        return Some("the agent of its host is too old for this; upgrade and restart it");
    }
    if !owner.runs_start_guard() {
        return Some("its host has no start guard, and could still start it; see 'quorumfence doctor'");
    }
    // A transient guest is undefined whenever it is down. If it is to run, the log's record is all that it needs.
    let is_transient = guest.details.as_ref().is_some_and(|details| details.transient);
    // After a migration with virsh, its definition may be only on another host. A guest that was deleted has none.
    let is_defined_elsewhere = state.hosts_with_leftover(guest).next().is_some();
    let lacks_definition =
        guest.tracking.undefined && !(is_transient && state.awaits_start(guest)) && !is_defined_elsewhere;
    if lacks_definition || !guest.is_newest_on(&owner.id) {
        return Some("its host lacks its definition; start it first");
    }
    // The retries of a start that keeps failing must not keep an operator from moving the guest. If one succeeds after
    // all, its owner does not release the guest.
    if guest.is_requested_to_run() && !state.is_just_retried(guest) {
        return Some("it is being started");
    }
    None
}

/// Returns why a host-local file keeps a guest on its host. Unlike a recovery, a move leaves no disk and no state
/// behind, because the guest can wait.
fn why_file_stays(guest: &Instance, details: &GuestDetails, file: &GuestFile) -> Option<String> {
    match file.kind {
        StateKind::Media | StateKind::Device if details.may_lose.contains(&file.kind) => None,
        StateKind::Media | StateKind::Device => Some(format!("its {file} is not on other hosts")),
        StateKind::Disk => {
            Some(format!("its {file} is local; start the guest and move it live, which copies the disk"))
        }
        StateKind::Tpm | StateKind::Nvram => {
            // State of which the cluster has a current copy is no obstacle.
            let why_missing = guest.missing_copy(file.kind)?;
            let why = Obstacle::NoStateCopy(file.kind, why_missing.into());
            Some(format!("{why}; start the guest and move it live"))
        }
    }
}

/// Returns why a stopped guest cannot move to a host, as the rest of a sentence that begins with the host's name.
pub(crate) fn offline_target_obstacle(
    state: &State,
    segment: &Segment,
    guest: &Instance,
    host: &Host,
) -> Option<String> {
    if let Some(why) = target_obstacle(state, segment, guest, host) {
        return Some(why);
    }
    if !knows_offline_migrations(host) {
        return Some("has an agent that is too old".into());
    }
    let has_copies = guest.copied_state(&segment.placement).next().is_some();
    if has_copies && !host.restores_state() {
        return Some(CANNOT_RESTORE.into());
    }
    None
}

/// Agents of 0.2.0, which report neither of these, would take the request for a live migration.
fn knows_offline_migrations(host: &Host) -> bool {
    host.storage().is_some() || host.restores_state()
}
