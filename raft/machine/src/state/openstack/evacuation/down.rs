//! Keeps a host's list of servers that are down in step with its evacuation.

use super::{EvacuationStage, Evacuee};
use crate::state::State;
use crate::state::openstack::servers;
use crate::{DownServer, HostId, InstanceId, NovaState, Stay, Token};

/// Lists the protected servers that ran when their host failed.
pub(super) fn planned(state: &mut State, token: Token) {
    let Some(row) = state.evacuations.get(&token).filter(|_| state.follows_servers()) else { return };
    let Some(host) = state.host(&row.host) else { return };
    let has_run = |evacuee: &&Evacuee| match evacuee.instance.state {
        NovaState::Running | NovaState::Moving => evacuee.instance.restore.is_none(),
        // A nova-compute that is back stops what it finds off, perhaps before the survey.
        NovaState::Stopped => host.service.servers.ran_before.contains(&evacuee.instance.id),
        NovaState::Other
        | NovaState::OptedOut
        | NovaState::NotOptedIn
        | NovaState::Broken
        | NovaState::Paused
        | NovaState::Resized
        | NovaState::Shelved => false,
    };
    let instances = row.evacuees.values().filter(has_run).map(|evacuee| &evacuee.instance);
    let down: Vec<_> = instances
        .filter(|instance| state.hosts_running(instance.id).next().is_none())
        .map(|instance| (instance.id, DownServer { name: instance.name.clone(), ..DownServer::default() }))
        .collect();
    let name = row.host.clone();
    // A server whose target has died is on the source's list too.
    servers::take_off_down_lists(state, |server| down.iter().any(|(id, _)| id == server));
    if let Some(host) = state.hosts.get_mut(&name) {
        host.service.servers.down.extend(down);
    }
}

/// Takes a server off the list once it runs elsewhere, is deleted, or turns out not to be protected.
pub(super) fn result(state: &mut State, token: Token, server: InstanceId) {
    let is_over = state.evacuee(&token, &server).is_none_or(|evacuee| match evacuee.stage {
        EvacuationStage::Evacuated(_) => evacuee.instance.state == NovaState::Running,
        EvacuationStage::Stays(why) => why == Stay::NotOptedIn,
        EvacuationStage::Waiting | EvacuationStage::Begun(_) => false,
    });
    if is_over {
        servers::take_off_down_lists(state, |id| *id == server);
    }
}

/// Keeps why each server stayed, before the evacuation of a host is forgotten.
pub(super) fn closed(state: &mut State, name: &HostId) {
    let evacuees = state.evacuations.values().filter(|row| row.host == *name).flat_map(|row| row.evacuees.values());
    let reasons: Vec<_> = evacuees.map(|evacuee| (evacuee.instance.id, reason(evacuee))).collect();
    let Some(host) = state.hosts.get_mut(name) else { return };
    for (id, why) in reasons {
        if let Some(server) = host.service.servers.down.get_mut(&id) {
            server.why = why;
        }
    }
}

/// A server that is known to be nowhere else can run on its own host again.
fn reason(evacuee: &Evacuee) -> Option<Stay> {
    let is_protected = !evacuee.instance.tags_unread || evacuee.is_wanted;
    let is_here = evacuee.is_due() || evacuee.stays() == Some(Stay::LocalDisk);
    if is_here { is_protected.then_some(Stay::HostIsBack) } else { evacuee.stays() }
}
