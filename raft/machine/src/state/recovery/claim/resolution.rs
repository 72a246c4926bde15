//! Resolution of migration claims.

use super::{Claim, UNFENCED, claims, dead_boot, forget_deaths};
use crate::state::instance::transfer;
use crate::state::recovery::locate::{is_over, is_proven_off, may_run_on, runs_since};
use crate::state::recovery::wait;
use crate::state::{Host, HostState, State, guest};
use crate::{AgentReport, BootId, Event, HostId, InstanceId, InstanceState, LogIndex, Token};

impl Claim<'_> {
    /// Resolves the claim, given that the owner has released the instance and no other host lists it; `None` while a
    /// host with a stale inventory may have it. `incoming` is a report that need not be in the state yet.
    fn resolve_released(
        &self,
        state: &State,
        is_migrated: bool,
        incoming: Option<(&HostId, &AgentReport)>,
    ) -> Option<Resolution> {
        let (id, dead, fence) = (self.id, self.dead.clone(), self.fence);
        match (self.on_its_way, is_migrated) {
            (true, false) => Some(Resolution::Ended { id }),
            (_, true) if self.possible_targets(state, incoming).next().is_some() => None,
            (_, true) | (false, false) => Some(Resolution::Died { id, dead, fence, on_its_way: self.on_its_way }),
        }
    }

    /// Returns the entry that an inventory must postdate to rule its host out as the migration's target.
    fn left_at(&self, state: &State) -> LogIndex {
        let left_at = state.instances.get(&self.id).and_then(|row| row.left_at);
        left_at.unwrap_or_default().max(self.proven_at)
    }

    /// Returns the hosts that the instance may have migrated to instead: those that are lost or have sent no inventory
    /// since it left, in a boot that is not proven over.
    fn possible_targets<'s>(
        &self,
        state: &'s State,
        incoming: Option<(&HostId, &AgentReport)>,
    ) -> impl Iterator<Item = &'s Host> {
        let since = Some(self.left_at(state));
        let (sender, incoming) = incoming.map(|(host, report)| (host.clone(), (report.boot, report.as_of))).unzip();
        state.hosts.values().filter(move |host| {
            host.agent.as_ref().is_some_and(|facts| {
                let told = incoming.filter(|_| sender.as_ref() == Some(&host.id));
                let (boot, as_of) = told.unwrap_or((facts.boot, facts.as_of));
                let since = since.max(Some(facts.heard_again_at));
                !is_over(state, host, boot) && (as_of < since || state.is_lost_in(host, boot))
            })
        })
    }

    /// Returns whether its owner can be asked for an inventory: it is up, or not enrolled yet.
    fn owner_can_report(&self, state: &State) -> bool {
        let owner = state.hosts.get(self.owner);
        owner.is_some_and(|owner| owner.up_boot().is_some() || owner.state == HostState::New)
    }

    /// Returns whether an inventory from this boot of its owner counts: the owner is up in it, or not enrolled yet.
    fn is_owner_boot(&self, state: &State, boot: BootId) -> bool {
        state.hosts.get(self.owner).is_some_and(|owner| match owner.state {
            HostState::New => true,
            HostState::Up { boot: up } => boot == up,
            HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => false,
        })
    }

    /// Returns whether its owner has sent an inventory since the proof, or is proven off.
    fn owner_has_reported(&self, state: &State) -> bool {
        let owner = state.hosts.get(self.owner);
        let facts = owner.and_then(|owner| owner.agent.as_ref()).filter(|facts| facts.is_current());
        let listed = facts.filter(|facts| facts.as_of >= Some(self.proven_at));
        is_proven_off(state, self.owner) || listed.is_some_and(|facts| self.is_owner_boot(state, facts.boot))
    }

    /// Resolves the claim from all inventories; `None` while one is missing, or a host other than its owner may run the
    /// instance. Until the owner is off, other hosts' inventories decide only about migrating instances.
    fn resolve(&self, state: &State, incoming: Option<(&HostId, &AgentReport)>) -> Option<Resolution> {
        let is_owners =
            incoming.is_some_and(|(host, report)| host == self.owner && self.is_owner_boot(state, report.boot));
        let others_decide = self.depends_on_others(state) || is_proven_off(state, self.owner);
        let is_decidable = is_owners || (others_decide && self.owner_has_reported(state));
        let row = state.instances.get(&self.id).filter(|_| is_decidable)?;
        let told = |other: &&Host| incoming.is_none_or(|(host, _)| other.id != *host);
        if let Some(other) = runs_since(state, row).filter(told) {
            // It may have left that host for the dead one after an older inventory; the next one decides.
            let has_reported =
                other.agent.as_ref().is_none_or(|facts| facts.as_of.is_none_or(|as_of| as_of >= self.proven_at));
            return has_reported.then(|| Resolution::Moved { id: self.id, to: other.id.clone() });
        }
        if may_run_on(state, self.id).any(|other| told(&other)) {
            return None;
        }
        let listed = incoming.filter(|_| is_owners).and_then(|(_, report)| listed(report, self.id));
        self.resolve_released(state, is_migrated(state, self.id) || listed == Some(InstanceState::Migrated), incoming)
    }

    /// Returns whether it migrated away from its owner to an unknown target. The dead host had it before, but it may
    /// have returned to its owner and left again.
    fn may_have_gone_elsewhere(&self, state: &State) -> bool {
        is_migrated(state, self.id)
    }

    /// Returns whether other hosts' inventories matter too: it was migrating, or has left its owner.
    fn depends_on_others(&self, state: &State) -> bool {
        self.on_its_way || self.may_have_gone_elsewhere(state)
    }

    /// Returns whether a report was made after the proof.
    fn is_older_than(&self, report: &AgentReport) -> bool {
        report.as_of >= Some(self.proven_at)
    }
}

/// Resolves claims by a report: an instance that its owner has is alive, and any other died with the dead host, unless
/// it runs on a third.
pub(in crate::state) fn settle_deaths(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
) -> Vec<Event> {
    let resolutions = resolved_by(state, host, report).map(|(_, resolution)| resolution).collect();
    end_claims(state, at, resolutions)
}

/// What became of an instance that may have died with a host.
enum Resolution {
    /// Its owner has it, or another host that is up.
    Lives { id: InstanceId },
    /// It ended on its way, before it ever ran on the host.
    Ended { id: InstanceId },
    /// Another host runs it.
    Moved { id: InstanceId, to: HostId },
    /// It died with the host.
    Died { id: InstanceId, dead: HostId, fence: Token, on_its_way: bool },
}

fn end_claims(state: &mut State, at: LogIndex, resolutions: Vec<Resolution>) -> Vec<Event> {
    let mut events = Vec::new();
    for resolution in resolutions {
        match resolution {
            Resolution::Lives { id } | Resolution::Ended { id } => forget_deaths(state, id),
            Resolution::Moved { id, to } => events.extend(transfer(state, at, vec![(id, to)])),
            Resolution::Died { id, dead, fence, on_its_way } => {
                let fenced_since =
                    state.host(&dead).and_then(|host| dead_boot(state, host)).map(|(_, fence, ..)| fence);
                events.extend(transfer(state, at, vec![(id, dead)]));
                if on_its_way
                    && state.records_guests()
                    && let Some(instance) = state.instances.get_mut(&id)
                {
                    *instance.tracking.died_on_arrival = instance.details.is_some();
                }
                match Some(fence).filter(|fence| *fence != UNFENCED).or(fenced_since) {
                    Some(fence) => wait(state, id, fence),
                    None => events.extend(guest::ended_on_arrival(state, at, id)),
                }
            }
        }
    }
    events
}

/// Returns the claims that a report resolves, and how. A claim stays open while the owner lacks the instance and a
/// third host may run it. A definition that is shut off is what a migration leaves behind.
fn resolved_by<'a>(
    state: &'a State,
    host: &HostId,
    report: &AgentReport,
) -> impl Iterator<Item = (Claim<'a>, Resolution)> {
    let is_up = state.hosts.get(host).is_some_and(|row| row.up_boot() == Some(report.boot));
    claims(state).filter(|claim| claim.is_older_than(report)).filter_map(move |claim| {
        let is_owners = claim.owner == host;
        let resolution = match listed(report, claim.id) {
            Some(InstanceState::Running) if is_owners || is_up => Some(Resolution::Lives { id: claim.id }),
            Some(InstanceState::Crashed) if is_owners => Some(Resolution::Lives { id: claim.id }),
            // A migration from the dead host vanishes with it; an instance that runs on an unadmitted host is alive.
            Some(InstanceState::Moving | InstanceState::Running) => None,
            Some(InstanceState::Crashed | InstanceState::Stopped | InstanceState::Migrated) | None => {
                claim.resolve(state, Some((host, report)))
            }
        };
        Some((claim, resolution?))
    })
}

/// Returns an instance's state in a report.
fn listed(report: &AgentReport, id: InstanceId) -> Option<InstanceState> {
    report.instances.iter().find(|row| row.id == id).map(|row| row.state)
}

/// Returns whether its owner has said that a live migration took an instance away.
fn is_migrated(state: &State, id: InstanceId) -> bool {
    state.instances.get(&id).is_some_and(|row| row.state == InstanceState::Migrated)
}

/// Returns the hosts whose inventories open claims need, each with the entry to postdate: the instance's owner, and the
/// hosts that listed it before.
pub(in crate::state) fn inventories_to_request(state: &State) -> impl Iterator<Item = (&HostId, LogIndex)> {
    claims(state).flat_map(move |claim| {
        let has_reported = claim.depends_on_others(state) && claim.owner_has_reported(state);
        let owner = Some(claim.owner).filter(|_| claim.owner_can_report(state) && !has_reported);
        let others = may_run_on(state, claim.id).filter(|host| host.up_boot().is_some()).map(|host| &host.id);
        let left_at = claim.left_at(state);
        let may_have_it = claim.may_have_gone_elsewhere(state).then(|| claim.possible_targets(state, None));
        let may_have_it = may_have_it.into_iter().flatten().map(move |host| (&host.id, left_at));
        let proven_at = claim.proven_at;
        others.chain(owner).map(move |host| (host, proven_at)).chain(may_have_it).collect::<Vec<_>>()
    })
}

/// Resolves the claims that only waited for a host that was just fenced. An instance that died with this host as its
/// owner is recovered with the host's other instances.
pub(in crate::state) fn end_with(state: &mut State, at: LogIndex, host: &HostId) -> Vec<Event> {
    let died_here = |claim: &Claim<'_>| {
        let row = state.instances.get(&claim.id);
        claim.owner == host && row.is_none_or(|row| row.state.dies_with_its_owner())
    };
    let others = claims(state).filter(|claim| !died_here(claim));
    let settled = others.filter_map(|claim| claim.resolve(state, None)).collect();
    end_claims(state, at, settled)
}

impl State {
    /// Returns whether a report resolves a claim, or is one of several that a claim waits for.
    pub fn advances_claim(&self, host: &HostId, report: &AgentReport) -> bool {
        let is_one_of_many = |claim: Claim<'_>| {
            let wants = |incoming| claim.possible_targets(self, incoming).any(|wanted| wanted.id == *host);
            claim.may_have_gone_elsewhere(self) && wants(None) && !wants(Some((host, report)))
        };
        claims(self).any(is_one_of_many) || resolved_by(self, host, report).next().is_some()
    }
}

/// Returns each open claim as (dead host, host whose inventory is awaited): first the owner, then any other host that
/// may have the instance.
pub(crate) fn awaited_inventories(state: &State) -> impl Iterator<Item = (&HostId, &HostId)> {
    claims(state).map(move |claim| {
        let facts = state.hosts.get(claim.owner).and_then(|owner| owner.agent.as_ref());
        let has_reported = facts.is_some_and(|facts| facts.as_of >= Some(claim.proven_at));
        let has_reported = has_reported || is_proven_off(state, claim.owner);
        let mut others = may_run_on(state, claim.id).filter(|other| other.id != *claim.owner);
        let other = others.next().or_else(|| {
            let wants_lists = claim.may_have_gone_elsewhere(state).then(|| claim.possible_targets(state, None).next());
            wants_lists.flatten()
        });
        (claim.dead, other.filter(|_| has_reported).map_or(claim.owner, |other| &other.id))
    })
}
