//! Events in plain words. Tokens and UUIDs stay in [`EventRecord::message`], which programs and the
//! audit trail get.

use super::settings::{describe_segment, describe_switches};
use crate::command::{Destination, Uncertainty, Verdict};
use crate::event::{Event, EventRecord};
use crate::fallback::FallbackEvent;
use crate::guest::{GuestAction, GuestEvent, StateKind};
use crate::id::HostId;
use crate::lifecycle::HostEvent;
use crate::location::PolicyEvent;
use crate::monitor::{Failure, MonitorEvent};
use crate::outcome::Outcome;
use crate::state::Proof;
use crate::time::rounded;

impl EventRecord {
    /// Returns the event as a sentence for people.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other events are plain as they are")]
    pub fn plain_message(&self) -> String {
        let id = self.event.guest().map(|id| id.to_string()).unwrap_or_default();
        let guest = if self.instance_name.is_empty() { &id } else { &self.instance_name.0 };
        let without_uuid = || self.message().replacen(&format!(" ({id})"), "", 1);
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
            Event::InstanceChanged { host, what, .. } => guest_change(guest, host, what),
            Event::InstanceRegistered { name, host, .. } => format!("the cluster has found the guest {name} on {host}"),
            Event::InstanceMoved { from, to, .. } => format!("{guest} has moved from {from} to {to}"),
            Event::InstanceStray { host, owner, .. } => format!("{guest} was found on {host}, and belongs to {owner}"),
            Event::EvacuationUnknown { host, .. } => {
                format!("Nova did not say which servers it had on {host}, so some may still be down")
            }
            Event::HostChanged { host, what } => host_change(host, what, guest).unwrap_or_else(without_uuid),
            event => change_of_setup(event).unwrap_or_else(without_uuid),
        }
    }
}

/// Returns the sentence for an event that an operator has caused, unless the event's own text is one.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other events are plain as they are")]
fn change_of_setup(event: &Event) -> Option<String> {
    Some(match event {
        Event::ClusterCreated { name } => format!("the cluster {name} was created"),
        Event::SettingsChanged { .. } => "the cluster's settings were changed".into(),
        Event::Armed { reason } => format!("the cluster was armed: {reason}"),
        Event::Disarmed { reason } => format!("the cluster was disarmed: {reason}"),
        Event::RearmPlanned { after } => format!("the cluster arms itself again in {}", rounded(*after)),
        Event::Rearmed => "the cluster has armed itself again, as planned".into(),
        Event::JoinTokenCreated { id } => format!("the join token {id} was created"),
        Event::JoinTokenRevoked { id } => format!("the join token {id} was revoked"),
        Event::AgentJoined { host } => format!("the agent of {host} has joined"),
        Event::ControllerJoined { controller } => format!("{controller} has joined"),
        Event::ControllerRetired { controller } => format!("{controller} has left the cluster for good"),
        Event::PersonJoined { person } => format!("{person} has joined"),
        Event::ReasonGiven { wish, reason } => format!("the cluster was asked to {wish}: {reason}"),
        Event::SegmentChanged { segment, evacuation_enabled } => {
            format!("evacuation was switched {} in segment {segment}", if *evacuation_enabled { "on" } else { "off" })
        }
        Event::SegmentCreated { segment } => format!("segment {segment} was created"),
        Event::SegmentDeleted { segment } => format!("segment {segment} was deleted"),
        Event::PolicyChanged(PolicyEvent::Segment(segment)) => {
            format!(
                "segment {} was changed, and now has these settings: {}",
                segment.id,
                describe_segment(segment, rounded)
            )
        }
        Event::PolicyChanged(PolicyEvent::Switches(switches)) => describe_switches(switches, rounded),
        Event::HostEnrolled { host, levels } => match levels.len() {
            0 => format!("{host} was enrolled without a fencing device"),
            1 => format!("{host} was enrolled with one fencing level"),
            count => format!("{host} was enrolled with {count} fencing levels"),
        },
        Event::MaintenanceStarted { host, reason } => format!("{host} is in maintenance: {reason}"),
        Event::MaintenanceEnded { host } => format!("{host} is out of maintenance"),
        _ => return None,
    })
}

fn guest_change(guest: &str, host: &HostId, what: &GuestEvent) -> String {
    match what {
        GuestEvent::Requested(GuestAction::Tag(change)) => {
            format!("a change of {guest} was requested: {}", change.describe())
        }
        GuestEvent::Done(GuestAction::Tag(change)) => format!("{host} has changed {guest}: {}", change.describe()),
        GuestEvent::Requested(action) => format!("for {guest} on {host}, the {action} was requested"),
        GuestEvent::Done(action) => format!("for {guest} on {host}, the {action} was carried out"),
        GuestEvent::Failed(reason) => format!("a request for {guest} has failed on {host}: {reason}"),
        GuestEvent::Forgotten(name) => format!("{name} was removed from the registry"),
        GuestEvent::CopyStopped { was_only: false } => format!("a second copy of {guest} was stopped on {host}"),
        GuestEvent::CopyStopped { was_only: true } => {
            format!("a copy of {guest} was stopped on {host}, and no other copy is running")
        }
        GuestEvent::StateLeftBehind(kinds) => {
            format!("{guest} was recovered on {host} without the state of its former host ({})", StateKind::list(kinds))
        }
        GuestEvent::KeepsCrashing(restarts) => {
            format!("{guest} failed again on {host} after {restarts} restart(s), and is parked")
        }
        GuestEvent::Fault(kind) => format!("{guest} {kind} on {host}"),
        GuestEvent::ProvenStopped => format!("{guest} is proven stopped on {host}, and moves to another host"),
        GuestEvent::ProtectionLost => {
            format!("{guest} is no longer protected, because its definition was changed on {host}")
        }
        GuestEvent::EvacuationFailed(why) => format!("the evacuation of {guest} to {host} has failed: {why}"),
        GuestEvent::MigrationAsked => format!("Nova is asked to live-migrate {guest} away from {host}"),
        GuestEvent::WaitTimedOut(rule) => {
            format!("{guest} starts out of order, because its wait under rule {rule} has timed out")
        }
        GuestEvent::StartedTwice => format!("{guest} was started on {host} while another host was running it"),
        GuestEvent::Down(cause) => format!("{guest} should run on {host}, and is down: {cause}"),
        GuestEvent::RecordsLeftBehind(records) => format!(
            "{guest} was recovered on {host} without libvirt's records of {records}; the data is still in its images"
        ),
    }
}

/// Returns the sentence for an event of a host whose own text has a token, a UUID or an exact time.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other events are plain as they are")]
fn host_change(host: &HostId, what: &HostEvent, guest: &str) -> Option<String> {
    Some(match what {
        HostEvent::FenceWithdrawn { why, .. } => format!("the fence of {host} was withdrawn: {why}"),
        HostEvent::DrillPassed { level, off_took, boot_took } => format!(
            "{host} passed the drill of level {}: it was off after {}, and back {} after the power-on",
            u16::from(*level) + 1,
            rounded(*off_took),
            rounded(*boot_took)
        ),
        HostEvent::Fallback(FallbackEvent::WatchdogArmed(timeout)) => {
            format!("{host} has armed its watchdog, with a timeout of {}", rounded(*timeout))
        }
        HostEvent::Fallback(FallbackEvent::MailboxClosed(wait)) => {
            format!("{host} can no longer renew its lease, so its watchdog resets it within {}", rounded(*wait))
        }
        HostEvent::Monitor(MonitorEvent::Failed { what: Failure::Guest(_, kind), .. }) if !guest.is_empty() => {
            format!("{guest} {kind} on {host}")
        }
        _ => return None,
    })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests_rig::Rig;
    use crate::time::Millis;

    #[test]
    fn what_happens_to_a_guest_is_a_sentence() {
        let host: HostId = "kvm1".parse().unwrap();
        let events = [GuestEvent::Requested(GuestAction::Destroy), GuestEvent::CopyStopped { was_only: false }];
        assert_eq!(
            events.map(|what| guest_change("db", &host, &what)),
            ["for db on kvm1, the forced stop was requested", "a second copy of db was stopped on kvm1"]
        );
    }

    #[test]
    fn a_changed_segment_is_a_sentence_without_exact_times() {
        let mut segment = Rig::green().state.segments().next().unwrap().clone();
        (segment.failure_threshold, segment.check_interval) = (3, Millis(30_000));
        let sentence = change_of_setup(&Event::PolicyChanged(PolicyEvent::Segment(Box::new(segment)))).unwrap();
        assert!(sentence.contains("was changed, and now has these settings: HA on, 3 checks of 30 s"), "{sentence}");
        assert!(!sentence.contains(".000"), "{sentence}");
    }
}
