//! Evacuation targets: Nova's scheduler or a reserved host, according to the segment's recovery method.
//!
//! Only Nova knows the free capacity, so an instance tries the candidates in order, each under its own intent. It moves
//! on only when the last attempt is known to have had no effect.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::{Evacuation, EvacuationStage, Evacuee, may_begin};
use crate::event::Event;
use crate::id::HostId;
use crate::openstack::evacuation::Stay;
use crate::openstack::servers::UnlikeHosts;
use crate::openstack::service::Reserve;
use crate::outcome::Refusal;
use crate::reply::Reply;
use crate::segment::Pool;
use crate::state::apply::Effect;
use crate::state::{Host, State, recovery, reserve};
use crate::token::LogIndex;

/// A reserved host is skipped after this many failed attempts to enable it, until one succeeds.
pub(in crate::state) const ENABLE_FAILURES_MAX: u32 = 3;

/// Where an instance is sent. `None` leaves the choice to Nova's scheduler.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Route {
    /// The target of its last intent, unless that failed.
    pub to: Option<HostId>,
    /// Where it found no place in this round.
    pub tried: BTreeSet<Option<HostId>>,
}

/// The default route is not hashed, so that older releases compute the same digest.
impl Hash for Route {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if *self != Self::default() {
            (&self.to, &self.tried).hash(state);
        }
    }
}

impl Route {
    /// Records a failed attempt, and returns whether to try the next candidate at once. After the last a new round
    /// begins.
    pub(super) fn try_next(&mut self, why: Stay, candidates: &BTreeSet<Option<HostId>>) -> bool {
        // `Unsupported` is Nova's answer for an unknown host.
        if !matches!(why, Stay::NoHost | Stay::Failed | Stay::Refused(Refusal::Unsupported)) {
            return false;
        }
        self.tried.insert(self.to.take());
        let is_over = candidates.is_subset(&self.tried);
        if is_over {
            self.tried.clear();
        }
        !is_over
    }
}

/// The candidate targets for one dead host, best first: a reserved host, or `None` for the scheduler's choice.
pub(super) struct Candidates<'a>(Vec<Option<&'a Host>>);

impl<'a> Candidates<'a> {
    pub(super) fn of(state: &'a State, dead: &HostId) -> Self {
        let Some(segment) = state.segment_of(dead) else { return Self(Vec::new()) };
        let Some(unlike) = state.host(dead).map(|host| &host.service.servers.unlike) else { return Self(Vec::new()) };
        let may_stand_in = |host: &&Host| {
            host.segment() == Some(&segment.id) && can_be_enabled(host) && !unlike.other_zone.contains(&host.id)
        };
        let mut candidates = Vec::new();
        for pool in segment.method.pools() {
            match pool {
                Pool::Ordinary => candidates.push(None),
                Pool::Reserved => {
                    let rank = |host: &&Host| pool.rank(&host.service.reserve, dead);
                    let mut hosts: Vec<&Host> =
                        state.hosts().filter(|host| rank(host).is_some()).filter(may_stand_in).collect();
                    hosts.sort_by_key(|host| (unlike.other_aggregates.contains(&host.id), rank(host)));
                    candidates.extend(hosts.into_iter().map(Some));
                }
            }
        }
        Self(candidates)
    }

    pub(super) fn names(&self) -> BTreeSet<Option<HostId>> {
        self.0.iter().map(|candidate| candidate.map(|host| host.id.clone())).collect()
    }

    /// Returns the reserved host that an instance is sent to next, if it is sent to one.
    pub(super) fn target(&self, evacuee: &Evacuee) -> Option<&'a Host> {
        let untried =
            self.0.iter().find(|candidate| !evacuee.route.tried.contains(&candidate.map(|host| host.id.clone())));
        *untried.or(self.0.first())?
    }

    /// Returns whether an instance's next candidate is ready: a reserved host must be activated, and enabled in Nova.
    pub(super) fn is_open(&self, evacuee: &Evacuee) -> bool {
        let is_ready = |host: &Host| host.service.reserve != Reserve::Reserved && host.service.errand.is_none();
        !self.0.is_empty() && self.target(evacuee).is_none_or(is_ready)
    }
}

fn can_be_enabled(host: &Host) -> bool {
    let failures = match &host.service.errand {
        Some(update) => update.failures,
        None => 0,
    };
    host.is_available() && !host.service.is_stopped && failures < ENABLE_FAILURES_MAX
}

/// Records which hosts are unlike a fenced one, for as long as its evacuation lasts.
pub(in crate::state) fn note_unlike_hosts(state: &mut State, dead: &HostId, unlike: &UnlikeHosts) -> Effect {
    if state.evacuations.values().any(|row| row.host == *dead)
        && let Some(host) = state.hosts.get_mut(dead)
    {
        *host.service.servers.unlike = unlike.clone();
    }
    Ok((Reply::Done, Vec::new()))
}

pub(super) fn forget_unlike_hosts(state: &mut State, dead: &HostId) {
    if state.host(dead).is_some_and(|host| !host.service.servers.unlike.is_unset())
        && let Some(host) = state.hosts.get_mut(dead)
    {
        *host.service.servers.unlike = UnlikeHosts::default();
    }
}

/// The step that an evacuation is blocked on.
enum ReserveStep {
    /// Activate this reserved host.
    StandIn(HostId),
    /// Park the waiting instances: there is no candidate.
    Parking,
}

fn need(state: &State, row: &Evacuation) -> Option<ReserveStep> {
    if !may_begin(state, row) {
        return None;
    }
    let candidates = Candidates::of(state, &row.host);
    let mut due = row.evacuees.values().filter(|evacuee| evacuee.needs_target());
    if candidates.0.is_empty() {
        return due.any(|evacuee| evacuee.stays() != Some(Stay::NoReservedHost)).then_some(ReserveStep::Parking);
    }
    let reserved =
        due.filter_map(|evacuee| candidates.target(evacuee)).find(|host| host.service.reserve == Reserve::Reserved);
    reserved.map(|host| ReserveStep::StandIn(host.id.clone()))
}

impl State {
    /// Returns whether an evacuation waits for a decision about reserved hosts.
    pub(crate) fn needs_reserve(&self, row: &Evacuation) -> bool {
        need(self, row).is_some()
    }
}

/// Takes the step that a host's evacuation needs at this entry, which may differ from when it was proposed.
pub(in crate::state) fn replace(state: &mut State, at: LogIndex, dead: &HostId) -> Vec<Event> {
    let Some(row) = state.evacuations.values().find(|row| row.host == *dead) else { return Vec::new() };
    let (token, why) = (row.fence, Stay::NoReservedHost);
    match need(state, row) {
        None => Vec::new(),
        Some(ReserveStep::StandIn(host)) => reserve::consume(state, at, &host, dead).into_iter().collect(),
        Some(ReserveStep::Parking) => {
            let evacuees = state.evacuations.get_mut(&token).into_iter().flat_map(|row| row.evacuees.values_mut());
            let mut events = Vec::new();
            for evacuee in evacuees.filter(|evacuee| evacuee.needs_target() && evacuee.stays() != Some(why)) {
                (evacuee.stage, evacuee.told) = (EvacuationStage::Stays(why), Some(why));
                events.push(Event::InstanceStays { instance: evacuee.instance.id, host: dead.clone(), token, why });
            }
            events.extend(recovery::finished_event(state, token));
            events
        }
    }
}
