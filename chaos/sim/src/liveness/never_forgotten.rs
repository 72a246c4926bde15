//! L6: a guest that should run is never forgotten, and one that somebody has stopped is not started.
//!
//! The checker knows from the world who stopped each guest. It does not read the log's desired states.
//!
//! | when | what must hold |
//! | --- | --- |
//! | A guest starts. | Nobody has stopped it, or somebody has asked for it since. |
//! | A guest starts. | No other host can have its writes in the kernel (rule 71). |
//! | `status --check` is run. | It fails, and names each guest that nobody stopped and that does not run. |
//! | `status --check` is run. | Such a guest runs if a host could start it, unless the cluster leaves it to a person. |

mod hosts;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Event, GuestAction, GuestEvent, HostId, InstanceId, Millis};

use self::hosts::Hosts;
use crate::fault::{Fault, GuestStep, HostAction, OperatorAction};
use crate::invariants::Promise;
use crate::invariants::committed::Committed;
use crate::invariants::fleet::{Fleet, Standing};
use crate::observation::{GuestChange, Observation, Seen};

/// A guest that crashes more often than this in one run may have used up its restarts.
const CRASHES_MAX: u32 = 1;

/// A guest leaves at most this many hosts that cannot start it.
const MOVES_MAX: u32 = 2;

/// Checks L6.
#[derive(Debug, Default)]
pub struct NeverForgotten {
    committed: Committed,
    fleet: Fleet,
    hosts: Hosts,
    is_nova: bool,
    /// Nova's servers are restarted only where their segment's rules ask for that.
    leaves_crashes_alone: bool,
    guests: BTreeMap<InstanceId, Guest>,
    names: BTreeMap<String, InstanceId>,
    /// When somebody last tried to start a guest without the cluster.
    started_by_hand: Option<Millis>,
    judged: u64,
}

#[derive(Debug, Default)]
struct Guest {
    runs_on: BTreeSet<HostId>,
    /// The host that it last ran on, or that the log has given it to since.
    home: Option<HostId>,
    intent: Intent,
    is_opted_out: bool,
    has_autostart: bool,
    /// An operator's start of it is open. If that fails, the intent from before holds again.
    before_start: Option<Intent>,
    is_start_open: bool,
    crashes: u32,
    /// It has ended in a way that the cluster leaves to a person.
    may_wait_for_person: bool,
    /// The host whose kernel may still hold its writes.
    has_writes_on: Option<HostId>,
    /// How often it has changed hosts since it last ran.
    moves: u32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Intent {
    /// Nobody has stopped it.
    Run,
    /// Somebody has stopped it, and the cluster has been told.
    Stop,
    /// Both are right. For example, the cluster may not have heard of a stop, or a start of it may have failed.
    #[default]
    Either,
}

impl Promise for NeverForgotten {
    fn id(&self) -> &'static str {
        "L6"
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most observations are not about guests")]
    fn see(&mut self, observation: &Observation) -> Result<(), String> {
        self.fleet.open(observation);
        self.hosts.see(observation);
        if let Some(entry) = self.committed.entry(observation) {
            for event in entry.events {
                self.fleet.take(&entry, event);
                self.take_event(event);
            }
        }
        match &observation.seen {
            Seen::Opened { segment, .. } => {
                self.is_nova = segment.platform.is_nova();
                self.leaves_crashes_alone = self.is_nova && !segment.rules.restart_instances;
            }
            Seen::Started { instance, host, .. } => return self.started(*instance, host, observation.at),
            Seen::Ended { instance, host } => self.ended(*instance, host),
            Seen::Changed { instance, host, change } => self.changed(*instance, host, *change),
            // An open start holds, although the guest has ended after it was asked for. So do a reset and an eviction,
            // since nothing tells their own stop of the guest from somebody else's.
            Seen::StopReported { instance } if !self.guest(*instance).is_start_open => self.stopped(*instance),
            Seen::PowerOff { host, .. } => self.forget_writes_on(host),
            Seen::Fault { what } => what.parse().into_iter().for_each(|fault| self.take_fault(fault, observation.at)),
            Seen::StatusChecked { named } => return self.check(named),
            _ => {}
        }
        Ok(())
    }

    fn judged(&self) -> u64 {
        self.judged
    }
}

impl NeverForgotten {
    fn guest(&mut self, id: InstanceId) -> &mut Guest {
        self.guests.entry(id).or_default()
    }

    fn started(&mut self, id: InstanceId, host: &HostId, at: Millis) -> Result<(), String> {
        let guest = self.guests.entry(id).or_default();
        let is_by_hand = self.started_by_hand == Some(at);
        if guest.intent == Intent::Stop && !is_by_hand {
            return Err(format!("{id} is started on {host}, although somebody had stopped it"));
        }
        if let Some(former) = guest.has_writes_on.take().filter(|former| former != host) {
            return Err(format!(
                "{id} is started on {host}, although the kernel of {former} may still hold its writes"
            ));
        }
        guest.runs_on.insert(host.clone());
        guest.home = Some(host.clone());
        guest.intent = Intent::Run;
        guest.before_start = None;
        guest.is_start_open = false;
        guest.may_wait_for_person = false;
        guest.moves = 0;
        Ok(())
    }

    fn ended(&mut self, id: InstanceId, host: &HostId) {
        let keeps_writes = !self.is_nova && self.hosts.is_up(host) && self.hosts.has_lost_its_mount(host);
        let guest = self.guest(id);
        guest.runs_on.remove(host);
        if keeps_writes {
            guest.has_writes_on = Some(host.clone());
        }
    }

    fn forget_writes_on(&mut self, host: &HostId) {
        for guest in self.guests.values_mut() {
            guest.has_writes_on.take_if(|former| former == host);
        }
    }

    fn stopped(&mut self, id: InstanceId) {
        let guest = self.guests.entry(id).or_default();
        // A guest that runs has been started again since, or has migrated unseen.
        if guest.runs_on.is_empty() {
            guest.intent = Intent::Stop;
            guest.before_start = None;
            self.judged += 1;
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most changes say nothing about intent")]
    fn changed(&mut self, id: InstanceId, host: &HostId, change: GuestChange) {
        let may_restart = !self.leaves_crashes_alone
            && self.fleet.is_armed()
            && !self.fleet.is_in_maintenance(host)
            && self.hosts.has_agent(host);
        let guest = self.guest(id);
        match change {
            GuestChange::OptedIn | GuestChange::OptedOut => guest.is_opted_out = change == GuestChange::OptedOut,
            GuestChange::AutostartTaken => guest.has_autostart = true,
            // The cluster makes up for a start that the guard has deferred.
            GuestChange::StartRefused if guest.intent == Intent::Stop => guest.intent = Intent::Either,
            GuestChange::Saved => guest.intent = Intent::Either,
            GuestChange::Crashed => {
                guest.crashes += 1;
                guest.may_wait_for_person = !may_restart || guest.crashes > CRASHES_MAX;
            }
            _ => {}
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most faults say nothing about intent")]
    fn take_fault(&mut self, fault: Fault, at: Millis) {
        match fault {
            // A host has one defect at a time, so another one brings its mount back.
            Fault::Lifecycle(host, HostAction::Repaired | HostAction::LosesBridge | HostAction::DiskFills) => {
                self.forget_writes_on(&host);
            }
            Fault::Instance(_, OperatorAction::Start(_)) => self.started_by_hand = Some(at),
            Fault::Instance(_, OperatorAction::Defined(GuestStep::RequestStart)) if self.is_nova => {
                self.started_by_hand = Some(at);
            }
            Fault::Instance(name, OperatorAction::End) => {
                let guest = self.names.get(&name).and_then(|id| self.guests.get_mut(id));
                if let Some(guest) = guest.filter(|guest| !guest.runs_on.is_empty()) {
                    guest.intent = Intent::Either;
                }
            }
            _ => {}
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most events are not about guests")]
    fn take_event(&mut self, event: &Event) {
        match event {
            Event::InstanceRegistered { instance, name, .. } => drop(self.names.insert(name.clone(), *instance)),
            Event::InstanceMoved { instance, to, .. } => {
                let guest = self.guest(*instance);
                guest.home = Some(to.clone());
                guest.moves += u32::from(guest.runs_on.is_empty());
            }
            Event::HostAdmitted { host, .. } => {
                for guest in self.guests.values_mut().filter(|guest| guest.home.as_ref() == Some(host)) {
                    // An operator's start that the end of a boot has left unanswered is tried until it works.
                    guest.before_start = None;
                    if guest.has_autostart && guest.intent != Intent::Run {
                        guest.intent = Intent::Either;
                    }
                }
            }
            Event::InstanceChanged { instance, host, what } => self.take_request(*instance, host, what),
            _ => {}
        }
    }

    /// Follows operators' commands, which the cluster has acknowledged once they are in its log.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most events are no commands")]
    fn take_request(&mut self, id: InstanceId, owner: &HostId, what: &GuestEvent) {
        let guest = self.guests.entry(id).or_default();
        let is_home_fenced = guest.home.as_ref().is_some_and(|home| self.fleet.standing(home) == Standing::Fenced);
        match what {
            GuestEvent::Requested(action) if action.power().is_some() => {
                guest.is_start_open = matches!(action, GuestAction::Start | GuestAction::Reset | GuestAction::Evict)
            }
            GuestEvent::Done(GuestAction::Start | GuestAction::Reset | GuestAction::Evict) | GuestEvent::Failed(_) => {
                guest.is_start_open = false
            }
            _ => {}
        }
        match what {
            GuestEvent::Requested(GuestAction::Start) if guest.intent == Intent::Stop => {
                guest.intent = Intent::Either;
                // A start from a fenced host is a recovery, which is tried until it works.
                guest.before_start = (!is_home_fenced).then_some(Intent::Stop);
            }
            GuestEvent::Failed(_) => guest.intent = guest.before_start.take().unwrap_or(guest.intent),
            GuestEvent::Requested(action) if action.power() == Some(false) => guest.intent = Intent::Either,
            GuestEvent::Done(action) if action.power() == Some(false) => {
                if guest.runs_on.is_empty() {
                    // A stop during a recovery leaves the guest with its former owner, whose next boot may autostart it.
                    guest.home = Some(owner.clone());
                }
                self.stopped(id);
            }
            GuestEvent::Forgotten(_) => guest.intent = Intent::Either,
            _ => {}
        }
    }

    fn check(&mut self, named: &[InstanceId]) -> Result<(), String> {
        for (id, guest) in self.guests.iter().filter(|(_, guest)| guest.intent == Intent::Run && !guest.is_opted_out) {
            self.judged += 1;
            if guest.runs_on.iter().any(|host| self.hosts.is_up(host)) {
                continue;
            }
            if !named.contains(id) {
                return Err(format!("{id} is down although nobody stopped it, and status --check does not name it"));
            }
            if guest.moves > MOVES_MAX + 1 {
                return Err(format!("{id} has changed hosts {} times without running", guest.moves));
            }
            if let Some(target) = self.host_that_could_start(guest) {
                return Err(format!("{id} is down although nobody stopped it, and {target} could start it"));
            }
        }
        Ok(())
    }

    /// Returns a host on which the cluster should have started a guest that is down.
    fn host_that_could_start<'a>(&'a self, guest: &'a Guest) -> Option<&'a HostId> {
        if guest.may_wait_for_person || !self.fleet.is_armed() {
            return None;
        }
        let home = guest.home.as_ref()?;
        if self.hosts.can_start_guests(home) {
            // Nova leaves a server in ERROR after a failed start, and only a person may start such a server.
            return Some(home).filter(|_| !self.is_nova || !self.hosts.has_had_a_defect(home));
        }
        let may_leave = if self.is_nova { !self.hosts.is_up(home) } else { guest.has_writes_on.is_none() };
        if !may_leave || guest.moves >= MOVES_MAX {
            return None;
        }
        self.hosts.all().find(|host| self.hosts.can_start_guests(host) && !self.fleet.is_in_maintenance(host))
    }
}
