//! Requests for migrations: when the log accepts one, which host it waits for, and how a stopped guest changes hands.
//!
//! A migration has two steps. `request::apply_result` advances it after a success, and closes it after a failure.
//!
//! | kind | step | after it |
//! | --- | --- | --- |
//! | live | 1. The target checks that it would overwrite nothing. | `target_ready` is set. |
//! | live | 2. The owner migrates the guest. | The hosts' inventories change the owner. |
//! | offline | 1. The owner refuses starts, and uploads the guest's state. | `is_released` is set. |
//! | offline | 2. The target defines the guest, and restores its state. | The target is the owner. |
//!
//! Invariant: a stopped guest changes hands only after its owner has released it (rule 53 in deploy/docs/safety.md).

pub(crate) mod live;
pub(crate) mod offline;

use self::live::{copied_files, target_obstacle};
use self::offline::{offline_obstacle, offline_target_obstacle};
use crate::added::Added;
use crate::event::Event;
use crate::guest::{GuestRequest, Migration};
use crate::id::HostId;
use crate::outcome::InstanceState;
use crate::reply::Rejected;
use crate::segment::Segment;
use crate::state::instance::Group;
use crate::state::{Host, Instance, State};
use crate::time::Millis;
use crate::token::{LogIndex, Token};

impl Instance {
    /// Returns the migration that an open request asks for.
    pub fn migration(&self) -> Option<&Migration> {
        self.tracking.requests.iter().find_map(|request| request.action.migration())
    }

    /// Returns whether the guest is stopped and on its way to another host. No host may start it meanwhile.
    pub(crate) fn is_migrating_offline(&self) -> bool {
        self.migration().is_some_and(|migration| *migration.is_offline)
    }

    /// Returns the host whose agent has to answer a request next.
    pub(crate) fn addressee<'a>(&'a self, request: &'a GuestRequest) -> &'a HostId {
        match request.action.migration() {
            Some(migration) if migration.waits_for_target() => &migration.to,
            Some(_) | None => &self.owner,
        }
    }

    /// Returns whether [`Self::hand_over`] gave the guest to its owner, and it has not run since.
    pub(in crate::state) fn has_moved_offline(&self) -> bool {
        self.state == InstanceState::Stopped && self.tracking.ordered_elsewhere && self.started_at == Some(self.token.0)
    }

    /// Gives a stopped guest to the host that has just defined it.
    pub(super) fn hand_over(&mut self, to: HostId, at: LogIndex, awaits_start: bool) -> Event {
        let moved = Event::InstanceMoved { instance: self.id, from: self.owner.clone(), to: to.clone() };
        let dead_sessions = self.tracking.dead_sessions.clone();
        self.set_owner(to, Token(at));
        self.state = InstanceState::Stopped;
        if awaits_start {
            // The locks of its last run may still be on its images.
            self.tracking.dead_sessions = dead_sessions;
        }

        // The new owner may have a saved image from an earlier stay, which this marks as stale.
        self.tracking.ordered_elsewhere = true;
        // Its inventories from before this entry may show that stay's definition, and must be ignored.
        self.started_at = Some(at);
        moved
    }
}

impl State {
    /// Returns the guests with an open request to migrate to a host.
    pub(crate) fn instances_migrating_to(&self, host: &HostId) -> impl Iterator<Item = &Instance> + use<'_> {
        self.instances.group(&Group::MigratingTo(host.clone()))
    }

    /// Returns a guest's open migration, unless its time has run out.
    pub(crate) fn unexpired_migration<'a>(&self, guest: &'a Instance) -> Option<&'a Migration> {
        guest.migration().filter(|migration| migration.time_left(self.clock()) > Millis::ZERO)
    }
}

/// Checks a requested migration against the state, which may have changed since it was planned. Returns it as it is
/// stored.
pub(super) fn accept(state: &State, guest: &Instance, asked: &Migration) -> Result<Migration, Rejected> {
    if !*asked.is_offline {
        Migration::check_uri(&asked.uri).map_err(Rejected::Invalid)?;
    }
    if asked.timeout == Millis::ZERO || asked.timeout > Migration::TIMEOUT_MAX {
        return Err(Rejected::Invalid("the timeout of a migration is between 1 ms and 24 h".into()));
    }
    let to = &asked.to;
    let target = state.host(to).ok_or_else(|| Rejected::UnknownHost(to.clone()))?;
    if let Err(why) = check_against_state(state, guest, target, asked) {
        return Err(Rejected::Conflict(format!("{} cannot migrate to {to}: {why}", guest.name)));
    }
    // Only the state machine sets these fields, so that a request cannot skip the first step.
    Ok(Migration { requested_at: state.clock(), target_ready: false, is_released: Added(false), ..asked.clone() })
}

fn check_against_state(state: &State, guest: &Instance, target: &Host, asked: &Migration) -> Result<(), String> {
    check_guest_may_leave(state, guest, asked)?;
    let Some(segment) = common_libvirt_segment(state, &guest.owner, target) else {
        return Err("that is not another libvirt host of its segment".into());
    };
    // A live migration may be replaced until its target is ready, because its owner has not begun it before that. An
    // offline migration never sets `target_ready`, so it may be replaced at either step.
    if let Some(open) = state.unexpired_migration(guest)
        && open.target_ready
    {
        return Err(format!("its migration to {} is under way", open.to));
    }

    let obstacle = if *asked.is_offline {
        if let Some(why) = offline_obstacle(state, segment, guest) {
            return Err(why);
        }
        offline_target_obstacle(state, segment, guest, target)
    } else {
        if copied_files(state, segment, guest)? != asked.copy_files {
            return Err("its local files are not those of the plan; repeat the command".into());
        }
        target_obstacle(state, segment, guest, target)
    };
    match obstacle {
        Some(why) => Err(format!("{} {why}", target.id)),
        None => Ok(()),
    }
}

fn check_guest_may_leave(state: &State, guest: &Instance, asked: &Migration) -> Result<(), String> {
    let is_in_needed_state =
        if *asked.is_offline { state.is_at_rest(guest) } else { guest.state == InstanceState::Running };
    let is_owner_up = state.host(&guest.owner).and_then(Host::up_boot).is_some();
    if is_owner_up && guest.recovery.is_none() && guest.ha_enabled && is_in_needed_state {
        return Ok(());
    }
    let verb = if *asked.is_offline { "is stopped" } else { "runs" };
    Err(format!("only a protected guest that {verb} on a host that is up can"))
}

/// Returns the owner's segment, if that is a libvirt segment and the target is another host of it.
fn common_libvirt_segment<'a>(state: &'a State, owner: &HostId, target: &Host) -> Option<&'a Segment> {
    let segment = state.segment_of(owner)?;
    if segment.platform.is_nova() || target.id == *owner || target.segment() != Some(&segment.id) {
        return None;
    }
    Some(segment)
}
