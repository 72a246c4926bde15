//! The triage: it finds the cause of each finding, and decides which need a person by now.
//!
//! | step | effect |
//! | --- | --- |
//! | obstacles | What keeps a protected guest from being recovered is listed, and is more than a note. |
//! | ages | A finding that is within its grace gets a deadline. |
//! | causes | A finding that began with the absence of a host or a voter follows from it, and shares its deadline. |
//! | order | Findings that need a person come first, and consequences come after their cause. |
//!
//! Invariant: no step silences a finding without a deadline. A guest that is down waits only for its host's reboot.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Advice, Finding, FindingKey, Findings, Inputs, RESTART_GRACE, Subject, UNKNOWN_GRACE, Urgency};
use crate::address::split_endpoint;
use crate::health::protection::{Assessment, Code};
use crate::id::{ControllerId, HostId, SegmentId};
use crate::state::State;
use crate::time::Millis;

/// A consequence can show this long before its cause: a voter is missed sooner than the host that it runs on.
const LEAD: Millis = Millis(15_000);

/// A finding that begins later than this into an outage is news, and not a part of that outage's alarm.
const AFTERMATH: Millis = Millis(300_000);

/// With these findings a host is off or out of reach, and so is all that runs on it.
const GONE: [Code; 4] = [Code::Silent, Code::Off, Code::Fenced, Code::Rebooting];

/// With these a host runs, and takes no guests.
const OUT_OF_SERVICE: [Code; 5] =
    [Code::Degraded, Code::AgentStopped, Code::AgentCrashing, Code::HypervisorDown, Code::Maintenance];

/// These can follow when a segment has one host fewer.
const LACK_OF_HOSTS: [Code; 5] =
    [Code::NoRoom, Code::NoTarget, Code::RoomUnknown, Code::MinimumHealthy, Code::LowTolerance];

/// These can follow when the host of their subject is gone. A BMC often shares the host's power and network port.
const LOSS_OF_OWN_HOST: [Code; 6] =
    [Code::Down, Code::VoterMissing, Code::LinkBroken, Code::Unfenceable, Code::DevicesUnread, Code::OffInDoubt];

/// These can follow when a guest's own host cannot use its storage or its uplink.
const LOSS_OF_STORAGE: [Code; 3] = [Code::Down, Code::NoTarget, Code::Pinned];

/// What one verdict remembers for the next. All times are on the clock of [`Inputs::now`].
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Since when each finding has been more than a note.
    began: BTreeMap<FindingKey, Millis>,
    /// When each finding last had a cause that needed nobody.
    excused: BTreeMap<FindingKey, Millis>,
    /// Since when each host has been gone or out of service, under whichever code.
    absent: BTreeMap<HostId, Millis>,
    /// The host that each controller last ran on. A controller that is down cannot say so any more.
    controller_hosts: BTreeMap<ControllerId, HostId>,
}

impl History {
    /// Returns the host that a controller runs on, or last ran on.
    pub fn host_of(&self, controller: ControllerId) -> Option<&HostId> {
        self.controller_hosts.get(&controller)
    }
}

/// A finding that others can follow from.
#[derive(Debug, Clone)]
struct Cause {
    key: FindingKey,
    urgency: Urgency,
    since: Millis,
}

/// Returns the findings in their final form and order.
pub(super) fn triage(
    state: &State,
    inputs: &Inputs,
    assessment: &Assessment,
    findings: Findings,
    earlier: &History,
) -> (Vec<Finding>, History) {
    let Findings { mut listed, mut held_back, .. } = findings;
    for finding in &listed {
        held_back.remove(&finding.key());
    }
    list_obstacles(assessment, &mut listed, &mut held_back);

    let mut triage = Triage::new(state, inputs, assessment, earlier);
    for finding in &mut listed {
        triage.apply_grace(finding);
    }
    for finding in listed.iter_mut().chain(held_back.values_mut()) {
        let wall = inputs.observations.wall;
        if let Some((subject, acceptance)) = state.covering_acceptance(finding.code.name(), &finding.subject.id(), wall)
            && finding.code.can_be_accepted()
        {
            finding.accepted = Some((subject.clone(), acceptance.clone()));
        }
    }
    // The maintenance of an empty host is held back, and can still be why others lack room.
    let maintenance = held_back.values().filter(|finding| finding.code == Code::Maintenance);
    triage.note_absent_hosts(listed.iter().chain(maintenance));

    // Missing voters come first, because a lack of votes follows from whatever they follow from.
    listed.sort_by_key(|finding| finding.code != Code::VoterMissing);
    let mut further_causes = Vec::new();
    for finding in &mut listed {
        triage.attribute(finding);
        if let Some(cause) = &finding.cause {
            further_causes.extend(held_back.remove(cause));
        }
    }
    listed.extend(further_causes);

    let is_armed = state.cluster().is_some_and(|cluster| cluster.armed);
    for finding in &mut listed {
        if is_armed || finding.accepted.is_some() {
            finding.blocks_arming = finding.needs_person();
        }
    }
    (in_order(listed), triage.history)
}

/// Keeps the invariant of [`super::health`], whatever the single checks have said.
fn list_obstacles(assessment: &Assessment, listed: &mut Vec<Finding>, held_back: &mut BTreeMap<FindingKey, Finding>) {
    let obstacles = assessment.guests.values().filter_map(|guest| guest.forecast.overall().obstacle());
    let obstacles: BTreeSet<FindingKey> = obstacles.map(|obstacle| (obstacle.code, obstacle.subject.clone())).collect();
    listed.extend(obstacles.iter().filter_map(|key| held_back.remove(key)));
    for finding in listed {
        if finding.urgency == Urgency::Note && obstacles.contains(&finding.key()) {
            finding.urgency = Urgency::Now;
            finding.grace = UNKNOWN_GRACE;
        }
    }
}

struct Triage<'a> {
    state: &'a State,
    assessment: &'a Assessment,
    now: Millis,
    earlier: &'a History,
    history: History,
    gone_hosts: BTreeMap<HostId, Cause>,
    cut_off_hosts: BTreeMap<HostId, Cause>,
    /// The hosts of each segment that are gone or out of service.
    absences: BTreeMap<SegmentId, Vec<Cause>>,
    /// The causes of the missing voters; a voter's own finding if it has none.
    missing_voters: Vec<Cause>,
}

impl<'a> Triage<'a> {
    fn new(state: &'a State, inputs: &Inputs, assessment: &'a Assessment, earlier: &'a History) -> Self {
        let mut controller_hosts = earlier.controller_hosts.clone();
        for (id, seen) in &inputs.observations.controllers {
            match seen.host(state) {
                Some(host) => controller_hosts.insert(*id, host.id.clone()),
                None => controller_hosts.remove(id),
            };
        }
        // After a cold start, a controller that has not come back has never said where it runs.
        for (id, address) in inputs.members.iter().filter(|(id, _)| !inputs.observations.controllers.contains_key(id)) {
            if !controller_hosts.contains_key(id) {
                controller_hosts.extend(host_at(state, address).map(|host| (*id, host.clone())));
            }
        }
        Self {
            state,
            assessment,
            now: inputs.now,
            earlier,
            history: History { controller_hosts, ..History::default() },
            gone_hosts: BTreeMap::new(),
            cut_off_hosts: BTreeMap::new(),
            absences: BTreeMap::new(),
            missing_voters: Vec::new(),
        }
    }

    /// A finding that was announced has had its grace, even if this controller has only just started.
    fn is_announced(&self, (code, subject): &FindingKey) -> bool {
        self.state.finding_record(code.name()).is_some_and(|record| record.announced.contains_key(subject))
    }

    fn apply_grace(&mut self, finding: &mut Finding) {
        if finding.urgency <= Urgency::Note {
            return;
        }
        let key = finding.key();
        let began = self.earlier.began.get(&key).copied().unwrap_or(self.now);
        if finding.urgency == Urgency::Now && !self.is_announced(&key) {
            finding.urgency = Urgency::within(finding.grace - (self.now - began));
        }
        self.history.began.insert(key, began);
    }

    fn note_absent_hosts<'f>(&mut self, findings: impl Iterator<Item = &'f Finding>) {
        let mut by_host: BTreeMap<&HostId, Vec<&Finding>> = BTreeMap::new();
        for finding in findings {
            let Subject::Host(host) = &finding.subject else { continue };
            if GONE.contains(&finding.code) || OUT_OF_SERVICE.contains(&finding.code) {
                by_host.entry(host).or_default().push(finding);
            } else if matches!(finding.code, Code::StorageLost | Code::UplinkLost) && finding.needs_person() {
                let since = self.history.began.get(&finding.key()).copied().unwrap_or(self.now);
                self.cut_off_hosts.insert(host.clone(), Cause { key: finding.key(), urgency: Urgency::Now, since });
            }
        }
        for (host, findings) in by_host {
            let since = self.earlier.absent.get(host).copied().unwrap_or(self.now);
            self.history.absent.insert(host.clone(), since);
            // A note or an accepted finding has no end, so it excuses nothing.
            let open = findings.iter().filter(|finding| finding.urgency > Urgency::Note && finding.accepted.is_none());
            let Some(main) = open.max_by_key(|finding| finding.urgency) else { continue };
            let cause = Cause { key: main.key(), urgency: main.urgency, since };
            if let Some(segment) = self.state.segment_of(host) {
                self.absences.entry(segment.id.clone()).or_default().push(cause.clone());
            }
            if findings.iter().any(|finding| GONE.contains(&finding.code)) {
                self.gone_hosts.insert(host.clone(), cause);
            }
        }
    }

    /// Gives a finding its cause, and that cause's deadline.
    fn attribute(&mut self, finding: &mut Finding) {
        if finding.urgency <= Urgency::Note || finding.accepted.is_some() {
            return;
        }
        let key = finding.key();
        let began = self.history.began.get(&key).copied().unwrap_or(self.now);
        // A finding that has had an alarm of its own keeps it.
        let cause = if self.is_announced(&key) { None } else { self.cause_of(finding, began).cloned() };
        if let Some(cause) = &cause {
            finding.cause = Some(cause.key.clone());
            let is_planned = cause.key.0 == Code::Rebooting;
            if cause.urgency == Urgency::Now {
                finding.urgency = Urgency::Now;
            } else if finding.code != Code::Down || (is_planned && finding.grace > Millis::ZERO) {
                finding.urgency = cause.urgency;
                self.history.excused.insert(key.clone(), self.now);
            }
        } else if let Some(excused) = self.earlier.excused.get(&key) {
            // A consequence ends a little later than its cause: a host's controller may start after its agent.
            finding.urgency = finding.urgency.min(Urgency::within(RESTART_GRACE - (self.now - *excused)));
            self.history.excused.insert(key.clone(), *excused);
        }
        if finding.code == Code::VoterMissing {
            if let Some((_, host)) = &finding.cause {
                finding.text = format!("{} (on {host}) is missing", finding.subject.name());
                finding.advice = Advice::new(&finding.subject, "It returns with its host.", []);
            }
            self.missing_voters.push(cause.unwrap_or(Cause { key, urgency: finding.urgency, since: began }));
        }
    }

    fn cause_of(&self, finding: &Finding, began: Millis) -> Option<&Cause> {
        let explains = |cause: &&Cause| {
            let was_there_before = began + LEAD < cause.since;
            let is_news = cause.urgency == Urgency::Now && began > cause.since + AFTERMATH;
            !was_there_before && !is_news
        };
        if LOSS_OF_STORAGE.contains(&finding.code)
            && let Some(host) = self.host_of(&finding.subject)
            && let Some(cause) = self.cut_off_hosts.get(host).filter(explains)
        {
            Some(cause)
        } else if LOSS_OF_OWN_HOST.contains(&finding.code) {
            self.gone_hosts.get(self.host_of(&finding.subject)?).filter(explains)
        } else if LACK_OF_HOSTS.contains(&finding.code) {
            self.absences.get(self.segment_of(&finding.subject)?)?.iter().find(explains)
        } else if finding.code == Code::TooFewVoters {
            // A voter that misses more hosts than it hears does not vote, so a missing host can cost votes too.
            self.missing_voters.iter().chain(self.gone_hosts.values()).find(explains)
        } else {
            None
        }
    }

    fn host_of<'s>(&'s self, subject: &'s Subject) -> Option<&'s HostId> {
        match subject {
            Subject::Host(host) => Some(host),
            Subject::Controller(id) => self.history.controller_hosts.get(id),
            Subject::Guest { id, .. } => Some(&self.assessment.guests.get(id)?.host),
            Subject::Cluster | Subject::Segment(_) | Subject::Rule(_) | Subject::Target(_) => None,
        }
    }

    fn segment_of<'s>(&'s self, subject: &'s Subject) -> Option<&'s SegmentId> {
        if let Subject::Segment(segment) = subject {
            return Some(segment);
        }
        Some(&self.state.segment_of(self.host_of(subject)?)?.id)
    }
}

/// Returns the host whose name or ping address is in a controller's address.
fn host_at<'a>(state: &'a State, address: &str) -> Option<&'a HostId> {
    let (machine, _port) = split_endpoint(address)?;
    let mut hosts = state.hosts();
    let host = hosts.find(|host| {
        host.id.as_str() == machine || host.enrolment.iter().any(|known| known.pings().any(|ping| ping == machine))
    });
    Some(&host?.id)
}

/// Sorts findings worst first. A consequence follows its cause, unless it needs a person and the cause does not.
fn in_order(mut findings: Vec<Finding>) -> Vec<Finding> {
    let alarms: BTreeSet<FindingKey> =
        findings.iter().filter(|finding| finding.needs_person()).map(Finding::key).collect();
    findings.sort_by_cached_key(|finding| {
        let heading = match &finding.cause {
            Some(cause) if alarms.contains(cause) == finding.needs_person() => cause.0,
            Some(_) | None => finding.code,
        };
        let section = (!finding.needs_person(), finding.urgency == Urgency::Hint, heading);
        (section, heading != finding.code, finding.code, Reverse(finding.lasted), finding.subject.id())
    });
    findings
}
