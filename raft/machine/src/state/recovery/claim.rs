//! Migration claims: guests that may have died on a host that did not own them.
//!
//! Somebody migrates a guest from its owner A to host B, and B dies before the log has made it the owner. If the guest
//! died with B, it must be recovered. But the migration may have failed, or the guest may have gone back to A or on to
//! C, and then a recovery would start a second copy. A *claim* is this open question.
//!
//! | stage    | begins when                                     | the claim is                                |
//! | -------- | ----------------------------------------------- | ------------------------------------------- |
//! | derived  | B's fence is proven, and B had listed the guest | computed from B's last inventories          |
//! | stored   | B is admitted again, which erases those         | kept in the guest's field `may_have_died`   |
//! | resolved | newer inventories show what became of the guest | dropped, and a guest that died is recovered |
//!
//! This module finds and stores claims, and [`resolution`] decides them. The invariant: a claim alone starts nothing,
//! and it outlasts B's reboots, fences and admission, so that a guest that did die is not overlooked.

pub(super) mod resolution;

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::{AgentFacts, Death, Host, HostState, Instance, Stage, State, host, instance};
use crate::token::{LogIndex, Token};

/// Stands in for the fence of a boot that ended without one, as when a host reboots while the cluster is disarmed.
const NO_FENCE: Token = Token(LogIndex(0));

/// The open question whether a guest died with a host that had listed it.
struct Claim<'a> {
    guest: &'a Instance,
    dead_host: &'a HostId,
    /// The fence of the dead host, or [`NO_FENCE`].
    fence: Token,
    /// The entry by which the host's death was certain. Only inventories that were taken after it decide the claim.
    proven_at: LogIndex,
    arrival: Arrival,
}

/// The evidence that a guest had reached the dead host.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Arrival {
    /// The host listed the guest as running.
    Seen,
    /// The host listed the guest only as migrating, or the owner has run the guest again since.
    Uncertain,
}

impl<'a> Claim<'a> {
    /// Returns the claim that is stored in a guest's record.
    fn stored_in(guest: &'a Instance) -> Option<Self> {
        let death = guest.may_have_died.as_ref()?;
        let arrival = if death.on_its_way { Arrival::Uncertain } else { Arrival::Seen };
        Some(Self { guest, dead_host: &death.host, fence: death.fence, proven_at: death.proven_at, arrival })
    }

    /// Returns the form in which the claim is stored.
    fn to_record(&self) -> Death {
        Death {
            host: self.dead_host.clone(),
            fence: self.fence,
            proven_at: self.proven_at,
            on_its_way: self.arrival == Arrival::Uncertain,
        }
    }

    /// Returns whether the guest's recovery depends on this claim.
    fn is_open(&self) -> bool {
        if !self.guest.ha_enabled || self.guest.recovery.is_some() {
            return false;
        }
        // A host's own guests are recovered without a claim. The exception is a guest that had migrated away: it may
        // have been on its way back when its owner died.
        self.guest.owner != *self.dead_host || self.has_left_owner()
    }

    /// Returns whether the owner has reported that a live migration took the guest away. It does not say where to.
    fn has_left_owner(&self) -> bool {
        self.guest.state == InstanceState::Migrated
    }

    /// Merges two claims on one guest. The host that saw the guest arrive wins, and otherwise the one that died later.
    fn merge(self, other: Self) -> Self {
        let other_wins = match (self.arrival, other.arrival) {
            (Arrival::Uncertain, Arrival::Seen) => true,
            (Arrival::Seen, Arrival::Uncertain) => false,
            (Arrival::Seen, Arrival::Seen) | (Arrival::Uncertain, Arrival::Uncertain) => {
                other.proven_at > self.proven_at
            }
        };
        // The guest may have died with either host, so the inventories that decide must postdate both deaths.
        let proven_at = self.proven_at.max(other.proven_at);
        let winner = if other_wins { other } else { self };
        Self { proven_at, ..winner }
    }
}

/// A boot of a host that is known to be over.
struct DeadBoot<'a> {
    host: &'a Host,
    boot: BootId,
    /// The fence that ended the boot, or [`NO_FENCE`].
    fence: Token,
    /// The entry that proved the boot over.
    proven_at: LogIndex,
}

impl<'a> DeadBoot<'a> {
    /// Returns the fenced boot of a host, if the host is fenced.
    fn of_fenced(state: &'a State, host: &HostId) -> Option<Self> {
        let host = state.host(host)?;
        let HostState::Fenced { token } = host.state else { return None };
        let fence = state.fences.get(&token)?;
        let Stage::Proven { at, .. } = fence.stage else { return None };
        Some(Self { host, boot: fence.boot?, fence: token, proven_at: at })
    }

    /// Returns the former boot of a host that is being admitted again without a fence. The first report of its new
    /// boot is the proof (rule 20 in deploy/docs/safety.md).
    fn of_rebooted(state: &'a State, host: &HostId) -> Option<Self> {
        let host = state.host(host)?;
        let facts = host.agent.as_ref()?;
        Some(Self { host, boot: host.admitted_boot()?, fence: NO_FENCE, proven_at: facts.boot_at })
    }

    /// Returns the open claims on the guests that this boot had listed, at most one for each guest.
    fn claims(&self, state: &'a State) -> Vec<Claim<'a>> {
        let Some(facts) = &self.host.agent else { return Vec::new() };
        let mut claims = Vec::new();
        for id in facts.last_running_in(self.boot) {
            claims.extend(self.claim_on(state, facts, id, Arrival::Seen));
        }
        for id in facts.last_arriving_in(self.boot) {
            claims.extend(self.claim_on(state, facts, id, Arrival::Uncertain));
        }
        claims.retain(Claim::is_open);
        claims
    }

    /// Returns the claim on one listed guest, or `None` if the guest is known to have left the host alive.
    fn claim_on(&self, state: &'a State, facts: &AgentFacts, id: InstanceId, arrival: Arrival) -> Option<Claim<'a>> {
        let guest = state.instances.get(&id)?;
        let has_booted_again = facts.boot != self.boot;
        // Of an earlier boot's inventory, the log knows only that it came before the present boot's first report.
        let listed_at = if !has_booted_again && facts.running.contains(&id) { facts.list_at } else { facts.boot_at };

        let was_here_at = match arrival {
            Arrival::Seen => listed_at.min(self.proven_at),
            // The migration may have finished at any time until the host died.
            Arrival::Uncertain => self.proven_at,
        };
        // A guest that got its owner after that had left this host. That does not follow if the owner's inventory was
        // taken earlier, and only reached the log late.
        if guest.token.0 > was_here_at && !guest.is_given_by_older_list(was_here_at) {
            return None;
        }

        // If the owner has run the guest since, only another migration, which nobody saw, can have brought it here.
        let arrival = if guest.was_seen_since(listed_at) { Arrival::Uncertain } else { arrival };
        // A guest that reached the host after the fence ended only with the host's next boot.
        let proven_at = if has_booted_again { self.proven_at.max(facts.boot_at) } else { self.proven_at };
        Some(Claim { guest, dead_host: &self.host.id, fence: self.fence, proven_at, arrival })
    }
}

/// Returns all open claims, merged into one for each guest, in the order of the guests' ids.
fn open_claims(state: &State) -> impl Iterator<Item = Claim<'_>> {
    let mut claims = derived_claims(state);
    let stored = state.instances.group(&instance::Group::MayHaveDied).filter_map(Claim::stored_in);
    claims.extend(stored.filter(Claim::is_open));

    let mut by_guest: BTreeMap<InstanceId, Claim<'_>> = BTreeMap::new();
    for claim in claims {
        let merged = match by_guest.remove(&claim.guest.id) {
            Some(known) => known.merge(claim),
            None => claim,
        };
        by_guest.insert(merged.guest.id, merged);
    }
    by_guest.into_values()
}

/// Returns the open claims of all fenced hosts. Several of them may be about the same guest.
fn derived_claims(state: &State) -> Vec<Claim<'_>> {
    state.hosts.group(&host::Group::Fenced).flat_map(|host| derived_claims_of(state, &host.id)).collect()
}

/// Returns the open claims of one host, if it is fenced.
fn derived_claims_of<'a>(state: &'a State, host: &HostId) -> Vec<Claim<'a>> {
    match DeadBoot::of_fenced(state, host) {
        Some(dead_boot) => dead_boot.claims(state),
        None => Vec::new(),
    }
}

/// Returns whether a guest may have died with a host that did not own it.
pub(in crate::state) fn has_open_claim(state: &State, id: InstanceId) -> bool {
    open_claims(state).any(|claim| claim.guest.id == id)
}

/// Returns the guests in recovery that may have migrated to a fenced host before it died, each with that host.
pub(super) fn unconfirmed_arrivals(state: &State) -> Vec<(InstanceId, HostId)> {
    let mut arrivals = Vec::new();
    for host in state.hosts.group(&host::Group::Fenced) {
        let Some((dead_boot, facts)) = DeadBoot::of_fenced(state, &host.id).zip(host.agent.as_ref()) else { continue };
        let listed = facts.last_running_in(dead_boot.boot).into_iter().chain(facts.last_arriving_in(dead_boot.boot));
        let claims = listed.filter_map(|id| dead_boot.claim_on(state, facts, id, Arrival::Uncertain));
        let in_recovery = claims.filter(|claim| claim.guest.recovery.is_some() && claim.guest.owner != host.id);
        arrivals.extend(in_recovery.map(|claim| (claim.guest.id, host.id.clone())));
    }
    arrivals
}

/// Stores a host's open claims in the guests' records. This must come before the host's admission, which erases the
/// inventories that the claims are derived from.
pub(in crate::state) fn store_claims(state: &mut State, at: LogIndex, host: &HostId) {
    let mut claims = derived_claims_of(state, host);
    if let Some(dead_boot) = DeadBoot::of_rebooted(state, host) {
        for claim in dead_boot.claims(state) {
            // Without a fence the claim begins only now. Dating it from this entry makes the hosts send the new
            // inventories that resolve it.
            claims.push(Claim { proven_at: at, ..claim });
        }
    }

    let mut records = Vec::new();
    for claim in claims {
        let merged = match Claim::stored_in(claim.guest) {
            Some(known) => known.merge(claim),
            None => claim,
        };
        records.push((merged.guest.id, merged.to_record()));
    }
    for (id, record) in records {
        if let Some(guest) = state.instances.get_mut(&id) {
            guest.may_have_died = Some(record);
        }
    }
}

/// Prepares a fenced host for another fence. Of the guests of its earlier boots it keeps only those with an open claim,
/// so that the new fence raises no claim on the others.
pub(in crate::state) fn forget_unclaimed_guests(state: &mut State, host: &HostId) {
    let claimed: BTreeSet<InstanceId> = derived_claims_of(state, host).iter().map(|claim| claim.guest.id).collect();
    if let Some(host) = state.hosts.get_mut(host)
        && matches!(host.state, HostState::Fenced { .. })
        && let Some(facts) = &mut host.agent
    {
        facts.keep_of_earlier_boots(|id| claimed.contains(id));
    }
}

/// Drops all claims on a guest, derived and stored. They were merged, so one resolution answers them all.
fn drop_claims(state: &mut State, id: InstanceId) {
    let dead_hosts: Vec<(HostId, Token)> = derived_claims(state)
        .iter()
        .filter(|claim| claim.guest.id == id)
        .map(|claim| (claim.dead_host.clone(), claim.fence))
        .collect();
    // A derived claim would come back as long as the dead host's inventory lists the guest.
    for (host, fence) in dead_hosts {
        if let Some(host) = state.hosts.get_mut(&host)
            && let Some(facts) = &mut host.agent
            && let Some(fence) = state.fences.get(&fence)
            && let Some(boot) = fence.boot
        {
            facts.forget(boot, &id);
        }
    }
    if let Some(guest) = state.instances.get_mut(&id) {
        guest.may_have_died = None;
    }
}
