//! The events of an outage in plain words. Tokens and UUIDs stay in [`EventRecord::message`], which programs and the
//! audit trail get.

use crate::command::{Destination, Uncertainty, Verdict};
use crate::event::{Event, EventRecord};
use crate::guest::GuestEvent;
use crate::id::HostId;
use crate::outcome::Outcome;
use crate::state::Proof;

impl EventRecord {
    /// Returns the event as a sentence for people.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other events are plain as they are")]
    pub fn plain_message(&self) -> String {
        let id = self.event.guest().map(|id| id.to_string()).unwrap_or_default();
        let guest = if self.instance_name.is_empty() { &id } else { &self.instance_name.0 };
        match &self.event {
            Event::VoteCast { controller, host, verdict } => match verdict {
                Verdict::Alive { .. } => format!("{controller} hears {host}"),
                Verdict::Unreachable => format!("{controller} gets no answer from {host}, and votes it dead"),
                Verdict::PoweredOff => format!("{controller} finds {host} powered off, and votes it dead"),
                Verdict::CannotTell(Uncertainty::Waiting) => format!("{controller} misses the heartbeats of {host}"),
                Verdict::CannotTell(_) => self.message(),
            },
            Event::HostLost { host, votes, voters } => {
                format!("{host} is lost, as {votes} of {voters} controllers agree")
            }
            Event::HostBooted { host, .. } => format!("{host} has booted"),
            Event::HostRebooted { host, .. } => format!("{host} has rebooted"),
            Event::HostAdmitted { host, .. } => format!("{host} is in service"),
            Event::HostRegained { host } => format!("{host} answers again; no guest was moved"),
            Event::FenceDecided { host, .. } => format!("the cluster has decided to fence {host}"),
            Event::PermitGranted { host, executor, attempt, .. } => {
                format!("{executor} makes attempt {attempt} to fence {host}")
            }
            Event::FenceAttemptFailed { host, why, .. } => match why {
                Outcome::Observed(()) => format!("the fencing device of {host} does not confirm that it is off"),
                Outcome::Refused(refusal) => format!("the fencing device of {host} refuses: {refusal}"),
                Outcome::Unknown(doubt) => format!("the fencing device of {host} {}", doubt.of_device()),
            },
            Event::FenceNeedsHuman { host, .. } => {
                format!("nothing proves that {host} is off, so its guests wait for a person")
            }
            Event::HostFenced { host, proof, .. } => fenced(host, proof),
            Event::RecoveryPlanned { to: Destination::Host { host, .. }, .. } => format!("{host} is to start {guest}"),
            Event::RecoveryPlanned { to: Destination::Parked(why), .. } => format!("{guest} stays down: {why}"),
            Event::StartRefused { host, refusal, reason, .. } => {
                let reason = reason.clone().into_set().unwrap_or_else(|| refusal.to_string());
                format!("{host} could not start {guest}: {reason}")
            }
            Event::InstanceStarted { host, .. } | Event::InstanceEvacuated { to: host, .. } => {
                format!("{guest} runs on {host}")
            }
            Event::RecoveryFinished { host, started, parked, .. } => {
                format!(
                    "the recovery of {host} has started {started} of {} protected guests",
                    started.saturating_add(*parked)
                )
            }
            Event::EvacuationPlanned { host, instances, .. } => format!("Nova has {instances} server(s) on {host}"),
            Event::EvacuationBegun { .. } => format!("Nova is asked to evacuate {guest}"),
            Event::InstanceStays { host, why, .. } => format!("{guest} stays on {host}: {why}"),
            Event::InstanceChanged { host, what: GuestEvent::Fault(kind), .. } => format!("{guest} {kind} on {host}"),
            Event::InstanceChanged { host, what, .. } => format!("{guest} on {host}: {what}"),
            _ => self.message().replacen(&format!(" ({id})"), "", 1),
        }
    }
}

fn fenced(host: &HostId, proof: &Proof) -> String {
    match proof {
        Proof::PowerOffVerified { ordered: true, .. } => {
            format!("the cluster has powered {host} off, as its fencing device confirms")
        }
        Proof::PowerOffVerified { ordered: false, .. } => {
            format!("{host} is powered off, as its fencing device confirms")
        }
        Proof::NewBootId { .. } => format!("{host} has rebooted, so its guests no longer run"),
        Proof::Human { operator, reason } => format!("{operator} confirms that {host} is off: {reason}"),
        Proof::StorageBlocked { .. } => format!("Ceph refuses {host}, so its guests cannot write there any more"),
        Proof::LeaseExpired { .. } => format!("the watchdog of {host} has reset it"),
    }
}
