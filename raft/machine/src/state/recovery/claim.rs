//! Migration claims: instances that may have died on a host that did not own them.
//!
//! An instance was migrated there, and its owner has not reported releasing it. The migration may also have failed or
//! been reversed, so only an inventory that the owner took after the proof decides. If the dead host listed the
//! instance as still arriving, that inventory must show it as migrated: it may have ended before it arrived. Even then
//! the target is unknown, since a second migration may have gone elsewhere. So every host that may run anything must
//! have sent a newer inventory without the instance.

pub(super) mod resolution;

use std::collections::{BTreeMap, BTreeSet};

use crate::state::instance::Group;
use crate::state::{Death, Host, HostState, Instance, Stage, State, host};
use crate::{BootId, HostId, InstanceId, InstanceState, LogIndex, Token};

/// Stands for the fence of a boot that ended without one: its host rebooted and was admitted again while disarmed.
const UNFENCED: Token = Token(LogIndex(0));

/// A dead host listed an instance that the log gives to another host: it had migrated there, or was about to. The
/// owner's next inventory decides.
struct Claim<'a> {
    id: InstanceId,
    owner: &'a HostId,
    dead: &'a HostId,
    fence: Token,
    proven_at: LogIndex,
    /// Whether it was still on its way there, as the host listed it last, or had gone back.
    on_its_way: bool,
}

/// Returns the open claims, one per instance. Of several, the latest in which the instance had arrived wins, and it
/// carries the latest proof of them all.
fn claims(state: &State) -> impl Iterator<Item = Claim<'_>> {
    let mut joined: BTreeMap<InstanceId, Claim<'_>> = BTreeMap::new();
    let of_admitted = state.instances.group(&Group::MayHaveDied).filter_map(|row| {
        let Death { host, fence, proven_at, on_its_way } = row.may_have_died.as_ref()?;
        Claim::of(row, host, *fence, *proven_at, *on_its_way)
    });
    for claim in of_fenced(state).chain(of_admitted) {
        let claim = match joined.remove(&claim.id) {
            Some(other) => claim.join(other),
            None => claim,
        };
        joined.insert(claim.id, claim);
    }
    joined.into_values()
}

/// Returns the claims of hosts that are fenced, all of each instance.
fn of_fenced(state: &State) -> impl Iterator<Item = Claim<'_>> {
    let ended = state.hosts.group(&host::Group::Fenced).filter_map(|host| dead_boot(state, host));
    of_boots(state, ended)
}

/// Returns the claims of boots that are over, each given with its host, its fence and the entry that proved its end.
fn of_boots<'a>(
    state: &'a State,
    ended: impl Iterator<Item = (&'a Host, Token, BootId, LogIndex)>,
) -> impl Iterator<Item = Claim<'a>> {
    ended.flat_map(move |(host, fence, boot, proven_at)| {
        let facts = host.agent.as_ref();
        let ran = facts.into_iter().flat_map(move |facts| facts.ran(boot)).map(|id| (id, false));
        let came = facts.into_iter().flat_map(move |facts| facts.came(boot)).map(|id| (id, true));
        // An instance that arrived after the fence ended only with the next boot.
        let next = facts.filter(|facts| facts.boot != boot).map(|facts| facts.boot_at);
        let over_at = proven_at.max(next.unwrap_or_default());
        let rows = ran.chain(came).filter_map(move |(id, on_its_way)| Some((state.instances.get(&id)?, on_its_way)));
        let listed_at = move |row: &Instance| match facts {
            Some(facts) if facts.boot == boot && facts.running.contains(&row.id) => facts.list_at,
            Some(facts) => facts.boot_at,
            None => LogIndex::default(),
        };
        // An instance that got its owner later had already left, unless that ownership rests on an older inventory.
        let rows = rows.filter(move |(row, on_its_way)| {
            let had_until = if *on_its_way { proven_at } else { proven_at.min(listed_at(row)) };
            row.token.0 <= had_until || row.is_given_by_older_list(had_until)
        });
        // Its owner has listed it since, so it could only have been there after another migration.
        let was_back = move |row: &Instance| row.was_seen_since(listed_at(row));
        rows.filter_map(move |(row, on_its_way)| Claim::of(row, &host.id, fence, over_at, on_its_way || was_back(row)))
    })
}

/// Returns the boot of a host that a fence has proven over, and the entry that did.
fn dead_boot<'a>(state: &'a State, host: &'a Host) -> Option<(&'a Host, Token, BootId, LogIndex)> {
    let HostState::Fenced { token } = host.state else { return None };
    let fence = state.fences.get(&token)?;
    let Stage::Proven { at, .. } = fence.stage else { return None };
    Some((host, token, fence.boot?, at))
}

impl<'a> Claim<'a> {
    /// Returns the claim while nothing has settled it.
    fn of(row: &'a Instance, dead: &'a HostId, fence: Token, proven_at: LogIndex, on_its_way: bool) -> Option<Self> {
        // An instance that left its owner may have been migrating back when the owner died.
        let may_be_claimed = row.owner != *dead || row.state == InstanceState::Migrated;
        let is_open = may_be_claimed && row.ha_enabled && row.recovery.is_none();
        is_open.then_some(Self { id: row.id, owner: &row.owner, dead, fence, proven_at, on_its_way })
    }

    fn join(self, other: Self) -> Self {
        let proven_at = self.proven_at.max(other.proven_at);
        let weight = |claim: &Self| (!claim.on_its_way, claim.proven_at);
        let kept = if weight(&self) > weight(&other) { self } else { other };
        Self { proven_at, ..kept }
    }
}

/// Preserves a host's open claims across its admission, until each owner has reported.
pub(in crate::state) fn remember_deaths(state: &mut State, at: LogIndex, host: &HostId) {
    let rebooted =
        state.host(host).and_then(|row| Some((row, UNFENCED, row.admitted_boot()?, row.agent.as_ref()?.boot_at)));
    // No inventories were requested before this entry, and only a new one resolves a claim.
    let unfenced = of_boots(state, rebooted.into_iter()).map(|claim| Claim { proven_at: at, ..claim });
    let of_host = of_fenced(state).filter(|claim| claim.dead == host).chain(unfenced);
    let death = |claim: Claim<'_>| {
        let Claim { fence, proven_at, on_its_way, .. } = claim;
        Death { host: host.clone(), fence, proven_at, on_its_way }
    };
    let deaths: Vec<(InstanceId, Death)> = of_host.map(|claim| (claim.id, death(claim))).collect();
    for (id, death) in deaths {
        let Some(instance) = state.instances.get_mut(&id) else { continue };
        let proven_at =
            instance.may_have_died.as_ref().map_or(death.proven_at, |known| known.proven_at.max(death.proven_at));
        let weight = |death: &Death| (!death.on_its_way, death.proven_at);
        let known = instance.may_have_died.take().filter(|known| weight(&death) <= weight(known));
        instance.may_have_died = Some(Death { proven_at, ..known.unwrap_or(death) });
    }
}

/// Drops all claims on an instance: the report that resolves one postdates them all.
fn forget_deaths(state: &mut State, id: InstanceId) {
    let dead = of_fenced(state).filter(|claim| claim.id == id);
    let dead: Vec<(HostId, Token)> = dead.map(|claim| (claim.dead.clone(), claim.fence)).collect();
    for (host, fence) in dead {
        let boot = state.fences.get(&fence).and_then(|fence| fence.boot);
        let facts = state.hosts.get_mut(&host).and_then(|row| row.agent.as_mut());
        if let Some((facts, boot)) = facts.zip(boot) {
            facts.forget(boot, &id);
        }
    }
    if let Some(instance) = state.instances.get_mut(&id) {
        instance.may_have_died = None;
    }
}

/// Before a host is fenced again, drops the instances of its earlier boots that have no open claim.
pub(in crate::state) fn keep_unsettled(state: &mut State, host: &HostId) {
    let unsettled: BTreeSet<InstanceId> =
        of_fenced(state).filter(|claim| claim.dead == host).map(|claim| claim.id).collect();
    let row = state.hosts.get_mut(host).filter(|row| matches!(row.state, HostState::Fenced { .. }));
    if let Some(facts) = row.and_then(|row| row.agent.as_mut()) {
        facts.keep_of_earlier_boots(|id| unsettled.contains(id));
    }
}

/// Returns whether it is still open if an instance died with a host that did not own it.
pub(in crate::state) fn may_have_died(state: &State, id: InstanceId) -> bool {
    claims(state).any(|claim| claim.id == id)
}
