//! Plans of migrations: where each guest goes.
//!
//! | plan | guests | targets |
//! | --- | --- | --- |
//! | *drain* | the protected guests of a host that run, or wait to start there | the other hosts of its segment |
//! | *restore* | the guests that a drain or a recovery took from a host, their *home* | that host |
//! | *move* | one guest, running or stopped | the other hosts of its segment |
//!
//! A plan changes nothing. When a migration is requested, the log checks its files and its target again with the same
//! functions, which are in `state/guest/migration`.

use std::cmp::Reverse;

use super::planner::{Goal, Layout, Planner, Request};
use crate::id::HostId;
use crate::outcome::InstanceState;
use crate::reply::Rejected;
use crate::segment::Segment;
use crate::state::guest::migration::live::{copied_files, target_obstacle};
use crate::state::guest::migration::offline::{offline_obstacle, offline_target_obstacle};
use crate::state::placement::relocation::{drainable, restorable};
use crate::state::{Host, Instance, State, may_run_on};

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
    let guests = state
        .instances_of(name)
        .filter(|guest| guest.recovery.is_none() && (!guest.tracking.undefined || state.awaits_start(guest)));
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

/// Returns the steps of a drain or a restore, by priority and then by size. Only protected guests move.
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
        } else if guest.state != InstanceState::Running && !moves.takes_while_down(guest) {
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
        InstanceState::Crashed if !state.is_at_rest(guest) => {
            Ok(DrainStep::Blocked("it has crashed; start or stop it first".into()))
        }
        InstanceState::Running | InstanceState::Stopped | InstanceState::Crashed => {
            let moves = Moves { state, segment, excluded: &excluded, home: None };
            let (_, step) = moves.place(vec![guest]).pop().expect("every guest gets a step");
            Ok(step)
        }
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

/// The migrations of one drain, restore or move.
struct Moves<'a, 'e> {
    state: &'a State,
    segment: &'a Segment,
    excluded: Exclusion<'e>,
    /// The only target of a restore.
    home: Option<&'a HostId>,
}

impl<'a> Moves<'a, '_> {
    /// Returns whether a guest without a process moves too. A restore brings back only what runs, and the drain of a
    /// reaction must not fail over a guest that its fence would recover.
    fn takes_while_down(&self, guest: &Instance) -> bool {
        let Some(owner) = self.state.host(&guest.owner) else { return false };
        let is_of_reaction =
            owner.open_relocation().is_some_and(|open| owner.reaction_behind_drain(open.began).is_some());
        self.state.awaits_start(guest) && self.home.is_none() && !is_of_reaction
    }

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
        if self.state.is_at_rest(guest) {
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
            if state.is_at_rest(guest) {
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
