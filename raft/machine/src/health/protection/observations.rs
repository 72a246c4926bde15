//! The part of an assessment's input that is not in the log.

use std::collections::{BTreeMap, BTreeSet};

use super::cloud::CloudObservation;
use crate::command::Verdict;
use crate::health::RESTART_GRACE;
use crate::id::{BootId, ControllerId, HostId, InstanceId};
use crate::outcome::{Outcome, Power};
use crate::state::{Host, State};
use crate::time::{ClusterTime, Millis, WallMillis};

/// What the controllers observe at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observations {
    /// The cluster's clock.
    pub clock: ClusterTime,
    /// The wall clock.
    pub wall: WallMillis,
    /// The leader, if there is one that a quorum answers.
    pub leader: Option<ControllerId>,
    /// Those of the controllers that could be asked.
    pub controllers: BTreeMap<ControllerId, ControllerObservation>,
    /// Nova's servers that have a process, by their host.
    pub servers: BTreeMap<HostId, Vec<ServerObservation>>,
    /// How far the list of servers is out of date, and why.
    pub stale_servers: Option<String>,
    /// Whether that is because Nova keeps failing.
    pub has_nova_failed: bool,
    /// What OpenStack says about places for those servers.
    pub cloud: CloudObservation,
}

impl Observations {
    /// Returns what the leader observes, if there is one and it could be asked.
    pub(crate) fn of_leader(&self) -> Option<&ControllerObservation> {
        self.controllers.get(&self.leader?)
    }

    pub(crate) fn quorum_tests(&self, id: ControllerId) -> Option<&QuorumTests> {
        self.controllers.get(&id)?.quorum_tests.as_ref()
    }

    /// Returns the last test of the link from one controller to another.
    pub(crate) fn link(&self, from: ControllerId, to: ControllerId) -> Option<&LinkTest> {
        self.quorum_tests(from)?.links.get(&to)
    }

    /// Returns whether a member answers the leader. Without a word from the leader, none counts as silent.
    pub(crate) fn answers_leader(&self, member: ControllerId) -> bool {
        self.of_leader().is_none_or(|leader| leader.answering.contains(&member))
    }

    /// Returns the hosts whose hypervisor does not answer, as the leader has heard it: that is what a recovery goes by.
    pub fn hypervisors_down(&self) -> BTreeSet<HostId> {
        match self.of_leader().or(self.controllers.values().next()) {
            Some(seen) => seen.hypervisors_down.clone(),
            None => BTreeSet::new(),
        }
    }

    /// Returns the hosts that may look healthy in the log, but on which the leader would start no guest.
    pub fn unusable_targets(&self, state: &State) -> BTreeSet<HostId> {
        let mut hosts = self.hypervisors_down();
        hosts.extend(state.hosts().filter(|host| self.is_missed_by_leader(host)).map(|host| host.id.clone()));
        hosts
    }

    /// Returns whether the leader gets no heartbeats of a host that another voter hears.
    fn is_missed_by_leader(&self, host: &Host) -> bool {
        let Some(vote) = self.leader.and_then(|leader| host.votes.get(&leader)) else { return false };
        match vote.verdict {
            Verdict::Alive { .. } => false,
            // Agents need some seconds to reconnect to a controller that has restarted.
            Verdict::CannotTell(_) if self.clock.0 < vote.clock.0 + RESTART_GRACE.0 => false,
            Verdict::Unreachable | Verdict::PoweredOff | Verdict::CannotTell(_) => {
                host.votes.values().any(|other| matches!(other.verdict, Verdict::Alive { .. }))
            }
        }
    }

    pub(crate) fn servers_of(&self, host: &Host) -> &[ServerObservation] {
        self.servers.get(&host.id).map(Vec::as_slice).unwrap_or_default()
    }
}

/// What one controller observes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ControllerObservation {
    /// How old this is.
    pub age: Millis,
    /// The boot of its machine. A host with that boot takes the controller with it.
    pub boot: Option<BootId>,
    /// The controllers that answer it, and itself. Empty unless it leads.
    pub answering: BTreeSet<ControllerId>,
    /// Whether it receives kdump messages.
    pub hears_dumps: bool,
    /// The last check of each fencing level that it has checked since the level last changed, by its number from 0.
    pub levels: BTreeMap<HostId, BTreeMap<u8, LevelCheck>>,
    /// The hosts to which it cannot send a probe.
    pub unprobed: BTreeSet<HostId>,
    /// The hosts from which it has had no heartbeat since its own start. Their silence means nothing to it.
    pub never_heard: BTreeSet<HostId>,
    /// The hosts whose hypervisor does not answer.
    pub hypervisors_down: BTreeSet<HostId>,
    /// Why it could not have a server evacuated.
    pub cloud_failure: Option<String>,
    /// Which stored secrets its cluster key does not open.
    pub unreadable_secrets: Option<String>,
    /// Why its deliveries to a notification target fail, by target. Empty unless it leads.
    pub delivery_failures: BTreeMap<String, String>,
    /// The Ceph clusters that it has checked, as segments name them, each with why it could not blocklist a host there.
    pub ceph_checks: BTreeMap<String, String>,
    /// The addresses at which those clusters hear a metadata server.
    pub metadata_servers: BTreeSet<String>,
    /// The hosts whose BMC timer it has tried to read, each with why that does not count. Empty texts mean success.
    pub timers: BTreeMap<HostId, String>,
    /// `None` from a controller of release 0.3.0.
    pub quorum_tests: Option<QuorumTests>,
}

/// One controller's tests of what a quorum needs from it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumTests {
    /// Its wall clock when it made the report.
    pub wall: WallMillis,
    /// The time that its disk takes for a sync.
    pub sync_time: Millis,
    /// The space that is left for its store, if its disk has a size.
    pub free_bytes: Option<u64>,
    /// Why the disk could not be tested.
    pub disk_failure: Option<String>,
    /// Its link to each member that it has tested.
    pub links: BTreeMap<ControllerId, LinkTest>,
}

/// The result of sending a large message to another controller over a new connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkTest {
    /// It came back in this time.
    Passed(Millis),
    /// It did not, for this reason.
    Failed(String),
    /// That controller is refused, because it has lost entries which it had acknowledged.
    GoneBack,
}

impl LinkTest {
    /// Returns why the link cannot be used.
    pub fn failure(&self) -> Option<&str> {
        match self {
            Self::Passed(_) => None,
            Self::Failed(why) => Some(why),
            Self::GoneBack => Some("it has gone back in time"),
        }
    }
}

impl ControllerObservation {
    /// Returns the host that the controller runs on, directly or in a guest.
    pub(crate) fn host<'a>(&self, state: &'a State) -> Option<&'a Host> {
        let boot = self.boot?;
        state.hosts().find(|host| host.agent.as_ref().is_some_and(|agent| agent.boot == boot))
    }

    /// Returns the controller's last check of a level.
    pub(crate) fn check(&self, host: &Host, level: u8) -> Option<&LevelCheck> {
        self.levels.get(&host.id)?.get(&level)
    }

    /// Returns the failures of a host's usable levels, if the controller has checked them all and none works.
    pub(crate) fn why_unfenceable(&self, host: &Host) -> Option<String> {
        let mut failures = Vec::new();
        for (number, _) in (0..).zip(host.levels()).filter(|(_, level)| level.is_usable()) {
            failures.push(self.check(host, number)?.failure.as_deref()?);
        }
        if failures.is_empty() { None } else { Some(failures.join("; ")) }
    }
}

/// One controller's last check of one fencing level.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LevelCheck {
    /// The time since the check; if it failed, since the first of the failures in a row.
    pub age: Millis,
    /// Why the level could not be used.
    pub failure: Option<String>,
    /// Its devices are power outlets, which outlive the host and read On when it is off.
    pub is_outlets: bool,
    /// One of its drivers also says Off when it does not know.
    pub is_off_in_doubt: bool,
}

/// Describes what a device answered to a check, with its driver's words about a failure.
pub fn describe_check(name: &str, power: &Outcome<Power>, error: Option<&str>) -> String {
    let error = error.map(|error| format!(" ({error})")).unwrap_or_default();
    match power {
        Outcome::Observed(power) => format!("{name} says {power}"),
        Outcome::Refused(refusal) => format!("{name} refuses, {}{error}", refusal.in_check()),
        Outcome::Unknown(doubt) => format!("{name} {}{error}", doubt.of_device()),
    }
}

/// One of Nova's servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerObservation {
    /// Its id.
    pub id: InstanceId,
    /// Its name, fit for a terminal.
    pub name: String,
    /// Its flavor's memory.
    pub memory_mib: u64,
    /// Whether its tags and its segment's rules protect it.
    pub is_opted_in: bool,
    /// Why Nova would not be asked to move it, or would refuse.
    pub stays: Option<String>,
    /// Which of its images or volumes has not been read, and so may hide a reason to stay.
    pub unread: Option<String>,
}
