//! The present: which guests are down now, why, and what to do (rule 68 in `deploy/docs/safety.md`).
//!
//! Guests that are down for one reason, on one host, are one [`Outage`]:
//!
//! | the guest's host | reason and next step |
//! | --- | --- |
//! | does not answer, and is not proven off | those of the host's finding |
//! | is proven off or up, and the guest is protected | those of the guest's finding, unless the cluster is still at work |
//! | is proven off or up, and the guest is not protected | a start by hand |
//!
//! A fenced host is an outage without guests.

mod summary;

use std::collections::{BTreeMap, BTreeSet};

pub use self::summary::{Paragraph, down_line, paragraphs, recovered_lines};
use super::{Finding, GuestState, Inputs, Operation as Op, Subject, Urgency, hosts};
use crate::desired::OutageCause;
use crate::health::protection::Code;
use crate::health::protection::cloud::{ComputeStatus, ServerException};
use crate::id::{HostId, InstanceId};
use crate::openstack::evacuation::Stay;
use crate::outcome::InstanceState;
use crate::outcome::{Doubt, Outcome};
use crate::state::{Host, HostState, Instance, Presence, RecoveryStage, State, awaited_host};
use crate::time::Millis;

/// A start that takes longer needs a person. The longest ordinary wait is 90 s, for a dead host's lock on NFS.
const START_TIME_MAX: Millis = Millis(120_000);

/// A fence that takes longer needs a person. The longest ordinary wait is that for a watchdog's lease.
const FENCE_TIME_MAX: Millis = Millis(300_000);

/// With these findings a host runs no guest.
const HOST_DOWN: [Code; 3] = [Code::Off, Code::Fenced, Code::Rebooting];

/// With these nothing is known about a host's guests.
const HOST_UNKNOWN: [Code; 6] =
    [Code::Silent, Code::Degraded, Code::AgentStopped, Code::AgentCrashing, Code::HypervisorDown, Code::FencedButAlive];

/// The state of all guests.
#[derive(Debug, Clone, Default)]
pub struct Present {
    /// The number of guests that run.
    pub running: usize,
    /// The number of those that somebody has stopped or paused, or that Nova is busy with.
    pub stopped: usize,
    /// The names of those that have crashed, and that the cluster is not meant to restart.
    pub crashed: Vec<String>,
    /// All others, worst first.
    pub outages: Vec<Outage>,
}

/// Guests that do not run as they should, for one reason.
#[derive(Debug, Clone)]
pub struct Outage {
    /// What is the matter with them.
    pub impact: Impact,
    /// Their host.
    pub host: HostId,
    /// The incident that it is a part of.
    pub incident: Option<u64>,
    /// Their names, by id.
    pub guests: BTreeMap<InstanceId, String>,
    /// How long it has lasted, where that is known.
    pub lasted: Option<Millis>,
    /// Who takes the next step.
    pub waits_for: Party,
    /// The reason, with the next step as its advice.
    pub reason: Finding,
    /// What else follows from it.
    pub consequences: Vec<String>,
}

/// What is the matter with the guests of an outage, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// They run twice.
    RunsTwice,
    /// They do not run, or a majority has lost their host.
    Down,
    /// They may well run.
    Unknown,
}

/// Who takes the next step, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A person must.
    Person,
    /// A person may: the guests are not protected, or their finding is accepted.
    Owner,
    /// The cluster does.
    Cluster,
}

struct Builder<'a> {
    state: &'a State,
    /// The findings `down` and `runs_twice`.
    of_guests: BTreeMap<InstanceId, &'a Finding>,
    of_hosts: BTreeMap<HostId, Outage>,
    inputs: &'a Inputs,
    present: Present,
}

pub(super) fn present(
    state: &State,
    inputs: &Inputs,
    states: &BTreeMap<InstanceId, GuestState>,
    findings: &[Finding],
) -> Present {
    let mut builder =
        Builder { state, inputs, of_guests: BTreeMap::new(), of_hosts: BTreeMap::new(), present: Present::default() };
    for finding in findings {
        builder.add_cause(finding);
    }
    for finding in findings {
        builder.add_consequence(finding);
    }
    for guest in state.instances() {
        let has_ended = matches!(guest.state, InstanceState::Stopped | InstanceState::Crashed);
        let is_paused = states.get(&guest.id) == Some(&GuestState::Paused);
        builder.add_guest(guest.id, &guest.name, &guest.owner, !has_ended && !is_paused);
    }
    for (id, (host, name)) in servers(state, inputs) {
        let is_set_aside = inputs.observations.cloud.exceptions.get(&id) == Some(&ServerException::SetAside);
        builder.add_guest(id, &name, host, !is_set_aside);
    }

    let Builder { mut present, of_hosts, .. } = builder;
    present
        .outages
        .extend(of_hosts.into_values().filter(|outage| !outage.guests.is_empty() || outage.incident.is_some()));
    present.outages.sort_by_cached_key(|outage| {
        (outage.guests.is_empty(), outage.impact, outage.waits_for, outage.reason.subject.name())
    });
    present
}

/// Returns the servers of Nova that run or should, each with its host and its name.
fn servers<'a>(state: &'a State, inputs: &'a Inputs) -> BTreeMap<InstanceId, (&'a HostId, String)> {
    let mut servers = BTreeMap::new();
    for incident in state.open_incidents() {
        for (id, guest) in incident.down_guests() {
            let name = inputs.observations.cloud.names.get(id).unwrap_or(&guest.name);
            servers.insert(*id, (&incident.host, name.clone()));
        }
    }
    servers.extend(state.down_servers().map(|(host, id, server)| (id, (&host.id, server.printable_name(id)))));
    for (host, listed) in &inputs.observations.servers {
        servers.extend(listed.iter().map(|server| (server.id, (host, server.name.clone()))));
    }
    servers.retain(|id, _| state.instance(id).is_none());
    servers
}

impl<'a> Builder<'a> {
    /// The findings come worst first, so the first about each subject is kept.
    fn add_cause(&mut self, finding: &'a Finding) {
        if let Subject::Guest { id, .. } = finding.subject
            && (finding.code == Code::Down || (finding.code == Code::RunsTwice && finding.urgency == Urgency::Now))
        {
            self.of_guests.entry(id).or_insert(finding);
        }
        if let Subject::Host(name) = &finding.subject
            && (HOST_DOWN.contains(&finding.code) || HOST_UNKNOWN.contains(&finding.code))
            && let Some(host) = self.state.host(name)
        {
            let outage = self.of_host(host, finding);
            self.of_hosts.entry(name.clone()).or_insert(outage);
        }
    }

    fn of_host(&self, host: &Host, finding: &Finding) -> Outage {
        let incident = self.state.incident_of_host(&host.id);
        let lasted = incident.map(|incident| incident.downtime_until(self.inputs.observations.wall)).or(finding.lasted);
        let is_at_work = hosts::is_being_fenced(self.state, self.inputs, host) && lasted < Some(FENCE_TIME_MAX);
        let waits_for = if finding.accepted.is_some() {
            Party::Owner
        } else if (finding.needs_person() && !is_at_work) || hosts::has_failed_in_maintenance(self.state, host) {
            Party::Person
        } else {
            Party::Cluster
        };
        let is_lost = matches!(host.state, HostState::Lost { .. } | HostState::Fencing { .. });
        Outage {
            impact: if is_lost || HOST_DOWN.contains(&finding.code) { Impact::Down } else { Impact::Unknown },
            host: host.id.clone(),
            incident: incident.map(|incident| incident.number),
            guests: BTreeMap::new(),
            lasted,
            waits_for,
            reason: finding.clone(),
            consequences: Vec::new(),
        }
    }

    fn add_consequence(&mut self, finding: &Finding) {
        let Some((_, cause)) = &finding.cause else { return };
        let Some(outage) = cause.parse().ok().and_then(|host: HostId| self.of_hosts.get_mut(&host)) else { return };
        let words = if finding.code == Code::VoterMissing {
            finding.text.clone()
        } else if matches!(finding.code, Code::TooFewVoters | Code::MinimumHealthy | Code::NoRoom | Code::NoTarget) {
            "another failure would leave guests down".into()
        } else {
            return;
        };
        if !outage.consequences.contains(&words) {
            outage.consequences.push(words);
        }
    }

    fn add_guest(&mut self, id: InstanceId, name: &str, host: &HostId, was_running: bool) {
        let guest = self.state.instance(&id);
        let incident = self.state.incident_of_guest(id);
        let finding = self.of_guests.get(&id).copied();
        // A guest that waits for its start after a reboot is down, although that needs no person yet.
        let has_been_down =
            self.state.outage_of(id).is_some_and(|outage| guest.is_none() || outage.cause == OutageCause::HostBoot);
        // A live migration or an ordinary start is under way (rule 59).
        let is_in_transit = !has_been_down
            && finding.is_some_and(|finding| finding.deadline().is_some())
            && !guest.is_some_and(|guest| self.state.has_left_for_silent_host(guest));
        let exception = self.inputs.observations.cloud.exceptions.get(&id);
        let has_ended_with_host = guest.is_some_and(|guest| self.state.presence(guest) == Presence::Down);
        let is_down = incident.is_some() || has_ended_with_host || (finding.is_some() && !is_in_transit);

        let Some(row) = self.state.host(host) else { return };
        let is_proven =
            matches!(row.state, HostState::Fenced { .. }) || guest.is_some_and(|guest| guest.recovery.is_some());
        if !is_down && !was_running {
            match guest {
                Some(guest) if guest.tracking.undefined => {}
                Some(guest) if guest.state == InstanceState::Crashed && !guest.ha_enabled => {
                    self.present.crashed.push(name.into())
                }
                Some(_) | None => self.present.stopped += 1,
            }
        } else if !is_proven && let Some(outage) = self.of_hosts.get_mut(host) {
            let mark = if guest.is_some_and(|guest| !guest.ha_enabled) { " (unprotected)" } else { "" };
            outage.guests.insert(id, format!("{name}{mark}"));
        } else if !is_down && matches!(exception, Some(ServerException::NotRunning { .. })) {
            self.present.stopped += 1;
        } else if !is_down {
            self.present.running += 1;
        } else {
            let (mut reason, waits_for) = self.why_down(Subject::guest(id, name), id, row);
            if guest.is_none() && self.awaits_compute_service(row, id) {
                reason = reason.preface(&format!("Nova has nova-compute on {host} as down, and starts nothing there."));
            }
            self.present.outages.push(Outage {
                impact: if reason.code == Code::RunsTwice { Impact::RunsTwice } else { Impact::Down },
                host: host.clone(),
                incident: incident.map(|incident| incident.number),
                guests: [(id, name.into())].into(),
                lasted: incident.map(|incident| incident.downtime_until(self.inputs.observations.wall)),
                waits_for,
                reason,
                consequences: Vec::new(),
            });
        }
    }

    /// Returns whether a server is to start on a living host whose compute service is down.
    fn awaits_compute_service(&self, host: &Host, server: InstanceId) -> bool {
        let Some(services) = &self.inputs.observations.cloud.answers.services else { return false };
        let is_down =
            services.computes.get(&host.compute_id()).is_some_and(|service| service.status == ComputeStatus::Down);
        is_down && self.state.outage_of(server).is_some()
    }

    /// Explains a guest whose host is up or proven off.
    fn why_down(&self, subject: Subject, id: InstanceId, host: &Host) -> (Finding, Party) {
        let guest = self.state.instance(&id);
        let incident = self.state.incident_of_guest(id);
        let finding = self.of_guests.get(&id).copied();
        let is_protected = match guest {
            Some(guest) => guest.ha_enabled || guest.is_requested_to_run(),
            None => incident.is_none_or(|incident| incident.guests[&id].is_protected),
        };
        if !is_protected && finding.is_none() {
            return (unprotected(self.state, subject, guest, host), Party::Owner);
        }
        let is_overdue = incident.is_some_and(|incident| {
            let waited = incident.downtime_until(self.inputs.observations.wall);
            waited - incident.elapsed(incident.proven.unwrap_or(incident.opened)) > START_TIME_MAX
        });
        let is_at_work = match guest {
            Some(guest) => is_being_started(self.state, guest),
            None => !self.state.is_server_parked(host, id),
        };
        let name = subject.name();
        let runs_twice = finding.is_some_and(|finding| finding.code == Code::RunsTwice);
        match finding {
            Some(finding) if finding.accepted.is_some() => (finding.clone(), Party::Owner),
            _ if guest.is_none() && !runs_twice && has_live_compute_service(self.state, host, id) => {
                let text =
                    format!("{name} may be running: nova-compute reports from {}, whose agent is not heard", host.id);
                let finding = Finding::new(Code::Down, subject, text)
                    .plural("servers may be running on a fenced host whose nova-compute reports")
                    .detail(&format!(
                        "Start the agent on {}. Do not evacuate by hand: the server would run twice.",
                        host.id
                    ));
                (finding, Party::Person)
            }
            Some(finding) if is_overdue || !is_at_work || runs_twice => (finding.clone(), Party::Person),
            Some(finding) if self.state.outage_of(id).is_some_and(|outage| outage.attempts.failing_since.is_some()) => {
                (finding.clone(), Party::Cluster)
            }
            Some(finding)
                if guest.is_some_and(|guest| {
                    self.state.waits_for_lock(guest) || awaited_host(self.state, guest).is_some()
                }) =>
            {
                (finding.clone(), Party::Cluster)
            }
            None if guest.is_none() && waits_for_nova(self.state, host) => {
                let text = format!("{name} waits for Nova, which does not list the servers of {}", host.id);
                let advice =
                    "The cluster keeps asking. Repair Nova's API, Keystone or their database; {} has the last answer.";
                let finding = Finding::new(Code::Down, subject, text).plural("servers wait for Nova to answer");
                let party = if is_overdue { Party::Person } else { Party::Cluster };
                (finding.advise(advice, [Op::ExplainHost.plain().on(host)]), party)
            }
            None if is_overdue => {
                let finding = Finding::new(Code::Down, subject, format!("{name} has not been started again"));
                (finding.advise("{} says why.", [Op::ExplainHost.plain().on(host)]), Party::Person)
            }
            Some(_) | None => {
                let finding = Finding::new(Code::Down, subject, format!("{name} is being started again"));
                (finding.plural("guests are being started again"), Party::Cluster)
            }
        }
    }
}

/// Returns whether a server is not evacuated because the compute service of its fenced host still reports to Nova.
fn has_live_compute_service(state: &State, host: &Host, server: InstanceId) -> bool {
    let holds_it = state.evacuations().filter(|row| row.host == host.id).any(|row| {
        let holds_survey = row.planned_at.is_none() && row.trouble == Some(Outcome::Unknown(Doubt::Ambiguous));
        holds_survey || row.evacuees.get(&server).is_some_and(|evacuee| evacuee.stays() == Some(Stay::HostSpeaks))
    });
    holds_it && state.live_servers(host).is_none()
}

/// Returns whether Nova has failed to list the servers of a fenced host, so that no evacuation has begun.
fn waits_for_nova(state: &State, host: &Host) -> bool {
    state.evacuations().any(|row| row.host == host.id && row.planned_at.is_none() && row.trouble.is_some())
}

fn is_being_started(state: &State, guest: &Instance) -> bool {
    match &guest.recovery {
        Some(recovery) => !matches!(recovery.stage, RecoveryStage::Parked(_)),
        // A host that has rebooted is about to be fenced or admitted.
        None if guest.state == InstanceState::Running && state.presence(guest) == Presence::Down => true,
        None => match state.outage_of(guest.id) {
            Some(outage) => state.is_working_on(guest, outage),
            None => guest.is_requested_to_run() && state.is_armed_for(&guest.owner),
        },
    }
}

fn unprotected(state: &State, subject: Subject, guest: Option<&Instance>, host: &Host) -> Finding {
    let text = format!("{} is not protected, so the cluster does not restart it", subject.name());
    let finding = Finding::new(Code::Down, subject, text).plural("guests are not protected, so they stay down");
    let Some(guest) = guest else { return finding.advise("'openstack server evacuate {id}' moves it.", []) };
    let [start, stop] = [Op::StartGuest.plain(), Op::StopGuest.plain()];
    if host.fence().is_none() {
        finding.advise("Run {}, or {} to leave it down.", [start, stop])
    } else if guest.has_libvirt_autostart() {
        finding.advise("It starts by itself when its host is back; {} says why it cannot move.", [start])
    } else if state.why_unprotected_guest_stays(guest, host).is_some() {
        finding.advise("It has to wait for its host; {} says why. To leave it down, run {}.", [start, stop])
    } else {
        finding.advise("To start it on another host, run {}. To leave it down, run {}.", [start, stop])
    }
}

impl Present {
    /// Returns the number of guests that run or should.
    pub fn total(&self) -> usize {
        self.running + self.outages.iter().map(|outage| outage.guests.len()).sum::<usize>()
    }

    /// Returns the number of guests that are affected in this way.
    pub fn count(&self, impact: Impact) -> usize {
        self.outages.iter().filter(|outage| outage.impact == impact).map(|outage| outage.guests.len()).sum()
    }

    /// Returns the outages of each incident, worst first.
    pub fn by_incident(&self) -> BTreeMap<u64, Vec<&Outage>> {
        let mut all: BTreeMap<u64, Vec<&Outage>> = BTreeMap::new();
        for outage in &self.outages {
            if let Some(number) = outage.incident {
                all.entry(number).or_default().push(outage);
            }
        }
        all
    }

    /// Returns the outages of some incidents, worst first.
    pub fn of_incidents(&self, numbers: &BTreeSet<u64>) -> Vec<&Outage> {
        self.outages.iter().filter(|outage| outage.incident.is_some_and(|number| numbers.contains(&number))).collect()
    }
}

impl Outage {
    /// Returns whether its incident waits for this party. None waits for a fenced host to be switched on.
    pub fn holds_incident_for(&self, party: Party) -> bool {
        self.waits_for == party && self.reason.code != Code::Fenced
    }
}
