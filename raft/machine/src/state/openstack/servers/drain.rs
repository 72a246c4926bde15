//! Drains of compute hosts. Nova migrates the servers; the log records who asked, and keeps the service disabled.

use crate::event::Event;
use crate::guest::GuestEvent;
use crate::id::{HostId, InstanceId};
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::openstack::service;
use crate::state::{Host, State};
use crate::token::LogIndex;

fn compute_host<'a>(state: &'a State, name: &HostId) -> Result<&'a Host, Rejected> {
    let host = state.host(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let is_nova = state.platform(name).is_nova();
    is_nova.then_some(host).ok_or_else(|| Rejected::Conflict(format!("{name} is in no segment of Nova")))
}

impl State {
    /// Returns a compute host whose servers can be live-migrated.
    pub fn drainable_compute_host(&self, name: &HostId) -> Result<&Host, Rejected> {
        let host = compute_host(self, name)?;
        let not_up = || Rejected::Conflict(format!("{name} is not up; see 'quorumfence host show {name}'"));
        host.up_boot().map(|_| host).ok_or_else(not_up)
    }
}

pub(in crate::state) fn migrate(state: &State, name: &HostId, server: InstanceId) -> Effect {
    state.drainable_compute_host(name)?;
    let event = Event::InstanceChanged { instance: server, host: name.clone(), what: GuestEvent::MigrationAsked };
    Ok((Reply::Done, vec![event]))
}

pub(in crate::state) fn drained(state: &mut State, at: LogIndex, name: &HostId) -> Effect {
    if compute_host(state, name)?.maintenance.is_none() {
        return Err(Rejected::Conflict(format!("the maintenance of {name} has ended")));
    }
    set_drained(state, at, name, true);
    Ok((Reply::Done, Vec::new()))
}

/// Has a host's compute service follow, if that is a change.
pub(in crate::state) fn set_drained(state: &mut State, at: LogIndex, name: &HostId, is_drained: bool) {
    if state.host(name).is_some_and(|host| host.service.servers.is_drained != is_drained)
        && let Some(host) = state.hosts.get_mut(name)
    {
        host.service.servers.is_drained = is_drained;
        service::schedule_update(state, at, name);
    }
}
