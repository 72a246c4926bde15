//! The first link of the forecast: the switches and limits that would hold a fence back, however the host fails.

use std::collections::{BTreeMap, BTreeSet};

use super::{AT_ONCE, Gap, protected_guests};
use crate::event::Event;
use crate::health::protection::{Code, Observations, Outlook};
use crate::health::{Finding, Findings, Operation as Op, Subject, Urgency};
use crate::id::{HostId, SegmentId};
use crate::location::PolicyEvent;
use crate::reason::Reason;
use crate::segment::Segment;
use crate::state::fence::limits;
use crate::state::{Cluster, Host, HostState, ProofClass, State};
use crate::time::{Millis, WallMillis};

/// What an operator has switched off counts as planned for this long. After that it may have been forgotten.
const PLANNED_FOR: Millis = Millis(4 * 3_600_000);

/// When operators last used the switches that end protection, as far as the kept events say.
#[derive(Debug, Default)]
struct SwitchTimes<'a> {
    disarm: Option<WallMillis>,
    any_location: Option<WallMillis>,
    segments: BTreeMap<&'a SegmentId, WallMillis>,
    maintenance: BTreeMap<&'a HostId, WallMillis>,
}

impl<'a> SwitchTimes<'a> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "most events switch nothing")]
    fn of(state: &'a State) -> Self {
        let mut times = Self::default();
        for record in state.events_from(0) {
            match &record.event {
                Event::Disarmed { .. } => times.disarm = Some(record.wall),
                Event::PolicyChanged(PolicyEvent::Location(_)) => times.any_location = Some(record.wall),
                Event::PolicyChanged(PolicyEvent::Segment(segment)) => {
                    times.segments.insert(&segment.id, record.wall);
                }
                Event::SegmentCreated { segment, .. } | Event::SegmentChanged { segment, .. } => {
                    times.segments.insert(segment, record.wall);
                }
                Event::MaintenanceStarted { host, .. } => {
                    times.maintenance.insert(host, record.wall);
                }
                _ => {}
            }
        }
        times
    }

    fn of_segment(&self, segment: &Segment) -> Option<WallMillis> {
        let own = self.segments.get(&segment.id).copied();
        // A segment inherits switches from its location.
        if segment.policy.location.is_some() { own.max(self.any_location) } else { own }
    }
}

pub(super) struct Holds<'a> {
    state: &'a State,
    observations: &'a Observations,
    switched: SwitchTimes<'a>,
    /// Whether the cluster may fence at all.
    cluster_permission: Outlook,
    /// The number of protected guests in each segment.
    guests: BTreeMap<&'a SegmentId, usize>,
    /// Why each segment's minimum healthy share would hold the fence of one healthy host. It is the same for all of them.
    single_losses: BTreeMap<&'a SegmentId, Option<Reason>>,
}

impl<'a> Holds<'a> {
    pub(super) fn new(state: &'a State, observations: &'a Observations, findings: &mut Findings) -> Self {
        let mut holds = Self {
            state,
            observations,
            switched: SwitchTimes::of(state),
            cluster_permission: AT_ONCE,
            guests: BTreeMap::new(),
            single_losses: BTreeMap::new(),
        };
        let mut has_guests = false;
        for host in state.hosts() {
            let count = protected_guests(state, observations, host).len();
            has_guests |= count > 0;
            if let Some(segment) = host.segment() {
                *holds.guests.entry(segment).or_default() += count;
            }
        }
        for segment in state.segments().filter(|segment| !segment.policy.enabled) {
            findings.add(holds.segment_off(segment));
        }
        let Some(cluster) = state.cluster() else { return holds };
        for finding in holds.of_cluster(cluster, has_guests) {
            holds.cluster_permission = holds.cluster_permission.then(&Gap::certain(finding).report(findings));
        }
        if state.hosts().all(|host| host.enrolment.is_none()) {
            let remedies = [Op::CreateToken.with("--role agent"), Op::Enrol.with("HOST --segment SEGMENT")];
            let finding = Finding::note(Code::NoHosts, Subject::Cluster, "no host is enrolled");
            findings.add(finding.advise("{} lets hosts in, and {} enrols each.", remedies));
        }
        holds
    }

    fn guests_in(&self, segment: &Segment) -> usize {
        self.guests.get(&segment.id).copied().unwrap_or(0)
    }

    /// Returns the urgency of something that an operator switched off at this time.
    fn planned_since(&self, since: Option<WallMillis>) -> Urgency {
        // Its event is no longer kept, so it is not recent.
        let Some(since) = since else { return Urgency::Now };
        Urgency::within(PLANNED_FOR - Millis(self.observations.wall.0.saturating_sub(since.0)))
    }

    fn of_cluster(&self, cluster: &Cluster, has_guests: bool) -> Vec<Finding> {
        let mut found = Vec::new();
        if self.observations.leader.is_none() {
            let finding = Finding::new(Code::NoQuorum, Subject::Cluster, "the quorum is lost: no controller leads");
            found.push(finding.advise("Start the controllers that are down, or repair their network.", []));
        }
        if !cluster.armed {
            found.push(self.disarmed(cluster).note_unless(has_guests));
        }
        if !cluster.settings.proofs.contains(&ProofClass::PowerOffVerified) {
            let text = "the settings do not accept a power-off as a proof";
            let finding = Finding::new(Code::ProofNotAccepted, Subject::Cluster, text)
                .advise("Add it to 'proofs' in a settings file, and run {}.", [Op::ApplySettings.with("FILE")]);
            found.push(finding.note_unless(has_guests));
        }
        found
    }

    fn disarmed(&self, cluster: &Cluster) -> Finding {
        if !cluster.was_armed() {
            return Finding::new(Code::NeverArmed, Subject::Cluster, "the cluster has never been armed")
                .advise("Run {}, and then {}.", [Op::Doctor.plain(), Op::Arm.with_reason()]);
        }
        let urgency = match cluster.rearm.0 {
            // At the deadline the cluster arms itself.
            Some(at) => Urgency::Deadline(at.since(self.observations.clock)),
            None => self.planned_since(self.switched.disarm),
        };
        Finding::new(Code::Disarmed, Subject::Cluster, format!("the cluster is disarmed ({})", cluster.armed_reason))
            .advise("When the work is over, run {}.", [Op::Arm.with_reason()])
            .urgency(urgency)
    }

    fn segment_off(&self, segment: &Segment) -> Finding {
        Finding::new(
            Code::SegmentOff,
            segment,
            format!("HA is OFF for segment {}: no host is fenced there", segment.id),
        )
        .advise("{} switches it on.", [Op::SetSegment.with("--ha on --evacuation on")])
        .urgency(self.planned_since(self.switched.of_segment(segment)))
        .note_unless(self.guests_in(segment) > 0)
    }

    /// Returns whether the guests of a fenced host may be started elsewhere.
    pub(super) fn permission_to_evacuate(&self, host: &Host, findings: &mut Findings) -> Outlook {
        let Some(segment) = self.state.segment_of(&host.id) else { return AT_ONCE };
        let guests = self.guests_in(segment);
        if segment.evacuation_enabled || guests == 0 {
            return AT_ONCE;
        }
        let text = format!("segment {} moves no guest, and {guests} of its guests are protected", segment.id);
        let finding = Finding::new(Code::EvacuationOff, segment, text)
            .advise("Run {}.", [Op::SetSegment.with("--evacuation on")])
            .urgency(self.planned_since(self.switched.of_segment(segment)));
        Gap::certain(finding).report(findings)
    }

    /// Returns whether a host may be fenced if all of `lost` fail. Every hold is reported, and the first is returned.
    pub(super) fn permission_to_fence(&mut self, host: &Host, lost: &[&Host], findings: &mut Findings) -> Outlook {
        let mut outlook = self.cluster_permission.clone();
        let segment = self.state.segment_of(&host.id);
        let mut found = Vec::new();
        match segment {
            None => found.push(not_enrolled(self.state, host)),
            Some(_) if host.state == HostState::New => {
                found.push(not_admitted(host).note_unless(host.maintenance.is_none()))
            }
            Some(_) => {}
        }
        if let Some(segment) = segment {
            if !segment.policy.enabled {
                found.push(self.segment_off(segment));
            }
            if host.maintenance.is_none() && host.up_boot().is_some() {
                found.extend(self.below_minimum(segment, lost));
            }
        }
        for finding in found {
            outlook = outlook.then(&Gap::certain(finding).report(findings));
        }
        if segment.is_some() && host.maintenance.is_some() {
            outlook = outlook.then(&self.maintenance(host, findings));
        }
        outlook
    }

    fn maintenance(&self, host: &Host, findings: &mut Findings) -> Outlook {
        let guests = protected_guests(self.state, self.observations, host).len();
        let text = format!("host {} is in maintenance, with {guests} protected guest(s) on it", host.id);
        let urgency = self.planned_since(self.switched.maintenance.get(&host.id).copied());
        let finding = Finding::new(Code::Maintenance, host, text).urgency(urgency);
        let end = Op::EndMaintenance.with_reason();
        if guests == 0 {
            let finding =
                finding.plural("empty hosts are in maintenance").advise("When the work is over, run {}.", [end]);
            return Gap::certain(finding).hold_back(findings);
        }
        if host.up_boot().is_none() {
            // A dead host cannot be drained, and its own finding says what to do.
            return Gap::certain(finding.advise("When the work is over, run {}.", [end])).report(findings);
        }
        Gap::certain(finding.advise("Run {}, or {}.", [Op::Drain.plain(), end])).report(findings)
    }

    fn below_minimum(&mut self, segment: &'a Segment, lost: &[&Host]) -> Option<Finding> {
        let id = &segment.id;
        let lost = BTreeSet::from_iter(lost.iter().map(|host| host.id.clone()));
        let text = if lost.len() > 1 {
            format!("segment {id} would not recover these hosts: {}", limits::minimum_healthy(self.state, id, &lost)?)
        } else {
            let why = self.single_losses.entry(id).or_insert_with(|| limits::minimum_healthy(self.state, id, &lost));
            format!("segment {id} would not recover the next host that it loses: {}", why.as_ref()?)
        };
        let finding = Finding::new(Code::MinimumHealthy, segment, text)
            .advise("Add a host, bring one back, or run {}.", [Op::SetSegment.with("--minimum-healthy PERCENT")]);
        Some(finding.note_unless(self.guests_in(segment) > 0))
    }
}

fn short_name(host: &Host) -> Option<&str> {
    host.id.as_str().split('.').next()
}

fn not_enrolled(state: &State, host: &Host) -> Finding {
    let finding = Finding::new(Code::NotEnrolled, host, format!("host {} joined and is not enrolled", host.id));
    let finding = if host.maintenance.is_some() { finding.urgency(Urgency::Note) } else { finding.blocking_arming() };
    let mut declared = state.hosts_in_question().filter(|other| !other.agent_joined && other.id != host.id);
    if let Some(twin) = declared.find(|other| short_name(other) == short_name(host)) {
        let twin = &twin.id;
        let advice =
            format!("Host {twin} is declared, and has no agent. If that is the same machine, use one name for both.");
        return finding.detail(&advice);
    }
    let segments = Vec::from_iter(state.segments().take(2));
    let segment = if let [only] = segments[..] { only.id.as_str() } else { "SEGMENT" };
    let enrol = Op::Enrol.with("--segment").value(segment);
    let enrol = enrol.with("--ping ADDRESS --bmc ADDRESS --user USER --password-file FILE");
    finding.advise("List it in your site file and apply that, or run {}.", [enrol])
}

fn not_admitted(host: &Host) -> Finding {
    let id = &host.id;
    if host.agent_joined {
        return Finding::new(Code::NotAdmitted, host, format!("host {id} was not admitted yet"))
            .advise("{} says why.", [Op::ExplainHost.plain()]);
    }
    Finding::new(Code::NotAdmitted, host, format!("the agent of host {id} has not joined"))
        .plural("hosts have no agent that has joined")
        .advise("Create a token with {}, and join its agent under this name.", [Op::CreateToken.with("--role agent")])
}
