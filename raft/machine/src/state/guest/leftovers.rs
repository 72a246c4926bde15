//! Keeps what the log knows about [leftovers and snapshot records](crate::definitions), from cluster version 7 on.
//!
//! A snapshot, a commit or a block copy changes a guest's disks. If its agent is not heard then, the log's record is
//! stale, and only the guest's definition on that host shows it. When the host lists other disks than the record has:
//!
//! | the guest | effect |
//! | --- | --- |
//! | was not ordered to start elsewhere | The listing becomes its record. |
//! | is being started elsewhere, for the first time | The same, and that start is refused unless it has taken effect. |
//! | last ran on this host, which never became its owner | It starts only there, from that host's definition. A finding calls a person. |
//! | had these disks in an earlier stay there | If the host was unheard, a finding calls a person. No start waits. |
//! | may have run elsewhere | Both sets of disks may have writes. Nothing changes, and a finding calls a person. |
//!
//! Invariant: a recovery on stale disks is noticed as soon as the former host reports (rule 77 in deploy/docs/safety.md).

use std::collections::{BTreeMap, BTreeSet};

use crate::added::Added;
use crate::command::{AgentReport, InstanceReport, postdates};
use crate::definitions::{
    Comparison, DefinitionReport, Departure, HostDefinitions, RAN_HERE_LAST, RecordedDisks, SnapshotRecords,
};
use crate::event::Event;
use crate::guest::{GuestDetails, GuestEvent};
use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::{InstanceState, Refusal};
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::indexed::Grouped;
use crate::state::openstack::servers::second_copies;
use crate::state::{Assignment, Instance, State, findings};
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// The code of the finding that calls the person.
const STALE_RECORD: &str = "stale_record";

/// Secondary index keys of hosts' definitions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::state) enum Group {
    /// libvirt lists a leftover of this guest there.
    Leftover(InstanceId),
    /// The host's definition of this guest shows that its record was stale.
    Stale(InstanceId),
    AnyStale,
    /// This host is to release file locks of one of its boots.
    ReleasedBy(HostId),
    /// This guest of it was moved by hand, and no host has run it since.
    MovedByHand(InstanceId),
    AnyMovedByHand,
}

impl Grouped<Group> for HostDefinitions {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let mut groups = Vec::from_iter(self.report.leftovers.iter().copied().map(Group::Leftover));
        let stale = self.departures.iter().filter(|(_, departure)| departure.other_disks().is_some());
        let stale = Vec::from_iter(stale.map(|(id, _)| Group::Stale(*id)));
        if !stale.is_empty() {
            groups.push(Group::AnyStale);
        }
        let helpers = BTreeSet::from_iter(self.ended_boots.iter().flat_map(|ended| &ended.helpers));
        groups.extend(helpers.into_iter().cloned().map(Group::ReleasedBy));
        groups.extend(self.unpaired.moved_by_hand.keys().copied().map(Group::MovedByHand));
        if !self.unpaired.moved_by_hand.is_empty() {
            groups.push(Group::AnyMovedByHand);
        }
        groups.into_iter().chain(stale)
    }
}

impl Departure {
    /// The order of a guest that has left by a migration or a move.
    pub(in crate::state) const NO_ORDER: Token = Token(LogIndex(0));

    fn open(order: Token, recorded: RecordedDisks) -> Self {
        Self { order, recorded, earlier_paths: BTreeSet::new(), may_be_start: false, comparison: Comparison::Open }
    }

    /// Returns whether the definition from the guest's earlier stay explains these disks.
    fn had_earlier(&self, disks: &RecordedDisks) -> bool {
        let is_known = |path| self.earlier_paths.contains(path) || self.recorded.paths.contains(path);
        !self.earlier_paths.is_empty() && disks.paths.iter().all(is_known)
    }

    /// Returns whether the leftover has other disks than the record, but may be older than that. Only a block commit
    /// back to an earlier image makes it newer.
    pub(crate) fn is_mere_suspicion(&self) -> bool {
        self.other_disks().is_some_and(|other| self.had_earlier(other))
    }

    /// Returns the disks of the leftover, if they are not those of the record.
    pub fn other_disks(&self) -> Option<&RecordedDisks> {
        if let Comparison::Differs(disks) = &self.comparison { Some(disks) } else { None }
    }
}

impl RecordedDisks {
    fn of(details: &GuestDetails) -> Self {
        let edited = details.record().filter(|facts| !facts.pending_edits.is_empty());
        let dormant = edited.into_iter().flat_map(|facts| &facts.dormant_disks);
        Self {
            digest: *details.disks_digest,
            edited_digest: edited.map(|facts| facts.persistent_digest),
            paths: details.exclusive_disks.iter().chain(dormant).map(|disk| disk.path.clone()).collect(),
        }
    }

    /// Returns whether a later listing of the same definition names other disks.
    fn differ_from(&self, listed: &GuestDetails) -> bool {
        // Without a digest, the agent was too old to report disks.
        let Some(digest) = self.digest else { return false };
        if *listed.disks_digest == Some(digest) {
            return false;
        }
        if listed.disks_digest.is_some() && self.edited_digest.is_none() {
            return true;
        }
        // After a reboot, the pending edits are in force. An unprotected guest that is stopped has no digest.
        let has_same_edits = listed.record().is_some_and(|facts| Some(facts.persistent_digest) == self.edited_digest);
        !has_same_edits && listed.exclusive_disks.iter().any(|disk| !self.paths.contains(&disk.path))
    }
}

impl State {
    /// Returns whether the cluster version in force has leftovers, departures and snapshot records.
    pub fn guards_disks(&self) -> bool {
        self.version() >= Version::GUARDS_DISKS
    }

    /// Returns what the log knows about the definitions on a host.
    pub fn definitions_on(&self, host: &HostId) -> Option<&HostDefinitions> {
        self.definitions.get(host)
    }

    /// Returns the hosts on which libvirt lists a guest that belongs to another host.
    pub fn hosts_with_leftover<'a>(&'a self, guest: &'a Instance) -> impl Iterator<Item = &'a HostId> {
        let hosts = self.definitions.group(&Group::Leftover(guest.id)).map(|row| &row.host);
        hosts.filter(|host| **host != guest.owner)
    }

    pub(crate) fn departure(&self, host: &HostId, id: InstanceId) -> Option<&Departure> {
        self.definitions.get(host)?.departures.get(&id)
    }

    /// Returns the hosts whose definitions show that some guest was recovered from a stale record.
    pub(crate) fn hosts_with_newer_disks(&self) -> impl Iterator<Item = &HostDefinitions> {
        self.definitions.group(&Group::AnyStale)
    }

    /// Returns the records of a guest's snapshots and checkpoints on its owner.
    pub(crate) fn snapshot_records(&self, guest: &Instance) -> Option<&SnapshotRecords> {
        self.definitions.get(&guest.owner)?.report.records.get(&guest.id)
    }

    /// Returns why the start that a recovery has ordered must not go ahead.
    pub(crate) fn why_order_is_stale(&self, guest: &Instance) -> Option<String> {
        let departure = self.departure(&guest.owner, guest.id)?;
        let is_new_record = departure.other_disks()?.digest == *guest.details.as_ref()?.disks_digest;
        if !is_new_record || guest.assignment()?.token != departure.order {
            return None;
        }
        Some(format!("{} has reported other disks of it since this start was ordered", guest.owner))
    }

    /// Returns why a guest must wait for a person: it last ran on a host that never became its owner, and had other disks
    /// there. A start from the record would write to the backing file below them.
    ///
    /// That host itself is told [`RAN_HERE_LAST`], and may start its own definition of the guest.
    pub(super) fn newer_disks_elsewhere(&self, guest: &Instance) -> Option<String> {
        let ran_there_last = |row: &&HostDefinitions| {
            let Some(departure) = row.departures.get(&guest.id) else { return false };
            if row.host == guest.owner || departure.is_mere_suspicion() {
                return false;
            }
            departure.order > guest.token && !guest.was_seen_since(departure.order.0)
        };
        let stale = self.definitions.group(&Group::Stale(guest.id)).filter(ran_there_last);
        let last_host = &stale.max_by_key(|row| row.departures.get(&guest.id).map(|departure| departure.order))?.host;
        if self.acceptance(STALE_RECORD, &guest.id.to_string(), self.entry_wall()).is_some() {
            return None;
        }
        let is_persistent = guest.details.as_ref().is_some_and(|details| !details.transient);
        if is_persistent && guest.assignment().is_some_and(|order| order.host == *last_host) {
            return Some(RAN_HERE_LAST.into());
        }
        Some(format!("it last ran on {last_host}, on other disks than its record has; see the finding {STALE_RECORD}"))
    }

    /// Returns whether a host's report would change a record here. Unlike the rest of a report, this also counts while
    /// the host is lost or fenced.
    pub(crate) fn has_news_of_definitions(&self, host: &HostId, report: &AgentReport) -> bool {
        self.guards_disks()
            && (report.instances.iter().any(|listed| is_newer_record(self, host, report, listed))
                || !changed_departures(self, host, report).is_empty())
    }

    /// Changes the row of a host. A row that says nothing is not kept.
    pub(in crate::state) fn edit_definitions(&mut self, host: &HostId, edit: impl FnOnce(&mut HostDefinitions)) {
        let empty = HostDefinitions {
            host: host.clone(),
            report: DefinitionReport::default(),
            departures: BTreeMap::new(),
            second_copies: Added::default(),
            reboot_drain: Added(None),
            ended_boots: Added::default(),
            unpaired: Added::default(),
        };
        let mut row = self.definitions.get(host).unwrap_or(&empty).clone();
        edit(&mut row);
        if row == empty {
            self.definitions.remove(host);
        } else {
            self.definitions.insert(host.clone(), row);
        }
    }
}

/// Stores what an agent reports beside its inventory.
pub(in crate::state) fn store_report(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    boot: BootId,
    report: &DefinitionReport,
) -> Effect {
    let sender = state.host(host).ok_or_else(|| Rejected::UnknownHost(host.clone()))?;
    if sender.agent.as_ref().is_none_or(|agent| agent.boot != boot) {
        return Err(Rejected::WrongBoot(host.clone()));
    }
    let known = state.definitions_on(host).map(|row| row.report.stopped_copies.clone()).unwrap_or_default();
    super::unpaired::note_leaving(state, at, host, report);
    state.edit_definitions(host, |row| row.report.clone_from(report));
    for server in report.stopped_copies.difference(&known) {
        second_copies::note(state, host, *server);
    }
    Ok((Reply::Done, Vec::new()))
}

/// Notes that a guest which may have run on a host is to start on another.
pub(in crate::state) fn note_departure(state: &mut State, id: InstanceId, from: &HostId, order: Token) {
    let Some(guest) = state.instance(&id).filter(|_| state.guards_disks()) else { return };
    let Some(details) = guest.details.as_deref().filter(|details| details.disks_digest.is_some()) else { return };
    store_departure(state, id, from, Departure::open(order, RecordedDisks::of(details)));
}

/// Notes that a live migration is bringing a guest to a host, which may run it before it is heard again.
///
/// The listing also has the disks of an old definition on that host. They are all that is left if the migration fails.
fn note_incoming(state: &mut State, host: &HostId, listed: &InstanceReport) {
    let Some(guest) = state.instance(&listed.id).filter(|guest| guest.ha_enabled && guest.owner != *host) else {
        return;
    };
    let (Some(stored), Some(details)) = (guest.details.as_deref(), listed.details.as_deref()) else { return };
    let Some(record) = details.record() else { return };
    if details.disks_digest.is_none() || stored.disks_digest.is_none() {
        return;
    }
    let recorded = RecordedDisks::of(stored);
    let dormant = record.dormant_disks.iter().map(|disk| disk.path.clone());
    let departure = Departure {
        earlier_paths: dormant.filter(|path| !recorded.paths.contains(path)).collect(),
        may_be_start: details.disks_digest != stored.disks_digest,
        ..Departure::open(Token(state.last_entry()), recorded)
    };
    store_departure(state, listed.id, host, departure);
}

fn store_departure(state: &mut State, id: InstanceId, from: &HostId, departure: Departure) {
    let Some(guest) = state.instance(&id) else { return };
    let (owner, owned_since) = (guest.owner.clone(), guest.token);
    state.edit_definitions(from, |row| {
        let earlier = row.departures.entry(id).or_insert_with(|| departure.clone());
        if earlier.comparison == Comparison::Same && *from == owner {
            *earlier = departure;
        } else if earlier.comparison == Comparison::Same || (earlier.is_mere_suspicion() && *from != owner) {
            // If the guest has not come that far, this host still has the definition from its earlier stay.
            let earlier_paths = &(&earlier.earlier_paths | &earlier.recorded.paths) | &departure.earlier_paths;
            let comparison = earlier.other_disks().cloned().map_or(Comparison::Open, Comparison::Differs);
            *earlier = Departure { earlier_paths, comparison, ..departure };
        } else if earlier.order < owned_since && *from == owner {
            // The guest has been back since. What was found about its earlier stay still needs a person.
            *earlier = Departure { comparison: earlier.comparison.clone(), ..departure };
        }
    });
}

/// Notes that a guest may have run on the target of a start or a migration, which has not become its owner.
pub(in crate::state) fn target_lost(state: &mut State, id: InstanceId, target: &HostId) {
    if state.instance(&id).is_some_and(|guest| guest.owner != *target) {
        note_departure(state, id, target, Token(state.last_entry()));
    }
}

/// Notes which disks the definition has that a guest leaves on its owner, before it migrates or moves to `to`.
///
/// That host may become the target of a recovery and die before it starts the guest. Its old disks are no news then.
pub(super) fn note_move(state: &mut State, id: InstanceId, to: &HostId) {
    let Some(guest) = state.instance(&id).filter(|guest| state.guards_disks() && guest.owner != *to) else { return };
    let has_disks = |details: &&GuestDetails| details.disks_digest.is_some() && !details.transient;
    let Some(recorded) = guest.details.as_deref().filter(has_disks).map(RecordedDisks::of) else { return };
    let departure = Departure { comparison: Comparison::Same, ..Departure::open(Departure::NO_ORDER, recorded) };
    state.edit_definitions(&guest.owner.clone(), |row| {
        row.departures.entry(id).or_insert(departure);
    });
}

/// Drops what was noted about a host that has become the guest's owner, unless that still needs a person.
pub(in crate::state) fn arrived(state: &mut State, id: InstanceId, host: &HostId) {
    if state.departure(host, id).is_some_and(|departure| departure.other_disks().is_none()) {
        state.edit_definitions(host, |row| drop(row.departures.remove(&id)));
    }
}

/// Takes a departure back, if its order is refused and so the guest has not run elsewhere.
pub(in crate::state) fn order_refused(state: &mut State, id: InstanceId, order: &Assignment, refusal: Refusal) {
    let Some(guest) = state.instance(&id) else { return };
    let (owner, digest) = (guest.owner.clone(), guest.details.as_ref().and_then(|details| *details.disks_digest));
    let is_void = |departure: &Departure| {
        departure.order == order.token && departure.other_disks().is_none_or(|other| other.digest == digest)
    };
    if refusal == Refusal::WrongBoot {
        target_lost(state, id, &order.host);
    } else if state.departure(&owner, id).is_some_and(is_void) {
        state.edit_definitions(&owner, |row| drop(row.departures.remove(&id)));
    }
}

/// Returns the event that names the snapshot records which a recovery on `target` leaves on the guest's former host.
pub(in crate::state) fn records_left_behind(state: &State, id: InstanceId, target: &HostId) -> Option<Event> {
    let guest = state.instance(&id).filter(|guest| guest.owner != *target)?;
    let what = GuestEvent::RecordsLeftBehind(format!("{} on {}", state.snapshot_records(guest)?.names, guest.owner));
    Some(Event::InstanceChanged { instance: id, host: target.clone(), what })
}

/// Compares a host's listings with the records of the guests that it ran last. The report is applied after this.
pub(in crate::state) fn compare(state: &mut State, host: &HostId, report: &AgentReport) {
    if !state.guards_disks() {
        return;
    }
    for listed in &report.instances {
        if is_newer_record(state, host, report, listed)
            && let Some(rules) = state.instance(&listed.id).map(|guest| state.record_rules(guest))
            && let Some(guest) = state.instances.get_mut(&listed.id)
        {
            guest.store_definition(listed, rules);
        }
        // It has arrived by a migration that its owner has not confirmed, and may end here without that.
        let is_unordered = |guest: &Instance| guest.assignment().is_none_or(|order| order.host != *host);
        if !state.instance(&listed.id).is_some_and(is_unordered) {
            continue;
        }
        if listed.state == InstanceState::Running {
            // Whatever definition the host had before, it has the running one now.
            let is_old = |departure: &Departure| departure.comparison == Comparison::Same || departure.may_be_start;
            if state.departure(host, listed.id).is_some_and(is_old) {
                arrived(state, listed.id, host);
            }
            target_lost(state, listed.id, host);
        } else if listed.state == InstanceState::Moving {
            note_incoming(state, host, listed);
        }
    }
    for (former_host, id, comparison) in changed_departures(state, host, report) {
        if matches!(comparison, Some(Comparison::Differs(_))) {
            // Whoever has accepted an earlier loss has not seen these disks.
            findings::end_acceptance(state, STALE_RECORD, &id.to_string());
        }
        state.edit_definitions(&former_host, |row| match (comparison, row.departures.get_mut(&id)) {
            (Some(comparison), Some(departure)) => departure.comparison = comparison,
            _ => drop(row.departures.remove(&id)),
        });
    }
}

/// Returns whether a guest's owner, whose listings do not count otherwise, has other disks for it than the log.
fn is_newer_record(state: &State, host: &HostId, report: &AgentReport, listed: &InstanceReport) -> bool {
    let Some(guest) = state.instance(&listed.id).filter(|guest| guest.owner == *host) else { return false };
    let (Some(stored), Some(details)) = (guest.details.as_deref(), listed.details.as_deref()) else { return false };
    let is_in_service = state.host(host).is_some_and(|owner| owner.may_own_guests_in(report.boot));
    if (is_in_service && guest.recovery.is_none()) || guest.is_unconfirmed() || !shows_own_disks(guest, listed, report)
    {
        return false;
    }
    let may_have_run_elsewhere = state
        .departure(host, guest.id)
        .filter(|departure| departure.order > guest.token)
        .is_some_and(|departure| guest.assignment().is_none_or(|order| order.token != departure.order));
    if may_have_run_elsewhere || details.disks_digest.is_none() {
        return false;
    }
    let brings_missing_text = guest.tracking.definition_outdated && !listed.omits_definition();
    brings_missing_text || RecordedDisks::of(stored).differ_from(details)
}

/// Returns whether a listing of a guest's owner shows the definition with which the guest ran there last.
fn shows_own_disks(guest: &Instance, listed: &InstanceReport, report: &AgentReport) -> bool {
    let has_left = guest.state == InstanceState::Migrated || listed.state == InstanceState::Migrated;
    !has_left && listed.state != InstanceState::Moving && !guest.is_newer_than(listed, report.as_of)
}

/// Returns the departures that a host's report changes, each with its host and its new comparison. `None` ends it.
fn changed_departures(
    state: &State,
    host: &HostId,
    report: &AgentReport,
) -> Vec<(HostId, InstanceId, Option<Comparison>)> {
    let mut changes = Vec::new();
    for (id, departure) in state.definitions.get(host).into_iter().flat_map(|row| &row.departures) {
        let comparison = comparison_after(state, host, report, *id, departure);
        if comparison.as_ref() != Some(&departure.comparison) {
            changes.push((host.clone(), *id, comparison));
        }
    }
    if state.definitions.count(&Group::AnyStale) == 0 {
        return changes;
    }
    // Once the guest runs on the disks that its former host has named, its record was right after all, or is mended.
    for listed in report.instances.iter().filter(|listed| listed.state == InstanceState::Running) {
        let digest = listed.details.as_ref().and_then(|details| *details.disks_digest);
        for row in state.definitions.group(&Group::Stale(listed.id)) {
            let other = row.departures.get(&listed.id).and_then(Departure::other_disks);
            let is_held = state.instance(&listed.id).is_some_and(|guest| guest.is_held_by(host));
            if is_held && digest.is_some() && other.is_some_and(|other| other.digest == digest) {
                changes.push((row.host.clone(), listed.id, Some(Comparison::Same)));
            }
        }
    }
    changes
}

fn comparison_after(
    state: &State,
    host: &HostId,
    report: &AgentReport,
    id: InstanceId,
    departure: &Departure,
) -> Option<Comparison> {
    let guest = state.instance(&id)?;
    // An earlier report may be from before the change of disks, however late it arrives.
    let is_final = postdates(report.as_of, departure.order.0);
    let Some(listed) = report.instances.iter().find(|listed| listed.id == id) else {
        // Somebody has undefined the leftover, or the guest was transient.
        return if is_final { None } else { Some(departure.comparison.clone()) };
    };
    let is_back = guest.owner == *host && guest.recovery.is_none();
    // A host that was heard throughout would have reported a guest that ran there.
    let is_news = |details: &GuestDetails| {
        let may_not_have_run = departure.may_be_start || departure.had_earlier(&RecordedDisks::of(details));
        departure.recorded.differ_from(details)
            && (!may_not_have_run || was_unheard(state, host, report, departure.order))
    };
    // A copy that runs can still change its disks, or become the guest itself. A late report of a fenced boot cannot.
    let is_settled = |details: &&GuestDetails| match listed.state {
        InstanceState::Moving => false,
        InstanceState::Running => state.is_fenced_boot(host, report.boot) && departure.recorded.differ_from(details),
        InstanceState::Stopped | InstanceState::Crashed | InstanceState::Migrated => true,
    };
    let details = listed.details.as_deref().filter(is_settled);
    match (&departure.comparison, details) {
        (Comparison::Open | Comparison::Same, _) if is_back => None,
        (Comparison::Open, Some(details)) if is_news(details) => Some(Comparison::Differs(RecordedDisks::of(details))),
        (Comparison::Open, Some(_)) if is_final => Some(Comparison::Same),
        (Comparison::Differs(earlier), Some(details))
            if guest.owner != *host
                && *details.disks_digest != earlier.digest
                && departure.recorded.differ_from(details) =>
        {
            let mut disks = RecordedDisks::of(details);
            disks.paths.extend(earlier.paths.iter().cloned());
            Some(Comparison::Differs(disks))
        }
        (comparison, _) => Some(comparison.clone()),
    }
}

/// Returns whether a host has been lost or has rebooted since an order.
fn was_unheard(state: &State, host: &HostId, report: &AgentReport, order: Token) -> bool {
    let Some(host) = state.host(host) else { return true };
    host.up_boot() != Some(report.boot) || host.agent.as_ref().is_some_and(|agent| agent.heard_again_at > order.0)
}
