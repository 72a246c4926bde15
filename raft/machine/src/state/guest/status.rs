//! Guest status for operators: whether a guest really runs, and which guests need attention (L4).

use std::collections::BTreeMap;

use crate::policy::parked_reasons;
use crate::state::{Host, HostState, Instance, RecoveryStage, State, recovery};
use crate::{
    FaultKind, HostId, InstanceId, InstanceState, Obstacle, StopKind, StoreNeed, Verdict, pinned, storage_obstacle,
    store_needs,
};

/// How far the stored state of a guest, which is its owner's last report, still holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// It holds.
    AsReported,
    /// The guest ran, and ended with its host or is ending with its shutdown.
    Down,
    /// The guest ran, and its host is lost.
    Unknown,
}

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
    /// Two hosts report it as running, or another guest writes its disk. At the end of a live migration that lasts until the source's next report.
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

/// What keeps every other host from the stores of a host's guests. Most guests of a host have the same needs.
type StorageVerdicts<'a> = BTreeMap<(&'a HostId, Vec<StoreNeed>), Option<(&'a HostId, Obstacle)>>;

impl State {
    /// Returns how far the stored state of a guest still holds.
    pub fn presence(&self, row: &Instance) -> Presence {
        let Some(owner) = self.host(&row.owner) else { return Presence::Unknown };
        if row.recovery.is_none() && row.state != InstanceState::Running {
            return Presence::AsReported;
        }
        if self.is_shutting_down(owner) && row.recovery.is_none() {
            return Presence::Down;
        }
        if self.is_silent(owner) && row.recovery.is_none() {
            let off = owner.votes.values().filter(|vote| vote.verdict == Verdict::PoweredOff).count();
            let reads_off = self.cluster().is_some_and(|cluster| off >= cluster.majority());
            return if reads_off { Presence::Down } else { Presence::Unknown };
        }
        let has_died = row.recovery.is_some() || !matches!(owner.state, HostState::New | HostState::Up { .. });
        if has_died && !recovery::may_run(self, owner, row.id) { Presence::Down } else { Presence::AsReported }
    }

    /// Returns whether a host has announced a shutdown or a reboot, and is within its grace.
    fn is_shutting_down(&self, host: &Host) -> bool {
        host.fence().is_none() && self.planned_stop(host, self.clock()) == Some(StopKind::Host)
    }

    /// Returns whether a host is lost, and has not reported another boot.
    fn is_silent(&self, host: &Host) -> bool {
        host.agent.as_ref().is_some_and(|agent| self.is_lost_in(host, agent.boot))
    }

    /// Returns the guests that need attention, worst first.
    pub fn guest_problems(&self) -> Vec<GuestProblem> {
        let mut copies: BTreeMap<InstanceId, Vec<&HostId>> = BTreeMap::new();
        for host in self.hosts().filter(|host| !self.is_silent(host)) {
            let running = host.agent.iter().flat_map(|agent| agent.running.difference(&agent.moving));
            for id in running.filter(|id| recovery::may_run(self, host, **id)) {
                copies.entry(*id).or_default().push(&host.id);
            }
        }
        let mut problems = self.server_problems();
        let mut shared_disks = self.shared_disks();
        let mut verdicts = StorageVerdicts::new();
        let parked = parked_reasons(self);
        for row in self.instances() {
            let hosts = copies.get(&row.id).map_or(&[][..], Vec::as_slice);
            let found = [
                (ProblemKind::RunsTwice, runs_twice(row, hosts).or(shared_disks.remove(&row.id))),
                (
                    ProblemKind::Down,
                    row.ha_enabled
                        .then(|| {
                            if hosts.is_empty() {
                                self.why_down(row, parked.get(&row.id))
                            } else {
                                self.why_stalled(row).or_else(|| self.why_without_storage(row))
                            }
                        })
                        .flatten(),
                ),
                (ProblemKind::Misconfigured, misconfigured(row)),
                (ProblemKind::Pinned, self.why_pinned(row, &mut verdicts)),
            ];
            problems.extend(found.into_iter().filter_map(|(kind, text)| {
                text.map(|text| GuestProblem { instance: row.id, name: row.name.clone(), kind, text })
            }));
        }
        problems.sort_by(|a, b| (a.kind, &a.name).cmp(&(b.kind, &b.name)));
        problems
    }

    fn why_down(&self, row: &Instance, lack: Option<&String>) -> Option<String> {
        let host = &row.owner;
        if row.recovery.is_none() && self.host(host).is_some_and(|owner| self.is_shutting_down(owner)) {
            return None;
        }

        let start = row.tracking.requests.iter().find(|request| request.action.power() == Some(true));
        let why = match (row.recovery.as_ref().map(|recovery| &recovery.stage), row.state) {
            (Some(RecoveryStage::Parked(why)), _) => format!("it is parked: {}", why.explained(lack)),
            _ if row.assignment().is_none() && self.holding_rule(row).is_some() => self.why_held(row)?,
            (Some(RecoveryStage::Assigned(order)), _) if self.waits_for_lock(row) => format!(
                "it waits for a lock on its disk, and starts on {} when that ends; a dead host's lock lasts about 90 s on \
                 NFS 4, and on NFS 3 until that host boots",
                order.host
            ),
            (Some(RecoveryStage::Assigned(order)), _) => format!("it is being started on {}", order.host),
            (Some(RecoveryStage::Waiting | RecoveryStage::Refused { .. }), _) => "it is waiting for a target".into(),
            (None, _) if self.presence(row) == Presence::Down => format!("{host} is off or has rebooted"),
            (None, InstanceState::Crashed | InstanceState::Stopped)
                if row.tracking.crashes.is_parked && start.is_none() =>
            {
                format!(
                    "it crashed on {host} again after {} restart(s), and is parked; find out why, and run 'quorumfence instance start {}'",
                    row.tracking.crashes.restarts, row.id
                )
            }
            (None, InstanceState::Crashed) if start.is_some() => {
                format!("it crashed, and '{}' is pending on {host}", start?.action)
            }
            (None, InstanceState::Crashed) => format!("it crashed or failed to start on {host}"),
            (None, InstanceState::Migrated) => format!("it left {host} by live migration, and no host reports it"),
            (None, InstanceState::Stopped) if row.tracking.left_down && start.is_none() => format!(
                "it died with {host} while evacuation was off; run 'quorumfence instance start', or 'stop' to leave it down"
            ),
            (None, InstanceState::Stopped) => format!("'{}' is pending on {host}", start?.action),
            (None, InstanceState::Running | InstanceState::Moving) => return None,
        };
        Some(match row.tracking.failure.as_str() {
            "" => format!("is down: {why}"),
            failure => format!("is down: {why} ({failure})"),
        })
    }

    fn why_stalled(&self, row: &Instance) -> Option<String> {
        let host = &row.owner;
        let Some(kind) = self.guest_fault(row) else {
            let stall = row.details.as_ref().map(|details| details.stall.as_str()).filter(|why| !why.is_empty())?;
            return row.recovery.is_none().then(|| format!("is down on {host}: {stall}"));
        };
        let advice = match kind {
            FaultKind::IoError => "repair its storage, and run 'virsh resume' there",
            _ if row.requested_power().is_some() => "a request about it is pending",
            FaultKind::Crashed | FaultKind::Hung => "it is not restarted; look at its console, then stop and start it",
        };
        Some(format!("is down: it {kind} on {host}; {advice}"))
    }

    fn why_without_storage(&self, row: &Instance) -> Option<String> {
        let owner = self.host(&row.owner).filter(|owner| owner.up_boot().is_some() && row.recovery.is_none())?;
        if let Some(disk) = owner.storage()?.io_errors.get(&row.id) {
            return Some(format!(
                "gets I/O errors from its disk {disk} on {}; repair its storage, then check its file systems",
                owner.id
            ));
        }
        let mut needs = store_needs(row, &self.segment_of(&owner.id)?.placement, Some(owner));
        needs.retain(|need| need.is_written);
        Some(format!("may be stalled: {} {}", owner.id, storage_obstacle(&needs, owner)?))
    }

    fn why_pinned<'a>(&'a self, row: &'a Instance, verdicts: &mut StorageVerdicts<'a>) -> Option<String> {
        let owner = self.host(&row.owner).filter(|_| row.ha_enabled && !row.tracking.undefined)?;
        let placement = &self.segment(owner.segment()?)?.placement;
        if let Some(obstacle) = pinned(row, placement) {
            return Some(format!("stays on {}: {obstacle}", row.owner));
        }
        owner.storage()?;
        let verdict = verdicts.entry((&owner.id, store_needs(row, placement, Some(owner))));
        let (peer, obstacle) =
            verdict.or_insert_with_key(|(_, needs)| self.obstacle_on_all_peers(owner, needs)).as_ref()?;
        Some(format!("stays on {}: no other host can use its storage; {peer} {obstacle}", row.owner))
    }

    /// Returns the first host's obstacle if every other host of a segment that is up has one.
    fn obstacle_on_all_peers(&self, owner: &Host, needs: &[StoreNeed]) -> Option<(&HostId, Obstacle)> {
        let peers = self.hosts().filter(|host| host.id != owner.id && host.segment() == owner.segment());
        let mut first = None;
        for peer in peers.filter(|peer| peer.up_boot().is_some()) {
            first.get_or_insert((&peer.id, storage_obstacle(needs, peer)?));
        }
        first
    }
}

fn runs_twice(row: &Instance, hosts: &[&HostId]) -> Option<String> {
    let names = || Vec::from_iter(hosts.iter().map(|host| host.as_str())).join(" and ");
    (hosts.len() > 1).then(|| format!("is running on {}; it belongs to {}", names(), row.owner))
}

fn misconfigured(row: &Instance) -> Option<String> {
    let details = row.details.as_ref().filter(|details| !details.problem.is_empty() && !row.tracking.undefined)?;
    let effect = if row.ha_enabled { "is protected, but" } else { "is not protected:" };
    Some(format!("on {} {effect} {}", row.owner, details.problem))
}
