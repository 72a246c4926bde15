//! Nova's servers that need attention (L4): those that run twice, and those that are down.

use std::collections::BTreeMap;

use super::{GuestProblem, ProblemKind};
use crate::id::{HostId, InstanceId};
use crate::openstack::evacuation::Stay;
use crate::openstack::servers::DownServer;
use crate::state::{EvacuationStage, Host, State};

impl State {
    /// Returns the problems of Nova's servers, in no order.
    pub(super) fn server_problems(&self) -> Vec<GuestProblem> {
        let mut problems = self.servers_running_twice();
        problems.extend(self.down_servers().map(|(host, id, server)| GuestProblem {
            instance: id,
            name: server.printable_name(id),
            kind: ProblemKind::Down,
            text: self.why_server_is_down(host, id, server),
        }));
        problems
    }

    /// Returns the protected servers that should run and do not, each with the host on which it went down.
    pub fn down_servers(&self) -> impl Iterator<Item = (&Host, InstanceId, &DownServer)> {
        let all = self.hosts().flat_map(|host| host.service.servers.down.iter().map(move |(id, row)| (host, *id, row)));
        all.filter(|(_, id, server)| server.restart.is_none() || self.hosts_running(*id).next().is_none())
    }

    /// Returns whether a server that is down is neither being evacuated or restarted, nor next in turn for that.
    pub fn is_server_parked(&self, host: &Host, id: InstanceId) -> bool {
        let is_evacuating =
            matches!(self.stage_of(host, id), Some(EvacuationStage::Waiting | EvacuationStage::Begun(_)));
        !is_evacuating && !self.is_working_on_server(host, id)
    }

    fn stage_of(&self, host: &Host, id: InstanceId) -> Option<&EvacuationStage> {
        let evacuee = self.evacuations().filter(|row| row.host == host.id).find_map(|row| row.evacuees.get(&id));
        evacuee.map(|evacuee| &evacuee.stage)
    }

    fn servers_running_twice(&self) -> Vec<GuestProblem> {
        let mut copies: BTreeMap<InstanceId, Vec<&HostId>> = BTreeMap::new();
        for host in self.hosts() {
            for server in self.live_servers(host).into_iter().flat_map(|listed| &listed.running) {
                copies.entry(*server).or_default().push(&host.id);
            }
        }
        let twice = copies.into_iter().filter(|(_, hosts)| hosts.len() > 1).map(|(id, hosts)| {
            let hosts = Vec::from_iter(hosts.into_iter().map(HostId::as_str)).join(" and ");
            let text = format!("is running on {hosts}; 'openstack server show {id}' says where it belongs");
            GuestProblem { instance: id, name: id.to_string(), kind: ProblemKind::RunsTwice, text }
        });
        twice.collect()
    }

    /// Returns the rest of a sentence that begins with the name of a server that is down.
    pub fn why_server_is_down(&self, host: &Host, id: InstanceId, server: &DownServer) -> String {
        if let Some(outage) = self.outage_of(id) {
            return self.why_server_is_down_in(host, id, outage);
        }
        if let Some(ending) = server.restart {
            return format!("is down on {}: it {ending}", host.id);
        }
        let why = match (self.stage_of(host, id), server.why) {
            (Some(EvacuationStage::Waiting), _) => "it waits for its evacuation".into(),
            (Some(EvacuationStage::Begun(_)), _) => "Nova is evacuating it".into(),
            (Some(EvacuationStage::Evacuated(to)), _) => format!("it was evacuated to {to} as a stopped server"),
            (Some(EvacuationStage::Stays(why)), _) => why.to_string(),
            (None, Some(Stay::HostIsBack) | None) => "it has not been started since".into(),
            (None, Some(why)) => why.to_string(),
        };
        let fault = if server.fault.is_empty() { String::new() } else { format!(" (Nova: {})", server.fault) };
        format!("is down since {} failed: {why}{fault}", host.id)
    }
}
