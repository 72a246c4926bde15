//! Keeps the records of [incidents](crate::incident) in step with the log, from cluster version 6 on.
//!
//! After each entry, its events open incidents and note the steps of their fences. Then the incidents that the entry
//! may have changed are compared with their guests ([`guests`]). Other incidents cost it nothing.
//!
//! Invariant: a guest is down in at most one incident, so no downtime counts twice.

mod earlier;
mod guests;
mod outages;

pub(super) use self::outages::date_by_last_heartbeats;

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::indexed::Grouped;
use super::{Host, Instance, Proof, State, vote};
use crate::command::{AgentReport, Uncertainty, Verdict};
use crate::event::{Event, EventRecord};
use crate::guest::{GuestAction, GuestEvent};
use crate::id::{HostId, InstanceId};
use crate::incident::{GuestOutcome, INCIDENTS_MAX, Incident, IncidentCause, IncidentNews, IncidentPhase};
use crate::lifecycle::{HostEvent, StopKind};
use crate::monitor::FaultKind;
use crate::outcome::Power;
use crate::reaction::PartialFailure;
use crate::time::{Millis, WallMillis};
use crate::version::Version;

/// Secondary index keys of incidents.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    Open,
    OpenOn(HostId),
    /// The host has failed, and is not back.
    Absent(HostId),
    /// The guest is down in it.
    Down(InstanceId),
    /// Its end has not been announced.
    Unannounced,
}

impl Grouped<Group> for Incident {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let mut groups = Vec::from_iter(self.down_guests().map(|(id, _)| Group::Down(*id)));
        if self.ended.is_none() {
            groups.extend([Group::Open, Group::OpenOn(self.host.clone())]);
        }
        if self.cause.is_host_failure() && self.host_back.is_none() {
            groups.push(Group::Absent(self.host.clone()));
        }
        if self.announced != Some(IncidentPhase::Ended) {
            groups.push(Group::Unannounced);
        }
        groups.into_iter()
    }
}

impl State {
    /// Returns the incidents, oldest first. Before cluster version 6 they are made from the kept events.
    pub fn incidents(&self) -> Vec<Cow<'_, Incident>> {
        if self.version() < Version::RECORDS_INCIDENTS {
            return earlier::from_events(self).into_iter().map(Cow::Owned).collect();
        }
        self.incidents.values().map(Cow::Borrowed).collect()
    }

    /// Returns the records of incidents, oldest first. There are none before cluster version 6.
    pub fn recorded_incidents(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.values()
    }

    /// Returns the incidents whose end has not been announced.
    pub fn unannounced_incidents(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.group(&Group::Unannounced)
    }

    /// Returns the record of an incident.
    pub fn incident(&self, number: u64) -> Option<&Incident> {
        self.incidents.get(&number)
    }

    pub(crate) fn open_incidents(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.group(&Group::Open)
    }

    /// Returns the incident in which a guest is down.
    pub(crate) fn incident_of_guest(&self, id: InstanceId) -> Option<&Incident> {
        self.incidents.group(&Group::Down(id)).next()
    }

    /// Returns the incident of a host that has failed and is not back.
    pub(crate) fn incident_of_host(&self, host: &HostId) -> Option<&Incident> {
        self.incidents.group(&Group::Absent(host.clone())).next()
    }
}

/// Follows an entry whose events begin with number `first_event`. `report` is its agent's report, if it is one.
pub(super) fn follow(state: &mut State, first_event: u64, now: WallMillis, report: Option<(&HostId, &AgentReport)>) {
    if state.version() < Version::RECORDS_INCIDENTS {
        return;
    }
    let mut concerned = BTreeSet::new();
    for record in Vec::from_iter(state.events_from(first_event).cloned()) {
        open_for_host(state, &record, now);
        open_for_guest(state, &record, first_event, now);
        // This comes first, because the event may end the downtime of an incident's last guest.
        let of_host = record.event.subject().map(|(host, _)| Group::OpenOn(host.clone()));
        concerned.extend(numbers_in(state, of_host.into_iter().chain(record.event.guest().map(Group::Down))));
        note_event(state, &record.event, now);
    }
    if let Some((host, report)) = report
        && state.incidents.count(&Group::Open) > 0
    {
        let servers = report.servers().into_iter().flat_map(|list| list.running.iter().copied());
        let listed = report.instances.iter().map(|guest| guest.id).chain(servers);
        concerned.extend(numbers_in(state, listed.map(Group::Down).chain([Group::OpenOn(host.clone())])));
    }
    for number in concerned {
        refresh(state, number, now, report.map(|(host, _)| host));
    }
}

fn numbers_in(state: &State, groups: impl Iterator<Item = Group>) -> Vec<u64> {
    groups.flat_map(|group| state.incidents.group(&group)).map(|incident| incident.number).collect()
}

/// Estimates the wall time for a membership entry, which has none.
pub(super) fn estimated_wall(state: &State) -> WallMillis {
    let Some(last) = state.events.values().rfind(|record| record.wall.0 > 0) else { return WallMillis(0) };
    WallMillis(last.wall.0.saturating_add(state.clock().since(last.clock).0))
}

/// Makes records of the incidents in the kept events, when the cluster version is raised.
pub(super) fn adopt_earlier(state: &mut State) {
    for mut incident in earlier::from_events(state) {
        if incident.ended.is_some() {
            incident.announced = Some(IncidentPhase::Ended);
        }
        insert(state, incident);
    }
}

/// Returns the host and the likely cause if an event says that a host has failed.
#[expect(clippy::wildcard_enum_match_arm, reason = "most events open no incident")]
fn host_failure(event: &Event) -> Option<(&HostId, IncidentCause)> {
    match event {
        Event::HostRebooted { host, .. } => Some((host, IncidentCause::Reboot)),
        Event::HostLost { host, .. } | Event::HostFenced { host, .. } | Event::FenceDecided { host, .. } => {
            Some((host, IncidentCause::Silence))
        }
        _ => None,
    }
}

fn open_for_host(state: &mut State, record: &EventRecord, now: WallMillis) {
    let Some((name, mut cause)) = host_failure(&record.event) else { return };
    let Some(host) = state.host(name) else { return };
    if state.incident_of_host(name).is_some() {
        return;
    }
    let guests = guests::of_host(state, host);
    let is_announced = match state.planned_stop(host, state.clock()) {
        Some(StopKind::Host) => true,
        // The cluster takes a reboot after the agent's stop as planned, but not a loss of power.
        Some(StopKind::Agent) => cause == IncidentCause::Reboot,
        None => false,
    };
    let is_planned_reboot = is_announced && host.fence().is_none();
    let is_planned_work = host.open_recovery_drill().is_some() || (host.maintenance.is_some() && guests.is_empty());
    if is_planned_reboot || is_planned_work {
        return;
    }

    let silence = silence_of(state, host);
    if host.votes.values().any(|vote| vote.verdict == Verdict::PoweredOff) || reads_off_but_answers(state, host) {
        cause = IncidentCause::PowerLoss;
    } else if host.to_be_fenced_for(PartialFailure::Storage).is_some() {
        cause = IncidentCause::LostStorage;
    } else if host.life.order.is_some() && silence.is_none() {
        cause = IncidentCause::Order;
    }
    let down_for = if cause == IncidentCause::LostStorage { stalled_for(state, name) } else { silence };
    let began = WallMillis(now.0.saturating_sub(down_for.unwrap_or_default().0));
    let incident = match outages::of_stalled_guests(state, name) {
        Some(stall) if cause == IncidentCause::LostStorage => {
            Incident { cause, guests: stall.guests.clone().into_iter().chain(guests).collect(), ..stall.clone() }
        }
        Some(_) | None => Incident { began, guests, ..Incident::new(record.sequence, name.clone(), cause, now) },
    };
    insert(state, incident);
}

/// Returns the time since a host reported the failure that its reaction is about.
fn stalled_for(state: &State, name: &HostId) -> Option<Millis> {
    Some(state.clock().since(state.host(name)?.reaction()?.noticed))
}

/// Returns the time since any of the voters that miss a host last heard it.
fn silence_of(state: &State, host: &Host) -> Option<Millis> {
    let has_been_off = reads_off_but_answers(state, host);
    let mut silences = Vec::new();
    for cast in host.votes.values() {
        // An old vote may be that of a controller which has died.
        if let Some(age) = cast.evidence.heartbeat_age
            && !matches!(cast.verdict, Verdict::Alive { .. })
            && (has_been_off || vote::is_fresh(state, cast))
        {
            silences.push(age + state.clock().since(cast.clock));
        }
    }
    silences.into_iter().min()
}

/// Returns whether a majority reads a silent host Off, while something answers its probes. Such votes are not renewed.
fn reads_off_but_answers(state: &State, host: &Host) -> bool {
    let votes = vote::count_votes(state, host, |vote| {
        vote.verdict == Verdict::CannotTell(Uncertainty::AgentSilent) && vote.evidence.power == Some(Power::Off)
    });
    state.keeps_desired_states() && state.cluster().is_some_and(|cluster| votes >= cluster.majority())
}

/// Returns the cause if an event says that a guest has failed.
fn guest_failure(state: &State, guest: &Instance, what: &GuestEvent) -> Option<IncidentCause> {
    if let GuestEvent::Fault(fault) = what {
        return Some(match fault {
            FaultKind::Crashed => IncidentCause::GuestCrash,
            FaultKind::Hung => IncidentCause::GuestHang,
            FaultKind::IoError => IncidentCause::IoError,
        });
    }
    let is_chosen = state.host(&guest.owner)?.reaction()?.chosen.contains(&guest.id);
    if is_chosen && *what == GuestEvent::Requested(GuestAction::Evict) { Some(IncidentCause::GuestStall) } else { None }
}

fn open_for_guest(state: &mut State, record: &EventRecord, first_event: u64, now: WallMillis) {
    let Event::InstanceChanged { instance, host, what } = &record.event else { return };
    if matches!(what, GuestEvent::Down(_)) {
        return outages::open(state, record.sequence, host, *instance, now);
    }
    let Some(guest) = state.instance(instance) else { return };
    let Some(cause) = guest_failure(state, guest, what) else { return };
    let affected = guests::affected(guest);
    if state.incident_of_guest(*instance).is_some() || outages::reopen(state, host, *instance, cause, now) {
        return;
    }
    // Guests that fail in one report, as when their storage goes, share an incident.
    let shared = state.incidents.range(first_event..).find(|other| other.cause == cause && other.host == *host);
    let mut incident = shared.cloned().unwrap_or_else(|| Incident::new(record.sequence, host.clone(), cause, now));
    if cause == IncidentCause::GuestStall {
        incident.began = WallMillis(now.0.saturating_sub(stalled_for(state, host).unwrap_or_default().0));
    }
    incident.guests.insert(*instance, affected);
    insert(state, incident);
}

fn insert(state: &mut State, incident: Incident) {
    state.incidents.insert(incident.number, incident);
    let excess = state.incidents.len().saturating_sub(INCIDENTS_MAX);
    let oldest = state.incidents.values().take(excess).filter(|old| old.ended.is_some());
    for number in Vec::from_iter(oldest.map(|old| old.number)) {
        state.incidents.remove(&number);
    }
}

fn note_event(state: &mut State, event: &Event, now: WallMillis) {
    let of_host = event.subject().and_then(|(host, _)| state.incident_of_host(host));
    let of_guest = event.guest().and_then(|id| state.incident_of_guest(id));
    for mut incident in Vec::from_iter([of_host, of_guest].into_iter().flatten().cloned()) {
        let cause = incident.cause;
        incident.note(event, now);
        if incident.cause == IncidentCause::PowerLoss && follows_a_power_off(state, event) {
            incident.cause = cause;
        }
        store_if_changed(state, incident);
    }
}

/// Returns whether an event is the proof of a fence in which an earlier attempt may have powered the host off. The last
/// attempt then finds it off, as after a loss of power.
fn follows_a_power_off(state: &State, event: &Event) -> bool {
    let Event::HostFenced { token, .. } = event else { return false };
    let Some((_, earlier)) = state.fence(token).and_then(|fence| fence.permits.split_last()) else { return false };
    state.keeps_desired_states() && earlier.iter().any(|permit| permit.at > token.0 && !*permit.read_only)
}

fn refresh(state: &mut State, number: u64, now: WallMillis, reporter: Option<&HostId>) {
    let Some(mut incident) = state.incident(number).cloned() else { return };
    guests::update(state, &mut incident, now, reporter);
    // Nova may have servers there that no agent has listed.
    if state.evacuations().all(|row| row.host != incident.host || row.planned_at.is_some()) {
        incident.end_if_over(now);
    }
    // A target that is added later must not get old news.
    if incident.ended.is_some() && state.notify_targets().all(|target| target.heartbeat.is_some()) {
        incident.announced = Some(IncidentPhase::Ended);
    }
    store_if_changed(state, incident);
}

fn store_if_changed(state: &mut State, incident: Incident) {
    if state.incident(incident.number) != Some(&incident) {
        state.incidents.insert(incident.number, incident);
    }
}

/// Records an announcement, and returns whether it says anything new. A deposed leader's entry may repeat its successor's.
pub(super) fn announce(state: &mut State, news: &IncidentNews) -> bool {
    let mut is_new = false;
    for number in &news.incidents {
        let Some(incident) = state.incidents.get_mut(number) else { continue };
        // The guest has failed again since the leader wrote this.
        if news.phase == IncidentPhase::Ended && incident.ended.is_none() && incident.is_crash_loop() {
            continue;
        }
        let has_new_step = incident.announced == Some(news.phase) && !news.steps.is_subset(&incident.announced_steps);
        if incident.announced < Some(news.phase) || has_new_step {
            is_new = true;
            incident.announced = Some(news.phase);
            incident.announced_steps.extend(news.steps.iter().cloned());
        }
    }
    is_new
}

impl Incident {
    /// Takes an event about its absent host, or about one of its guests.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most events change no incident")]
    fn note(&mut self, event: &Event, now: WallMillis) {
        match event {
            Event::FenceDecided { .. } => self.decided = Some(now),
            Event::HostFenced { proof, .. } if self.proven.is_none() => {
                self.proven = Some(now);
                // The proof can tell more about the cause than the votes did.
                match proof {
                    Proof::PowerOffVerified { ordered: false, .. } => self.cause = IncidentCause::PowerLoss,
                    Proof::NewBootId { .. } if self.cause == IncidentCause::Silence => {
                        self.cause = IncidentCause::Reboot
                    }
                    _ => {}
                }
            }
            Event::HostRegained { .. } => {
                self.host_back = Some(now);
                for guest in self.guests.values_mut() {
                    guest.end.get_or_insert((now, GuestOutcome::KeptRunning));
                }
            }
            Event::HostAdmitted { .. } => {
                self.host_back = Some(now);
                // Without a fence, a host is admitted only in a new boot.
                if self.cause == IncidentCause::Silence && self.proven.is_none() {
                    self.cause = IncidentCause::Reboot;
                }
            }
            Event::HostReleased { .. } => self.host_back = Some(now),
            Event::HostChanged { what, .. } => match what {
                HostEvent::Removed => self.host_back = Some(now),
                HostEvent::FenceWithdrawn { .. } => self.decided = None,
                HostEvent::FencedBootHeard => self.survived_until = Some(WallMillis(u64::MAX)),
                HostEvent::PowerChanged(Power::Off) => self.survived_until = self.survived_until.min(Some(now)),
                _ => {}
            },
            Event::InstanceStarted { instance, host, .. } | Event::InstanceEvacuated { instance, to: host, .. } => {
                self.end_downtime(*instance, now, GuestOutcome::Runs(host.clone()));
            }
            Event::InstanceChanged { instance, what, .. } => match what {
                GuestEvent::Forgotten(_) => self.end_downtime(*instance, now, GuestOutcome::LeftStopped),
                GuestEvent::Requested(action) if action.wants_stopped() => {
                    self.end_downtime(*instance, now, GuestOutcome::LeftStopped);
                }
                _ => {}
            },
            _ => {}
        }
    }

    fn end_downtime(&mut self, id: InstanceId, now: WallMillis, outcome: GuestOutcome) {
        if let Some(guest) = self.guests.get_mut(&id) {
            guest.end.get_or_insert((now, outcome));
        }
    }

    fn end_if_over(&mut self, now: WallMillis) {
        let is_host_settled = !self.cause.is_host_failure() || self.proven.is_some() || self.host_back.is_some();
        if is_host_settled && self.down_guests().next().is_none() {
            self.ended.get_or_insert(now);
        }
    }
}
