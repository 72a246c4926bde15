//! Conversions of incidents, and of the words about the present.

use std::collections::BTreeSet;

use quorumfence_machine::health::Health;
use quorumfence_machine::health::present::{Impact, Paragraph, Party, paragraphs};
use quorumfence_machine::incident::{AffectedGuest, GuestOutcome, Incident, IncidentNews};
use quorumfence_machine::{IncidentCause, InstanceId, WallMillis};

use super::{Error, Problem, each, name, number, plain_enum, sorted, sorted_map, uuid};
use crate::pb;
use crate::pb::affected_guest::{End, Start};

plain_enum!(IncidentPhase { Working, Waiting, Ended });

fn guest_message((id, guest): (InstanceId, AffectedGuest)) -> pb::AffectedGuest {
    let AffectedGuest { name, is_protected, end } = guest;
    let end = end.map(|(WallMillis(at_ms), outcome)| match outcome {
        GuestOutcome::Runs(host) => End::Runs(Start { at_ms, host: host.into() }),
        GuestOutcome::KeptRunning => End::KeptRunningMs(at_ms),
        GuestOutcome::LeftStopped => End::LeftStoppedMs(at_ms),
    });
    pb::AffectedGuest { instance: id.0.into(), name, is_protected, end }
}

fn guest(message: pb::AffectedGuest) -> Result<(InstanceId, AffectedGuest), Error> {
    let end = match message.end {
        None => None,
        Some(End::Runs(Start { at_ms, host })) => {
            Some((WallMillis(at_ms), GuestOutcome::Runs(name(host, "runs.host")?)))
        }
        Some(End::KeptRunningMs(at)) => Some((WallMillis(at), GuestOutcome::KeptRunning)),
        Some(End::LeftStoppedMs(at)) => Some((WallMillis(at), GuestOutcome::LeftStopped)),
    };
    let id = InstanceId(uuid(message.instance, "instance")?);
    Ok((id, AffectedGuest { name: message.name, is_protected: message.is_protected, end }))
}

/// The causes that clients of release 0.4.0 do not know. They travel as an item of `announced_steps`.
const LATER_CAUSES: [IncidentCause; 3] =
    [IncidentCause::FailedStart, IncidentCause::LostUplink, IncidentCause::GuestDown];

fn cause_item(cause: IncidentCause) -> String {
    format!("cause={}", cause.name())
}

impl From<IncidentCause> for pb::IncidentCause {
    fn from(cause: IncidentCause) -> Self {
        match cause {
            IncidentCause::PowerLoss => Self::PowerLoss,
            IncidentCause::Silence => Self::Silence,
            IncidentCause::Reboot => Self::Reboot,
            IncidentCause::Order => Self::Order,
            IncidentCause::GuestCrash | IncidentCause::FailedStart | IncidentCause::GuestDown => Self::GuestCrash,
            IncidentCause::GuestHang | IncidentCause::LostUplink => Self::GuestHang,
            IncidentCause::IoError => Self::IoError,
            IncidentCause::GuestStall => Self::GuestStall,
            IncidentCause::LostStorage => Self::LostStorage,
        }
    }
}

impl TryFrom<pb::IncidentCause> for IncidentCause {
    type Error = Error;

    fn try_from(cause: pb::IncidentCause) -> Result<Self, Error> {
        Ok(match cause {
            pb::IncidentCause::Unspecified => return Err(Error::new("", Problem::UnknownNumber(0))),
            pb::IncidentCause::PowerLoss => Self::PowerLoss,
            pb::IncidentCause::Silence => Self::Silence,
            pb::IncidentCause::Reboot => Self::Reboot,
            pb::IncidentCause::Order => Self::Order,
            pb::IncidentCause::GuestCrash => Self::GuestCrash,
            pb::IncidentCause::GuestHang => Self::GuestHang,
            pb::IncidentCause::IoError => Self::IoError,
            pb::IncidentCause::GuestStall => Self::GuestStall,
            pb::IncidentCause::LostStorage => Self::LostStorage,
        })
    }
}

impl From<Incident> for pb::Incident {
    fn from(incident: Incident) -> Self {
        let millis = |time: Option<WallMillis>| time.map(|time| time.0);
        let mut steps = incident.announced_steps;
        steps.extend(LATER_CAUSES.contains(&incident.cause).then(|| cause_item(incident.cause)));
        Self {
            number: incident.number,
            host: incident.host.into(),
            cause: pb::IncidentCause::from(incident.cause).into(),
            began_ms: incident.began.0,
            opened_ms: incident.opened.0,
            decided_ms: millis(incident.decided),
            proven_ms: millis(incident.proven),
            host_back_ms: millis(incident.host_back),
            ended_ms: millis(incident.ended),
            survived_until_ms: millis(incident.survived_until),
            guests: incident.guests.into_iter().map(guest_message).collect(),
            announced: incident.announced.map(|phase| pb::IncidentPhase::from(phase).into()),
            announced_steps: Vec::from_iter(steps),
        }
    }
}

impl TryFrom<pb::Incident> for Incident {
    type Error = Error;

    fn try_from(message: pb::Incident) -> Result<Self, Error> {
        let mut steps = BTreeSet::from_iter(sorted(message.announced_steps, "announced_steps")?);
        let later_cause = LATER_CAUSES.into_iter().find(|cause| steps.remove(&cause_item(*cause)));
        Ok(Self {
            number: message.number,
            host: name(message.host, "host")?,
            cause: later_cause.unwrap_or(number::<pb::IncidentCause, _>(message.cause, "cause")?),
            began: WallMillis(message.began_ms),
            opened: WallMillis(message.opened_ms),
            decided: message.decided_ms.map(WallMillis),
            proven: message.proven_ms.map(WallMillis),
            host_back: message.host_back_ms.map(WallMillis),
            ended: message.ended_ms.map(WallMillis),
            survived_until: message.survived_until_ms.map(WallMillis),
            guests: sorted_map(each(message.guests, "guests", guest)?, "guests")?,
            announced: message.announced.map(|phase| number::<pb::IncidentPhase, _>(phase, "announced")).transpose()?,
            announced_steps: steps,
        })
    }
}

impl From<IncidentNews> for pb::IncidentNews {
    fn from(IncidentNews { incidents, phase, is_first, has_waited, steps, text, link }: IncidentNews) -> Self {
        let phase = pb::IncidentPhase::from(phase).into();
        Self {
            incidents: Vec::from_iter(incidents),
            phase,
            is_first,
            has_waited,
            steps: Vec::from_iter(steps),
            text,
            link,
        }
    }
}

impl TryFrom<pb::IncidentNews> for IncidentNews {
    type Error = Error;

    fn try_from(message: pb::IncidentNews) -> Result<Self, Error> {
        let pb::IncidentNews { incidents, phase, is_first, has_waited, steps, text, link } = message;
        Ok(Self {
            incidents: sorted(incidents, "incidents")?.into_iter().collect(),
            phase: number::<pb::IncidentPhase, _>(phase, "phase")?,
            steps: sorted(steps, "steps")?.into_iter().collect(),
            is_first,
            has_waited,
            text,
            link,
        })
    }
}

impl From<Paragraph> for pb::Outage {
    fn from(Paragraph { why, next_step, consequences, waits_for, incident }: Paragraph) -> Self {
        Self { why, next_step: next_step.to_string(), consequences, needs_person: waits_for == Party::Person, incident }
    }
}

impl From<&Health> for pb::Present {
    fn from(health: &Health) -> Self {
        let present = &health.present;
        Self {
            headline: health.headline(),
            running: present.running as u64,
            down: present.count(Impact::Down) as u64,
            unknown: present.count(Impact::Unknown) as u64,
            outages: paragraphs(&Vec::from_iter(&present.outages)).into_iter().map(Into::into).collect(),
        }
    }
}
