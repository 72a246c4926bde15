//! Keeps a host's list of servers that are down in step with its evacuation.

use super::{EvacuationStage, Evacuee};
use crate::id::{HostId, InstanceId};
use crate::openstack::evacuation::{NovaInstance, NovaState, Stay};
use crate::openstack::servers::DownServer;
use crate::state::openstack::servers;
use crate::state::{Host, State};
use crate::token::Token;
use crate::version::Version;

/// Lists the protected servers that ran when their host failed.
pub(super) fn planned(state: &mut State, token: Token) {
    if !state.follows_servers() {
        return;
    }
    let Some(row) = state.evacuations.get(&token) else { return };
    let Some(host) = state.host(&row.host) else { return };
    let mut down = std::collections::BTreeMap::new();
    for Evacuee { instance, .. } in row.evacuees.values() {
        if has_run(state, host, instance) && state.hosts_running(instance.id).next().is_none() {
            down.insert(instance.id, DownServer { name: instance.name.clone(), ..DownServer::default() });
        }
    }
    let name = row.host.clone();
    // A server whose target has died is on the source's list too.
    servers::take_off_down_lists(state, |server| down.contains_key(server));
    if let Some(host) = state.hosts.get_mut(&name) {
        host.service.servers.down.extend(down);
    }
}

/// Returns whether a server is protected, and ran when its host failed.
fn has_run(state: &State, host: &Host, instance: &NovaInstance) -> bool {
    // A nova-compute that is back stops what it finds off, perhaps before the survey.
    let ran_before_reboot = host.service.servers.ran_before.contains(&instance.id);
    let was_listed = match host.agent.as_ref().and_then(|agent| agent.servers()) {
        Some(listed) => ran_before_reboot || listed.running.contains(&instance.id),
        None => ran_before_reboot,
    };
    let agent_saw_it_run = was_listed && state.version() >= Version::FINISHES_EVACUATIONS;
    match instance.state {
        NovaState::Running | NovaState::Moving => instance.restore.is_none(),
        NovaState::Stopped => ran_before_reboot || agent_saw_it_run,
        NovaState::Paused | NovaState::Resized | NovaState::Broken => agent_saw_it_run,
        NovaState::Other | NovaState::OptedOut | NovaState::NotOptedIn | NovaState::Shelved => false,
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
    match (is_here, is_protected) {
        (true, true) => Some(Stay::HostIsBack),
        (true, false) => None,
        (false, _) => evacuee.stays(),
    }
}
