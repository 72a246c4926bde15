//! Requests for live migrations: when the log accepts one, and which host it waits for.

use crate::policy::{copied_files, target_obstacle};
use crate::state::instance::Group;
use crate::state::{Instance, State};
use crate::{ClusterTime, GuestRequest, HostId, InstanceState, Migration, Millis, Rejected};

impl Instance {
    /// Returns the live migration that an open request asks for.
    pub fn migration(&self) -> Option<&Migration> {
        self.tracking.requests.iter().find_map(|request| request.action.migration())
    }

    /// Returns the host whose agent has to answer a request next.
    pub(crate) fn addressee<'a>(&'a self, request: &'a GuestRequest) -> &'a HostId {
        let unchecked = request.action.migration().filter(|migration| !migration.target_ready);
        unchecked.map_or(&self.owner, |migration| &migration.to)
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
    Migration::check_uri(&asked.uri).map_err(Rejected::Invalid)?;
    if asked.timeout == Millis::ZERO || asked.timeout > Migration::TIMEOUT_MAX {
        return Err(Rejected::Invalid("the timeout of a migration is between 1 ms and 24 h".into()));
    }
    let to = &asked.to;
    let target = state.host(to).ok_or_else(|| Rejected::UnknownHost(to.clone()))?;
    let conflict = |why: &str| Rejected::Conflict(format!("{} cannot migrate to {to}: {why}", row.name));
    let owner = state.host(&row.owner).filter(|owner| owner.up_boot().is_some() && row.recovery.is_none());
    let Some(owner) = owner.filter(|_| row.ha_enabled && row.state == InstanceState::Running) else {
        return Err(conflict("only a protected guest that runs on a host that is up can"));
    };
    let segment = owner.segment().filter(|id| target.segment() == Some(*id) && owner.id != *to);
    let segment = segment.and_then(|id| state.segment(id)).filter(|segment| !segment.platform.is_nova());
    let segment = segment.ok_or_else(|| conflict("that is not another libvirt host of its segment"))?;
    if let Some(open) = state.unexpired_migration(row).filter(|open| open.target_ready) {
        return Err(conflict(&format!("its migration to {} is under way", open.to)));
    }
    if copied_files(state, segment, row).map_err(|why| conflict(&why))? != asked.copy_files {
        return Err(conflict("its local files are not those of the plan; repeat the command"));
    }
    if let Some(why) = target_obstacle(state, segment, row, target) {
        return Err(conflict(&format!("{to} {why}")));
    }
    Ok(Migration { requested_at: clock(state), target_ready: false, ..asked.clone() })
}
