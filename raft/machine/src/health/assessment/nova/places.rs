//! Where the servers of a lost host would find a place, according to the cloud's answers.

use std::collections::BTreeMap;

use super::room::is_sure_of_room;
use super::targets::{self, Loss, NAMED_MAX, Obstacle, Shortlist, Target};
use crate::health::protection::Observations;
use crate::health::protection::cloud::{CloudObservation, ServerGroup, ServerNeeds};
use crate::id::{HostId, InstanceId};
use crate::openstack::servers::UnlikeHosts;
use crate::openstack::service::Reserve;
use crate::segment::Segment;
use crate::state::{Host, State};
use crate::switches::RecoverySwitch;

/// Whether a server would find a place.
pub(super) enum Place {
    /// It would. The scheduler may first choose one of these hosts, which cannot bind ports.
    Found { broken_hosts: Vec<HostId> },
    /// There is room for it, which the other lost servers may take.
    Contested,
    /// No host would take it. These come closest.
    Nowhere(Vec<(Obstacle, HostId)>),
    /// An answer of this service is missing.
    Unknown(&'static str),
}

/// Finds places. It judges the hosts once for all servers that have the same needs.
pub(super) struct Placer<'a> {
    state: &'a State,
    cloud: &'a CloudObservation,
    targets: Vec<Target<'a>>,
    reserved: Vec<&'a Host>,
    shortlists: BTreeMap<&'a ServerNeeds, Shortlist<'a>>,
}

/// A server of a lost host.
struct Mover<'a> {
    id: InstanceId,
    needs: &'a ServerNeeds,
    group: Option<&'a ServerGroup>,
}

/// The hosts that a server could go to.
#[derive(Default)]
struct Choices {
    /// The free amounts of each, followed by the number of members of the server's group that it takes.
    rooms: Vec<Vec<u64>>,
    /// Hosts with room that the recovery method or the group rules out.
    ruled_out: Vec<(Obstacle, usize)>,
}

impl<'a> Placer<'a> {
    pub(super) fn new(state: &'a State, observations: &'a Observations) -> Self {
        let cloud = &observations.cloud;
        let targets = match &cloud.answers.services {
            Some(services) => targets::all(state, observations, services),
            None => Vec::new(),
        };
        let mut shortlists = BTreeMap::new();
        for needs in cloud.evacuees.values().flat_map(BTreeMap::values) {
            if let Some(candidates) = cloud.answers.candidates.get(&needs.kind) {
                shortlists.entry(needs).or_insert_with(|| Shortlist::of(cloud, &targets, needs, candidates));
            }
        }
        let joined = targets.iter().filter_map(|target| target.host);
        let reserved = joined.filter(|host| host.service.reserve != Reserve::No).collect();
        Self { state, cloud, targets, reserved, shortlists }
    }

    /// Returns the place of each server that Nova would be asked to move from `dead`, once all of `lost` are fenced.
    pub(super) fn places(&self, segment: &Segment, dead: &Host, lost: &[&Host]) -> BTreeMap<InstanceId, Place> {
        let Some(own) = self.cloud.evacuees.get(&dead.id) else { return BTreeMap::new() };
        let unlike = self.unlike_hosts(segment, dead);
        let stays_in_segment = self.state.is_switched_on(&dead.id, RecoverySwitch::StayInSegment);
        let loss = Loss { dead, segment, lost: lost.iter().map(|host| &host.id).collect(), unlike, stays_in_segment };

        let movers = self.movers(lost);
        // Each rival fills one host at most, so no server needs more choices than there are servers.
        let choices = Vec::from_iter(movers.iter().map(|mover| self.choices(&loss, mover, movers.len())));
        // A server that no host takes is nobody's rival.
        let mut rivals = Vec::new();
        for (mover, choices) in movers.iter().zip(&choices) {
            if !choices.rooms.is_empty() || self.missing_answer(mover.needs).is_some() {
                rivals.push(mover);
            }
        }
        let mut places = BTreeMap::new();
        for (mover, choices) in movers.iter().zip(&choices).filter(|(mover, _)| own.contains_key(&mover.id)) {
            places.insert(mover.id, self.place(&loss, mover, choices, &rivals));
        }
        places
    }

    fn unlike_hosts(&self, segment: &Segment, dead: &Host) -> UnlikeHosts {
        let Some(aggregates) = &self.cloud.answers.aggregates else { return UnlikeHosts::default() };
        let reserved = self.reserved.iter().copied();
        let joins = segment.rules.add_reserved_host_to_aggregate;
        let mut unlike = UnlikeHosts::among(reserved.clone(), dead, aggregates, joins);
        // A stopped server keeps a host out of a zone too, and no agent lists it.
        let occupied = reserved.filter(|host| self.cloud.evacuees.contains_key(&host.id));
        unlike.other_zone.extend(UnlikeHosts::among(occupied, dead, aggregates, false).other_zone);
        unlike
    }

    fn movers(&self, lost: &[&Host]) -> Vec<Mover<'a>> {
        let mut movers = Vec::new();
        for (id, needs) in lost.iter().filter_map(|host| self.cloud.evacuees.get(&host.id)).flatten() {
            let group = self.cloud.answers.groups.as_ref().and_then(|groups| groups.get(id));
            movers.push(Mover { id: *id, needs, group: group.map(|group| &**group) });
        }
        movers
    }

    /// Returns a service whose answer is needed to place a server, and is missing.
    fn missing_answer(&self, needs: &ServerNeeds) -> Option<&'static str> {
        let answers = &self.cloud.answers;
        let lacks_aggregates = answers.aggregates.is_none() && !self.reserved.is_empty();
        if answers.services.is_none() || answers.groups.is_none() || lacks_aggregates {
            Some("Nova")
        } else if !self.shortlists.contains_key(needs) {
            Some("Placement")
        } else if needs.has_ports && answers.port_binding.is_none() {
            Some("Neutron")
        } else {
            None
        }
    }

    fn choices(&self, loss: &Loss<'_>, mover: &Mover<'_>, enough: usize) -> Choices {
        let mut choices = Choices::default();
        let Some(shortlist) = self.shortlists.get(mover.needs) else { return choices };
        for (index, free) in &shortlist.open {
            let target = &self.targets[*index];
            if loss.lost.contains(target.name()) {
                continue;
            }
            match self.admits(loss, mover, target) {
                Ok(members) => choices.rooms.push([free, &[members][..]].concat()),
                Err(obstacle) if choices.ruled_out.len() < NAMED_MAX => choices.ruled_out.push((obstacle, *index)),
                Err(_) => {}
            }
            if choices.rooms.len() >= enough {
                break;
            }
        }
        choices
    }

    /// Returns how many members of the server's group a host takes, or why the server could not go there.
    fn admits(&self, loss: &Loss<'_>, mover: &Mover<'_>, target: &Target<'_>) -> Result<u64, Obstacle> {
        if let Some(obstacle) = loss.obstacle(target) {
            return Err(obstacle);
        }
        match mover.group {
            Some(group) => targets::places_in_group(self.cloud, group, target),
            None => Ok(1),
        }
    }

    fn place(&self, loss: &Loss<'_>, mover: &Mover<'_>, choices: &Choices, rivals: &[&Mover<'_>]) -> Place {
        if let Some(service) = self.missing_answer(mover.needs) {
            return Place::Unknown(service);
        }
        let shortlist = &self.shortlists[mover.needs];
        if choices.rooms.is_empty() {
            let all = choices.ruled_out.iter().chain(&shortlist.closed);
            let mut closest =
                Vec::from_iter(all.map(|(obstacle, index)| (*obstacle, self.targets[*index].name().clone())));
            closest.retain(|(_, host)| !loss.lost.contains(host));
            closest.sort_unstable();
            closest.truncate(NAMED_MAX);
            return Place::Nowhere(closest);
        }
        if choices.rooms.len() < rivals.len() {
            let others = rivals.iter().filter(|rival| rival.id != mover.id);
            let others = Vec::from_iter(others.map(|rival| mover.demand_of(rival)));
            let own = Vec::from_iter(mover.needs.kind.resources.values().copied().chain([1]));
            if !is_sure_of_room(&own, &others, &choices.rooms) {
                return Place::Contested;
            }
        }
        let mut broken_hosts = Vec::new();
        for target in shortlist.broken.iter().map(|index| &self.targets[*index]).take(NAMED_MAX + loss.lost.len()) {
            if !loss.lost.contains(target.name()) && self.admits(loss, mover, target).is_ok() {
                broken_hosts.push(target.name().clone());
            }
        }
        Place::Found { broken_hosts }
    }
}

impl Mover<'_> {
    /// Returns what a rival takes of the resources that this server needs, and of the places for its group.
    fn demand_of(&self, rival: &Self) -> Vec<u64> {
        let mut demand = Vec::new();
        for class in self.needs.kind.resources.keys() {
            demand.push(rival.needs.kind.resources.get(class).copied().unwrap_or(0));
        }
        let is_member = self.group.is_some_and(|group| group.members.contains(&rival.id));
        demand.push(u64::from(is_member));
        demand
    }
}
