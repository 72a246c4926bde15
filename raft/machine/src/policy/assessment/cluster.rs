//! Findings about the whole cluster, and about what operators have switched off.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Findings;
use crate::protection::{Code, Finding, Observations, Outlook};
use crate::{Cluster, Event, Host, HostId, Millis, PolicyEvent, ProofClass, Segment, SegmentId, State, WallMillis};

/// What an operator has switched off counts as planned for this long. After that it may have been forgotten.
const PLANNED_FOR: Millis = Millis(4 * 3_600_000);

/// When operators last used the switches that end protection, as far as the kept events say.
#[derive(Debug, Default)]
pub(super) struct Switches<'a> {
    now: WallMillis,
    disarmed: Option<WallMillis>,
    location: Option<WallMillis>,
    segments: BTreeMap<&'a SegmentId, WallMillis>,
    maintenance: BTreeMap<&'a HostId, WallMillis>,
}

impl<'a> Switches<'a> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "most events switch nothing")]
    pub(super) fn of(state: &'a State, now: WallMillis) -> Self {
        let mut switches = Self { now, ..Self::default() };
        for record in state.events_from(0) {
            match &record.event {
                Event::Disarmed { .. } => switches.disarmed = Some(record.wall),
                Event::PolicyChanged(PolicyEvent::Location(_)) => switches.location = Some(record.wall),
                Event::PolicyChanged(PolicyEvent::Segment(segment)) => {
                    switches.segments.insert(&segment.id, record.wall);
                }
                Event::SegmentCreated { segment, .. } | Event::SegmentChanged { segment, .. } => {
                    switches.segments.insert(segment, record.wall);
                }
                Event::MaintenanceStarted { host, .. } => {
                    switches.maintenance.insert(host, record.wall);
                }
                _ => {}
            }
        }
        switches
    }

    fn is_overdue(&self, since: Option<WallMillis>) -> bool {
        since.is_none_or(|since| Millis(self.now.0.saturating_sub(since.0)) >= PLANNED_FOR)
    }

    fn is_overdue_in(&self, segment: &Segment) -> bool {
        let inherited = self.location.filter(|_| segment.policy.location.is_some());
        self.is_overdue(self.segments.get(&segment.id).copied().max(inherited))
    }

    fn disarmed(&self, cluster: &Cluster) -> Finding {
        if !cluster.was_armed() {
            let advice = "Run 'quorumfence doctor', and then 'quorumfence arm --reason TEXT'.";
            return Finding::new(Code::NeverArmed, "", "the cluster has never been armed", advice);
        }
        let text = format!("the cluster is disarmed ({})", cluster.armed_reason);
        let finding =
            Finding::new(Code::Disarmed, "", text, "When the work is over, run 'quorumfence arm --reason TEXT'.");
        finding.needs_person_if(cluster.rearm.0.is_none() && self.is_overdue(self.disarmed))
    }

    pub(super) fn segment_off(&self, segment: &Segment) -> Finding {
        let id = &segment.id;
        let advice = format!("'quorumfence segment set {id} --ha on --evacuation on' switches it on.");
        let text = format!("HA is OFF for segment {id}: no host is fenced there");
        Finding::new(Code::SegmentOff, id, text, advice).needs_person_if(self.is_overdue_in(segment))
    }

    pub(super) fn evacuation_off(&self, segment: &Segment, guests: usize) -> Finding {
        let id = &segment.id;
        let text = format!("segment {id} moves no guest, and {guests} of its guests are protected");
        let advice = format!("Run 'quorumfence segment set {id} --evacuation on'.");
        Finding::new(Code::EvacuationOff, id, text, advice).needs_person_if(self.is_overdue_in(segment))
    }

    pub(super) fn maintenance(&self, host: &Host, guests: usize) -> Finding {
        let id = &host.id;
        let text = format!("host {id} is in maintenance, with {guests} protected guest(s) on it");
        let advice =
            format!("Run 'quorumfence host drain {id}', or 'quorumfence host maintenance off {id} --reason TEXT'.");
        let since = self.maintenance.get(id).copied();
        Finding::new(Code::Maintenance, id, text, advice).needs_person_if(self.is_overdue(since))
    }
}

/// Returns whether every controller can open the stored secrets. Any of them may lead by the time that one is needed.
pub(super) fn secrets(observations: &Observations, findings: &mut Findings) -> Outlook {
    let mut outlook = Outlook::After(Millis::ZERO);
    for (id, seen) in &observations.controllers {
        let Some(which) = &seen.unreadable_secrets else { continue };
        let text = format!("the cluster key of {id} does not open {which}");
        let advice = "Give it the cluster.key and cluster.key.history of a controller that has no such finding, and \
                      restart it. If all have it, enter those secrets again.";
        outlook =
            outlook.then(&Outlook::Unknown(findings.add(Finding::new(Code::SecretsUnreadable, id, text, advice))));
    }
    outlook
}

/// Returns what holds back every fence.
pub(super) fn obstacles(
    state: &State,
    observations: &Observations,
    switches: &Switches<'_>,
    has_guests: bool,
    findings: &mut Findings,
) -> Vec<Arc<Finding>> {
    let Some(cluster) = state.cluster() else { return Vec::new() };
    let mut obstacles = Vec::new();
    if observations.leader.is_none() {
        let advice = "Start the controllers that are down, or repair their network.";
        obstacles.push(Finding::new(Code::NoQuorum, "", "the quorum is lost: no controller leads", advice));
    }
    if !cluster.armed {
        obstacles.push(switches.disarmed(cluster).needs_person_if(has_guests));
    }
    if !cluster.settings.proofs.contains(&ProofClass::PowerOffVerified) {
        let text = "the settings do not accept a power-off as a proof";
        let advice = "Add it to 'proofs' in a settings file, and run 'quorumfence settings apply FILE'.";
        obstacles.push(Finding::new(Code::ProofNotAccepted, "", text, advice).needs_person_if(has_guests));
    }
    if state.hosts().all(|host| host.enrolment.is_none()) {
        let advice = "'quorumfence token create --role agent' lets hosts in, and 'quorumfence host enrol HOST --segment \
                      SEGMENT' enrols each.";
        findings.add(Finding::new(Code::NoHosts, "", "no host is enrolled", advice).needs_person_if(false));
    }
    obstacles.into_iter().map(|finding| findings.add(finding)).collect()
}

/// Returns the finding about a storm limit that allows fewer than so many power-offs.
pub(super) fn storm_limit(cluster: &Cluster, power_offs: usize) -> Finding {
    let advice = "Look for a common cause. Then 'quorumfence arm --reason TEXT' resets it.";
    let text = match (cluster.storm, power_offs) {
        (Some(_), _) => "the storm limit has tripped, so a host that does not read off would wait".into(),
        (None, 1) => "the storm limit is used up, so a host that does not read off would trip it and wait".into(),
        (None, _) => format!("{power_offs} hosts that do not read off would trip the storm limit, and some would wait"),
    };
    Finding::new(Code::StormLimit, "", text, advice)
}
