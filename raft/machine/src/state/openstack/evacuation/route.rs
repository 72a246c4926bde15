//! Where Nova is to move an instance: where its scheduler likes, or to a reserved host, as the segment's method says.
//!
//! Only Nova knows where there is room, so an instance tries one way after the other, each under an intent of its own. It goes on to
//! the next only when the last is known to have done nothing.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::{Evacuation, EvacuationStage, Evacuee, may_begin};
use crate::policy::Pool;
use crate::state::{recovery, reserve};
use crate::{Event, Host, HostId, LogIndex, Refusal, Reserve, State, Stay};

/// A reserved host is passed over once Nova was asked so often in vain to enable it, until it does.
pub(in crate::state) const ENABLE_FAILURES_MAX: u32 = 3;

/// Where an instance is sent. `None` is wherever Nova's scheduler likes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Route {
    /// Where its last intent sends it, unless that was in vain.
    pub to: Option<HostId>,
    /// Where it found no place in this round.
    pub tried: BTreeSet<Option<HostId>>,
}

/// What the scheduler places leaves no trace: a release that knows no other way comes to the same digest.
impl Hash for Route {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if *self != Self::default() {
            (&self.to, &self.tried).hash(state);
        }
    }
}

impl Route {
    /// Takes that an instance was not moved, and returns whether another way is to be tried at once. After the last one a new round
    /// begins.
    pub(super) fn goes_on(&mut self, why: Stay, ways: &BTreeSet<Option<HostId>>) -> bool {
        // The last is what Nova says of a host that it does not know.
        if !matches!(why, Stay::NoHost | Stay::Failed | Stay::Refused(Refusal::Unsupported)) {
            return false;
        }
        self.tried.insert(self.to.take());
        let is_over = ways.is_subset(&self.tried);
        if is_over {
            self.tried.clear();
        }
        !is_over
    }
}

/// The ways off one dead host, the best first: a reserved host, or `None` for the scheduler's choice.
pub(super) struct Ways<'a>(Vec<Option<&'a Host>>);

impl<'a> Ways<'a> {
    pub(super) fn of(state: &'a State, dead: &HostId) -> Self {
        let Some(segment) = state.segment_of(dead) else { return Self(Vec::new()) };
        let may_stand_in = |host: &&Host| {
            let is_willing = host.service.errand.as_ref().is_none_or(|errand| errand.failures < ENABLE_FAILURES_MAX);
            host.segment() == Some(&segment.id) && host.is_at_hand() && !host.service.is_stopped && is_willing
        };
        let mut ways = Vec::new();
        for pool in segment.method.pools() {
            match pool {
                Pool::Ordinary => ways.push(None),
                Pool::Reserved => {
                    let rank = |host: &&Host| pool.rank(&host.service.reserve, dead);
                    let mut hosts: Vec<&Host> =
                        state.hosts().filter(|host| rank(host).is_some()).filter(may_stand_in).collect();
                    hosts.sort_by_key(rank);
                    ways.extend(hosts.into_iter().map(Some));
                }
            }
        }
        Self(ways)
    }

    pub(super) fn names(&self) -> BTreeSet<Option<HostId>> {
        self.0.iter().map(|way| way.map(|host| host.id.clone())).collect()
    }

    /// Returns the reserved host that an instance is sent to next, if it is sent to one.
    pub(super) fn target(&self, evacuee: &Evacuee) -> Option<&'a Host> {
        let untried = self.0.iter().find(|way| !evacuee.route.tried.contains(&way.map(|host| host.id.clone())));
        *untried.or(self.0.first())?
    }

    /// Returns whether an instance can be sent on its next way: a reserved host has to stand in first, and Nova to have enabled it.
    pub(super) fn is_open(&self, evacuee: &Evacuee) -> bool {
        let is_ready = |host: &Host| host.service.reserve != Reserve::Reserved && host.service.errand.is_none();
        !self.0.is_empty() && self.target(evacuee).is_none_or(is_ready)
    }
}

/// What an evacuation cannot go on without.
enum Need {
    /// That this reserved host stands in.
    StandIn(HostId),
    /// That what waits is parked: there is no way.
    Parking,
}

fn need(state: &State, row: &Evacuation) -> Option<Need> {
    if !may_begin(state, row) {
        return None;
    }
    let ways = Ways::of(state, &row.host);
    let mut due = row.evacuees.values().filter(|evacuee| evacuee.wants_a_way());
    if ways.0.is_empty() {
        return due.any(|evacuee| evacuee.stays() != Some(Stay::NoReservedHost)).then_some(Need::Parking);
    }
    let reserved =
        due.filter_map(|evacuee| ways.target(evacuee)).find(|host| host.service.reserve == Reserve::Reserved);
    reserved.map(|host| Need::StandIn(host.id.clone()))
}

impl State {
    /// Returns whether an evacuation waits for a word on the reserve.
    pub(crate) fn needs_reserve(&self, row: &Evacuation) -> bool {
        need(self, row).is_some()
    }
}

/// Gives the evacuation of a host what it needs of the reserve at this entry, whatever it needed when that was proposed.
pub(in crate::state) fn replace(state: &mut State, at: LogIndex, dead: &HostId) -> Vec<Event> {
    let Some(row) = state.evacuations.values().find(|row| row.host == *dead) else { return Vec::new() };
    let (token, why) = (row.fence, Stay::NoReservedHost);
    match need(state, row) {
        None => Vec::new(),
        Some(Need::StandIn(host)) => reserve::consume(state, at, &host, dead).into_iter().collect(),
        Some(Need::Parking) => {
            let evacuees = state.evacuations.get_mut(&token).into_iter().flat_map(|row| row.evacuees.values_mut());
            let mut events = Vec::new();
            for evacuee in evacuees.filter(|evacuee| evacuee.wants_a_way() && evacuee.stays() != Some(why)) {
                (evacuee.stage, evacuee.told) = (EvacuationStage::Stays(why), Some(why));
                events.push(Event::InstanceStays { instance: evacuee.instance.id, host: dead.clone(), token, why });
            }
            events.extend(recovery::finished(state, token));
            events
        }
    }
}
