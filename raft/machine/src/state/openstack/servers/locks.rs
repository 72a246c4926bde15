//! RBD locks of a dead compute host (rule 54 in deploy/docs/safety.md).
//!
//! Nova chooses the targets and starts the guests, so the living hosts of the segment share the work of removing the
//! locks, from the proof on.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::added::Added;
use crate::guest::GuestDetails;
use crate::id::InstanceId;
use crate::openstack::servers::ServerList;
use crate::state::openstack::evacuation;
use crate::state::{Host, State};
use crate::store::StartConditions;

impl State {
    /// Returns the hosts that are proven dead and are being evacuated, each with the servers that died there.
    fn dead_compute_hosts(&self) -> impl Iterator<Item = (&Host, &ServerList)> {
        let names = self.evacuations().map(|row| &row.host);
        let dead = names.filter(|name| self.is_proven_dead(name) && evacuation::is_under_way(self, name));
        dead.filter_map(|name| {
            let host = self.host(name)?;
            Some((host, host.agent.as_ref()?.servers()?))
        })
    }

    /// Returns the servers whose stale locks a host is to remove.
    pub(crate) fn stale_locks_for(&self, helper: &Host) -> BTreeSet<InstanceId> {
        let of_segment = self.dead_compute_hosts().filter(|(dead, _)| dead.segment() == helper.segment());
        let stale = of_segment.flat_map(|(dead, listed)| {
            let servers = listed.pools.iter().flat_map(|pool| &pool.images).map(|(server, _)| *server);
            servers.filter(|server| !dead.may_write_server(*server))
        });
        let locked: BTreeSet<InstanceId> = stale.collect();
        if locked.is_empty() {
            return locked;
        }
        let helpers =
            Vec::from_iter(self.hosts().filter(|host| host.segment() == helper.segment() && host.is_available()));
        let shares = locked.into_iter().zip(helpers.iter().cycle());
        shares.filter(|(_, host)| host.id == helper.id).map(|(server, _)| server).collect()
    }

    /// Returns the images of a server that died with its host, and the addresses whose locks on them are stale.
    pub(crate) fn stale_locks_of(&self, server: InstanceId) -> Option<(Arc<GuestDetails>, StartConditions)> {
        let dead = Vec::from_iter(self.dead_compute_hosts().filter(|(_, listed)| listed.has(&server)));
        let (_, listed) = dead.first().filter(|_| dead.iter().all(|(host, _)| !host.may_write_server(server)))?;
        let details = GuestDetails { network_disks: Added(listed.disks_of(server)), ..GuestDetails::default() };
        let dead_clients = self.dead_addresses(dead.iter().map(|(host, _)| *host));
        Some((Arc::new(details), StartConditions { dead_clients, ..StartConditions::default() }))
    }
}
