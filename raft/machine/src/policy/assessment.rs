//! The assessment: whether each host would be fenced, and each of its guests started elsewhere.
//!
//! It asks the functions that decide a real fence and a real recovery. What it cannot know is unknown, never fine.

mod cluster;
mod devices;
mod fallbacks;
mod fence;
mod nova;
pub(super) mod plans;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::fence::FenceForecaster;
pub use self::plans::{LossPlans, plan_losses};
use super::recovery::loss;
use crate::protection::{Assessment, Code, Finding, Forecast, GuestForecast, Observations, Outlook};
use crate::{Destination, Host, HostId, HostState, Instance, InstanceId, InstanceState, Millis, State, Store};

/// Returns what would follow if any one host failed now. The plans may be a little older than the state.
pub fn assess(state: &State, observations: &Observations, plans: &LossPlans) -> Assessment {
    let mut assessor = Assessor::new(state, observations, plans);
    for host in state.hosts() {
        assessor.add_host(host, None);
    }
    assessor.add_unknown_hosts();
    assessor.add_down_servers();
    assessor.finish()
}

/// Returns what would follow for these hosts and their guests if they all failed at once.
pub fn assess_loss(state: &State, observations: &Observations, lost: &BTreeSet<HostId>) -> Assessment {
    let plans = plans::plan_loss(state, lost, &observations.hypervisors_down());
    let mut assessor = Assessor::new(state, observations, &plans);
    for host in lost.iter().filter_map(|id| state.host(id)) {
        assessor.add_host(host, Some(lost));
    }
    assessor.finish()
}

impl Observations {
    /// Returns the hosts whose hypervisor does not answer, as the leader has heard it: that is what a recovery goes by.
    pub fn hypervisors_down(&self) -> BTreeSet<HostId> {
        let leader = self.leader.and_then(|leader| self.controllers.get(&leader));
        leader.or(self.controllers.values().next()).map(|seen| seen.hypervisors_down.clone()).unwrap_or_default()
    }
}

/// The findings of an assessment, each once.
#[derive(Debug, Default)]
struct Findings(BTreeMap<(Code, String), Arc<Finding>>);

impl Findings {
    fn add(&mut self, finding: Finding) -> Arc<Finding> {
        Arc::clone(self.0.entry((finding.code, finding.subject.clone())).or_insert_with(|| Arc::new(finding)))
    }
}

/// Returns a finding about a guest.
fn of_guest(code: Code, (id, name): (InstanceId, &str), what: &str, advice: impl Into<String>) -> Finding {
    Finding { name: name.into(), ..Finding::new(code, id, format!("{name} {what}"), advice) }
}

/// Returns whether a libvirt guest is protected, and runs or should.
fn is_assessed(guest: &Instance) -> bool {
    let is_down = guest.state == InstanceState::Crashed || guest.tracking.crashes.is_parked || guest.tracking.left_down;
    loss::is_recovered(guest) || (guest.ha_enabled && is_down)
}

struct Assessor<'a> {
    state: &'a State,
    observations: &'a Observations,
    plans: &'a LossPlans,
    fences: FenceForecaster<'a>,
    nova: nova::Cloud<'a>,
    /// Whether the controllers can open the stored secrets.
    secrets: Outlook,
    findings: Findings,
    result: Assessment,
}

impl<'a> Assessor<'a> {
    fn new(state: &'a State, observations: &'a Observations, plans: &'a LossPlans) -> Self {
        let mut findings = Findings::default();
        let fences = FenceForecaster::new(state, observations, &mut findings);
        let nova = nova::Cloud::new(state, observations, &mut findings);
        let secrets = cluster::secrets(observations, &mut findings);
        Self { state, observations, plans, fences, nova, secrets, findings, result: Assessment::default() }
    }

    /// `lost` are all hosts that fail, if it is not this one alone.
    fn add_host(&mut self, host: &'a Host, lost: Option<&BTreeSet<HostId>>) {
        let fences = self.fences.forecast(host, lost, &mut self.findings);
        let evacuation_off = self.fences.evacuation_off(host, &mut self.findings);
        if let Some(finding) = weak_key(host) {
            self.findings.add(finding);
        }
        let mut recoveries = Vec::new();
        for guest in self.state.instances_of(&host.id).filter(|_| !self.state.platform(&host.id).is_nova()) {
            if is_assessed(guest) {
                let (target, outlook) = self.recovery_of(guest);
                recoveries.push((guest.id, guest.name.clone(), target, outlook));
            } else if guest.state.dies_with_its_owner() {
                self.result.not_opted_in += 1;
            }
        }
        for (server, outlook) in self.nova.recoveries(host, lost, &mut self.findings) {
            match outlook {
                Some(outlook) => recoveries.push((server.id, server.name.clone(), None, outlook)),
                None => self.result.not_opted_in += 1,
            }
        }
        for (id, name, target, recovery) in recoveries {
            let is_down = recovery.obstacle().is_some_and(|obstacle| obstacle.code == Code::Down);
            let recovery = evacuation_off.clone().filter(|_| !is_down).map_or(recovery, Outlook::Blocked);
            let recovery = recovery.then(&self.secrets);
            let fence = self.fences.of_guest(&fences, host, id);
            let outlooks =
                fence.0.each_ref().map(|fenced| if is_down { recovery.clone() } else { fenced.then(&recovery) });
            let guest = GuestForecast { name, host: host.id.clone(), target, forecast: Forecast(outlooks) };
            self.result.guests.insert(id, guest);
        }
        if !matches!(host.state, HostState::Fenced { .. }) {
            self.result.hosts.insert(host.id.clone(), self.fences.of_host(fences, host));
        }
    }

    /// Returns where a libvirt guest would run once its host is fenced, and its outlook from then on.
    fn recovery_of(&mut self, guest: &Instance) -> (Option<HostId>, Outlook) {
        let named = (guest.id, guest.name.as_str());
        if guest.recovery.is_some() || !guest.state.dies_with_its_owner() {
            return (None, down(named));
        }
        // Its host's findings say why nothing is planned.
        if loss::without_recovery(self.state, guest).is_some() {
            return (None, Outlook::After(Millis::ZERO));
        }
        let Some(plan) = self.plans.of(guest) else {
            let advice =
                "That takes some seconds. If it lasts, the segment is too full to plan every loss; add a host.";
            let finding = of_guest(Code::NotPlanned, named, "has no plan for the loss of its host yet", advice);
            return (None, Outlook::Unknown(self.findings.add(finding.needs_person_if(self.plans.is_cut_short))));
        };
        if let Outlook::Blocked(finding) | Outlook::Unknown(finding) = &plan.outlook {
            self.findings.0.insert((finding.code, finding.subject.clone()), Arc::clone(finding));
        }
        let target = if let Destination::Host { host, .. } = &plan.destination { Some(host.clone()) } else { None };
        (target, plan.outlook.clone())
    }

    /// Adds the servers of the compute hosts that have not joined.
    fn add_unknown_hosts(&mut self) {
        for (host, servers) in self.observations.servers.iter().filter(|(host, _)| self.state.host(host).is_none()) {
            for server in servers {
                if !server.is_opted_in {
                    self.result.not_opted_in += 1;
                    continue;
                }
                let text = format!("compute host {host} runs protected servers, and has not joined");
                let advice = "Install its agent, join it and enrol it in a segment of Nova.";
                let plural = "compute hosts run protected servers, and have not joined".into();
                let finding = Finding { plural, ..Finding::new(Code::NotEnrolled, host, text, advice) };
                let outlook = Outlook::Blocked(self.findings.add(finding));
                self.add_unplaced(server.id, server.name.clone(), host, &outlook);
            }
        }
    }

    fn add_down_servers(&mut self) {
        for (host, id, server) in self.state.down_servers() {
            let name = server.printable_name(id);
            let outlook = down((id, &name));
            self.add_unplaced(id, name, &host.id, &outlook);
        }
    }

    fn add_unplaced(&mut self, id: InstanceId, name: String, host: &HostId, outlook: &Outlook) {
        let forecast = Forecast([(); 3].map(|()| outlook.clone()));
        self.result.guests.insert(id, GuestForecast { name, host: host.clone(), target: None, forecast });
    }

    fn finish(self) -> Assessment {
        Assessment { findings: self.findings.0.into_values().collect(), ..self.result }
    }
}

/// A recovery removes the dead host's locks itself, so this stands only in the way of a restart after a crash.
fn weak_key(host: &Host) -> Option<Finding> {
    let mut readings = host.storage().filter(|_| host.up_boot().is_some())?.stores.iter();
    let (store, reading) = readings.find(|(store, reading)| {
        matches!(store, Store::Ceph(_)) && !reading.identity.is_empty() && !reading.problem.is_empty()
    })?;
    let text = format!("the key of host {} for the {store} is too weak: {}", host.id, reading.problem);
    let advice = "Change its capabilities with 'ceph auth caps', and keep those that it has for other pools.";
    Some(Finding::new(Code::WeakStorageKey, &host.id, text, advice))
}

/// [`State::guest_problems`] says why.
fn down(guest: (InstanceId, &str)) -> Outlook {
    Outlook::Blocked(Arc::new(of_guest(Code::Down, guest, "is down already", "'quorumfence status' says why.")))
}
