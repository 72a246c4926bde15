//! The forecast of an evacuation: whether Nova would evacuate the servers of a fenced host.
//!
//! | link | who answers | module |
//! | --- | --- | --- |
//! | Nova takes the order. | the login, and Nova's list of its services | this one |
//! | The cluster would ask, and Nova would not refuse. | the list of servers | this one |
//! | Some host would take the server. | Placement, Nova's services and server groups, Neutron's agents | `targets`, `places` |
//! | The other servers of its host would leave it that room. | Placement's usages | `room` |

mod places;
mod room;
mod targets;

use self::places::{Place, Placer};
use self::targets::Obstacle;
use super::{AT_ONCE, Gap, Restart};
use crate::health::protection::cloud::{CloudFailure, ServerException};
use crate::health::protection::{Code, Observations, Outlook, ServerObservation};
use crate::health::{Finding, Findings, Operation as Op, RESTART_GRACE, Subject, UNKNOWN_GRACE};
use crate::id::HostId;
use crate::state::{Host, State};
use crate::time::Millis;

/// From the proof until Nova has rebuilt a server.
const EVACUATION_TIME: Millis = Millis(30_000);

/// An attempt on a broken target, and the waits before the next one.
const RETRY_TIME: Millis = Millis(150_000);

/// A large cloud is asked about every kind of server within this time.
const FIRST_ANSWER_GRACE: Millis = Millis(300_000);

/// What the forecasts of all servers have in common.
pub(super) struct Cloud<'a> {
    state: &'a State,
    observations: &'a Observations,
    /// Whether Nova can be used at all.
    access: Outlook,
    placer: Placer<'a>,
}

impl<'a> Cloud<'a> {
    pub(super) fn new(state: &'a State, observations: &'a Observations, findings: &mut Findings) -> Self {
        let access = check_access(observations, findings);
        Self { state, observations, access, placer: Placer::new(state, observations) }
    }

    /// Returns what would become of each protected server of a host, once all of `lost` are fenced.
    pub(super) fn restarts(&self, host: &Host, lost: &[&Host], findings: &mut Findings) -> Vec<Restart> {
        let segment = self.state.segment_of(&host.id).filter(|segment| segment.platform.is_nova());
        let places = segment.map(|segment| self.placer.places(segment, host, lost));
        let mut restarts = Vec::new();
        for server in self.observations.servers_of(host).iter().filter(|server| server.is_opted_in) {
            let exception = self.observations.cloud.exceptions.get(&server.id);
            let outlook = match (exception, &server.stays, &places) {
                (Some(ServerException::SetAside), _, _) => continue,
                (Some(ServerException::StoppedInNova), _, _) => stopped_in_nova(server, host).report(findings),
                (_, Some(why), _) => stays(server, host, why).report(findings),
                (_, None, None) => stays(server, host, "its host is in no segment of Nova").report(findings),
                (_, None, Some(places)) => self.evacuation(server, host, places.get(&server.id), findings),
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
        place: Option<&Place>,
        findings: &mut Findings,
    ) -> Outlook {
        let mut outlook = self.access.clone();
        if let Some(unread) = &server.unread {
            let finding = about(Code::ServerUnchecked, server, &format!("may not be movable: {unread}"))
                .advise("Run {} on a controller's machine to see why.", [Op::DoctorOpenStack.plain()]);
            outlook = outlook.then(&Gap::unknown(finding).report(findings));
        }
        // While Nova is away its other answers fail too, and one finding says that already.
        if self.observations.stale_servers.is_some() {
            return outlook;
        }
        let needs = self.observations.cloud.evacuees.get(&host.id).and_then(|servers| servers.get(&server.id));
        let has_ports = needs.is_some_and(|needs| needs.has_ports);
        let mut failures = self.observations.cloud.answers.failures.iter();
        if let Some(failure) = failures.find(|failure| has_ports || failure.service != "Neutron") {
            return outlook.then(&unanswered(failure).report(findings));
        }
        let placing = match place.unwrap_or(&Place::Unknown("Nova")) {
            Place::Found { broken_hosts } => {
                past_broken_hosts(broken_hosts, needs.is_some_and(|needs| needs.takes_disk), findings)
            }
            Place::Contested => contested(server, host).report(findings),
            Place::Nowhere(closest) => nowhere(server, host, closest).report(findings),
            Place::Unknown(service) => not_asked_yet(service).report(findings),
        };
        outlook.then(&placing)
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
    if let Some(services) = &observations.cloud.answers.services
        && !services.missing.is_empty()
    {
        let text = format!("no {} is up, so Nova would evacuate nothing", services.missing.join(" and no "));
        let finding = Finding::new(Code::CloudServiceDown, Subject::Cluster, text)
            .advise("Start it. 'openstack compute service list' shows what Nova hears.", []);
        // Nova itself has missed it for a minute by now.
        access = access.then(&Gap::certain(finding.after(RESTART_GRACE)).report(findings));
    }
    access
}

/// Returns the delay that hosts which cannot bind ports add to an evacuation, if it gets past them.
fn past_broken_hosts(hosts: &[HostId], takes_disk: bool, findings: &mut Findings) -> Outlook {
    let mut outlook = AT_ONCE;
    for host in hosts {
        let text = format!("{host} has no Neutron agent that is alive, so an evacuation to it would fail");
        let finding = Finding::note(Code::PortsUnbindable, Subject::Host(host.clone()), text)
            .advise("Start that agent, or disable the host's compute service in Nova.", []);
        if takes_disk {
            // No retry may name another host for this server. The triage makes the note of an obstacle urgent.
            outlook = Gap::unknown(finding).report(findings);
        } else {
            findings.add(finding);
            outlook = Outlook::After(RETRY_TIME);
        }
    }
    outlook
}

fn unanswered(failure: &CloudFailure) -> Gap {
    let CloudFailure { service, why, is_refusal } = failure;
    let finding = if *is_refusal {
        let text = format!("{service} refuses the controllers' credential, so no server is known to find a place");
        Finding::new(Code::CloudUnchecked, Subject::Cluster, text).advise(
            "Make a new one with 'quorumfence openstack bootstrap-credential', and give it to every controller. If that \
             is refused too, set service_type in that service's [keystone_authtoken].",
            [],
        )
    } else {
        let text = format!("{service} does not say where servers would find a place: {why}");
        Finding::new(Code::CloudUnchecked, Subject::Cluster, text).advise("Repair that service, or the way to it.", [])
    };
    Gap::unknown(finding.after(UNKNOWN_GRACE))
}

fn not_asked_yet(service: &str) -> Gap {
    let text = format!("{service} has not said yet where some servers would find a place");
    let advice = "That takes seconds, and minutes in a cloud with very many flavors.";
    Gap::unknown(
        Finding::new(Code::CloudUnchecked, Subject::Cluster, text).advise(advice, []).after(FIRST_ANSWER_GRACE),
    )
}

fn nowhere(server: &ServerObservation, host: &Host, closest: &[(Obstacle, HostId)]) -> Gap {
    let mut reasons = Vec::from_iter(closest.iter().map(|(obstacle, name)| format!("{name} {}", obstacle.words())));
    if reasons.is_empty() {
        reasons.push("Nova has no other compute host".into());
    }
    let (code, advice) = match closest.first() {
        Some((Obstacle::NoRoom, _)) => {
            (Code::NoRoom, "Add a host, or delete or shelve servers. Stopped servers keep their room.")
        }
        Some((Obstacle::HasNoMember, _)) => {
            (Code::NoTarget, "Nova evacuates no server of a group with the policy affinity; soft-affinity allows it.")
        }
        Some(_) | None => (Code::NoTarget, "Mend that on one of those hosts, or add a host."),
    };
    let what = format!("would find no host if {} died: {}", host.id, reasons.join("; "));
    // The answers are of different ages, and a migration holds room on two hosts for a while.
    Gap::certain(about(code, server, &what).advise(advice, []).after(UNKNOWN_GRACE))
}

fn contested(server: &ServerObservation, host: &Host) -> Gap {
    let what = format!("may find no room if {} died: the other servers of that host could take it first", host.id);
    let finding = about(Code::RoomUnknown, server, &what).advise("Add a host, or delete or shelve servers.", []);
    Gap::unknown(finding.after(UNKNOWN_GRACE))
}

fn about(code: Code, server: &ServerObservation, what: &str) -> Finding {
    Finding::new(code, Subject::guest(server.id, &server.name), format!("{} {what}", server.name))
}

fn stays(server: &ServerObservation, host: &Host, why: &str) -> Gap {
    let finding = about(Code::ServerStays, server, &format!("would stay on {}: {why}", host.id));
    Gap::certain(finding.advise("Remove the cause, or take it out of protection with its metadata.", []))
}

fn stopped_in_nova(server: &ServerObservation, host: &Host) -> Gap {
    let what = format!("runs on {}, but Nova has it as stopped and will power it off", host.id);
    let finding = about(Code::ServerStays, server, &what)
        .advise("If it is meant to run, run 'openstack server set --state active {id}'.", []);
    // After a start, the agent is quicker than the copy of Nova's list.
    Gap::certain(finding.after(UNKNOWN_GRACE))
}
