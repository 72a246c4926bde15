//! Migration planner: where one guest or each guest of a host goes, and which of its files are copied.

use std::cmp::Reverse;

use super::eligibility::{Obstacle, obstacle_with};
use super::offline::{offline_obstacle, offline_target_obstacle};
use super::placement::Targets;
use crate::state::may_run_on;
use crate::{
    Destination, GuestFile, Host, HostId, Instance, InstanceState, Rejected, Resource, Segment, State, StateKind,
};

/// Hosts whose obstacles are named for a guest without a target.
const OBSTACLES_LISTED: usize = 5;

/// What a drain does with one guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrainStep {
    /// It is migrated.
    Move {
        /// The target.
        to: HostId,
        /// The paths of the files that are copied.
        copy_files: Vec<String>,
    },
    /// Its migration to this host has begun.
    UnderWay(HostId),
    /// It has to move and cannot, for this reason.
    Blocked(String),
    /// It need not move, for this reason.
    Stays(&'static str),
}

/// Plans the drain of a host, highest priority first. `excluded` gives a reason against a target that the log does not
/// know.
pub fn plan_drain<'a>(
    state: &'a State,
    name: &HostId,
    excluded: impl Fn(&HostId) -> Option<&'static str>,
) -> Result<Vec<(&'a Instance, DrainStep)>, Rejected> {
    let segment = drainable(state, name)?;
    let mut targets = Targets::of(state, segment, |host| host.id != *name && excluded(&host.id).is_none());
    let mut guests: Vec<&Instance> =
        state.instances_of(name).filter(|row| row.recovery.is_none() && !row.tracking.undefined).collect();
    guests.sort_by_key(|row| (Reverse(row.priority), Reverse(row.memory_mib), &row.name));
    let mut plan = Vec::new();
    for guest in guests {
        let step = match under_way(state, guest) {
            Some(step) => step,
            None if guest.state == InstanceState::Migrated => continue,
            None if guest.state != InstanceState::Running => DrainStep::Stays("it is not running"),
            None if !guest.ha_enabled => DrainStep::Stays("it is running, and is not protected"),
            None => place(state, segment, &mut targets, guest, &excluded).unwrap_or_else(DrainStep::Blocked),
        };
        plan.push((guest, step));
    }
    let starting = state.instances_in_recovery().filter(|row| row.assignment().is_some_and(|to| to.host == *name));
    let why = || DrainStep::Blocked(format!("it is on its way to {name}; wait until it has arrived"));
    plan.extend(starting.chain(arriving(state, name)).map(|row| (row, why())));
    Ok(plan)
}

/// Plans the move of one guest, live or stopped. `excluded` is as for [`plan_drain`].
pub fn plan_move(
    state: &State,
    guest: &Instance,
    excluded: impl Fn(&HostId) -> Option<&'static str>,
) -> Result<DrainStep, Rejected> {
    if guest.recovery.is_some() {
        return Ok(DrainStep::Blocked("it is being recovered".into()));
    }
    let segment = drainable(state, &guest.owner)?;
    if let Some(step) = under_way(state, guest) {
        return Ok(step);
    }
    let mut targets = Targets::of(state, segment, |host| host.id != guest.owner && excluded(&host.id).is_none());
    let step = match guest.state {
        _ if !guest.ha_enabled => Err("it is not protected; protect it first, or move it with virsh".into()),
        InstanceState::Running | InstanceState::Stopped => place(state, segment, &mut targets, guest, &excluded),
        InstanceState::Crashed => Err("it has crashed; start or stop it first".into()),
        InstanceState::Moving | InstanceState::Migrated => Err("it is between two hosts".into()),
    };
    Ok(step.unwrap_or_else(DrainStep::Blocked))
}

/// Returns the step for a guest whose live migration has begun.
fn under_way(state: &State, guest: &Instance) -> Option<DrainStep> {
    let requested = state.unexpired_migration(guest).filter(|open| open.target_ready).map(|open| &open.to);
    let arrived = other_copy(state, guest).filter(|_| guest.state == InstanceState::Migrated);
    requested.or(arrived).cloned().map(DrainStep::UnderWay)
}

/// Returns a host other than its owner that may run a guest.
fn other_copy<'a>(state: &'a State, guest: &Instance) -> Option<&'a HostId> {
    may_run_on(state, guest.id).map(|host| &host.id).find(|host| **host != guest.owner)
}

/// Returns the segment of a host that can be drained.
fn drainable<'a>(state: &'a State, name: &HostId) -> Result<&'a Segment, Rejected> {
    let host = state.host(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let why = match host.segment().and_then(|id| state.segment(id)) {
        None => format!("{name} is in no segment, so its guests have no targets; enrol it first"),
        Some(segment) if segment.platform.is_nova() => format!(
            "a drain through Nova needs cluster version 5; run 'quorumfence cluster upgrade', or 'openstack server migrate \
             --live-migration --wait SERVER' for each of 'openstack server list --all-projects --host {name}'"
        ),
        Some(_) if !state.guards_guests() => {
            "a drain needs cluster version 4; see 'quorumfence cluster upgrade'".into()
        }
        Some(_) if host.up_boot().is_none() => format!("{name} is not up; see 'quorumfence host show {name}'"),
        Some(_) if !takes_requests(host) => format!("the agent of {name} is too old for this; upgrade and restart it"),
        Some(segment) => return Ok(segment),
    };
    Err(Rejected::Conflict(why))
}

fn place(
    state: &State,
    segment: &Segment,
    targets: &mut Targets,
    guest: &Instance,
    excluded: &impl Fn(&HostId) -> Option<&'static str>,
) -> Result<DrainStep, String> {
    if let Some(other) = other_copy(state, guest) {
        return Err(format!("{other} reports a copy of it; wait until that migration has ended"));
    }
    let is_offline = guest.state == InstanceState::Stopped;
    let copy_files = if is_offline {
        offline_obstacle(state, segment, guest).map_or(Ok(Vec::new()), Err)?
    } else {
        copied_files(state, segment, guest)?
    };
    let obstacle = if is_offline { offline_target_obstacle } else { target_obstacle };
    let against = |host: &Host| excluded(&host.id).map(String::from).or_else(|| obstacle(state, segment, guest, host));
    let is_eligible = |id: &HostId| state.host(id).is_some_and(|host| against(host).is_none());
    if let Some(Destination::Host { host, .. }) = targets.take_eligible(guest, None, u32::MAX, is_eligible) {
        return Ok(DrainStep::Move { to: host, copy_files });
    }
    let mut others: Vec<&Host> =
        state.hosts().filter(|host| host.segment() == Some(&segment.id) && host.id != guest.owner).collect();
    others.sort_by_key(|host| excluded(&host.id).is_some());
    let why = |host: &&Host| format!("{} {}", host.id, against(host).unwrap_or_else(|| Obstacle::NoRoom.to_string()));
    let mut reasons: Vec<String> = others.iter().take(OBSTACLES_LISTED).map(why).collect();
    if others.len() > reasons.len() {
        reasons.push(format!("{} more cannot take it either", others.len() - reasons.len()));
    }
    Err(if reasons.is_empty() { "its segment has no other host".into() } else { reasons.join("; ") })
}

/// Returns the paths that a migration of a guest copies, or why it cannot migrate to any host.
pub(crate) fn copied_files(state: &State, segment: &Segment, guest: &Instance) -> Result<Vec<String>, String> {
    let details = guest.details.as_ref().filter(|_| !guest.tracking.definition_outdated);
    let details = details.ok_or_else(|| Obstacle::DefinitionOutdated.to_string())?;
    if guest.requested_power() == Some(false) {
        return Err("it is being stopped".into());
    }
    let mut paths = Vec::new();
    for file in &details.files {
        let is_regular = file.path.starts_with('/') && !file.path.starts_with("/dev/");
        let why = match (file.kind, segment.placement.is_shared(file)) {
            (StateKind::Device, _) => "cannot be migrated",
            (StateKind::Tpm, true) => "is on shared storage, where libvirt may delete it if a migration fails",
            (_, true) => continue,
            (StateKind::Media, false) if details.may_lose.contains(&StateKind::Media) => continue,
            (StateKind::Media, false) => {
                "is local and read-only, so it is not copied; remove it, or put it on the targets and add media to --may-lose"
            }
            (_, false) if !is_regular => "is neither shared nor a file that can be copied",
            (_, false) if user_of(state, &guest.owner, file, guest).is_some() => {
                "is local, and another guest uses it too"
            }
            (StateKind::Disk | StateKind::Tpm | StateKind::Nvram, false) => {
                paths.push(file.path.clone());
                continue;
            }
        };
        return Err(format!("its {file} {why}"));
    }
    Ok(paths)
}

/// Returns why a guest cannot migrate to a host, as the rest of a sentence that begins with the host's name.
pub(crate) fn target_obstacle(state: &State, segment: &Segment, guest: &Instance, host: &Host) -> Option<String> {
    let (shared, local): (Vec<_>, Vec<_>) = files(guest).partition(|file| segment.placement.is_shared(file));
    if let Some(why) = obstacle_with(state, segment, guest, host, shared.into_iter()) {
        return Some(why.to_string());
    }
    if !takes_requests(host) {
        return Some("has an agent that is too old".into());
    }
    let running = state.instances_of(&host.id).filter(|row| row.recovery.is_none() && row.state.dies_with_its_owner());
    let others = running.chain(arriving(state, &host.id)).filter(|row| row.id != guest.id);
    let needed = others.map(|row| row.memory_mib).fold(guest.memory_mib, u64::saturating_add);
    if host.agent.as_ref().is_some_and(|agent| needed > segment.placement.usable_mib(agent.memory_mib)) {
        return Some(Obstacle::NoRoom.to_string());
    }
    local.into_iter().filter(|file| file.kind != StateKind::Media).find_map(|file| {
        if let Some(other) = user_of(state, &host.id, file, guest) {
            return Some(format!("uses {} for {}", file.path, other.name));
        }
        // libvirt creates the copy in a pool. If the owner has none at this path either, a symbolic link may lead to
        // one.
        let (directory, _) = file.path.rsplit_once('/').filter(|_| file.kind == StateKind::Disk)?;
        let lacks = has_pool(state.host(&guest.owner)?, directory) && !has_pool(host, directory);
        lacks.then(|| format!("has no active storage pool at {directory}"))
    })
}

fn files(guest: &Instance) -> impl Iterator<Item = &GuestFile> {
    guest.details.iter().flat_map(|details| &details.files)
}

fn arriving<'a>(state: &'a State, host: &HostId) -> impl Iterator<Item = &'a Instance> + use<'a> {
    state.instances_migrating_to(host).filter(|row| state.unexpired_migration(row).is_some())
}

/// Returns another guest that uses a file's path on a host, or is about to.
fn user_of<'a>(state: &'a State, host: &HostId, file: &GuestFile, but: &Instance) -> Option<&'a Instance> {
    let mut guests = state.instances_of(host).chain(arriving(state, host));
    guests.find(|row| row.id != but.id && !row.tracking.undefined && files(row).any(|used| used.path == file.path))
}

fn takes_requests(host: &Host) -> bool {
    host.agent.as_ref().is_some_and(|agent| agent.details.is_some())
}

fn has_pool(host: &Host, directory: &str) -> bool {
    let pools = host.agent.as_ref().and_then(|agent| agent.details.as_ref()?.offers.get(&Resource::Pool));
    let place = format!(" at {directory}");
    pools.is_some_and(|pools| pools.lines().any(|pool| pool.ends_with(&place)))
}
