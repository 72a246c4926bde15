//! Resolution of migration claims: deciding whether a guest died with a host that did not own it.
//!
//! A claim is open when a dead host had listed another host's guest, because a live migration was bringing it or had
//! brought it. The claim is looked at again after each report and each proven fence. The first matching line decides:
//!
//! | evidence from after the proof of the host's death                            | resolution |
//! | ---------------------------------------------------------------------------- | ---------- |
//! | The report shows it running on its owner or a host that is up, or crashed on its owner.    | Survived   |
//! | The owner has not reported yet, and is not fenced.                           | stays open |
//! | A stored inventory confirms that another host runs the guest.                | Moved      |
//! | Some host may still run the guest.                                           | stays open |
//! | The owner has yet to say whether the cluster's own migration took it away.   | stays open |
//! | It was being migrated by hand, and nothing shows that it ever arrived.       | Ended      |
//! | It was being migrated by hand, and the dead host had seen it arrive.         | Missing    |
//! | The owner says that the guest migrated away, and some host has not reported. | stays open |
//! | The owner says that the guest migrated away, and no host has it.             | Died       |
//! | The guest is gone, and the dead host had seen it arrive.                     | Died       |
//! | The guest is gone, and nothing shows that it ever arrived.                   | Ended      |
//!
//! The invariant (S1 and S2 in deploy/docs/safety.md): only `Died` leads to a start. It needs an owner that has
//! reported since the proof or is fenced, and no living host may list the guest. No timeout resolves a claim.

use super::{Arrival, Claim, DeadBoot, NO_FENCE, drop_claims, open_claims};
use crate::command::{AgentReport, postdates, predates};
use crate::event::Event;
use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::instance::transfer;
use crate::state::recovery::locate::{confirmed_host, is_boot_over, may_run_on};
use crate::state::recovery::{cancel, wait_for_target};
use crate::state::{Death, Host, HostState, State, guest};
use crate::token::LogIndex;

/// The fate of a guest that had a claim on it.
enum Resolution {
    /// The host that has just reported has the guest.
    Survived,
    /// Nothing shows that the guest ever ran on the dead host, so it is not recovered.
    Ended,
    /// The guest ran on the dead host, but may have been moved on by hand. A person decides.
    Missing,
    /// This host runs the guest, and becomes its owner.
    Moved(HostId),
    /// The guest died with the host, and is recovered.
    Died(Death),
}

/// The report at hand. It may not be committed yet, so it takes the place of its sender's stored inventory.
#[derive(Clone, Copy)]
struct Incoming<'a> {
    sender: &'a HostId,
    report: &'a AgentReport,
}

/// Resolves the claims that a host's report decides.
pub(in crate::state) fn resolve_claims_by_report(
    state: &mut State,
    at: LogIndex,
    sender: &HostId,
    report: &AgentReport,
) -> Vec<Event> {
    let mut resolved = Vec::new();
    for claim in open_claims(state) {
        if let Some(resolution) = claim.resolve_by_report(state, Incoming { sender, report }) {
            resolved.push((claim.guest.id, resolution));
        }
    }
    apply_resolutions(state, at, resolved)
}

/// Resolves the claims that were only waiting for the report of a host which is now fenced.
pub(in crate::state) fn resolve_claims_by_fence(state: &mut State, at: LogIndex, fenced: &HostId) -> Vec<Event> {
    let mut resolved = Vec::new();
    for claim in open_claims(state) {
        // The caller recovers this guest anyway, together with the fenced host's other guests.
        if claim.guest.owner == *fenced && claim.guest.state.dies_with_its_owner() {
            continue;
        }
        if let Some(resolution) = claim.resolve_by_all_inventories(state, None) {
            resolved.push((claim.guest.id, resolution));
        }
    }
    apply_resolutions(state, at, resolved)
}

impl Claim<'_> {
    /// Returns the resolution that a report brings, or `None` if the claim stays open.
    fn resolve_by_report(&self, state: &State, incoming: Incoming<'_>) -> Option<Resolution> {
        let Incoming { sender, report } = incoming;
        // After an older inventory, the guest may still have migrated to the host that then died.
        if !postdates(report.as_of, self.proven_at) {
            return None;
        }
        let sender_is_owner = *sender == self.guest.owner;
        let sender_is_up = state.host(sender).and_then(Host::up_boot) == Some(report.boot);
        match reported_state(report, self.guest.id) {
            Some(InstanceState::Running) if sender_is_owner || sender_is_up => Some(Resolution::Survived),
            Some(InstanceState::Crashed) if sender_is_owner => Some(Resolution::Survived),
            // The guest is alive, but on a host that is not admitted and so cannot become its owner.
            Some(InstanceState::Running) => None,
            // This may be a migration from the dead host, which vanishes with its source.
            Some(InstanceState::Moving) => None,
            // The sender does not have the guest. A definition that is shut off is what a migration leaves behind.
            Some(InstanceState::Crashed | InstanceState::Stopped | InstanceState::Migrated) | None => {
                self.resolve_by_all_inventories(state, Some(incoming))
            }
        }
    }

    /// Returns the resolution that all inventories bring together, or `None` if the claim stays open. The sender of
    /// `incoming` is known not to have the guest.
    fn resolve_by_all_inventories(&self, state: &State, incoming: Option<Incoming<'_>>) -> Option<Resolution> {
        let id = self.guest.id;
        let owners_report = self.owners_report(state, incoming);
        if owners_report.is_none() && !self.waits_only_for_other_hosts(state) {
            return None;
        }

        if let Some(host) = confirmed_host(state, self.guest)
            && report_of(&host.id, incoming).is_none()
        {
            // After an older inventory the guest may have left this host for the dead one. The next inventory decides.
            if let Some(facts) = &host.agent
                && predates(facts.as_of, self.proven_at)
            {
                return None;
            }
            return Some(Resolution::Moved(host.id.clone()));
        }
        if may_run_on(state, id).any(|host| report_of(&host.id, incoming).is_none()) {
            return None;
        }

        // No host lists the guest.
        if self.awaits_result_of_migration(state) {
            return None;
        }
        if self.may_have_gone_elsewhere(state) {
            // The dead host's copy may be left over, or its inventory from an earlier stay, while a later migration took the
            // guest out of the cluster (rule 90).
            return Some(if self.arrival == Arrival::Seen { Resolution::Missing } else { Resolution::Ended });
        }
        let state_on_owner = owners_report.and_then(|report| reported_state(report, id));
        if self.has_left_owner() || state_on_owner == Some(InstanceState::Migrated) {
            // The guest left alive, but a second migration may have taken it to any host. All must rule that out.
            if self.possible_destinations(state, incoming).next().is_some() {
                return None;
            }
            return Some(Resolution::Died(self.to_record()));
        }
        match self.arrival {
            Arrival::Seen => Some(Resolution::Died(self.to_record())),
            Arrival::Uncertain => Some(Resolution::Ended),
        }
    }

    /// Returns whether the owner has been ordered to migrate the guest, and has not answered. That migration may have failed,
    /// and one by hand may have taken the guest.
    fn awaits_result_of_migration(&self, state: &State) -> bool {
        state.guards_disks() && self.guest.migration().is_some_and(|migration| migration.target_ready)
    }

    /// Returns whether a migration may have taken the guest away that the cluster did not send to the dead host.
    fn may_have_gone_elsewhere(&self, state: &State) -> bool {
        let is_sent_elsewhere = state.sent_to(self.guest).is_some_and(|target| target != self.dead_host);
        state.may_have_left(self.guest) || (state.guards_disks() && self.has_left_owner() && is_sent_elsewhere)
    }

    /// Returns the incoming report if it is the owner's, from a boot that may own guests.
    fn owners_report<'r>(&self, state: &State, incoming: Option<Incoming<'r>>) -> Option<&'r AgentReport> {
        let report = report_of(&self.guest.owner, incoming)?;
        let owner = state.host(&self.guest.owner)?;
        if owner.may_own_guests_in(report.boot) { Some(report) } else { None }
    }

    /// Returns whether the claim can be decided without a further report of the owner.
    fn waits_only_for_other_hosts(&self, state: &State) -> bool {
        let Some(owner) = state.host(&self.guest.owner) else { return false };
        if matches!(owner.state, HostState::Fenced { .. }) {
            return true;
        }
        // While the owner lives, other hosts' reports decide only about a guest that was last seen migrating.
        let was_migrating = self.arrival == Arrival::Uncertain || self.has_left_owner();
        if !was_migrating {
            return false;
        }
        let Some(facts) = &owner.agent else { return false };
        owner.may_own_guests_in(facts.boot) && facts.is_current() && postdates(facts.as_of, self.proven_at)
    }

    /// Returns the entry that an inventory must postdate to show that the guest did not migrate to its host: the
    /// proof, or the owner's report that the guest has left, whichever came later.
    fn missing_since(&self) -> LogIndex {
        self.proven_at.max(self.guest.left_at.unwrap_or_default())
    }

    /// Returns the hosts to which the guest may have migrated without any inventory showing it.
    fn possible_destinations<'s>(
        &self,
        state: &'s State,
        incoming: Option<Incoming<'_>>,
    ) -> impl Iterator<Item = &'s Host> {
        state.hosts.values().filter(move |host| self.is_possible_destination(state, host, incoming))
    }

    fn is_possible_destination(&self, state: &State, host: &Host, incoming: Option<Incoming<'_>>) -> bool {
        let Some(facts) = &host.agent else { return false };
        // An inventory from before the host was last heard again misses what arrived while it was lost.
        let since = self.missing_since().max(facts.heard_again_at);
        match report_of(&host.id, incoming) {
            Some(report) => may_have_unlisted_guests(state, host, report.boot, report.as_of, since),
            None => may_have_unlisted_guests(state, host, facts.boot, facts.as_of, since),
        }
    }
}

/// Returns whether a host's inventory, given by its `boot` and `as_of`, may lack a guest that went missing at `since`.
fn may_have_unlisted_guests(
    state: &State,
    host: &Host,
    boot: BootId,
    as_of: Option<LogIndex>,
    since: LogIndex,
) -> bool {
    if is_boot_over(state, host, boot) {
        return false;
    }
    // A lost host may be running, and cannot tell what has arrived since its last inventory.
    !postdates(as_of, since) || state.is_lost_in(host, boot)
}

/// Returns the incoming report if this host sent it.
fn report_of<'r>(host: &HostId, incoming: Option<Incoming<'r>>) -> Option<&'r AgentReport> {
    let Incoming { sender, report } = incoming?;
    if sender == host { Some(report) } else { None }
}

fn reported_state(report: &AgentReport, id: InstanceId) -> Option<InstanceState> {
    report.instances.iter().find(|listed| listed.id == id).map(|listed| listed.state)
}

fn apply_resolutions(state: &mut State, at: LogIndex, resolved: Vec<(InstanceId, Resolution)>) -> Vec<Event> {
    let mut events = Vec::new();
    for (id, resolution) in resolved {
        match resolution {
            Resolution::Survived | Resolution::Ended => drop_claims(state, id),
            Resolution::Moved(host) => events.extend(transfer(state, at, id, host)),
            Resolution::Missing => {
                drop_claims(state, id);
                guest::unpaired::leave_to_a_person(state, at, id);
            }
            Resolution::Died(death) => events.extend(recover_from_dead_host(state, at, id, &death)),
        }
    }
    events
}

/// Gives a guest to the host that it died with, and then treats it like that host's own guests.
fn recover_from_dead_host(state: &mut State, at: LogIndex, id: InstanceId, death: &Death) -> Vec<Event> {
    let stays_stopped = state.was_stopped_in_last_run(id);
    let mut events = Vec::from_iter(transfer(state, at, id, death.host.clone()));
    // The migration may not have finished, so what the host has on disk may be from an earlier stay of the guest. The
    // transfer clears this mark, and so has to come first.
    if death.on_its_way
        && state.records_guests()
        && let Some(guest) = state.instances.get_mut(&id)
    {
        *guest.tracking.died_on_arrival = guest.details.is_some();
    }

    let later_fence = DeadBoot::of_fenced(state, &death.host).map(|dead| dead.fence);
    if let Some(fence) = Some(death.fence).filter(|fence| *fence != NO_FENCE).or(later_fence) {
        wait_for_target(state, id, fence);
        if stays_stopped {
            events.extend(cancel(state, at, id));
        }
    } else if stays_stopped && let Some(guest) = state.instances.get_mut(&id) {
        guest.state = InstanceState::Stopped;
    } else {
        // Without a fence the guest may not start elsewhere. The host has only rebooted, so the guest restarts there.
        events.extend(guest::restart_arrived_guest(state, at, id));
    }
    events
}

/// Returns the hosts that are asked for an inventory because of an open claim, each with the entry that the inventory
/// must postdate. A host may appear several times.
pub(in crate::state) fn inventories_to_request(state: &State) -> impl Iterator<Item = (&HostId, LogIndex)> {
    let mut requests = Vec::new();
    for claim in open_claims(state) {
        for host in may_run_on(state, claim.guest.id).filter(|host| host.up_boot().is_some()) {
            requests.push((&host.id, claim.proven_at));
        }
        if let Some(owner) = state.host(&claim.guest.owner)
            && matches!(owner.state, HostState::Up { .. } | HostState::New)
            && !claim.waits_only_for_other_hosts(state)
        {
            requests.push((&owner.id, claim.proven_at));
        }
        if claim.has_left_owner() {
            for host in claim.possible_destinations(state, None) {
                requests.push((&host.id, claim.missing_since()));
            }
        }
    }
    requests.into_iter()
}

/// Returns a pair for each open claim: the dead host, and a host whose inventory the claim waits for.
pub(crate) fn awaited_inventories(state: &State) -> impl Iterator<Item = (&HostId, &HostId)> {
    open_claims(state).map(move |claim| (claim.dead_host, awaited_host(state, &claim)))
}

/// Returns the host that a claim waits for: first the owner, and then any other host that may have the guest.
fn awaited_host<'a>(state: &'a State, claim: &Claim<'a>) -> &'a HostId {
    let owner = &claim.guest.owner;
    if !is_fenced_or_has_reported(state, owner, claim.proven_at) {
        return owner;
    }
    if let Some(host) = may_run_on(state, claim.guest.id).find(|host| host.id != *owner) {
        return &host.id;
    }
    if claim.has_left_owner()
        && let Some(host) = claim.possible_destinations(state, None).next()
    {
        return &host.id;
    }
    owner
}

fn is_fenced_or_has_reported(state: &State, host: &HostId, since: LogIndex) -> bool {
    let Some(host) = state.host(host) else { return false };
    if matches!(host.state, HostState::Fenced { .. }) {
        return true;
    }
    let Some(facts) = &host.agent else { return false };
    postdates(facts.as_of, since)
}

impl State {
    /// Returns whether a report resolves a claim, or is one of several that a claim waits for. Such a report is worth
    /// committing even if it lists the same guests as the host's last one.
    pub fn advances_claim(&self, host: &HostId, report: &AgentReport) -> bool {
        let incoming = Incoming { sender: host, report };
        for claim in open_claims(self) {
            // The report rules its sender out as the destination of the guest's migration.
            if claim.has_left_owner()
                && let Some(sender) = self.host(host)
                && claim.is_possible_destination(self, sender, None)
                && !claim.is_possible_destination(self, sender, Some(incoming))
            {
                return true;
            }
            if claim.resolve_by_report(self, incoming).is_some() {
                return true;
            }
        }
        false
    }
}
