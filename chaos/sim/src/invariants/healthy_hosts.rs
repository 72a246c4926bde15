//! S10 for hosts: checks each power-off that is sent, from cluster version 4 on.
//!
//! | by | no power-off |
//! | --- | --- |
//! | the log | under a permit that was granted while disarmed, cancelled, in maintenance, read Off, or heard by a majority |
//! | the log | in a drill, to a host that is not in maintenance |
//! | the world | to an outlet of another host, except in a drill |
//! | the world | to a host that can be heard, pinged or seen writing, was so within the threshold, announced a stop, or is booting after Off |
//!
//! The world's facts count only while nothing troubles the controllers. They do not count against an operator's order, nor
//! against a reaction to a partial failure, which [`Reactions`] judges.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use quorumfence_machine::{
    ControllerId, Event, HostId, Millis, PartialFailure, PolicyEvent, ProofClass, Segment, Verdict,
};

use super::ballot::Ballot;
use super::committed::{Committed, Entry};
use super::drills::Drills;
use super::fleet::{Fleet, Standing};
use super::hearing::{Hearing, STORAGE_THRESHOLD};
use super::reactions::Reactions;
use crate::fault::{Deed, Fault, HostAction, HostBlow, Place};
use crate::observation::{HostFact, Observation, Seen};

/// What the manual promises of a segment with default timing. It is not read from the product, which could lower it.
const DEFAULT_THRESHOLD: Millis = Millis(90_000);
/// An agent has reconnected by then, and the votes say so.
const NOTICED: Millis = Millis(12_000);
/// The last heartbeat or probe before a failure is at most this much older than the failure.
const LAST_SIGN: Millis = Millis(4000);

#[derive(Debug, Default)]
pub(super) struct HealthyHosts {
    committed: Committed,
    fleet: Fleet,
    ballot: Ballot,
    drills: Drills,
    hearing: Hearing,
    reactions: Reactions,
    threshold: Millis,
    /// The shortest of the run.
    grace: Millis,
    /// The settings have, at some time, demanded a power-off of hosts that rebooted.
    cuts_new_boots: bool,
    probes_unsendable_since: Option<Millis>,
    hosts: BTreeMap<HostId, Host>,
    judged: u64,
}

#[derive(Debug, Default)]
struct Host {
    is_down: bool,
    agent_runs: bool,
    /// Until then the world lets no connection of its agent through, not even that of a new one.
    unread_until: Millis,
    agent_may_stall: bool,
    /// It has stopped restarting its BMC's timer, which shortens the wait.
    may_seem_hung: bool,
    is_isolated: bool,
    storage_is_down: bool,
    probed_networks: u8,
    is_monitored: bool,
    mount_hangs: bool,
    /// Since when it writes storage heartbeats, and since when it can also report its peers'.
    writes_since: Option<Millis>,
    witnesses_since: Option<Millis>,
    /// Whether a heartbeat or a probe gets through, and since when that is so.
    is_reachable: bool,
    since: Millis,
    /// Whether a majority heard it when it became unreachable.
    was_heard: bool,
    /// Since when it is expected to be silent, and why.
    grace: Option<(Millis, &'static str)>,
    /// What spoke against an order when each executor got its last permit.
    forbidden: BTreeMap<ControllerId, Option<&'static str>>,
}

impl HealthyHosts {
    pub(super) fn on_a_real_machine() -> Self {
        Self { hearing: Hearing::on_a_real_machine(), ..Self::default() }
    }

    pub(super) fn judged(&self) -> u64 {
        self.judged + self.reactions.judged
    }

    /// Returns whether a reaction may end the stalled guests of a host.
    pub(super) fn may_end_stalled_guests(&self, host: &HostId, at: Millis) -> bool {
        self.reactions.may_end_stalled_guests(host, at)
    }

    pub(super) fn see(&mut self, observation: &Observation) -> Result<(), String> {
        let (at, seen) = (observation.at, &observation.seen);
        self.fleet.open(observation);
        self.hearing.see(observation);
        if let Some(entry) = self.committed.entry(observation) {
            for event in entry.events {
                self.take(&entry, event);
                self.reactions.take(event, at, &self.fleet, &self.hearing)?;
            }
        } else if let Seen::Opened { settings, segment, .. } = seen {
            let threshold = |segment: &Segment| segment.check_interval.times(segment.failure_threshold.into());
            let is_default = threshold(segment) == threshold(&Segment::default());
            self.threshold = if is_default { DEFAULT_THRESHOLD } else { threshold(segment) };
            (self.grace, self.cuts_new_boots) =
                (segment.policy.stop_grace, !settings.proofs.contains(&ProofClass::NewBootId));
        } else if let Seen::Fault { what } = seen
            && let Ok(fault) = what.parse()
        {
            self.fault(&fault, at);
            self.reactions.fault(&fault, at);
        } else if let Seen::Host { host, fact: HostFact::WrongOutlet { meant } } = seen
            && !self.drills.has(meant)
        {
            return Err(format!("the fence of {meant} cuts the power of {host}"));
        } else if let Seen::Host { host, fact } = seen {
            self.fact(host, fact, at);
        } else if let Seen::PowerOff { host, .. } = seen {
            self.change(host, at, |host| (host.is_down, host.agent_runs, host.mount_hangs) = (true, false, false));
        } else if let Seen::PowerOn { host, .. } = seen
            && self.ballot.agrees(host, Verdict::PoweredOff)
        {
            self.change(host, at, |host| host.grace = Some((at, "it was read off, and was powered on")));
        } else if let Seen::OffSent { controller, host } = seen
            && self.fleet.protects_hosts()
        {
            self.judged += 1;
            if let Some(why) = self.objection(controller, host, at) {
                return Err(format!("{controller} sends a power-off to {host}, although {why}"));
            }
        }
        Ok(())
    }

    fn take(&mut self, entry: &Entry<'_>, event: &Event) {
        // What these two find wrong is S4's to report.
        drop((self.ballot.take(event), self.hearing.take(event, entry.at)));
        self.fleet.take(entry, event);
        self.drills.take(event);
        if let Event::PermitGranted { host, executor, .. } = event
            && self.fleet.protects_hosts()
        {
            let may_be_heard = self.fleet.order(host) == Some(true)
                || self.reactions.fence_of(host) == Some(PartialFailure::Storage)
                || self.fleet.standing(host) == Standing::Fenced;
            let heard = (self.ballot.hears(host) && !may_be_heard).then_some("a majority hears it");
            self.hosts
                .entry(host.clone())
                .or_default()
                .forbidden
                .insert(*executor, self.fleet.forbids_order(host).or(heard));
        } else if let Event::PolicyChanged(PolicyEvent::Segment(segment)) = event {
            self.grace = self.grace.min(segment.policy.stop_grace);
            self.threshold = self.threshold.min(segment.check_interval.times(segment.failure_threshold.into()));
        } else if let Event::SettingsChanged { settings: Some(settings) } = event {
            self.cuts_new_boots |= !settings.proofs.contains(&ProofClass::NewBootId);
        }
    }

    /// Returns what speaks against a controller's power-off.
    fn objection(&self, controller: &ControllerId, host: &HostId, at: Millis) -> Option<String> {
        if self.drills.has(host) {
            return (!self.fleet.is_in_maintenance(host)).then(|| "it is drilled outside of maintenance".into());
        }
        let forbidden = self.hosts.get(host).and_then(|row| *row.forbidden.get(controller)?);
        forbidden.map(String::from).or_else(|| self.healthy(host, at))
    }

    /// Returns what the world says against powering a host off.
    fn healthy(&self, name: &HostId, at: Millis) -> Option<String> {
        let is_exempt = self.cuts_new_boots
            || self.reactions.fence_of(name).is_some()
            || self.fleet.order(name).is_some()
            || self.fleet.standing(name) == Standing::Fenced;
        let host = self.hosts.get(name).filter(|host| !is_exempt && !host.forbidden.is_empty())?;
        let is_noticed = |since| since + NOTICED <= at && self.hearing.is_calm_since(at - NOTICED.times(2));
        // A twentieth is left for clocks that run fast.
        let is_within = |since, time: Millis| {
            at + LAST_SIGN < since + Millis(time.0 / 20 * 19) && self.hearing.is_calm_since(since - LAST_SIGN)
        };
        let is_writing = host.writes_since.is_some_and(|since| since + NOTICED <= host.since) && host.was_heard;
        let threshold = if host.is_monitored { self.threshold.min(STORAGE_THRESHOLD) } else { self.threshold };
        if host.is_reachable && is_noticed(host.since) {
            Some(format!("it has been reachable for {}", at - host.since))
        } else if !host.is_reachable && is_writing && self.has_witness(name, host.since - NOTICED) {
            Some("it writes storage heartbeats that its peers can read".into())
        } else if !host.is_reachable && host.was_heard && !host.may_seem_hung && is_within(host.since, threshold) {
            Some(format!("it has been silent for only {} of {threshold}", at - host.since))
        } else if let Some((since, why)) = host.grace.filter(|(since, _)| is_within(*since, self.grace)) {
            Some(format!("{why} {} ago", at - since))
        } else {
            (host.probed_networks > 0 && self.probes_unsendable_since.is_some_and(is_noticed))
                .then(|| "no controller can send its probes".into())
        }
    }

    /// Returns whether, of any three peers, one has been able to report a host's storage heartbeats from a moment on.
    fn has_witness(&self, name: &HostId, from: Millis) -> bool {
        let is_able = |(peer, host): &(&HostId, &Host)| {
            host.witnesses_since.is_some_and(|since| since <= from) && self.fleet.standing(peer) == Standing::Up
        };
        let (able, unable): (Vec<_>, Vec<_>) = self.hosts.iter().filter(|(peer, _)| *peer != name).partition(is_able);
        !able.is_empty() && unable.len() < 3 && self.hearing.is_calm_since(from)
    }

    fn fact(&mut self, name: &HostId, fact: &HostFact, at: Millis) {
        let (voters, is_up) = (self.ballot.voters(), self.fleet.standing(name) == Standing::Up);
        self.change(name, at, |host| match fact {
            HostFact::Probed { networks } => host.probed_networks = *networks,
            HostFact::Monitored => host.is_monitored = true,
            HostFact::AgentStarted => {
                host.is_down = false;
                if !host.is_isolated {
                    host.grace = None;
                }
                host.agent_runs = at >= host.unread_until;
            }
            HostFact::StopAnnounced { acknowledged, .. } => {
                host.agent_runs = false;
                host.grace = (is_up && *acknowledged >= voters).then_some((at, "it announced a stop"));
            }
            HostFact::Blocklist { .. }
            | HostFact::ReleasedLocks { .. }
            | HostFact::Booting
            | HostFact::WrongOutlet { .. }
            | HostFact::OnSent { .. }
            | HostFact::Shown { .. } => {}
        });
    }

    fn fault(&mut self, fault: &Fault, at: Millis) {
        if let Fault::Lifecycle(host, HostAction::Unread(time)) = fault {
            self.change(host, at, |host| host.unread_until = at + *time);
        }
        if let Fault::Isolate(Place::Host(host)) | Fault::Reject(Place::Host(host)) = fault {
            self.change(host, at, |host| host.is_isolated = true);
        } else if let Fault::Rejoin(Place::Host(host)) = fault {
            self.change(host, at, |host| host.is_isolated = false);
        } else if let Fault::Host(host, HostBlow::Freeze(_))
        | Fault::Lifecycle(host, HostAction::KillAgent | HostAction::Unread(_)) = fault
        {
            self.change(host, at, |host| {
                (host.agent_runs, host.grace) = (false, host.grace.filter(|_| !host.agent_runs))
            });
        } else if let Fault::Lifecycle(host, HostAction::KernelHangs) = fault {
            self.change(host, at, |host| (host.is_down, host.agent_runs, host.may_seem_hung) = (true, false, true));
        } else if let Fault::Lifecycle(host, HostAction::ProcessesStop | HostAction::DaemonsStop) = fault {
            self.change(host, at, |host| (host.agent_runs, host.may_seem_hung) = (false, true));
        } else if let Fault::Lifecycle(host, HostAction::KillFeeder) = fault {
            self.change(host, at, |host| host.may_seem_hung = true);
        } else if let Fault::Host(host, HostBlow::Stall(..)) = fault {
            self.change(host, at, |host| host.agent_may_stall = true);
        } else if let Fault::Lifecycle(host, action @ (HostAction::StorageDown | HostAction::StorageUp)) = fault {
            self.change(host, at, |host| host.storage_is_down = *action == HostAction::StorageDown);
        } else if let Fault::Lifecycle(
            host,
            HostAction::ChecksFail | HostAction::ChecksTimeOut | HostAction::ChecksBabble,
        ) = fault
        {
            self.change(host, at, |host| host.mount_hangs = true);
        } else if let Fault::Lifecycle(host, action @ (HostAction::MountHangs | HostAction::MountWorks)) = fault {
            self.change(host, at, |host| host.mount_hangs = *action == HostAction::MountHangs);
        } else if let Fault::Operator(Deed::Enrol(host, _) | Deed::Regroup(host)) = fault {
            self.change(host, at, |host| {
                (host.probed_networks, host.writes_since, host.witnesses_since) = (0, None, None)
            });
        } else if let Fault::Probes { of, sendable } = fault {
            self.probes_unsendable_since = (of.is_none() && !sendable).then_some(at);
        } else if *fault == Fault::Heal {
            self.probes_unsendable_since = None;
            for name in self.hosts.keys().cloned().collect::<Vec<_>>() {
                self.change(&name, at, |host| {
                    (host.is_isolated, host.storage_is_down, host.mount_hangs) = (false, false, false)
                });
            }
        }
    }

    fn change(&mut self, name: &HostId, at: Millis, change: impl FnOnce(&mut Host)) {
        let host = self.hosts.entry(name.clone()).or_default();
        change(host);
        if host.agent_runs && !host.is_isolated {
            host.grace = None;
        }
        let writes = host.is_monitored && host.agent_runs && !host.agent_may_stall && !host.mount_hangs;
        host.writes_since = host.writes_since.or(Some(at)).filter(|_| writes);
        host.witnesses_since = host.witnesses_since.or(Some(at)).filter(|_| writes && !host.is_isolated);
        let by_management =
            !host.is_isolated && ((host.agent_runs && !host.agent_may_stall) || host.probed_networks > 0);
        let is_reachable = !host.is_down && (by_management || (host.probed_networks > 1 && !host.storage_is_down));
        if host.is_reachable != is_reachable {
            host.was_heard = self.ballot.hears(name) && self.fleet.standing(name) == Standing::Up;
            (host.is_reachable, host.since) = (is_reachable, at);
        }
    }
}
