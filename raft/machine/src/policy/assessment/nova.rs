//! The forecast of an evacuation: whether Nova would evacuate the servers of a fenced host.
//!
//! Nova's scheduler chooses the targets. Where the other hosts have the memory without overcommitment it is taken to
//! find one, and elsewhere that is unknown.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use super::{Gap, Restart};
use crate::health::{Finding, Findings, Operation as Op, Subject, UNKNOWN_GRACE};
use crate::policy::eligibility::unavailable;
use crate::policy::recovery::loss;
use crate::protection::{Code, Observations, Outlook, ServerObservation};
use crate::{Host, InstanceId, Millis, Segment, State};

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
        let access = check_access(observations, findings);
        let hypervisors_down = observations.hypervisors_down();
        let unheard = loss::unheard_hosts(state, &hypervisors_down);
        let computes = state.hosts().filter(|host| state.platform(&host.id).is_nova());
        let usable = computes.filter(|host| unavailable(host).is_none() && !unheard.contains_key(&host.id));
        let mut targets = Vec::from_iter(usable.map(|host| (free_mib(observations, host), host)));
        targets.sort_by_key(|(free, _)| Reverse(*free));
        Self { state, observations, access, targets }
    }

    /// Returns what would become of each protected server of a host, once all of `lost` are fenced.
    pub(super) fn restarts(&self, host: &Host, lost: &[&Host], findings: &mut Findings) -> Vec<Restart> {
        let segment = self.state.segment_of(&host.id).filter(|segment| segment.platform.is_nova());
        let placed = segment.map(|segment| self.place(segment, host, lost));
        let mut restarts = Vec::new();
        for server in self.observations.servers_of(host).iter().filter(|server| server.is_opted_in) {
            let outlook = match (&server.stays, &placed) {
                (Some(why), _) => stays(server, host, why).report(findings),
                (None, None) => stays(server, host, "its host is in no segment of Nova").report(findings),
                (None, Some(placed)) => self.evacuation(server, host, placed, findings),
            };
            restarts.push(Restart { id: server.id, name: server.name.clone(), target: None, outlook });
        }
        restarts
    }

    /// Returns the outlook of a server that has no known reason to stay.
    fn evacuation(
        &self,
        server: &ServerObservation,
        host: &Host,
        placed: &BTreeSet<InstanceId>,
        findings: &mut Findings,
    ) -> Outlook {
        let mut outlook = self.access.clone();
        if let Some(unread) = &server.unread {
            let finding = about(Code::ServerUnchecked, server, &format!("may not be movable: {unread}"))
                .advise("Run {} on a controller's machine to see why.", [Op::DoctorOpenStack.plain()]);
            outlook = outlook.then(&Gap::unknown(finding).report(findings));
        }
        if !placed.contains(&server.id) {
            let memory = server.memory_mib;
            let what = format!(
                "may find no room if {} died: no host that the cluster knows is sure to have {memory} MiB left",
                host.id
            );
            let advice = "Add a host or bring one back. If Nova overcommits memory on purpose, accept this finding.";
            let finding = about(Code::RoomUnknown, server, &what).advise(advice, []);
            outlook = outlook.then(&Gap::unknown(finding).report(findings));
        }
        outlook
    }

    /// Returns the servers of the lost hosts that are sure to fit. As in Nova, each takes the host with the most room.
    fn place(&self, segment: &Segment, dead: &Host, lost: &[&Host]) -> BTreeSet<InstanceId> {
        let servers = lost.iter().flat_map(|host| self.observations.servers_of(host));
        let mut servers = Vec::from_iter(servers.filter(|server| server.is_opted_in && server.stays.is_none()));
        // Nova takes them in any order, and this is the worst: the small ones spoil the large gaps.
        servers.sort_by_key(|server| server.memory_mib);
        let candidates = self.targets.iter().filter(|(_, host)| {
            let is_lost = lost.iter().any(|other| other.id == host.id);
            !is_lost && segment.method.rank(&host.service.reserve, &dead.id).is_some()
        });
        let mut rooms = BinaryHeap::from_iter(candidates.take(servers.len()).map(|(free, _)| *free));
        let mut placed = BTreeSet::new();
        // A server that fits on no host takes nobody's room.
        servers.retain(|server| rooms.peek().is_some_and(|largest| *largest >= server.memory_mib));
        for server in servers {
            match rooms.peek_mut() {
                Some(mut largest) if *largest >= server.memory_mib => *largest -= server.memory_mib,
                // In another order this one would get its room, and any of the others might be left out.
                Some(_) | None => return BTreeSet::new(),
            }
            placed.insert(server.id);
        }
        placed
    }
}

/// Returns whether Nova can be used at all.
fn check_access(observations: &Observations, findings: &mut Findings) -> Outlook {
    let mut access = Outlook::After(EVACUATION_TIME);
    for (id, seen) in &observations.controllers {
        let Some(why) = &seen.cloud_failure else { continue };
        let finding = Finding::new(Code::CloudUnusable, *id, format!("{id} could not have a server evacuated: {why}"))
            .advise("Run {} on its machine.", [Op::DoctorOpenStack.plain()])
            .blocking_arming();
        // Another may lead by the time that a host is fenced.
        let gap = if observations.leader == Some(*id) { Gap::certain(finding) } else { Gap::unknown(finding) };
        access = access.then(&gap.report(findings));
    }
    if let Some(why) = &observations.stale_servers {
        let text = format!("the list of Nova's servers is STALE; {why}");
        let finding = Finding::new(Code::CloudListStale, Subject::Cluster, text)
            .advise("Repair Nova's API, or the way to it.", [])
            .after(if observations.has_nova_failed { Millis::ZERO } else { UNKNOWN_GRACE });
        access = access.then(&Gap::unknown(finding).report(findings));
    }
    access
}

fn about(code: Code, server: &ServerObservation, what: &str) -> Finding {
    Finding::new(code, Subject::guest(server.id, &server.name), format!("{} {what}", server.name))
}

fn stays(server: &ServerObservation, host: &Host, why: &str) -> Gap {
    let finding = about(Code::ServerStays, server, &format!("would stay on {}: {why}", host.id));
    Gap::certain(finding.advise("Remove the cause, or take it out of protection with its metadata.", []))
}

fn free_mib(observations: &Observations, host: &Host) -> u64 {
    let Some(agent) = &host.agent else { return 0 };
    observations.servers_of(host).iter().fold(agent.memory_mib, |free, server| free.saturating_sub(server.memory_mib))
}
