//! Plans of migrations: where each guest goes, and which of its files are copied.
//!
//! | plan | guests | targets |
//! | --- | --- | --- |
//! | *drain* | the running protected guests of a host | the other hosts of its segment |
//! | *restore* | the guests that a drain or a recovery took from a host, their *home* | that host |
//! | *move* | one guest, running or stopped | the other hosts of its segment |
//!
//! A plan changes nothing. When a migration is requested, the log checks its files and its target again with the same
//! functions.

use std::cmp::Reverse;

use super::eligibility::{Obstacle, obstacle_for_files};
use super::offline::{offline_obstacle, offline_target_obstacle};
use super::planner::{Goal, Layout, Planner, Request};
use crate::state::may_run_on;
use crate::{
    GuestDetails, GuestFile, Host, HostId, Instance, InstanceState, Rejected, Resource, Segment, State, StateKind,
    Version,
};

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

/// Returns the caller's own reason against a host, which the replicated state does not know.
pub(super) type Exclusion<'a> = &'a dyn Fn(&HostId) -> Option<&'static str>;

/// Plans the drain of a host, highest priority first. `excluded` gives the caller's own reason against a target, which
/// the replicated state does not know.
pub fn plan_drain<'a>(
    state: &'a State,
    name: &HostId,
    excluded: impl Fn(&HostId) -> Option<&'static str>,
) -> Result<Vec<(&'a Instance, DrainStep)>, Rejected> {
    plan_drain_without(state, name, &excluded, &|_| false)
}

/// Plans a drain that does not try again to move the guests whose migrations have failed.
pub(super) fn plan_drain_without<'a>(
    state: &'a State,
    name: &HostId,
    excluded: Exclusion<'_>,
    has_failed: &dyn Fn(&Instance) -> bool,
) -> Result<Vec<(&'a Instance, DrainStep)>, Rejected> {
    let segment = drainable(state, name)?;
    let guests = state.instances_of(name).filter(|guest| guest.recovery.is_none() && !guest.tracking.undefined);
    let mut plan = plan_all(&Moves { state, segment, excluded, home: None }, guests, has_failed);
    // The host is not empty while a recovery or a migration is still bringing a guest to it.
    let host = state.host(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    for guest in state.bound_for(&host.id) {
        plan.push((guest, DrainStep::Blocked(format!("it is on its way to {name}; wait until it has arrived"))));
    }
    Ok(plan)
}

/// Plans the return of the guests that a drain or a recovery took from a host. It breaks no rule, not even a soft one.
pub fn plan_restore<'a>(
    state: &'a State,
    name: &HostId,
    excluded: impl Fn(&HostId) -> Option<&'static str>,
) -> Result<Vec<(&'a Instance, DrainStep)>, Rejected> {
    plan_restore_without(state, name, &excluded, &|_| false)
}

/// Plans a restore that does not try again to move the guests whose migrations have failed.
pub(super) fn plan_restore_without<'a>(
    state: &'a State,
    name: &HostId,
    excluded: Exclusion<'_>,
    has_failed: &dyn Fn(&Instance) -> bool,
) -> Result<Vec<(&'a Instance, DrainStep)>, Rejected> {
    let segment = restorable(state, name)?;
    let mut plan = Vec::new();
    let mut guests = Vec::new();
    for guest in state.instances_away().filter(|guest| guest.tracking.home.as_ref() == Some(name)) {
        let is_in_segment = state.segment_of(&guest.owner).is_some_and(|current| current.id == segment.id);
        if guest.tracking.undefined || !is_in_segment {
            continue;
        }
        match why_owner_cannot_send(state, guest, excluded) {
            Some(why) => plan.push((guest, DrainStep::Blocked(why))),
            None => guests.push(guest),
        }
    }
    let home = state.host(name).map(|host| &host.id);
    plan.extend(plan_all(&Moves { state, segment, excluded, home }, guests.into_iter(), has_failed));
    Ok(plan)
}

/// Returns why a guest's present owner cannot migrate it home.
fn why_owner_cannot_send(state: &State, guest: &Instance, excluded: Exclusion<'_>) -> Option<String> {
    let owner = &guest.owner;
    if guest.recovery.is_some() {
        return Some("it is being recovered".into());
    }
    if let Some(why) = excluded(owner) {
        return Some(format!("its host {owner} {why}"));
    }
    if state.host(owner).and_then(Host::up_boot).is_none() {
        return Some(format!("its host {owner} is not up"));
    }
    None
}

/// Returns the steps of a drain or a restore, by priority and then by size. Only running protected guests move.
fn plan_all<'a>(
    moves: &Moves<'a, '_>,
    guests: impl Iterator<Item = &'a Instance>,
    has_failed: &dyn Fn(&Instance) -> bool,
) -> Vec<(&'a Instance, DrainStep)> {
    let mut plan = Vec::new();
    let mut movers = Vec::new();
    for guest in guests {
        if let Some(target) = migration_under_way(moves.state, guest) {
            plan.push((guest, DrainStep::UnderWay(target.clone())));
        } else if guest.state == InstanceState::Migrated {
            // It has left already, and needs no step.
        } else if guest.state != InstanceState::Running {
            plan.push((guest, DrainStep::Stays("it is not running")));
        } else if !guest.ha_enabled {
            plan.push((guest, DrainStep::Stays("it is running, and is not protected")));
        } else if has_failed(guest) {
            plan.push((guest, DrainStep::Blocked("its migration has failed".into())));
        } else {
            movers.push(guest);
        }
    }
    plan.extend(moves.place(movers));
    plan.sort_by_key(|(guest, _)| (Reverse(guest.priority), Reverse(guest.memory_mib), &guest.name));
    plan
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
    if let Some(target) = migration_under_way(state, guest) {
        return Ok(DrainStep::UnderWay(target.clone()));
    }
    if !guest.ha_enabled {
        return Ok(DrainStep::Blocked("it is not protected; protect it first, or move it with virsh".into()));
    }
    match guest.state {
        InstanceState::Running | InstanceState::Stopped => {
            let moves = Moves { state, segment, excluded: &excluded, home: None };
            let (_, step) = moves.place(vec![guest]).pop().expect("every guest gets a step");
            Ok(step)
        }
        InstanceState::Crashed => Ok(DrainStep::Blocked("it has crashed; start or stop it first".into())),
        InstanceState::Moving | InstanceState::Migrated => Ok(DrainStep::Blocked("it is between two hosts".into())),
    }
}

/// Returns the target of a guest's live migration, if that has begun.
fn migration_under_way<'a>(state: &'a State, guest: &'a Instance) -> Option<&'a HostId> {
    if let Some(migration) = state.unexpired_migration(guest)
        && migration.target_ready
    {
        return Some(&migration.to);
    }
    if guest.state == InstanceState::Migrated {
        // The guest has left, and the log has yet to give it to the host that lists it.
        return other_copy(state, guest);
    }
    None
}

/// Returns a host other than its owner that may run a guest.
fn other_copy<'a>(state: &'a State, guest: &Instance) -> Option<&'a HostId> {
    may_run_on(state, guest.id).map(|host| &host.id).find(|host| **host != guest.owner)
}

/// Returns the segment of a host that can be drained.
pub(crate) fn drainable<'a>(state: &'a State, name: &HostId) -> Result<&'a Segment, Rejected> {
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
        Some(_) if !host.takes_guest_requests() => {
            format!("the agent of {name} is too old for this; upgrade and restart it")
        }
        Some(segment) => return Ok(segment),
    };
    Err(Rejected::Conflict(why))
}

/// Returns the segment of a host that can get its guests back.
pub(crate) fn restorable<'a>(state: &'a State, name: &HostId) -> Result<&'a Segment, Rejected> {
    let host = state.host(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if state.platform(name).is_nova() {
        return Err(Rejected::Conflict(format!("Nova places the servers of {name}; use 'openstack server migrate'")));
    }
    if !state.plans_placement() {
        return Err(Rejected::NeedsVersion(Version::PLANS_PLACEMENT));
    }
    if host.maintenance.is_some() {
        let why = format!(
            "{name} is in maintenance; end that first, with 'quorumfence host maintenance off {name} --reason TEXT'"
        );
        return Err(Rejected::Conflict(why));
    }
    drainable(state, name)
}

/// The migrations of one drain, restore or move.
struct Moves<'a, 'e> {
    state: &'a State,
    segment: &'a Segment,
    excluded: Exclusion<'e>,
    /// The only target of a restore.
    home: Option<&'a HostId>,
}

impl<'a> Moves<'a, '_> {
    /// Returns one step for each guest: its move, or the reason why it is blocked.
    fn place(&self, guests: Vec<&'a Instance>) -> Vec<(&'a Instance, DrainStep)> {
        let mut plan = Vec::new();
        let mut movers = Vec::new();
        for guest in guests {
            match self.files_to_copy(guest) {
                Ok(copy_files) => movers.push((guest, copy_files)),
                Err(why) => plan.push((guest, DrainStep::Blocked(why))),
            }
        }
        while !movers.is_empty() {
            let planner = self.planner(movers.iter().map(|(guest, _)| *guest));
            // The planner knows each guest by its position in `movers`.
            let all = Vec::from_iter(0..movers.len());
            let mut layout = planner.layout.clone();
            layout.lift(&all);
            let unplaced = planner.plan(&mut layout, &all, Goal::Best);
            // A guest that stays on its host still counts for its rules, so the others are planned again without it.
            // Each further round has fewer guests, so the loop ends.
            let is_final = unplaced.iter().all(|guest| !planner.is_constrained(*guest));
            for (index, (guest, copy_files)) in std::mem::take(&mut movers).into_iter().enumerate() {
                match planner.host_of(&layout, index) {
                    None => plan.push((guest, DrainStep::Blocked(self.explain(&planner, &layout, index)))),
                    Some(host) if is_final => plan.push((guest, DrainStep::Move { to: host.id.clone(), copy_files })),
                    Some(_) => movers.push((guest, copy_files)),
                }
            }
        }
        plan
    }

    /// Returns what a guest's move copies, or why it cannot move to any host.
    fn files_to_copy(&self, guest: &Instance) -> Result<Vec<String>, String> {
        if let Some(other) = other_copy(self.state, guest) {
            return Err(format!("{other} reports a copy of it; wait until that migration has ended"));
        }
        if guest.state == InstanceState::Stopped {
            return match offline_obstacle(self.state, self.segment, guest) {
                Some(why) => Err(why),
                None => Ok(Vec::new()),
            };
        }
        copied_files(self.state, self.segment, guest)
    }

    fn planner(&self, guests: impl Iterator<Item = &'a Instance>) -> Planner<'a> {
        let Self { state, segment, home, .. } = *self;
        let requests = Vec::from_iter(guests.map(|guest| Request { own: home, ..Request::of(guest) }));
        let excluded = |host: &Host| {
            let is_target = match home {
                Some(home) => host.id == *home,
                // All guests of a drain or a move have the same owner.
                None => host.id != requests[0].row.owner,
            };
            if is_target { (self.excluded)(&host.id) } else { Some("is not a target") }
        };
        let eligibility = move |guest: &Instance, host: &Host| {
            if guest.state == InstanceState::Stopped {
                offline_target_obstacle(state, segment, guest, host)
            } else {
                target_obstacle(state, segment, guest, host)
            }
        };
        let mut planner = Planner::new(state, segment, &requests, &excluded, Box::new(eligibility));
        if home.is_some() {
            // A restore breaks no placement rule, not even a soft one.
            planner.harden_rules();
        }
        planner
    }

    /// Says why the planner has found no target for a guest. For a restore, only the home's reason matters.
    fn explain(&self, planner: &Planner<'_>, layout: &Layout, guest: usize) -> String {
        if let Some(home) = self.home
            && let Some(host) = planner.index_of(home)
        {
            return format!("{home} {}", planner.why_not(layout, guest, host));
        }
        planner.explain(layout, guest)
    }
}

/// Returns a guest's details, unless its owner has a definition that has not reached the log.
pub(super) fn current_details(guest: &Instance) -> Option<&GuestDetails> {
    if guest.tracking.definition_outdated {
        return None;
    }
    guest.details.as_deref()
}

/// Returns the paths that a live migration of a guest copies, or why the guest cannot migrate to any host.
pub(crate) fn copied_files(state: &State, segment: &Segment, guest: &Instance) -> Result<Vec<String>, String> {
    let details = current_details(guest).ok_or_else(|| Obstacle::DefinitionOutdated.to_string())?;
    if guest.is_requested_to_stop() {
        return Err("it is being stopped".into());
    }
    let mut paths = Vec::new();
    for file in &details.files {
        match file_step(state, segment, guest, details, file) {
            FileStep::Leave => {}
            FileStep::Copy => paths.push(file.path.clone()),
            FileStep::Refuse(why) => return Err(format!("its {file} {why}")),
        }
    }
    Ok(paths)
}

/// What a live migration does with one file.
enum FileStep {
    /// The target uses what it finds at the same path.
    Leave,
    Copy,
    /// The guest cannot migrate. The text is the rest of a sentence about the file.
    Refuse(&'static str),
}

fn file_step(state: &State, segment: &Segment, guest: &Instance, details: &GuestDetails, file: &GuestFile) -> FileStep {
    let is_shared = segment.placement.is_shared(file);
    match file.kind {
        StateKind::Device => FileStep::Refuse("cannot be migrated"),
        StateKind::Tpm if is_shared => {
            FileStep::Refuse("is on shared storage, where libvirt may delete it if a migration fails")
        }
        StateKind::Disk | StateKind::Media | StateKind::Nvram if is_shared => FileStep::Leave,
        StateKind::Media if details.may_lose.contains(&StateKind::Media) => FileStep::Leave,
        StateKind::Media => FileStep::Refuse(
            "is local and read-only, so it is not copied; remove it, or put it on the targets and add media to --may-lose",
        ),
        StateKind::Disk | StateKind::Tpm | StateKind::Nvram => {
            let is_regular = file.path.starts_with('/') && !file.path.starts_with("/dev/");
            if !is_regular {
                FileStep::Refuse("is neither shared nor a file that can be copied")
            } else if other_user_of(state, &guest.owner, file, guest).is_some() {
                FileStep::Refuse("is local, and another guest uses it too")
            } else {
                FileStep::Copy
            }
        }
    }
}

/// Returns why a guest cannot migrate to a host, as the rest of a sentence that begins with the host's name.
pub(crate) fn target_obstacle(state: &State, segment: &Segment, guest: &Instance, host: &Host) -> Option<String> {
    let (shared, local): (Vec<_>, Vec<_>) = files(guest).partition(|file| segment.placement.is_shared(file));
    let goes_home = guest.tracking.home.as_ref() == Some(&host.id);
    if let Some(why) = obstacle_for_files(state, segment, guest, host, shared.into_iter(), goes_home) {
        return Some(why.to_string());
    }
    if !host.takes_guest_requests() {
        return Some("has an agent that is too old".into());
    }
    // A host's answer is about a start, which would not bring the local disks along.
    let copies_disks = local.iter().any(|file| file.kind == StateKind::Disk);
    if !copies_disks && let Some(objection) = host.objection(guest) {
        return Some(objection.to_string());
    }
    for file in local.into_iter().filter(|file| file.kind != StateKind::Media) {
        // The copy would overwrite the other guest's file.
        if let Some(other) = other_user_of(state, &host.id, file, guest) {
            return Some(format!("uses {} for {}", file.path, other.name));
        }
        if file.kind == StateKind::Disk
            && let Some(directory) = missing_pool(state, guest, file, host)
        {
            return Some(format!("has no active storage pool at {directory}"));
        }
    }
    None
}

/// Returns the directory of a local disk if the target lacks the storage pool in which libvirt would create the copy.
fn missing_pool<'a>(state: &State, guest: &Instance, disk: &'a GuestFile, target: &Host) -> Option<&'a str> {
    let (directory, _) = disk.path.rsplit_once('/')?;
    let owner = state.host(&guest.owner)?;
    // If the owner has no pool at this path either, a symbolic link may lead to one.
    if has_pool(owner, directory) && !has_pool(target, directory) { Some(directory) } else { None }
}

fn files(guest: &Instance) -> impl Iterator<Item = &GuestFile> {
    guest.details.iter().flat_map(|details| &details.files)
}

/// Returns another guest that uses a file's path on a host, or is about to.
fn other_user_of<'a>(state: &'a State, host: &HostId, file: &GuestFile, guest: &Instance) -> Option<&'a Instance> {
    let on_host = state.instances_of(host).chain(state.instances_arriving_at(host));
    let mut others = on_host.filter(|other| other.id != guest.id && !other.tracking.undefined);
    others.find(|other| files(other).any(|used| used.path == file.path))
}

fn has_pool(host: &Host, directory: &str) -> bool {
    let Some(details) = host.agent.as_ref().and_then(|agent| agent.details.as_ref()) else { return false };
    let Some(pools) = details.offers.get(&Resource::Pool) else { return false };
    let place = format!(" at {directory}");
    pools.lines().any(|pool| pool.ends_with(&place))
}
