//! Plans of migrations: where one guest, each guest of a host or each that it has lost goes, and which of its files are copied.

use std::cmp::Reverse;

use super::eligibility::{Obstacle, obstacle_with};
use super::offline::{offline_obstacle, offline_target_obstacle};
use super::planner::{Goal, Layout, Planner, Request};
use crate::state::may_run_on;
use crate::{GuestFile, Host, HostId, Instance, InstanceState, Rejected, Resource, Segment, State, StateKind, Version};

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

/// Returns a reason against a target that the log does not know.
pub(super) type Exclusion<'a> = &'a dyn Fn(&HostId) -> Option<&'static str>;

/// Plans the drain of a host, highest priority first. `excluded` gives a reason against a target that the log does not
/// know.
pub fn plan_drain<'a>(
    state: &'a State,
    name: &HostId,
    excluded: impl Fn(&HostId) -> Option<&'static str>,
) -> Result<Vec<(&'a Instance, DrainStep)>, Rejected> {
    plan_drain_without(state, name, &excluded, &|_| false)
}

/// Like [`plan_drain`], where the guests whose migrations have failed stay.
pub(super) fn plan_drain_without<'a>(
    state: &'a State,
    name: &HostId,
    excluded: Exclusion<'_>,
    has_failed: &dyn Fn(&Instance) -> bool,
) -> Result<Vec<(&'a Instance, DrainStep)>, Rejected> {
    let segment = drainable(state, name)?;
    let guests = state.instances_of(name).filter(|row| row.recovery.is_none() && !row.tracking.undefined);
    let mut plan = plan_all(&Moves { state, segment, excluded, home: None }, guests, has_failed);
    let why = || DrainStep::Blocked(format!("it is on its way to {name}; wait until it has arrived"));
    let name = &state.host(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?.id;
    plan.extend(state.bound_for(name).map(|row| (row, why())));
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

/// Like [`plan_restore`], where the guests whose migrations have failed stay.
pub(super) fn plan_restore_without<'a>(
    state: &'a State,
    name: &HostId,
    excluded: Exclusion<'_>,
    has_failed: &dyn Fn(&Instance) -> bool,
) -> Result<Vec<(&'a Instance, DrainStep)>, Rejected> {
    let segment = restorable(state, name)?;
    let away = state.instances_away().filter(|row| row.tracking.home.as_ref() == Some(name) && !row.tracking.undefined);
    let mut plan = Vec::new();
    let mut guests = Vec::new();
    for guest in away.filter(|row| state.segment_of(&row.owner).is_some_and(|own| own.id == segment.id)) {
        let trouble = excluded(&guest.owner).or(state
            .host(&guest.owner)
            .and_then(Host::up_boot)
            .is_none()
            .then_some("is not up"));
        match trouble {
            _ if guest.recovery.is_some() => plan.push((guest, DrainStep::Blocked("it is being recovered".into()))),
            Some(why) => plan.push((guest, DrainStep::Blocked(format!("its host {} {why}", guest.owner)))),
            None => guests.push(guest),
        }
    }
    let home = state.host(name).map(|host| &host.id);
    plan.extend(plan_all(&Moves { state, segment, excluded, home }, guests.into_iter(), has_failed));
    Ok(plan)
}

fn plan_all<'a>(
    moves: &Moves<'a, '_>,
    guests: impl Iterator<Item = &'a Instance>,
    has_failed: &dyn Fn(&Instance) -> bool,
) -> Vec<(&'a Instance, DrainStep)> {
    let mut plan = Vec::new();
    let mut movers = Vec::new();
    for guest in guests {
        match under_way(moves.state, guest) {
            Some(step) => plan.push((guest, step)),
            None if guest.state == InstanceState::Migrated => {}
            None if guest.state != InstanceState::Running => plan.push((guest, DrainStep::Stays("it is not running"))),
            None if !guest.ha_enabled => plan.push((guest, DrainStep::Stays("it is running, and is not protected"))),
            None if has_failed(guest) => plan.push((guest, DrainStep::Blocked("its migration has failed".into()))),
            None => movers.push(guest),
        }
    }
    plan.extend(moves.place(movers));
    plan.sort_by_key(|(row, _)| (Reverse(row.priority), Reverse(row.memory_mib), &row.name));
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
    if let Some(step) = under_way(state, guest) {
        return Ok(step);
    }
    let why = match guest.state {
        _ if !guest.ha_enabled => "it is not protected; protect it first, or move it with virsh",
        InstanceState::Running | InstanceState::Stopped => {
            let mut plan = Moves { state, segment, excluded: &excluded, home: None }.place(vec![guest]);
            return Ok(plan.pop().expect("every guest gets a step").1);
        }
        InstanceState::Crashed => "it has crashed; start or stop it first",
        InstanceState::Moving | InstanceState::Migrated => "it is between two hosts",
    };
    Ok(DrainStep::Blocked(why.into()))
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
        Some(_) if !takes_requests(host) => format!("the agent of {name} is too old for this; upgrade and restart it"),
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
            let all = Vec::from_iter(0..movers.len());
            let mut layout = planner.layout.clone();
            layout.lift(&all);
            let left = planner.plan(&mut layout, &all, Goal::Best);
            // A guest that stays on its host still counts for its rules, so the others are planned again.
            let is_final = left.iter().all(|guest| !planner.is_constrained(*guest));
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
            return offline_obstacle(self.state, self.segment, guest).map_or(Ok(Vec::new()), Err);
        }
        copied_files(self.state, self.segment, guest)
    }

    fn planner(&self, guests: impl Iterator<Item = &'a Instance>) -> Planner<'a> {
        let Self { state, segment, home, .. } = *self;
        let requests = Vec::from_iter(guests.map(|row| Request { own: home, ..Request::of(row) }));
        let excluded = |host: &Host| {
            let is_out = home.map_or_else(|| host.id == requests[0].row.owner, |home| host.id != *home);
            if is_out { Some("is not a target") } else { (self.excluded)(&host.id) }
        };
        let eligibility = move |guest: &Instance, host: &Host| {
            let obstacle =
                if guest.state == InstanceState::Stopped { offline_target_obstacle } else { target_obstacle };
            obstacle(state, segment, guest, host)
        };
        let mut planner = Planner::new(state, segment, &requests, &excluded, Box::new(eligibility));
        if home.is_some() {
            planner.harden_rules();
        }
        planner
    }

    fn explain(&self, planner: &Planner<'_>, layout: &Layout, guest: usize) -> String {
        match self.home.and_then(|home| Some((home, planner.index_of(home)?))) {
            Some((name, host)) => format!("{name} {}", planner.why_not(layout, guest, host)),
            None => planner.explain(layout, guest),
        }
    }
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
    let goes_home = guest.tracking.home.as_ref() == Some(&host.id);
    if let Some(why) = obstacle_with(state, segment, guest, host, shared.into_iter(), goes_home) {
        return Some(why.to_string());
    }
    if !takes_requests(host) {
        return Some("has an agent that is too old".into());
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

/// Returns another guest that uses a file's path on a host, or is about to.
fn user_of<'a>(state: &'a State, host: &HostId, file: &GuestFile, but: &Instance) -> Option<&'a Instance> {
    let mut guests = state.instances_of(host).chain(state.instances_arriving_at(host));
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
