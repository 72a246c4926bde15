//! What keeps a stopped guest from moving to another host. Only its definition and its state copies go with it.

use super::drain::target_obstacle;
use super::eligibility::{CANNOT_RESTORE, Obstacle};
use crate::{Cluster, GuestDetails, GuestFile, Host, Instance, Segment, State, StateKind};

/// Returns why a stopped guest cannot move to any host.
pub(crate) fn offline_obstacle(state: &State, segment: &Segment, guest: &Instance) -> Option<String> {
    let Some(details) = guest.details.as_ref().filter(|_| !guest.tracking.definition_outdated) else {
        return Some(Obstacle::DefinitionOutdated.to_string());
    };
    let owner = state.host(&guest.owner)?;
    let lacks_guard = owner.agent.as_ref().and_then(|agent| agent.details.as_ref()).is_none_or(|all| all.guard_missing);
    let reasons = [
        (!state.records_guests(), "a stopped guest moves from cluster version 5 on; see 'quorumfence cluster upgrade'"),
        (
            !state.cluster().is_some_and(Cluster::was_armed),
            "a stopped guest moves only once the cluster has been armed",
        ),
        (!knows_offline_migrations(owner), "the agent of its host is too old for this; upgrade and restart it"),
        (lacks_guard, "its host has no start guard, and could still start it; see 'quorumfence doctor'"),
        (guest.tracking.undefined || !guest.is_newest_on(&owner.id), "its host lacks its definition; start it first"),
        (guest.requested_power() == Some(true), "it is being started"),
    ];
    if let Some((_, why)) = reasons.into_iter().find(|(holds, _)| *holds) {
        return Some(why.into());
    }
    let mut local = details.files.iter().filter(|file| !segment.placement.is_shared(file));
    local.find_map(|file| why_file_stays(guest, details, file))
}

/// Unlike a recovery, a move leaves no disk and no state behind: the guest can wait.
fn why_file_stays(guest: &Instance, details: &GuestDetails, file: &GuestFile) -> Option<String> {
    match file.kind {
        StateKind::Media | StateKind::Device if details.may_lose.contains(&file.kind) => None,
        StateKind::Media | StateKind::Device => Some(format!("its {file} is not on other hosts")),
        StateKind::Disk => {
            Some(format!("its {file} is local; start the guest and move it live, which copies the disk"))
        }
        StateKind::Tpm | StateKind::Nvram => {
            let why = Obstacle::NoStateCopy(file.kind, guest.missing_copy(file.kind)?.into());
            Some(format!("{why}; start the guest and move it live"))
        }
    }
}

/// Like [`target_obstacle`], for a stopped guest.
pub(crate) fn offline_target_obstacle(
    state: &State,
    segment: &Segment,
    guest: &Instance,
    host: &Host,
) -> Option<String> {
    let has_copies = guest.copied_state(&segment.placement).next().is_some();
    target_obstacle(state, segment, guest, host)
        .or_else(|| (!knows_offline_migrations(host)).then(|| "has an agent that is too old".into()))
        .or_else(|| (has_copies && !host.restores_state()).then(|| CANNOT_RESTORE.into()))
}

/// Agents of 0.2.0, which report neither of these, would take the request for a live migration.
fn knows_offline_migrations(host: &Host) -> bool {
    host.storage().is_some() || host.restores_state()
}
