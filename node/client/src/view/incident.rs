//! Incidents, as the command line, the REST API and the console show them.

use quorumfence_machine::health::named;
use quorumfence_machine::incident::{AffectedGuest, GuestOutcome, Incident};
use quorumfence_machine::text::one_line;
use quorumfence_machine::{EventRecord, InstanceId, WallMillis};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::present::OutageView;
use super::{age, dash, instant, required_field};
use crate::Failure;
use crate::client::from_proto;
use crate::output::columns::{Column, Listed};
use crate::output::{Printed, facts, table};

/// One failure of a host, or of guests on it. Its durations count from `began`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct IncidentView {
    pub number: u64,
    pub host: String,
    /// power_loss, silence, reboot, order, guest_crash, guest_hang or io_error. Later releases may add names.
    pub cause: &'static str,
    /// The cause in words.
    pub summary: String,
    pub stage: IncidentStage,
    /// The host's last heartbeat, where that is known.
    pub began: String,
    pub ended: Option<String>,
    pub lost_after_ms: u64,
    pub decided_after_ms: Option<u64>,
    pub proven_after_ms: Option<u64>,
    /// Until the last protected guest ran again.
    pub recovered_after_ms: Option<u64>,
    /// Those that are down come first.
    pub guests: Vec<AffectedGuestView>,
    /// What is the matter now, with the next steps.
    pub outages: Vec<OutageView>,
    /// Empty in a list, and once the cluster has pruned them.
    pub events: Vec<IncidentEventView>,
}

/// How far an incident has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum IncidentStage {
    Lost,
    Fencing,
    NeedsPerson,
    Recovering,
    UnprotectedDown,
    Recovered,
    LeftStopped,
    CameBack,
    Survived,
    RanTwice,
}

/// One guest's part in an incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct AffectedGuestView {
    pub instance: String,
    pub name: String,
    pub protected: bool,
    /// down, running, kept_running or left_stopped.
    pub outcome: &'static str,
    /// Where it ran again.
    pub host: Option<String>,
    pub downtime_ms: u64,
    /// The proof was wrong, so its disks need a check.
    pub ran_twice: bool,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct IncidentEventView {
    pub after_ms: u64,
    pub time: String,
    pub by: String,
    pub message: String,
}

impl IncidentStage {
    /// `needs_person` is the verdict's word about the incident.
    pub fn of(incident: &Incident, needs_person: bool) -> Self {
        let mut guests = incident.guests.values();
        let is_unproven = incident.cause.is_host_failure() && incident.proven.is_none();
        if incident.survived_until.is_some() {
            if guests.any(|guest| incident.ran_twice(guest)) { Self::RanTwice } else { Self::Survived }
        } else if incident.ended.is_some() {
            if guests.any(|guest| matches!(guest.end, Some((_, GuestOutcome::LeftStopped)))) {
                Self::LeftStopped
            } else if is_unproven {
                Self::CameBack
            } else {
                Self::Recovered
            }
        } else if needs_person {
            Self::NeedsPerson
        } else if is_unproven && incident.host_back.is_none() {
            if incident.decided.is_some() { Self::Fencing } else { Self::Lost }
        } else if !incident.guests.is_empty() && incident.down_guests().all(|(_, guest)| !guest.is_protected) {
            Self::UnprotectedDown
        } else {
            Self::Recovering
        }
    }

    /// Returns its name for people.
    pub fn text(self) -> &'static str {
        match self {
            Self::Lost => "lost, not fenced",
            Self::Fencing => "fencing",
            Self::NeedsPerson => "needs a person",
            Self::Recovering => "recovering",
            Self::UnprotectedDown => "unprotected guests are down",
            Self::Recovered => "recovered",
            Self::LeftStopped => "ended, guests left stopped",
            Self::CameBack => "came back, nothing moved",
            Self::Survived => "survived its fence",
            Self::RanTwice => "guests ran twice",
        }
    }
}

impl AffectedGuestView {
    /// Returns the guests of an incident, with those first that are down.
    pub fn all(incident: &Incident, now: WallMillis) -> Vec<Self> {
        let mut guests = Vec::from_iter(&incident.guests);
        guests.sort_by_key(|(_, guest)| (guest.end.is_some(), &guest.name));
        guests.into_iter().map(|(id, guest)| Self::of(incident, id, guest, now)).collect()
    }

    fn of(incident: &Incident, id: &InstanceId, guest: &AffectedGuest, now: WallMillis) -> Self {
        let (outcome, host) = match &guest.end {
            None => ("down", None),
            Some((_, GuestOutcome::Runs(host))) => ("running", Some(host.to_string())),
            Some((_, GuestOutcome::KeptRunning)) => ("kept_running", None),
            Some((_, GuestOutcome::LeftStopped)) => ("left_stopped", None),
        };
        Self {
            instance: id.to_string(),
            name: one_line(&guest.name),
            protected: guest.is_protected,
            downtime_ms: incident.downtime(guest, now).0,
            ran_twice: incident.ran_twice(guest),
            outcome,
            host,
        }
    }

    pub fn is_down(&self) -> bool {
        self.outcome == "down"
    }

    /// Returns the rest of a sentence that begins with its name.
    pub fn fate(&self) -> String {
        match &self.host {
            Some(host) if self.ran_twice => format!("RAN TWICE, also on {host}; check its disks"),
            Some(host) => format!("runs on {host}"),
            None if self.is_down() => "is down".into(),
            None => self.outcome.replace('_', " "),
        }
    }

    /// Returns its name, protection, fate and downtime.
    pub fn row(&self) -> Vec<String> {
        let protection = if self.protected { "protected" } else { "unprotected" };
        vec![self.name.clone(), protection.into(), self.fate(), age(Some(self.downtime_ms))]
    }
}

impl IncidentView {
    /// Converts a controller's report.
    pub fn of(report: pb::IncidentReport) -> Result<Self, Failure> {
        let incident: Incident = from_proto(required_field(report.incident)?)?;
        let after = |time| incident.elapsed(time).0;
        let mut events = Vec::new();
        for message in report.events {
            let record: EventRecord = from_proto(message)?;
            events.push(IncidentEventView {
                after_ms: after(record.wall),
                time: instant(record.wall),
                by: record.by.to_string(),
                message: record.plain_message(),
            });
        }
        Ok(Self {
            number: incident.number,
            host: incident.host.to_string(),
            cause: incident.cause.name(),
            summary: incident.cause.describe(incident.host.as_str()),
            stage: IncidentStage::of(&incident, report.needs_person),
            began: instant(incident.began),
            ended: incident.ended.map(instant),
            lost_after_ms: after(incident.opened),
            decided_after_ms: incident.decided.map(after),
            proven_after_ms: incident.proven.map(after),
            recovered_after_ms: incident.recovery_time().map(|time| time.0),
            guests: AffectedGuestView::all(&incident, WallMillis(report.now_ms)),
            outages: report.outages.into_iter().map(Into::into).collect(),
            events,
        })
    }

    fn down_names(&self) -> String {
        let names = Vec::from_iter(self.guests.iter().filter(|guest| guest.is_down()).map(|guest| guest.name.clone()));
        if names.is_empty() { "-".into() } else { named(&names) }
    }

    /// Says how old the records were from which guests were recovered.
    pub fn age_of_records(&self) -> Option<String> {
        let age = age(Some(self.proven_after_ms.filter(|_| self.guests.iter().any(|guest| guest.host.is_some()))?));
        Some(format!("up to {age} old at the fence; they may lack a change of disks after {}", self.began))
    }

    /// Returns what `incident show` prints.
    pub fn text(&self) -> String {
        let outages = String::from_iter(self.outages.iter().map(OutageView::text));
        let mut times = vec![
            ("began", self.began.clone()),
            ("found after", age(Some(self.lost_after_ms))),
            ("fence decided after", age(self.decided_after_ms)),
            ("proven off after", age(self.proven_after_ms)),
            ("recovered after", age(self.recovered_after_ms)),
            ("ended", dash(self.ended.as_ref())),
        ];
        times.extend(self.age_of_records().map(|age| ("guests' records", age)));
        let guests = self.guests.iter().map(AffectedGuestView::row).collect();
        let events =
            self.events.iter().map(|event| vec![age(Some(event.after_ms)), event.by.clone(), event.message.clone()]);
        [
            format!("Incident {}: {} ({})\n{outages}", self.number, self.summary, self.stage.text()),
            table(&["GUEST", "PROTECTION", "OUTCOME", "DOWNTIME"], guests, "No guest was running there."),
            facts(&times),
            table(&["AFTER", "BY", "EVENT"], events.collect(), "Its events are now only in the audit trail."),
        ]
        .join("\n")
    }
}

impl Printed for IncidentView {
    const KIND: &'static str = "Incident";
}

impl Listed for IncidentView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("INCIDENT", |incident| incident.number.to_string()),
        Column::new("BEGAN", |incident| incident.began.clone()),
        Column::new("CAUSE", |incident| incident.summary.clone()),
        Column::new("STAGE", |incident| incident.stage.text().into()),
        Column::new("GUESTS", |incident| incident.guests.len().to_string()),
        Column::new("RECOVERED AFTER", |incident| age(incident.recovered_after_ms)),
        Column::new("DOWN NOW", Self::down_names),
        Column::wide("HOST", |incident| incident.host.clone()),
        Column::wide("ENDED", |incident| dash(incident.ended.as_ref())),
    ];
    const NONE: &'static str = "There has been no incident.";
}
