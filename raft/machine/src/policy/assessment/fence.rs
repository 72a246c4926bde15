//! Assessment of fencing: whether a host would be proven off after each kind of failure, and how soon.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cluster::{self, Switches};
use super::devices::{Lack, Levels, Retries};
use super::fallbacks::{FallbackForecaster, after_levels, is_absent_level};
use super::voters::{Voter, Voters};
use super::{Findings, is_assessed};
use crate::policy::recovery::loss;
use crate::policy::verdict::{wait_by_storage_heartbeat, wait_for_hung_host};
use crate::policy::{failure_timeout, guard};
use crate::protection::{Code, Finding, Forecast, Observations, Outlook};
use crate::{Enrolment, Host, HostId, HostState, InstanceId, Millis, Reason, Segment, SegmentId, Settings, State};

/// From a host's suspicion to the proof, if it reads Off.
const CONFIRM_TIME: Millis = Millis(1000);

const AT_ONCE: Outlook = Outlook::After(Millis::ZERO);

/// Whether a host would be fenced.
pub(super) struct Fences {
    /// By a proof that holds for all guests.
    whole: Forecast,
    /// By that or by Ceph's blocklist; `None` if its segment has no Ceph fencing.
    with_blocklist: Option<Forecast>,
}

/// What the forecasts of all hosts have in common.
pub(super) struct FenceForecaster<'a> {
    state: &'a State,
    observations: &'a Observations,
    settings: Settings,
    switches: Switches<'a>,
    voters: Voters<'a>,
    fallbacks: FallbackForecaster<'a>,
    /// What holds back every fence.
    obstacles: Vec<Arc<Finding>>,
    guests_by_host: BTreeMap<&'a HostId, usize>,
    guests_by_segment: BTreeMap<&'a SegmentId, usize>,
    /// How many hosts list each ping address.
    pinged: BTreeMap<&'a String, usize>,
    /// The hosts whose inventory may be out of date.
    unheard: BTreeMap<HostId, &'static str>,
    /// What each segment's minimum healthy share says about the loss of one of its healthy hosts.
    minimum_healthy: BTreeMap<&'a SegmentId, Option<Reason>>,
}

impl<'a> FenceForecaster<'a> {
    pub(super) fn new(state: &'a State, observations: &'a Observations, findings: &mut Findings) -> Self {
        let mut guests_by_host = BTreeMap::new();
        let mut guests_by_segment = BTreeMap::new();
        let mut pinged = BTreeMap::new();
        for host in state.hosts() {
            let servers = observations.servers.get(&host.id).into_iter().flatten().filter(|server| server.is_opted_in);
            let guests = state.instances_of(&host.id).filter(|guest| is_assessed(guest)).count() + servers.count();
            guests_by_host.insert(&host.id, guests);
            if let Some(segment) = host.segment() {
                *guests_by_segment.entry(segment).or_default() += guests;
            }
            for address in host.enrolment.iter().flat_map(Enrolment::pings) {
                *pinged.entry(address).or_default() += 1;
            }
        }
        let switches = Switches::of(state, observations.wall);
        let has_guests = guests_by_host.values().any(|guests| *guests > 0);
        for segment in state.segments().filter(|segment| !segment.policy.enabled) {
            let has_guests = guests_by_segment.get(&segment.id).is_some_and(|guests| *guests > 0);
            findings.add(switches.segment_off(segment).needs_person_if(has_guests));
        }
        if let Some(tripped) = state.cluster().filter(|_| guard::power_offs_left(state, observations.clock) == 0) {
            findings.add(cluster::storm_limit(tripped, 1));
        }
        let hypervisors_down = observations.hypervisors_down();
        Self {
            state,
            observations,
            settings: state.settings(),
            voters: Voters::of(state, observations, findings),
            fallbacks: FallbackForecaster::new(state, observations),
            obstacles: cluster::obstacles(state, observations, &switches, has_guests, findings),
            switches,
            guests_by_host,
            guests_by_segment,
            pinged,
            unheard: loss::unheard_hosts(state, &hypervisors_down)
                .into_iter()
                .map(|(id, why)| (id.clone(), why))
                .collect(),
            minimum_healthy: BTreeMap::new(),
        }
    }

    /// `lost` are all hosts that fail, if it is not this one alone.
    pub(super) fn forecast(
        &mut self,
        host: &'a Host,
        lost: Option<&BTreeSet<HostId>>,
        findings: &mut Findings,
    ) -> Fences {
        self.fallbacks.list_present(host, findings);
        let mut holds = self.obstacles.clone();
        holds.extend(self.holds(host, lost, findings));
        if let Some(why) =
            host.life.recovery_drill.as_deref().filter(|drill| !drill.is_open() && drill.failure.is_some())
        {
            let advice = "Correct the cause, and repeat the drill.";
            findings.add(Finding::new(Code::DrillFailed, &host.id, format!("host {} {why}", host.id), advice));
        }
        let first = holds.into_iter().next().map_or(AT_ONCE, Outlook::Blocked).then(&self.reporting(host));
        if host.enrolment.is_none() || matches!(host.state, HostState::Fenced { .. }) {
            return Fences { whole: Forecast([(); 3].map(|()| first.clone())), with_blocklist: None };
        }
        let lost = lost.map_or_else(|| vec![host], |lost| lost.iter().filter_map(|id| self.state.host(id)).collect());
        let (whole, with_blocklist) = self.proofs(host, &lost, findings);
        let forecast = |proofs: [Outlook; 3]| Forecast(proofs.map(|proof| first.then(&proof)));
        Fences { whole: forecast(whole), with_blocklist: with_blocklist.map(forecast) }
    }

    /// Returns whether a host would be fenced in a way that lets one of its guests be recovered.
    pub(super) fn of_guest<'f>(&self, fences: &'f Fences, host: &Host, guest: InstanceId) -> &'f Forecast {
        fences.with_blocklist.as_ref().filter(|_| self.fallbacks.covers(host, guest)).unwrap_or(&fences.whole)
    }

    /// The same for all of them.
    pub(super) fn of_host(&self, fences: Fences, host: &Host) -> Forecast {
        fences.with_blocklist.filter(|_| self.fallbacks.covers_all(host)).unwrap_or(fences.whole)
    }

    /// Returns the finding of a host's segment, if that has protected guests and moves none.
    pub(super) fn evacuation_off(&self, host: &Host, findings: &mut Findings) -> Option<Arc<Finding>> {
        let segment = self.state.segment_of(&host.id).filter(|segment| !segment.evacuation_enabled)?;
        let guests = self.guests_by_segment.get(&segment.id).filter(|guests| **guests > 0)?;
        Some(findings.add(self.switches.evacuation_off(segment, *guests)))
    }

    /// Returns what the log holds against this host's fence, whatever the failure.
    fn holds(&mut self, host: &'a Host, lost: Option<&BTreeSet<HostId>>, findings: &mut Findings) -> Vec<Arc<Finding>> {
        let guests = self.guests_by_host.get(&host.id).copied().unwrap_or(0);
        let Some(segment) = self.state.segment_of(&host.id) else {
            return vec![findings.add(not_enrolled(self.state, host).needs_person_if(host.maintenance.is_none()))];
        };
        let mut holds = Vec::new();
        if host.state == HostState::New {
            holds.push(findings.add(not_admitted(host).needs_person_if(host.maintenance.is_none())));
        }
        if !segment.policy.enabled {
            holds.push(findings.add(self.switches.segment_off(segment)));
        }
        if host.maintenance.is_some() {
            let finding = self.switches.maintenance(host, guests);
            holds.push(if guests > 0 { findings.add(finding) } else { Arc::new(finding) });
        } else if host.up_boot().is_some() {
            holds.extend(self.below_minimum(host, segment, lost).map(|finding| findings.add(finding)));
        }
        holds
    }

    fn below_minimum(&mut self, host: &Host, segment: &'a Segment, lost: Option<&BTreeSet<HostId>>) -> Option<Finding> {
        let id = &segment.id;
        let held = |lost: &BTreeSet<HostId>| guard::minimum_healthy(self.state, id, lost);
        let (text, why) = match lost.filter(|lost| lost.len() > 1) {
            Some(lost) => ("these hosts", held(lost)?),
            None => {
                let why = self.minimum_healthy.entry(id).or_insert_with(|| held(&[host.id.clone()].into()));
                ("the next host that it loses", why.clone()?)
            }
        };
        let advice =
            format!("Add a host, bring one back, or run 'quorumfence segment set {id} --minimum-healthy PERCENT'.");
        let finding =
            Finding::new(Code::MinimumHealthy, id, format!("segment {id} would not recover {text}: {why}"), advice);
        Some(finding.needs_person_if(self.guests_by_segment.get(id).is_some_and(|guests| *guests > 0)))
    }

    /// Nothing is promised for a host that has trouble already. Its own problems are findings of their own.
    fn reporting(&self, host: &Host) -> Outlook {
        let id = &host.id;
        let why = match host.state {
            HostState::New => None,
            HostState::Up { .. } => self.unheard.get(id).copied(),
            HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => Some("is lost already"),
        };
        let Some(why) = why else { return AT_ONCE };
        let condition = self.state.host_condition(host, self.observations.clock);
        let usual = if host.up_boot().is_some() { Code::HypervisorDown } else { Code::Fenced };
        let code = condition.and_then(|condition| Code::named(condition.kind.name())).unwrap_or(usual);
        let advice = format!("'quorumfence host show {id}' says more.");
        Outlook::Unknown(Arc::new(Finding::new(code, id, format!("host {id} {why}"), advice)))
    }

    /// Returns the outlooks as far as they depend on voters, probes, devices and fallbacks, as in [`Fences`].
    fn proofs(&self, host: &'a Host, lost: &[&Host], findings: &mut Findings) -> ([Outlook; 3], Option<[Outlook; 3]>) {
        let surviving = self.voters.surviving(lost);
        // If every controller runs on this host, that is the finding, and not that nobody has checked its devices.
        let checkers = if surviving.is_empty() { self.voters.surviving(&[]) } else { surviving.clone() };
        let levels = Levels::of(host, &self.voters, &checkers, Retries::of(self.state, &self.settings, host));
        let reads_off = levels.reads_off().filter(|level| {
            self.voters.is_majority(surviving.iter().filter(|voter| voter.reaches(host, *level)).count())
        });
        let watchdog = self.fallbacks.watchdog(host, lost);
        let blocklist = self.fallbacks.blocklist(host, &checkers);
        let needs_no_device =
            matches!(watchdog, Some(Ok(_))) || (matches!(blocklist, Some(Ok(_))) && self.fallbacks.covers_all(host));
        let until_hung = self.until_hung(host, &surviving, findings);
        let mut outlook = |result: Result<Millis, Lack>| match result {
            Ok(time) => Outlook::After(time),
            Err(Lack::Certain(finding)) if needs_no_device && is_absent_level(&finding) => {
                Outlook::Blocked(Arc::new(*finding))
            }
            Err(Lack::Certain(finding)) => Outlook::Blocked(self.list(host, *finding, findings)),
            Err(Lack::Possible(finding)) => Outlook::Unknown(self.list(host, *finding, findings)),
        };
        let probes = outlook(self.check_pings(host).map(|()| Millis::ZERO));
        let voted = outlook(self.voters.vote_silent(host, lost).map(|()| Millis::ZERO));
        let by_power = [levels.confirm_off(), levels.switch_off(), levels.cut_outlets()].map(&mut outlook);
        let exhausted = Outlook::After(levels.until_exhausted());
        let [watchdog, blocklist] = [watchdog, blocklist].map(|lasts| Some(exhausted.then(&outlook(lasts?))));
        let ordered = voted.then(&self.storm(lost.len(), findings));
        let silences = [self.silence(host), until_hung, self.silence(host)].map(Outlook::After);
        let with = |fallback: Option<&Outlook>| {
            let mut proofs = [0, 1, 2].map(|failure| {
                let proof =
                    fallback.map_or_else(|| by_power[failure].clone(), |other| after_levels(&by_power[failure], other));
                proof.then(&ordered).then(&silences[failure])
            });
            if let Some(level) = reads_off {
                proofs[0] = Outlook::After(self.settings.suspect_after + levels.until_read(level) + CONFIRM_TIME);
            }
            proofs.map(|proof| proof.then(&probes))
        };
        let either = blocklist.map(|first| watchdog.as_ref().map_or_else(|| first.clone(), |last| first.or(last)));
        (with(watchdog.as_ref()), either.map(|either| with(Some(&either))))
    }

    /// Returns after how long a host would be voted dead whose kernel stops.
    fn until_hung(&self, host: &Host, surviving: &[&Voter<'_>], findings: &mut Findings) -> Millis {
        let usual = self.silence(host);
        let Some((readers, finding)) = self.fallbacks.count_timer_readers(host, surviving) else { return usual };
        if !self.voters.is_majority(readers) {
            self.list(host, finding, findings);
            return usual;
        }
        let hears_dumps = self.observations.controllers.values().any(|seen| seen.hears_dumps);
        usual.min(wait_for_hung_host(&self.settings, usual, hears_dumps) + CONFIRM_TIME)
    }

    /// Lists a finding about a host's devices or voters, unless it says nothing new about a host that is not in service.
    fn list(&self, host: &Host, finding: Finding, findings: &mut Findings) -> Arc<Finding> {
        let is_in_service = host.up_boot().is_some() && !self.unheard.contains_key(&host.id);
        let is_about_next_fence =
            [Code::TooFewVoters, Code::NoOutlets, Code::WatchdogUnusable, Code::NotBlockable, Code::BmcHeartbeatUnused]
                .contains(&finding.code);
        let has_guests = self.guests_by_host.get(&host.id).is_some_and(|guests| *guests > 0);
        // Devices are not checked in maintenance, and a BMC that shares its port loses its link during a reboot.
        let is_planned = host.maintenance.is_some() || self.state.planned_stop(host, self.observations.clock).is_some();
        if is_planned || (is_about_next_fence && !is_in_service) {
            return Arc::new(finding.needs_person_if(false));
        }
        let is_defect = [Code::Unfenceable, Code::ProbesNotSent, Code::OutletsFailing].contains(&finding.code);
        findings.add(finding.needs_person_if(is_defect || has_guests))
    }

    fn storm(&self, power_offs: usize, findings: &mut Findings) -> Outlook {
        let cluster =
            self.state.cluster().filter(|_| guard::power_offs_left(self.state, self.observations.clock) < power_offs);
        cluster.map_or(AT_ONCE, |cluster| Outlook::Blocked(findings.add(cluster::storm_limit(cluster, power_offs))))
    }

    /// An answer to a ping outweighs both silence and a reading of Off.
    fn check_pings(&self, host: &Host) -> Result<(), Lack> {
        let id = &host.id;
        let misdirected = |address: &str, whose: &str| {
            let advice = format!(
                "If it is not the host's own, drop it with 'quorumfence host set {id} --remove-ping {address}'."
            );
            Finding::new(
                Code::PingMisdirected,
                id,
                format!("host {id} is pinged at {address}, which is {whose}"),
                advice,
            )
        };
        for address in host.enrolment.iter().flat_map(Enrolment::pings) {
            if address == "localhost" || address.parse::<core::net::IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
                return Err(Lack::certain(misdirected(address, "each controller's own address")));
            }
            if self.pinged.get(address).is_some_and(|hosts| *hosts > 1) {
                return Err(Lack::possible(misdirected(address, "also another host's ping address")));
            }
        }
        Ok(())
    }

    /// Returns after how long a host would be voted dead whose heartbeats all end, on the network and on its storage.
    fn silence(&self, host: &Host) -> Millis {
        let writes = host.working_directories().next().is_some();
        let hears_dumps = self.observations.controllers.values().any(|seen| seen.hears_dumps);
        wait_by_storage_heartbeat(self.state, host, failure_timeout(self.state, host), writes, hears_dumps)
    }
}

fn not_enrolled(state: &State, host: &Host) -> Finding {
    let id = &host.id;
    let segments = Vec::from_iter(state.segments().take(2));
    let segment = if let [only] = segments[..] { only.id.as_str() } else { "SEGMENT" };
    let mut advice = format!(
        "Run 'quorumfence host enrol {id} --segment {segment} --ping ADDRESS --bmc ADDRESS --user USER --password-file FILE'."
    );
    let short_name = |host: &'_ Host| host.id.as_str().split('.').next().map(String::from);
    let mut declared = state.hosts_in_question().filter(|other| !other.agent_joined);
    if let Some(twin) = declared.find(|other| short_name(other) == short_name(host)) {
        advice = format!(
            "Host {} is declared, and has no agent. If that is the same machine, use one name for both.",
            twin.id
        );
    }
    Finding::new(Code::NotEnrolled, id, format!("host {id} joined and is not enrolled"), advice)
}

fn not_admitted(host: &Host) -> Finding {
    let id = &host.id;
    if host.agent_joined {
        let advice = format!("'quorumfence explain host {id}' says why.");
        return Finding::new(Code::NotAdmitted, id, format!("host {id} was not admitted yet"), advice);
    }
    let advice = "Create a token with 'quorumfence token create --role agent', and join its agent under this name.";
    let finding = Finding::new(Code::NotAdmitted, id, format!("the agent of host {id} has not joined"), advice);
    Finding { plural: "hosts have no agent that has joined".into(), ..finding }
}
