//! Problems of guests: which guests need attention, and why (L4 in deploy/docs/safety.md).
//!
//! Each `why_` function returns the text of one problem, or `None` if the guest does not have that problem.

mod disks;
mod servers;
mod until_version_6;

use std::collections::BTreeMap;

use super::file_locks;
use crate::command::Parking;
use crate::desired::OutageCause;
use crate::event::Event;
use crate::guest::GuestEvent;
use crate::id::{HostId, InstanceId};
use crate::monitor::FaultKind;
use crate::outcome::InstanceState;
use crate::policy::parked_reasons;
use crate::state::{
    Host, Instance, Obstacle, Presence, RecoveryStage, State, pinned, recovery, storage_obstacle, store_needs,
};
use crate::store::StoreNeed;
use crate::version::Version;

/// A guest that needs attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestProblem {
    /// The guest.
    pub instance: InstanceId,
    /// Its name.
    pub name: String,
    /// The kind of problem.
    pub kind: ProblemKind,
    /// The rest of a sentence that begins with the guest's name.
    pub text: String,
}

/// A kind of problem, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// Two hosts report it as running, or another guest writes its disk. A live migration that has just ended looks
    /// like this too, until the source's next report.
    RunsTwice,
    /// It is protected and should run, and does not.
    Down,
    /// Its tag cannot be read or contradicts itself, or it is past a limit.
    Misconfigured,
    /// It is protected, and has state that keeps it on its host.
    Pinned,
}

impl ProblemKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::RunsTwice, Self::Down, Self::Misconfigured, Self::Pinned];

    /// Returns its name in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::RunsTwice => "runs_twice",
            Self::Down => "down",
            Self::Misconfigured => "misconfigured",
            Self::Pinned => "pinned",
        }
    }
}

/// The answers of [`State::obstacle_on_all_peers`], by owner and needs. Most guests of a host have the same needs.
type PeerObstacleCache<'a> = BTreeMap<(&'a HostId, Vec<StoreNeed>), Option<(&'a HostId, Obstacle)>>;

impl State {
    /// Returns the guests that need attention, worst first.
    pub fn guest_problems(&self) -> Vec<GuestProblem> {
        let running_copies = self.running_copies();
        let parked = parked_reasons(self);
        let mut double_writers = self.second_ceph_writers();
        double_writers.extend(self.double_writers());
        let mut cache = PeerObstacleCache::new();

        let mut problems = self.server_problems();
        for guest in self.instances() {
            let hosts = running_copies.get(&guest.id).map(Vec::as_slice).unwrap_or_default();
            let runs_twice = self.why_running_twice(guest, hosts).or(double_writers.remove(&guest.id));
            let down = if !guest.ha_enabled {
                None
            } else if hosts.is_empty() {
                self.why_down(guest, parked.get(&guest.id)).or_else(|| self.why_stuck_in_migration(guest))
            } else {
                self.why_not_working(guest)
            };
            let checks = [
                (ProblemKind::RunsTwice, runs_twice),
                (ProblemKind::Down, down),
                (ProblemKind::Misconfigured, why_misconfigured(self, guest)),
                (ProblemKind::Pinned, self.why_pinned(guest, &mut cache)),
            ];
            for (kind, text) in checks {
                if let Some(text) = text {
                    problems.push(GuestProblem { instance: guest.id, name: guest.name.clone(), kind, text });
                }
            }
        }
        // Those that are left are Nova's servers.
        for (instance, text) in double_writers {
            if !problems.iter().any(|known| known.instance == instance && known.kind == ProblemKind::RunsTwice) {
                problems.push(GuestProblem {
                    instance,
                    name: instance.to_string(),
                    kind: ProblemKind::RunsTwice,
                    text,
                });
            }
        }
        problems.sort_by(|a, b| (a.kind, &a.name).cmp(&(b.kind, &b.name)));
        problems
    }

    /// Returns the hosts that run each guest. Silent hosts and copies in a live migration do not count.
    fn running_copies(&self) -> BTreeMap<InstanceId, Vec<&HostId>> {
        let mut copies: BTreeMap<InstanceId, Vec<&HostId>> = BTreeMap::new();
        for host in self.hosts().filter(|host| !self.is_silent(host)) {
            let Some(agent) = &host.agent else { continue };
            for id in agent.running.difference(&agent.moving) {
                if recovery::may_run(self, host, *id) {
                    copies.entry(*id).or_default().push(&host.id);
                }
            }
        }
        copies
    }

    /// Explains a guest that several hosts list as running.
    fn why_running_twice(&self, guest: &Instance, hosts: &[&HostId]) -> Option<String> {
        if hosts.len() < 2 {
            return None;
        }
        // A host whose agent is not heard goes on listing a guest that has migrated away. The other copy is the only one.
        let may_have_migrated = self.version() >= Version::NAMES_SECOND_STARTS && !self.was_started_twice(guest);
        let silent = hosts.iter().filter(|host| self.host(host).is_some_and(|host| self.has_fallen_silent(host)));
        if may_have_migrated && hosts.len() - silent.count() < 2 {
            return None;
        }
        let names: Vec<&str> = hosts.iter().map(|host| host.as_str()).collect();
        Some(format!("is running on {}; it belongs to {}", names.join(" and "), guest.owner))
    }

    /// Returns whether a host is up, and the controllers have voted on it and no longer hear its agent.
    fn has_fallen_silent(&self, host: &Host) -> bool {
        host.up_boot().is_some() && !host.votes.is_empty() && !self.is_heard(host)
    }

    /// Returns whether a second copy of a guest has booted since the guest last changed hands.
    pub(super) fn was_started_twice(&self, guest: &Instance) -> bool {
        self.events_from(0).filter(|record| record.at > guest.token.0).any(|record| {
            matches!(record.event, Event::InstanceChanged { instance, what: GuestEvent::StartedTwice, .. } if instance == guest.id)
        })
    }

    /// Explains a guest that its owner lists as migrating, although that migration has failed for good.
    fn why_stuck_in_migration(&self, guest: &Instance) -> Option<String> {
        let is_listed = self.host(&guest.owner)?.agent.as_ref()?.moving.contains(&guest.id);
        if is_listed && self.impairment(guest) == Some(OutageCause::Stall) { self.why_not_working(guest) } else { None }
    }

    /// Explains a protected guest that no host runs. `parked_reason` is the planner's reason for finding it no target.
    fn why_down(&self, guest: &Instance, parked_reason: Option<&String>) -> Option<String> {
        if guest.waits_for_confirmation() {
            return Some(
                "is down: no host has reported it running since the restore, and its disks are not confirmed".into(),
            );
        }
        let why = match &guest.recovery {
            Some(recovery) => self.why_not_recovered_yet(guest, &recovery.stage, parked_reason)?,
            None => self.why_down_on_owner(guest)?,
        };
        if guest.tracking.failure.is_empty() || failed_before_its_recovery(guest) {
            return Some(format!("is down: {why}"));
        }
        Some(format!("is down: {why} ({})", guest.tracking.failure))
    }

    fn why_not_recovered_yet(
        &self,
        guest: &Instance,
        stage: &RecoveryStage,
        parked_reason: Option<&String>,
    ) -> Option<String> {
        match stage {
            RecoveryStage::Parked(why) => Some(format!("it is parked: {}", why.explained(parked_reason))),
            RecoveryStage::Assigned(order) if self.waits_for_lock(guest) => {
                Some(file_locks::why_locked(self, guest, &order.host))
            }
            RecoveryStage::Assigned(order) => Some(format!("it is being started on {}", order.host)),
            RecoveryStage::Waiting | RecoveryStage::Refused { .. } => {
                if self.holding_rule(guest).is_some() {
                    return self.why_held(guest);
                }
                if let Some(host) = recovery::awaited_host(self, guest) {
                    return Some(format!("it may be running on {}, which has to report or be fenced first", host.id));
                }
                Some("it is waiting for a target".into())
            }
        }
    }

    fn why_down_on_owner(&self, guest: &Instance) -> Option<String> {
        let host = &guest.owner;
        if self.host(host).is_some_and(|owner| self.is_shutting_down(owner)) {
            // The host announced its stop, and still has time to return (rule 28).
            return None;
        }
        if self.holding_rule(guest).is_some() {
            return self.why_held(guest);
        }
        if self.presence(guest) == Presence::Down {
            return Some(format!("{host} is off or has rebooted"));
        }
        let Some(desired) = self.desired_state(&guest.id) else { return until_version_6::why_down_on_owner(guest) };
        if let Some(outage) = desired.outage.as_ref().filter(|_| guest.state != InstanceState::Running) {
            return Some(self.why_down_in(guest, outage));
        }
        let start = guest.request_to_run().filter(|_| self.is_at_rest(guest))?;
        Some(format!("'{}' is pending on {host}", start.action))
    }

    /// Explains a guest that is listed as running, and does not work.
    pub(crate) fn why_not_working(&self, guest: &Instance) -> Option<String> {
        let impairment = self.impairment(guest)?;
        let owner = self.host(&guest.owner)?;
        let host = &owner.id;
        if let Some(kind) = self.guest_fault(guest) {
            let advice = match kind {
                FaultKind::IoError => "repair its storage, and run 'virsh resume' there",
                _ if guest.requested_power().is_some() || self.awaits_start(guest) => "a request about it is pending",
                FaultKind::Crashed | FaultKind::Hung => {
                    "it is not restarted; look at its console, then stop and start it"
                }
            };
            return Some(format!("is down: it {kind} on {host}; {advice}"));
        }
        Some(if impairment == OutageCause::Stall {
            format!("is down on {host}: {}", *guest.details.as_ref()?.stall)
        } else if impairment == OutageCause::IoError {
            let disk = owner.storage()?.io_errors.get(&guest.id)?;
            format!("gets I/O errors from its disk {disk} on {host}; repair its storage, then check its file systems")
        } else if impairment == OutageCause::LostStorage {
            format!("may be stalled: {host} {}", self.obstacle_to_writes(guest, owner)?)
        } else {
            let first = guest.uplinked_networks().next()?;
            format!("is cut off from the network: {host} has no carrier on the uplink of the {first}")
        })
    }

    /// Explains a protected guest whose local state or whose storage keeps it from running on another host.
    fn why_pinned<'a>(&'a self, guest: &'a Instance, cache: &mut PeerObstacleCache<'a>) -> Option<String> {
        if !guest.ha_enabled || guest.tracking.undefined {
            return None;
        }
        let owner = self.host(&guest.owner)?;
        let placement = &self.segment(owner.segment()?)?.placement;
        if let Some(obstacle) = pinned(guest, placement) {
            return Some(format!("stays on {}: {obstacle}", guest.owner));
        }
        // The rest applies only if the owner's agent checks storage.
        owner.storage()?;
        let needs = store_needs(guest, placement, Some(owner));
        let entry = cache.entry((&owner.id, needs));
        let answer = entry.or_insert_with_key(|(_, needs)| self.obstacle_on_all_peers(owner, needs));
        let (peer, obstacle) = answer.as_ref()?;
        Some(format!("stays on {}: no other host can use its storage; {peer} {obstacle}", guest.owner))
    }

    /// Returns the first peer and its obstacle if no peer can serve these needs. Peers are the other hosts of the
    /// owner's segment that are up.
    fn obstacle_on_all_peers(&self, owner: &Host, needs: &[StoreNeed]) -> Option<(&HostId, Obstacle)> {
        let peers = self.hosts().filter(|host| host.id != owner.id && host.segment() == owner.segment());
        let mut first = None;
        for peer in peers.filter(|peer| peer.up_boot().is_some()) {
            // One peer without an obstacle is enough, and ends the search.
            let obstacle = storage_obstacle(needs, peer)?;
            if first.is_none() {
                first = Some((&peer.id, obstacle));
            }
        }
        first
    }
}

fn why_misconfigured(state: &State, guest: &Instance) -> Option<String> {
    let details = guest.details.as_ref()?;
    if details.problem.is_empty() || guest.tracking.undefined {
        return None;
    }
    let effect = if guest.ha_enabled { "is protected, but" } else { "is not protected:" };
    let problem = format!("on {} {effect} {}", guest.owner, details.problem);
    match state.dormant_disk_conflict(guest) {
        Some(conflict) => Some(format!("{problem}; {conflict}")),
        None => Some(problem),
    }
}

/// Returns whether the recorded failure is that of an earlier request, such as a migration, and not a target's refusal.
fn failed_before_its_recovery(guest: &Instance) -> bool {
    match &guest.recovery {
        None => false,
        Some(recovery) if matches!(recovery.stage, RecoveryStage::Parked(Parking::Refused(_))) => false,
        Some(_) => guest.tracking.refused_by.is_empty(),
    }
}
