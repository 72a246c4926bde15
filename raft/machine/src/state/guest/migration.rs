//! Requests for migrations: when the log accepts one, which host it waits for, and how a stopped guest changes hands.

use crate::policy::{copied_files, offline_obstacle, offline_target_obstacle, target_obstacle};
use crate::state::instance::Group;
use crate::state::{Host, Instance, State};
use crate::{
    Added, ClusterTime, Event, GuestRequest, HostId, InstanceState, LogIndex, Migration, Millis, Rejected, Segment,
    Token,
};

impl Instance {
    /// Returns the migration that an open request asks for.
    pub fn migration(&self) -> Option<&Migration> {
        self.tracking.requests.iter().find_map(|request| request.action.migration())
    }

    /// Returns whether it is stopped and on its way to another host. No host may start it meanwhile.
    pub(crate) fn is_migrating_offline(&self) -> bool {
        self.migration().is_some_and(|migration| *migration.is_offline)
    }

    /// Returns the host whose agent has to answer a request next.
    pub(crate) fn addressee<'a>(&'a self, request: &'a GuestRequest) -> &'a HostId {
        let at_target = request.action.migration().filter(|migration| migration.waits_for_target());
        at_target.map_or(&self.owner, |migration| &migration.to)
    }

    /// Returns whether it is as [`Self::hand_over`] has left it.
    pub(in crate::state) fn has_moved_offline(&self) -> bool {
        self.state == InstanceState::Stopped && self.tracking.ordered_elsewhere && self.started_at == Some(self.token.0)
    }

    /// Gives a stopped guest to the host that has just defined it.
    pub(super) fn hand_over(&mut self, to: HostId, at: LogIndex) -> Event {
        let moved = Event::InstanceMoved { instance: self.id, from: self.owner.clone(), to: to.clone() };
        self.set_owner(to, Token(at));
        // The new owner may have a saved image from an earlier stay, and a list that shows that stay's definition.
        self.tracking.ordered_elsewhere = true;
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
    pub(crate) fn unexpired_migration<'a>(&self, row: &'a Instance) -> Option<&'a Migration> {
        row.migration().filter(|migration| migration.time_left(clock(self)) > Millis::ZERO)
    }
}

pub(super) fn clock(state: &State) -> ClusterTime {
    state.cluster().map(|cluster| cluster.clock).unwrap_or_default()
}

/// Checks a requested migration against the state, which may have changed since it was planned. Returns it as it is
/// stored.
pub(super) fn accept(state: &State, row: &Instance, asked: &Migration) -> Result<Migration, Rejected> {
    if !*asked.is_offline {
        Migration::check_uri(&asked.uri).map_err(Rejected::Invalid)?;
    }
    if asked.timeout == Millis::ZERO || asked.timeout > Migration::TIMEOUT_MAX {
        return Err(Rejected::Invalid("the timeout of a migration is between 1 ms and 24 h".into()));
    }
    let to = &asked.to;
    let target = state.host(to).ok_or_else(|| Rejected::UnknownHost(to.clone()))?;
    let conflict = |why: &str| Rejected::Conflict(format!("{} cannot migrate to {to}: {why}", row.name));
    let (needed, verb) =
        if *asked.is_offline { (InstanceState::Stopped, "is stopped") } else { (InstanceState::Running, "runs") };
    let owner = state.host(&row.owner).filter(|owner| owner.up_boot().is_some() && row.recovery.is_none());
    let Some(owner) = owner.filter(|_| row.ha_enabled && row.state == needed) else {
        return Err(conflict(&format!("only a protected guest that {verb} on a host that is up can")));
    };
    let segment = owner.segment().filter(|id| target.segment() == Some(*id) && owner.id != *to);
    let segment = segment.and_then(|id| state.segment(id)).filter(|segment| !segment.platform.is_nova());
    let segment = segment.ok_or_else(|| conflict("that is not another libvirt host of its segment"))?;
    if let Some(open) = state.unexpired_migration(row).filter(|open| open.target_ready) {
        return Err(conflict(&format!("its migration to {} is under way", open.to)));
    }
    check_files_and_target(state, segment, row, target, asked).map_err(|why| conflict(&why))?;
    Ok(Migration { requested_at: clock(state), target_ready: false, is_released: Added(false), ..asked.clone() })
}

fn check_files_and_target(
    state: &State,
    segment: &Segment,
    row: &Instance,
    target: &Host,
    asked: &Migration,
) -> Result<(), String> {
    let obstacle = if *asked.is_offline {
        offline_obstacle(state, segment, row).map_or(Ok(()), Err)?;
        offline_target_obstacle(state, segment, row, target)
    } else if copied_files(state, segment, row)? == asked.copy_files {
        target_obstacle(state, segment, row, target)
    } else {
        return Err("its local files are not those of the plan; repeat the command".into());
    };
    obstacle.map_or(Ok(()), |why| Err(format!("{} {why}", target.id)))
}
