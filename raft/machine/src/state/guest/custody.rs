//! Views of the state for one host's agent: which guests it may start, and which requests are due.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{crash, is_in_service, migration};
use crate::state::{Cluster, Host, HostState, Instance, State, may_run_on, monitor, recovery};
use crate::{
    Added, BootId, Custody, CustodyMode, GuestAction, GuestRecord, GuestRequest, HostId, InstanceId, InstanceState,
    Location, Ownership,
};

impl State {
    /// Returns what a controller sends to an agent that lists these guests. It looks at other hosts only
    /// during an evacuation or a migration, and so leaves out the [storage of the segment](Self::segment_storage).
    pub fn custody(&self, name: &HostId, boot: BootId, listed: &[InstanceId]) -> Custody {
        let Some(host) = self.host(name) else { return Custody::default() };
        let unit_restarts = monitor::ordered_restarts(self, host);
        let guest_checks = self.segment_of(name).map(|segment| *segment.policy.guest_checks).unwrap_or_default();
        let is_managed = host.state != HostState::New && self.cluster().is_some_and(Cluster::was_armed);
        if self.platform(name).is_nova() {
            let mut custody =
                Custody { takes_details: self.guards_guests(), unit_restarts, guest_checks, ..Custody::default() };
            custody.feeder = self.feeder_orders(host);
            custody.behind_blocklist = self.guests_behind_blocklist(host, listed);
            if is_managed && self.follows_servers() {
                // nova-compute undefines the evacuated servers before it takes the orders that start them.
                let servers = listed.iter().chain(self.departed(host));
                custody.guests = servers.map(|id| (*id, self.server_ownership(host, boot, *id))).collect();
                custody.stale_locks = self.stale_locks_for(host);
                custody.drilled = self.drilled_guests(name);
                custody.mode = CustodyMode::Guard;
            }
            return custody;
        }
        let mode = match (is_managed, self.guards_guests()) {
            (false, _) => CustodyMode::Observe,
            (true, false) => CustodyMode::AutostartOff,
            (true, true) => CustodyMode::Guard,
        };
        if !self.guards_guests() {
            return Custody { mode, ..Custody::default() };
        }
        let mut due: Vec<(&Instance, &GuestRequest)> = self
            .instances_of(name)
            .chain(self.instances_migrating_to(name))
            .flat_map(|row| self.due_requests(host, boot, row).map(move |request| (row, request)))
            .collect();
        due.sort_by_key(|(row, _)| Reverse(row.priority));
        let outdated = self.instances_of(name).filter(|row| row.tracking.definition_outdated);
        Custody {
            mode,
            takes_details: true,
            guests: listed.iter().map(|id| (*id, self.guarded_ownership(host, boot, *id))).collect(),
            requests: due.into_iter().map(|(row, request)| (row.id, request.token)).collect(),
            definitions_wanted: outdated.map(|row| row.id).collect(),
            unit_restarts,
            storage: None,
            watched_state: self.watched_state(host, boot),
            stale_locks: BTreeSet::new(),
            awaited: listed.iter().copied().filter(|id| self.is_agent_awaited(*id)).collect(),
            drilled: self.drilled_guests(name),
            feeder: self.feeder_orders(host),
            behind_blocklist: self.guests_behind_blocklist(host, listed),
            guest_checks,
        }
    }

    /// Returns what the agent of a host reads about one guest. Unlike [`Self::custody`] it considers what other hosts
    /// list.
    pub fn guest_record(&self, name: &HostId, id: InstanceId) -> Option<GuestRecord> {
        let host = self.host(name)?;
        let (boot, row) = (host.agent.as_ref()?.boot, self.instance(&id));
        let mut ownership = self.ownership(host, boot, id);
        // Older cluster versions do not record where starts were ordered.
        ownership.stale |= !self.guards_guests();
        if let Some(other) = may_run_on(self, id).find(|other| other.id != *name) {
            ownership.location = Location::Elsewhere(other.id.clone());
            // That host may be the source, and alive.
            *ownership.is_abandoned = false;
        } else if matches!(ownership.location, Location::Here | Location::Migrated) && self.may_be_recovered(id) {
            ownership.location = Location::Undecided;
        }
        let mut requests: Vec<GuestRequest> =
            row.into_iter().flat_map(|row| self.due_requests(host, boot, row)).cloned().collect();
        for request in &mut requests {
            if let GuestAction::Migrate(open) = &mut request.action {
                open.timeout = open.time_left(migration::clock(self));
            }
        }
        let starts = requests.iter().any(|open| open.action.power() == Some(true) || open.action.migration().is_some());
        let current = row.filter(|row| starts && !row.tracking.definition_outdated);
        // The copies hold a guest's keys, so only a host that is to start it or take it over gets them.
        let is_to_start = |row: &&Instance| {
            row.assignment().is_some_and(|order| order.host == *name)
                || requests.iter().any(|open| open.action.power() == Some(true))
                || (row.owner != *name && requests.iter().any(|open| open.action.is_offline_migration()))
        };
        let restores = row.filter(is_to_start).map(|row| self.restores(row, name)).unwrap_or_default();
        let recovered_here = row.filter(|row| row.assignment().is_some_and(|order| order.host == *name));
        let seen_at = recovered_here.and_then(|row| row.seen_as_of.max(row.started_at).max(Some(row.token.0)));
        let (details, conditions) = match row {
            Some(row) => (row.details.0.clone(), self.identifies_storage().then(|| self.start_conditions(row))),
            None => self.stale_locks_of(id).unzip(),
        };
        Some(GuestRecord {
            seen_at: Added(seen_at),
            boot,
            restores: Added(restores),
            died_on_arrival: row.map(|row| row.tracking.died_on_arrival).unwrap_or_default(),
            ownership,
            is_owner: row.is_some_and(|row| row.owner == *name),
            details,
            requests,
            conditions: Added(conditions.unwrap_or_default()),
            definition: current.map(|row| row.definition.to_string()).unwrap_or_default(),
        })
    }

    /// Returns whether a guest may have died on a host that it was migrated to, so that this host's fence would recover
    /// it.
    pub(super) fn may_be_recovered(&self, id: InstanceId) -> bool {
        let lost = self.hosts_in_question().filter(|host| self.lost_at(host).is_some());
        let mut facts = lost.filter_map(|host| host.agent.as_ref());
        facts.any(|facts| facts.ran_before.contains(&id) || facts.came_before.contains(&id))
            || recovery::may_have_died(self, id)
    }

    /// Returns what the start guard decides by while it reaches no quorum.
    fn guarded_ownership(&self, host: &Host, boot: BootId, id: InstanceId) -> Ownership {
        let mut ownership = self.ownership(host, boot, id);
        // A reboot makes the source forget that a migration has ended, and the target may have fallen silent since.
        let is_stopped = self.instance(&id).is_some_and(|row| row.state == InstanceState::Stopped);
        if is_stopped
            && ownership.location == Location::Here
            && let Some(target) =
                self.hosts_receiving().find(|other| other.id != host.id && recovery::may_run(self, other, id))
        {
            ownership.location = Location::Elsewhere(target.id.clone());
        }
        ownership
    }

    fn ownership(&self, host: &Host, boot: BootId, id: InstanceId) -> Ownership {
        if self.follows_servers() && self.platform(&host.id).is_nova() {
            return self.server_ownership(host, boot, id);
        }
        if let Some(row) = self.instance(&id) {
            return ownership(host, boot, row);
        }
        let Some(forgotten) = self.forgotten.get(&id) else {
            let location = if is_admitted(host, boot) { Location::Unregistered } else { Location::Undecided };
            return Ownership { location, ..Ownership::default() };
        };
        Ownership {
            protected: forgotten.was_protected,
            location: Location::Migrated,
            stale: true,
            is_forgotten: Added(true),
            ..Ownership::default()
        }
    }

    fn due_requests<'a>(
        &self,
        host: &'a Host,
        boot: BootId,
        row: &'a Instance,
    ) -> impl Iterator<Item = &'a GuestRequest> + use<'a> {
        let holds = row.recovery.is_none() && is_in_service(host) && is_admitted(host, boot);
        let is_armed = self.is_armed_for(&host.id);
        let restarts = crash::restarts_on(self, host);
        let is_held = self.holding_rule(row).is_some();
        row.tracking
            .requests
            .iter()
            .filter(move |request| *row.addressee(request) == host.id)
            .filter(move |request| holds && (is_armed || request.action != GuestAction::Restart))
            .filter(move |request| !is_held || !request.action.is_automatic())
            .filter(move |request| restarts || !request.action.is_remedy())
    }
}

/// A lost boot keeps its guests until it is fenced, and a host that was never admitted loses none.
pub(super) fn is_admitted(host: &Host, boot: BootId) -> bool {
    host.state == HostState::New || host.admitted_boot() == Some(boot)
}

fn ownership(host: &Host, boot: BootId, row: &Instance) -> Ownership {
    let holder = row.assignment().map_or(&row.owner, |order| &order.host);
    let location = if *holder != host.id {
        Location::Elsewhere(holder.clone())
    } else if row.recovery.is_some() || row.is_being_evicted() || row.is_migrating_offline() || !is_admitted(host, boot)
    {
        Location::Undecided
    } else if row.state == InstanceState::Migrated {
        Location::Migrated
    } else {
        Location::Here
    };
    let may_be_older = !row.is_newest_on(&host.id);
    let is_arriving = host.agent.as_ref().is_some_and(|agent| agent.boot == boot && agent.moving.contains(&row.id));
    Ownership {
        protected: row.ha_enabled,
        location,
        stale: may_be_older || row.tracking.ordered_elsewhere,
        disks_digest: Added(row.details.as_ref().and_then(|details| *details.disks_digest).filter(|_| may_be_older)),
        has_newer_state: Added(may_be_older && !row.tracking.state_copies.is_empty()),
        is_forgotten: Added(false),
        belongs_to_nova: Added(false),
        is_abandoned: Added(
            is_arriving && row.owner != host.id && row.recovery.is_some() && row.assignment().is_none(),
        ),
    }
}
