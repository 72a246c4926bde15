//! Assessment of Nova: whether it would evacuate the servers of a fenced host.
//!
//! Nova's scheduler chooses the targets. Where the other hosts have the memory without overcommitment it is taken to
//! find one, and elsewhere that is unknown.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use super::{Findings, of_guest};
use crate::policy::eligibility::unavailable;
use crate::policy::recovery::loss;
use crate::protection::{Code, Finding, Observations, Outlook, ServerObservation};
use crate::{Host, HostId, Millis, Segment, State};

/// From the proof until Nova has rebuilt a server.
const EVACUATION_TIME: Millis = Millis(30_000);

/// What the forecasts of all servers have in common.
pub(super) struct Cloud<'a> {
    state: &'a State,
    observations: &'a Observations,
    /// Whether Nova can be used at all.
    access: Outlook,
    /// The compute hosts that take servers, each with its free memory, most first.
    targets: Vec<(u64, &'a Host)>,
}

impl<'a> Cloud<'a> {
    pub(super) fn new(state: &'a State, observations: &'a Observations, findings: &mut Findings) -> Self {
        let mut access = Outlook::After(EVACUATION_TIME);
        for (id, why) in
            observations.controllers.iter().filter_map(|(id, seen)| Some((*id, seen.cloud_failure.as_ref()?)))
        {
            let text = format!("{id} could not have a server evacuated: {why}");
            let finding = findings.add(Finding::new(
                Code::CloudUnusable,
                id,
                text,
                "Run 'quorumfence doctor openstack' on its machine.",
            ));
            // Another may lead by the time that a host is fenced.
            let is_leader = observations.leader == Some(id);
            access = access.then(&if is_leader { Outlook::Blocked(finding) } else { Outlook::Unknown(finding) });
        }
        if let Some(why) = &observations.stale_servers {
            let text = format!("the list of Nova's servers is STALE; {why}");
            let finding = Finding::new(Code::CloudListStale, "", text, "Repair Nova's API, or the way to it.");
            access =
                access.then(&Outlook::Unknown(findings.add(finding.needs_person_if(observations.has_nova_failed))));
        }
        let hypervisors_down = observations.hypervisors_down();
        let unheard = loss::unheard_hosts(state, &hypervisors_down);
        let computes = state.hosts().filter(|host| state.platform(&host.id).is_nova());
        let usable = computes.filter(|host| unavailable(host).is_none() && !unheard.contains_key(&host.id));
        let mut targets = Vec::from_iter(usable.map(|host| (free_mib(observations, host), host)));
        targets.sort_by_key(|(free, _)| Reverse(*free));
        Self { state, observations, access, targets }
    }

    /// Returns each server of a host with its outlook from the proof on; `None` if it is not protected.
    pub(super) fn recoveries(
        &self,
        host: &Host,
        lost: Option<&BTreeSet<HostId>>,
        findings: &mut Findings,
    ) -> Vec<(&'a ServerObservation, Option<Outlook>)> {
        let Some(servers) = self.observations.servers.get(&host.id) else { return Vec::new() };
        let alone = BTreeSet::from([host.id.clone()]);
        let segment = self.state.segment_of(&host.id).filter(|segment| segment.platform.is_nova());
        let placed = segment.map(|segment| self.place(segment, &host.id, lost.unwrap_or(&alone)));
        let outlook = |server: &ServerObservation, findings: &mut Findings| {
            let named = (server.id, server.name.as_str());
            let stays = server.stays.as_deref().or(placed.is_none().then_some("its host is in no segment of Nova"));
            if let Some(why) = stays {
                let what = format!("would stay on {}: {why}", host.id);
                let advice = "Remove the cause, or take it out of protection with its metadata.";
                return Outlook::Blocked(findings.add(of_guest(Code::ServerStays, named, &what, advice)));
            }
            let evacuation = self.evacuation(server, findings);
            if placed.as_ref().is_some_and(|placed| placed.contains(&server.id)) {
                return evacuation;
            }
            let what = format!(
                "may find no room if {} died: no host that the cluster knows has {} MiB left",
                host.id, server.memory_mib
            );
            let advice = "Add a host or bring one back. If Nova overcommits memory on purpose, accept this finding.";
            evacuation.then(&Outlook::Unknown(findings.add(of_guest(Code::RoomUnknown, named, &what, advice))))
        };
        servers.iter().map(|server| (server, server.is_opted_in.then(|| outlook(server, findings)))).collect()
    }

    /// Returns the outlook of a server that has no known reason to stay, if it finds room.
    fn evacuation(&self, server: &ServerObservation, findings: &mut Findings) -> Outlook {
        let Some(unread) = &server.unread else { return self.access.clone() };
        let what = format!("may not be movable: {unread}");
        let advice = "Run 'quorumfence doctor openstack' on a controller's machine to see why.";
        let finding = of_guest(Code::ServerUnchecked, (server.id, server.name.as_str()), &what, advice);
        self.access.then(&Outlook::Unknown(findings.add(finding)))
    }

    /// Returns the servers of the lost hosts that fit. Like Nova's default, each takes the host with the most free memory.
    fn place(&self, segment: &Segment, dead: &HostId, lost: &BTreeSet<HostId>) -> BTreeSet<crate::InstanceId> {
        let servers = lost.iter().filter_map(|host| self.observations.servers.get(host)).flatten();
        let mut servers = Vec::from_iter(servers.filter(|server| server.is_opted_in && server.stays.is_none()));
        // Nova takes them in any order, and this is the worst: the small ones spoil the large gaps.
        servers.sort_by_key(|server| server.memory_mib);
        let is_candidate =
            |host: &Host| !lost.contains(&host.id) && segment.method.rank(&host.service.reserve, dead).is_some();
        let candidates = self.targets.iter().filter(|(_, host)| is_candidate(host)).take(servers.len());
        let mut rooms = BinaryHeap::from_iter(candidates.map(|(free, _)| *free));
        let fitting = servers.into_iter().filter(|server| {
            let room = rooms.peek_mut().filter(|room| **room >= server.memory_mib);
            room.map(|mut room| *room -= server.memory_mib).is_some()
        });
        fitting.map(|server| server.id).collect()
    }
}

fn free_mib(observations: &Observations, host: &Host) -> u64 {
    let taken = observations
        .servers
        .get(&host.id)
        .into_iter()
        .flatten()
        .fold(0_u64, |sum, server| sum.saturating_add(server.memory_mib));
    host.agent.as_ref().map_or(0, |agent| agent.memory_mib.saturating_sub(taken))
}
