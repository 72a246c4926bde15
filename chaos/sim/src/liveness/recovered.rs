//! L2: the instances of a failed host, and those that crash, run again or are parked with a reason.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    BootId, Destination, Event, FaultKind, GuestAction, GuestEvent, HostId, InstanceId, Millis, Parking, Version,
};

use super::elsewhere::Elsewhere;
use super::reports::Reports;
use super::room::Room;
use super::{QUIET, TIMEOUT};
use crate::fault::{Fault, GuestStep, OperatorAction};
use crate::invariants::Promise;
use crate::invariants::committed::Committed;
use crate::invariants::fleet::{Fleet, Standing};
use crate::observation::{GuestChange, Observation, Seen};

/// Judges L2: every registered instance that ever ran runs on exactly one host in the end, or is parked.
///
/// Events do not say which instances are opted in to high availability, so all are taken for it. Nothing is promised
/// about an instance whose home, or whose target, is neither fenced nor alive: whether it must be fenced is for L1. Want
/// of a host or of room, and refused starts, excuse it only while there is no host that could take it; that evacuation is off
/// only where it is. And no instance is ordered to a host without room for it. Nobody owes the return of what other hands ended, moved to a host before it was admitted, or moved and asked nobody, to a host that died before it had listed it
/// (nothing says where it went). Whoever moves it as people do waits until the log says where it is going, and knows where it
/// is: it may come from a host that nobody knows of.
///
/// From cluster version 7 on, a move by hand may have led out of the cluster (rule 90). So an instance is not owed either
/// if its last move led to a host that the log did not make its owner while it ran there, unless the log has the success of
/// its own order for that move.
#[derive(Debug, Default)]
pub struct Recovered {
    committed: Committed,
    fleet: Fleet,
    instances: BTreeMap<InstanceId, Instance>,
    off: BTreeSet<HostId>,
    /// Hosts that lost their power and were not admitted since, each with the boot that it came back in.
    quarantined: BTreeMap<HostId, Option<BootId>>,
    /// Since when each host has power, as far as it was heard of.
    on: BTreeMap<HostId, Millis>,
    maintained: BTreeSet<HostId>,
    names: BTreeMap<String, InstanceId>,
    /// When hands ended an instance.
    ends: BTreeMap<InstanceId, Millis>,
    /// Where hands that wait for the log are moving an instance.
    moves: BTreeMap<InstanceId, HostId>,
    evacuation_is_off: bool,
    /// Whether cluster version 7 is in force.
    doubts_moves: bool,
    /// Hosts on their way through the segment of `operator regroup`, which has evacuation off. Events do not name it.
    regrouped: BTreeSet<HostId>,
    room: Room,
    elsewhere: Elsewhere,
    reports: Reports,
    healed: Option<Millis>,
    judged: u64,
}

#[derive(Debug, Default)]
struct Instance {
    registered: bool,
    has_run: bool,
    runs_on: BTreeSet<HostId>,
    /// The host that the log gives it to, or orders it to.
    holder: Option<HostId>,
    parked: Option<Parking>,
    /// Whether other hands ended it.
    ended_by_hand: bool,
    /// The hosts that the log says it is on.
    said_on: BTreeSet<HostId>,
    /// The host that it ended on last.
    left: Option<HostId>,
    /// The host that other hands moved it to, of which the log cannot say that it is there.
    moved_to: Option<HostId>,
    /// Whether it was lost with that host.
    lost_on_its_way: bool,
    /// The host that it has moved to last, until the log gives it to that host or has completed its own migration there.
    unconfirmed_on: Option<HostId>,
    opted_out: bool,
    /// An operator asked to stop it, or to leave it down by switching evacuation off, and it has not started since.
    stopped_by_request: bool,
    /// That request is open. A start that was ordered before it does not undo it.
    is_stop_open: bool,
    /// The owner that has yet to carry that request out. Until then, no start or migration by hand undoes it either.
    stop_waits_for: Option<HostId>,
    /// Other hands or a request had stopped it before its last start.
    was_stopped_on_purpose: bool,
    /// It crashed, the log has said that no restart follows, and it has not started since.
    is_left_down: bool,
    /// It was left down before its last start. The log may not have heard of that start, and then says nothing of the next crash.
    was_left_down: bool,
    /// It crashed or was destroyed as hung, and has not started since.
    has_failed: bool,
    /// An operator's start is open. Its failure is the command's error, and nothing follows.
    is_tried_once: bool,
}

impl Promise for Recovered {
    fn id(&self) -> &'static str {
        "L2"
    }

    fn see(&mut self, observation: &Observation) -> Result<(), String> {
        self.fleet.open(observation);
        self.room.see(observation)?;
        self.elsewhere.see(observation);
        if let Seen::Opened { segment, .. } = &observation.seen {
            self.evacuation_is_off = !segment.evacuation_enabled;
        }
        if let Some(entry) = self.committed.entry(observation) {
            for event in entry.events {
                // This needs the host's standing from before the event.
                self.follow_regrouping(event);
                self.fleet.take(&entry, event);
                self.elsewhere.take(event, entry.at);
                self.reports.take(&entry, event);
                self.take(event);
                if let Event::HostAdmitted { host, boot } = event {
                    if self.quarantined.get(host) == Some(&Some(*boot)) {
                        self.quarantined.remove(host);
                    }
                    self.on.entry(host.clone()).or_insert(entry.at);
                }
            }
        } else if let Seen::Started { instance, host, token } = &observation.seen {
            self.started(*instance, host, token.is_some());
        } else if let Seen::Ended { instance, host } = &observation.seen {
            let row = self.instances.entry(*instance).or_default();
            row.runs_on.remove(host);
            row.left = Some(host.clone());
            row.ended_by_hand |= self.ends.get(instance) == Some(&observation.at);
        } else if let Seen::Changed { instance, host, change } = &observation.seen {
            let row = self.instances.entry(*instance).or_default();
            row.has_failed |= matches!(change, GuestChange::Crashed | GuestChange::Destroyed);
            row.is_left_down |= *change == GuestChange::Crashed && row.was_left_down && !self.fleet.is_armed();
            // It crashed where other hands had put it, before the log knew.
            row.lost_on_its_way |= *change == GuestChange::Crashed && row.holder.as_ref() != Some(host);
            row.opted_out = (row.opted_out && *change != GuestChange::OptedIn) || *change == GuestChange::OptedOut;
        } else if let Seen::RunNotReported { instance } = &observation.seen {
            let row = self.instances.entry(*instance).or_default();
            // Only its owner's start made it one that is to run, and nothing is left that knows of that start.
            row.stopped_by_request |= row.was_stopped_on_purpose;
        } else if let Seen::Fault { what } = &observation.seen {
            if let Ok(Fault::Instance(name, operator_action)) = what.parse()
                && let Some(id) = self.names.get(&name)
            {
                self.act_as_operator(*id, observation.at, operator_action);
            }
        } else if let Seen::PowerOff { host, .. } = &observation.seen {
            self.off.insert(host.clone());
            self.quarantined.insert(host.clone(), None);
            self.on.remove(host);
            for row in self.instances.values_mut() {
                row.runs_on.remove(host);
                row.lost_on_its_way |= row.moved_to.as_ref() == Some(host);
            }
        } else if let Seen::PowerOn { host, boot } = &observation.seen {
            self.off.remove(host);
            self.quarantined.insert(host.clone(), Some(*boot));
            self.on.insert(host.clone(), observation.at);
        } else if observation.seen == Seen::Healed {
            self.healed = Some(observation.at);
        } else if let (Seen::Closed, Some(healed)) = (&observation.seen, self.healed) {
            self.elsewhere.closed(observation.at, healed)?;
            self.closed(observation.at, healed)?;
            let is_well = |host: &HostId| self.fleet.standing(host) == Standing::Up && !self.off.contains(host);
            self.reports.closed(observation.at, healed, |host| self.on.get(host).copied().filter(|_| is_well(host)))?;
        }
        Ok(())
    }

    fn judged(&self) -> u64 {
        self.judged + self.room.judged() + self.elsewhere.judged()
    }
}

impl Recovered {
    fn started(&mut self, instance: InstanceId, host: &HostId, is_ordered: bool) {
        let awaits_admission = self.awaits_admission(host);
        let row = self.instances.entry(instance).or_default();
        let is_by_hand = !is_ordered && row.has_run && row.holder.as_ref() != Some(host);
        let comes_from_where_it_was_known = row.left.as_ref().is_some_and(|left| row.said_on.contains(left));
        let is_asked_for = self.moves.remove(&instance).as_ref() == Some(host);
        let is_known = is_asked_for && comes_from_where_it_was_known && !awaits_admission;
        row.moved_to = (is_by_hand && !is_known).then(|| host.clone());
        row.lost_on_its_way = false;
        if is_ordered {
            row.unconfirmed_on = None;
        } else if row.has_run && row.left.as_ref() != Some(host) {
            row.unconfirmed_on = Some(host.clone());
        }
        (row.has_run, row.has_failed) = (true, false);
        row.runs_on.insert(host.clone());
        row.was_left_down = row.is_left_down;
        row.was_stopped_on_purpose = row.ended_by_hand || row.stopped_by_request;
        row.ended_by_hand = false;
        row.stopped_by_request = (is_ordered && row.is_stop_open) || row.stop_waits_for.is_some();
        row.is_left_down = false;
    }

    fn act_as_operator(&mut self, id: InstanceId, at: Millis, operator_action: OperatorAction) {
        match operator_action {
            OperatorAction::End | OperatorAction::Defined(GuestStep::Save | GuestStep::SlipOut) => {
                self.ends.insert(id, at);
            }
            OperatorAction::Defined(_) => {}
            OperatorAction::Move(to) => drop(self.moves.insert(id, to)),
            OperatorAction::Twin(_) => {}
            OperatorAction::Start(_) | OperatorAction::Migrate(_) => drop(self.moves.remove(&id)),
        }
    }

    /// The log drops an open stop when the guest changes hands, and when its owner's boot ends.
    fn follow_open_stops(&mut self, event: &Event) {
        if let Event::HostFenced { host, .. } | Event::HostAdmitted { host, .. } = event {
            for row in self.instances.values_mut() {
                row.stop_waits_for.take_if(|owner| owner == host);
            }
        } else if let Event::InstanceMoved { instance, .. } = event {
            self.instances.entry(*instance).or_default().stop_waits_for = None;
        } else if let Event::InstanceChanged { instance, host, what } = event {
            let row = self.instances.entry(*instance).or_default();
            if let GuestEvent::Requested(action) = what
                && let Some(is_to_run) = action.power()
            {
                row.stop_waits_for = (!is_to_run).then(|| host.clone());
            } else if let GuestEvent::Done(_) | GuestEvent::Failed(_) = what {
                row.stop_waits_for = None;
            }
        }
    }

    fn follow_ordered_migrations(&mut self, event: &Event) {
        if let Event::InstanceChanged { instance, what: GuestEvent::Done(GuestAction::Migrate(migration)), .. } = event
        {
            self.instances.entry(*instance).or_default().unconfirmed_on.take_if(|host| *host == migration.to);
        }
    }

    fn take(&mut self, event: &Event) {
        self.follow_open_stops(event);
        self.follow_ordered_migrations(event);
        self.doubts_moves |= matches!(event, Event::ClusterUpgraded { version } if *version >= Version::GUARDS_DISKS);
        if let Event::InstanceRegistered { instance, name, .. } = event {
            self.names.insert(name.clone(), *instance);
        }
        if let Event::InstanceRegistered { instance, host, .. }
        | Event::InstanceMoved { instance, to: host, .. }
        | Event::InstanceStarted { instance, host, .. } = event
        {
            let row = self.instances.entry(*instance).or_default();
            row.registered = true;
            row.said_on = BTreeSet::from([host.clone()]);
            row.holder = Some(host.clone());
            row.parked = None;
            row.unconfirmed_on.take_if(|unconfirmed| unconfirmed == host && row.runs_on.contains(host));
            row.moved_to = row.moved_to.take().filter(|moved_to| moved_to != host);
        }
        if let Event::InstanceStray { instance, host, .. } = event {
            // It is said where it went. What a host runs that is not admitted is nobody's.
            let is_said = !self.awaits_admission(host);
            let row = self.instances.entry(*instance).or_default();
            row.said_on.insert(host.clone());
            row.moved_to = row.moved_to.take().filter(|moved_to| moved_to != host || !is_said);
        }
        if let Event::InstanceChanged { instance, what, .. } = event {
            let row = self.instances.entry(*instance).or_default();
            if let GuestEvent::Requested(action) = what {
                row.is_stop_open = action.power().map_or(row.is_stop_open, |is_to_run| !is_to_run);
            } else if let GuestEvent::Done(_) | GuestEvent::Failed(_) = what {
                row.is_stop_open = false;
            }
            if let GuestEvent::Requested(action) | GuestEvent::Done(action) = what
                && action.power() == Some(false)
            {
                (row.stopped_by_request, row.parked) = (true, None);
            } else if let GuestEvent::Fault(FaultKind::Crashed) | GuestEvent::KeepsCrashing(_) = what {
                // No restart follows while a brake holds, or after too many.
                row.is_left_down = true;
            } else if let GuestEvent::Requested(action) = what
                && action.power() == Some(true)
            {
                row.is_left_down = false;
                row.is_tried_once = *action == GuestAction::Start;
            } else if let GuestEvent::Failed(_) = what {
                row.is_left_down |= row.is_tried_once && row.has_failed;
            } else if let GuestEvent::Forgotten(_) = what {
                row.registered = false;
            }
        }
        if let Event::MaintenanceStarted { host, .. } = event {
            self.maintained.insert(host.clone());
        } else if let Event::MaintenanceEnded { host } = event {
            self.maintained.remove(host);
        }
        if let Event::RecoveryPlanned { instance, to, .. } = event {
            let row = self.instances.entry(*instance).or_default();
            match to {
                Destination::Host { host, .. } => {
                    row.holder = Some(host.clone());
                    row.parked = None;
                }
                Destination::Parked(why) => row.parked = Some(*why),
            }
        }
    }

    /// A host that is admitted where evacuation is off gets the instances of its fence back, stopped. It may be
    /// admitted before any plan has parked them.
    fn follow_regrouping(&mut self, event: &Event) {
        if let Event::HostReleased { host } = event {
            self.regrouped.insert(host.clone());
        } else if let Event::HostEnrolled { host, levels } = event
            && !levels.is_empty()
        {
            self.regrouped.remove(host);
        } else if let Event::HostAdmitted { host, .. } = event
            && self.regrouped.contains(host)
        {
            let was_fenced = self.fleet.standing(host) == Standing::Fenced;
            for row in self.instances.values_mut().filter(|row| row.holder.as_ref() == Some(host)) {
                let was_parked = row.parked.take_if(|why| *why == Parking::EvacuationDisabled).is_some();
                row.stopped_by_request |= was_parked || (was_fenced && row.runs_on.is_empty());
            }
        }
    }

    /// Returns a host that could have taken what was parked for want of one: it has had power for long, and nothing is
    /// open about it.
    fn wanted(&self, at: Millis, healed: Millis) -> Option<&HostId> {
        let could = |(host, since): &(&HostId, &Millis)| {
            let is_settled = match self.fleet.standing(host) {
                Standing::Up | Standing::Fenced => true,
                Standing::New | Standing::Lost | Standing::Fencing(_) | Standing::NeedsHuman(_) => false,
            };
            healed.max(**since) + TIMEOUT <= at && is_settled && !self.maintained.contains(*host)
        };
        self.on.iter().find(could).map(|(host, _)| host)
    }

    /// Returns a host with memory for what was parked for want of it, once nothing has changed for long and nobody is missing.
    fn with_room_for(&self, id: InstanceId, at: Millis, healed: Millis) -> Option<&HostId> {
        let is_settled = |standing| matches!(standing, Standing::Up | Standing::Fenced);
        let is_calm = healed.max(self.room.changed_at()) + QUIET <= at;
        let is_due = is_calm && self.fleet.standings().all(|(_, standing)| is_settled(standing));
        let could = |host: &&HostId| self.fleet.standing(host) == Standing::Up && !self.maintained.contains(*host);
        self.room.hosts_for(id).filter(|_| is_due).find(could)
    }

    fn closed(&mut self, at: Millis, healed: Millis) -> Result<(), String> {
        let wanted = self.wanted(at, healed).cloned();
        for (id, row) in self.instances.iter().filter(|(_, row)| row.registered && row.has_run) {
            self.judged += 1;
            let homes: Vec<&str> = row.runs_on.iter().map(HostId::as_str).collect();
            if homes.len() > 1 {
                return Err(format!("{id} runs on {} in the end", homes.join(" and ")));
            }
            let unfounded = row.parked.filter(|_| homes.is_empty()).and_then(|why| match why {
                Parking::NoHost => Some(format!("for want of a host, and {} has been on for long", wanted.as_ref()?)),
                Parking::Refused(_) => Some(format!("after refusals, and {} has been on for long", wanted.as_ref()?)),
                Parking::EvacuationDisabled => {
                    (!self.evacuation_is_off).then(|| "because evacuation is off, and it is not".into())
                }
                Parking::NoEligibleHost => {
                    let home = row
                        .holder
                        .as_ref()
                        .filter(|home| self.on.get(*home).is_some_and(|since| healed.max(*since) + TIMEOUT <= at))?;
                    Some(format!("for want of an eligible host, and its own, {home}, has been on for long"))
                }
                Parking::MayStillWrite => {
                    (healed + TIMEOUT <= at).then(|| "as if it could still write, long after all was healed".into())
                }
                Parking::NoRoom => {
                    Some(format!("for want of room, and {} has it", self.with_room_for(*id, at, healed)?))
                }
            });
            if let Some(why) = unfounded {
                return Err(format!("{id} is parked {why}"));
            }
            let is_excused = row.ended_by_hand
                || row.opted_out
                || row.stopped_by_request
                || row.is_left_down
                || row.lost_on_its_way
                || (self.doubts_moves && row.unconfirmed_on.is_some())
                || row.parked.is_some()
                || row.holder.as_ref().is_some_and(|holder| self.is_unsettled(holder));
            if homes.is_empty() && !is_excused {
                let holder = row.holder.as_ref().map_or("nobody", HostId::as_str);
                return Err(format!("{id} runs nowhere in the end and is not parked; the log gives it to {holder}"));
            }
        }
        Ok(())
    }

    /// Returns whether a host has lost its power or was fenced, and has not been admitted since. A host that Ceph has
    /// fenced keeps its power.
    fn awaits_admission(&self, host: &HostId) -> bool {
        self.quarantined.contains_key(host) || self.fleet.standing(host) == Standing::Fenced
    }

    /// Returns whether a host may be dead without being proven so.
    fn is_unsettled(&self, host: &HostId) -> bool {
        match self.fleet.standing(host) {
            Standing::Lost | Standing::Fencing(_) | Standing::NeedsHuman(_) => true,
            // That it is noticed is for L1.
            Standing::New | Standing::Up => self.off.contains(host),
            Standing::Fenced => false,
        }
    }
}
