//! The hosts on which Nova's scheduler could place a server, and why it would pass over the others.

use std::collections::{BTreeMap, BTreeSet};

use crate::health::protection::Observations;
use crate::health::protection::cloud::{
    Candidates, CloudObservation, ComputeStatus, GroupPolicy, NovaServices, ServerGroup, ServerNeeds,
};
use crate::id::HostId;
use crate::openstack::servers::UnlikeHosts;
use crate::openstack::service::Reserve;
use crate::policy::recovery::loss;
use crate::segment::Segment;
use crate::state::placement::eligibility::unavailable;
use crate::state::{Host, State};

/// Hosts that a finding names with their reasons.
pub(super) const NAMED_MAX: usize = 3;

/// A compute host. It need not have joined the cluster.
pub(super) struct Target<'a> {
    /// The name of its compute service.
    pub(super) service: &'a HostId,
    pub(super) host: Option<&'a Host>,
    zone: &'a str,
    /// Why it takes no server at all.
    trouble: Option<&'static str>,
}

impl Target<'_> {
    pub(super) fn name(&self) -> &HostId {
        match self.host {
            Some(host) => &host.id,
            None => self.service,
        }
    }

    fn reserve(&self) -> &Reserve {
        match self.host {
            Some(host) => &host.service.reserve,
            None => &Reserve::No,
        }
    }
}

/// Why a host is no target for a server. Those that only just fail come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    HasMember,
    HasNoMember,
    CannotBindPorts,
    NoRoom,
    Trouble(&'static str),
    IsReserved,
    IsNotReserved,
    OtherSegment,
    OtherZone,
}

impl Obstacle {
    /// Returns the rest of a sentence that begins with the host's name.
    pub(super) fn words(self) -> &'static str {
        match self {
            Self::HasMember => "has another member of its anti-affinity group",
            Self::HasNoMember => "has no member of its affinity group",
            Self::CannotBindPorts => "has no Neutron agent that is alive",
            Self::NoRoom => "has no room for it in Placement, or lacks a trait",
            Self::Trouble(words) => words,
            Self::IsReserved => "is reserved",
            Self::IsNotReserved => "is not a reserved host of its segment",
            Self::OtherSegment => "is not in its segment, which has the rule stay_in_segment",
            Self::OtherZone => "is in another availability zone",
        }
    }
}

/// Returns all compute hosts.
pub(super) fn all<'a>(state: &'a State, observations: &Observations, services: &'a NovaServices) -> Vec<Target<'a>> {
    let hypervisors_down = observations.hypervisors_down();
    let unheard = loss::unheard_hosts(state, &hypervisors_down);
    let computes = state.hosts().filter(|host| state.platform(&host.id).is_nova());
    let hosts = BTreeMap::from_iter(computes.map(|host| (host.compute_id(), host)));
    let mut targets = Vec::new();
    for (name, service) in &services.computes {
        let host = hosts.get(name).copied();
        let mut target = Target { service: name, host, zone: &service.zone, trouble: None };
        // Nova needs a minute to miss a host, so the cluster's own knowledge comes first.
        if let Some(host) = host {
            target.trouble = unavailable(host).or(unheard.get(&host.id).copied());
        }
        let trouble_in_nova = match service.status {
            ComputeStatus::Enabled => None,
            ComputeStatus::Spare if *target.reserve() != Reserve::No => None,
            ComputeStatus::Spare | ComputeStatus::Disabled => Some("is disabled in Nova"),
            ComputeStatus::Down => Some("is down in Nova"),
        };
        target.trouble = target.trouble.or(trouble_in_nova);
        targets.push(target);
    }
    targets
}

/// All hosts, judged for the needs of a server. It does not depend on the host that fails.
#[derive(Default)]
pub(super) struct Shortlist<'a> {
    /// The hosts with room, by their index among the targets, each with its free amounts.
    pub(super) open: Vec<(usize, &'a [u64])>,
    /// The hosts that the scheduler would choose, and on which the evacuation would fail.
    pub(super) broken: Vec<usize>,
    /// The first few of the other hosts.
    pub(super) closed: Vec<(Obstacle, usize)>,
}

impl<'a> Shortlist<'a> {
    pub(super) fn of(
        cloud: &CloudObservation,
        targets: &[Target<'_>],
        needs: &ServerNeeds,
        candidates: &'a Candidates,
    ) -> Self {
        let mut list = Self::default();
        for (index, target) in targets.iter().enumerate() {
            // A reserved host may join the zone first, so `Loss::obstacle` judges its zone.
            let is_in_other_zone = *target.reserve() == Reserve::No && is_outside_zone(target, needs);
            let can_bind_ports = match &cloud.answers.port_binding {
                Some(binding) => binding.works_on(target.service),
                None => true,
            };
            match (target.trouble, candidates.get(target.service)) {
                _ if is_in_other_zone => list.closed.push((Obstacle::OtherZone, index)),
                (Some(trouble), _) => list.closed.push((Obstacle::Trouble(trouble), index)),
                (None, None) => list.closed.push((Obstacle::NoRoom, index)),
                (None, Some(_)) if needs.has_ports && !can_bind_ports => {
                    list.broken.push(index);
                    list.closed.push((Obstacle::CannotBindPorts, index));
                }
                (None, Some(free)) => list.open.push((index, free)),
            }
        }
        list.closed.sort_unstable();
        // One of them may be the server's own host.
        list.closed.truncate(NAMED_MAX + 1);
        list
    }
}

fn is_outside_zone(target: &Target<'_>, needs: &ServerNeeds) -> bool {
    match &needs.zone {
        Some(zone) => zone != target.zone,
        None => false,
    }
}

/// The loss of one host, perhaps together with others.
pub(super) struct Loss<'a> {
    pub(super) dead: &'a Host,
    pub(super) segment: &'a Segment,
    pub(super) lost: BTreeSet<&'a HostId>,
    /// The reserved hosts that are unlike the dead one.
    pub(super) unlike: UnlikeHosts,
    pub(super) stays_in_segment: bool,
}

impl Loss<'_> {
    /// Returns why the segment's recovery method would not use a host.
    pub(super) fn obstacle(&self, target: &Target<'_>) -> Option<Obstacle> {
        let is_of_segment = target.host.and_then(Host::segment) == Some(&self.segment.id);
        let is_used = self.segment.method.rank(target.reserve(), &self.dead.id).is_some();
        match target.reserve() {
            _ if self.stays_in_segment && !is_of_segment => Some(Obstacle::OtherSegment),
            Reserve::No if is_used => None,
            Reserve::No => Some(Obstacle::IsNotReserved),
            Reserve::Reserved if !is_used || !is_of_segment => Some(Obstacle::IsReserved),
            Reserve::Reserved | Reserve::StandsIn(_) if self.unlike.other_zone.contains(target.name()) => {
                Some(Obstacle::OtherZone)
            }
            Reserve::Reserved | Reserve::StandsIn(_) => None,
        }
    }
}

/// Returns how many more members of a group a host takes, or why it takes none.
pub(super) fn places_in_group(
    cloud: &CloudObservation,
    group: &ServerGroup,
    target: &Target<'_>,
) -> Result<u64, Obstacle> {
    let there = group.members.iter().filter(|member| cloud.member_hosts.get(member) == Some(target.service));
    let members = there.count() as u64;
    match group.policy {
        // The dead host counts as the group's host too, so Nova does not even move a group's only member.
        GroupPolicy::Affinity if members == 0 => Err(Obstacle::HasNoMember),
        GroupPolicy::Affinity => Ok(group.members.len() as u64),
        GroupPolicy::AntiAffinity { per_host } if members >= per_host => Err(Obstacle::HasMember),
        GroupPolicy::AntiAffinity { per_host } => Ok(per_host - members),
    }
}
