//! The swarm: what one seed makes of a run. Each run gets another cluster and another mix of faults, because a mix of
//! everything at once hides what a few kinds do together.

use std::fmt;

use quorumfence_machine::{Millis, Platform, Rules, Segment, Settings};
use serde::{Deserialize, Serialize};

pub use self::means::Means;
use crate::rng::Rng;

mod means;

/// Memory of a host for instances, unless the scenario says otherwise.
pub const MEMORY_MIB: u64 = 4096;

/// Memory of an instance, unless the scenario says otherwise.
pub const INSTANCE_MEMORY_MIB: u64 = 64;

/// What kind of libvirt guests the hosts have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Guests {
    /// They leave nothing on a host when they end.
    Transient,
    /// They are defined, and every host has the start guard.
    Guarded,
    /// They are defined, and no host has the start guard.
    Unguarded,
}

/// How long faults go on.
const CHAOS: Millis = Millis(120_000);

/// What the cluster of a run is like.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// Controllers that vote.
    pub controllers: u8,
    /// Hosts.
    pub hosts: u8,
    /// Instances on each host at first.
    pub instances_per_host: u8,
    /// Instances that each host has memory for; as many as ever come where nothing is said.
    #[serde(default)]
    pub room_for: Option<u8>,
    /// Whether controllers ping the hosts, too.
    #[serde(default)]
    pub ping: bool,
    /// Whether the instances are OpenStack Nova's, on disks that all hosts reach.
    #[serde(default)]
    pub nova: bool,
    /// The guests are defined and under the start guard, and half of them have autostart.
    #[serde(default)]
    pub defined: bool,
    /// Agents check their guests, watch a service, and write storage heartbeats.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub monitors: bool,
    /// Defined guests have versions of their disks, and half of them of a TPM.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub versions: bool,
    /// Set if the cluster is at the newest version and its hosts go through planned stops, slow boots and operators' orders.
    #[serde(default)]
    pub lifecycle: Option<Lifecycle>,
    /// Nothing is healed at the end: the run compares a forecast with what follows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forecast: bool,
    /// Each of the first hosts runs the controller of its number.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub controllers_on_hosts: bool,
    /// What the segment opts in to against dark and hung hosts.
    #[serde(default, skip_serializing_if = "Means::is_none")]
    pub means: Means,
    /// The settings profile.
    pub profile: Profile,
    /// Clock rate of each controller, in parts per million off the world's; others after these have none.
    pub drift: Vec<i32>,
    /// The same of each host.
    #[serde(default)]
    pub host_drift: Vec<i32>,
    /// Entries between two snapshots.
    pub snapshot_after: u64,
    /// Whether all proposals go into the log in groups, as they do under more load than these few clients make.
    #[serde(default)]
    pub crowded: bool,
    /// Whether one host loses its power for good, once everything else is healed and well.
    #[serde(default)]
    pub one_stays_off: bool,
    /// Whether whoever leads then does not reach that host's BMC any more, and others do.
    #[serde(default)]
    pub leader_is_blind: bool,
    /// What happens to the agents' network once everything else is healed and has been calm for long.
    #[serde(default)]
    pub outage: Option<Outage>,
    /// What clients do meanwhile.
    #[serde(default)]
    pub workload: Workload,
}

/// The part of a shape that is about the hosts' lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    /// The segment's check interval, if it is not the profile's.
    pub check_interval: Option<Millis>,
    /// Whether hosts that are pinged are also pinged on the storage network.
    pub storage_ping: bool,
}

impl Lifecycle {
    /// Three seeds in four have one. Half of those keep the short wait of their profile, under which most fences happen.
    pub fn of(seed: u64) -> Option<Self> {
        let mut rng = Rng::new(seed, "lifecycle");
        let check_interval = match rng.below(4) {
            0 => Some(Segment::default().check_interval),
            1 => Some(rng.time(Millis(3300), Millis(10_000))),
            _ => None,
        };
        rng.percent(75).then(|| Self { check_interval, storage_ping: rng.percent(50) })
    }
}

/// Clients that write and read through any controller, each one call after the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workload {
    /// How many work at the same time.
    pub clients: u64,
    /// Of a hundred calls, how many write.
    pub write_percent: u8,
    /// The longest pause between two calls of one.
    pub pause_max: Millis,
}

impl Default for Workload {
    fn default() -> Self {
        Self { clients: 3, write_percent: 50, pause_max: Millis(3000) }
    }
}

/// Who loses the network, and for how long. Everybody lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outage {
    /// One host.
    OneHost(Millis),
    /// All hosts at once.
    EveryHost(Millis),
}

/// Which settings a cluster is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    /// [`Settings::fast`], with checks four times a second.
    Fast,
    /// [`Settings::default`], with a check a second.
    Default,
}

impl Profile {
    /// Returns its settings, and a segment with its check interval.
    pub fn policy(self) -> (Settings, Segment) {
        let (settings, check_interval) = match self {
            Self::Fast => (Settings::fast(), Millis(250)),
            Self::Default => (Settings::default(), Millis(1000)),
        };
        (settings, Segment { check_interval, ..Segment::default() })
    }
}

/// What happens once everything is healed and well.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastBlow {
    /// Nothing more.
    None,
    /// One host loses its power for good.
    Host,
    /// The same, and the leader loses its line to that host's BMC for good.
    HostAndLeadersLine,
}

/// Kinds of faults that a run has or has not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Controllers that die, and start again.
    Crashes,
    /// Controllers that stand still.
    Pauses,
    /// Lines that are cut.
    Cuts,
    /// Loss, duplicates and delay.
    Weather,
    /// Slow, full and failing disks.
    Disks,
    /// Wall clocks that jump.
    Clocks,
    /// Hosts that lose power, reboot or freeze.
    Hosts,
    /// BMCs that misbehave.
    Bmcs,
    /// Hypervisors that misbehave.
    Hypervisors,
    /// Tasks that stand still at a named point of the product.
    Stalls,
    /// Controllers that join, leave and change their voice.
    Members,
    /// Disks that lose everything, or one bit.
    Damage,
    /// People: arm, disarm, maintenance, confirmation; snapshots and a leader that hands over.
    People,
    /// Instances that somebody moves or ends.
    Hands,
    /// An OpenStack Nova that misbehaves, where the instances are its.
    Nova,
    /// Its instances crash, and monitors say so.
    Guests,
    /// Defined guests are saved, started by hand and requested; hosts reboot while the cluster is disarmed.
    Owners,
    /// Planned stops, slow boots, switch reboots, probes that cannot be sent, and overloaded controllers.
    Lifecycle,
    /// Operators fence, cancel, power on, remove, disarm for a while, and change the segment.
    Orders,
    /// Guests crash, hang, or are paused by an I/O error.
    GuestFaults,
    /// Services fail, mounts hang, and hosts save crash dumps.
    HostFaults,
    /// Hosts go dark or hang, feeders die, mailboxes are lost, and Ceph refuses changes.
    Fallbacks,
    /// Guests write to their TPMs and get snapshots, often right before they move or die.
    Writes,
    /// One host or all lose their uplink or Ceph, or freeze.
    PartialFailures,
}

impl Kind {
    /// All kinds that a cluster without Nova knows.
    pub const ALL: [Self; 14] = [
        Self::Crashes,
        Self::Pauses,
        Self::Cuts,
        Self::Weather,
        Self::Disks,
        Self::Clocks,
        Self::Hosts,
        Self::Bmcs,
        Self::Hypervisors,
        Self::Stalls,
        Self::Members,
        Self::Damage,
        Self::People,
        Self::Hands,
    ];
}

/// What one seed makes of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The cluster.
    pub shape: Shape,
    /// Kinds of faults that this run has.
    pub kinds: Vec<Kind>,
    /// Between two faults, on average.
    pub pause: Millis,
    /// How long faults go on.
    pub chaos: Millis,
}

impl Plan {
    /// Returns the plan of a seed.
    pub fn of(seed: u64) -> Self {
        let mut rng = Rng::new(seed, "swarm");
        let controllers = if rng.percent(20) { 5 } else { 3 };
        let hosts = u8::try_from(rng.between(3, 8)).unwrap_or(8);
        let mut clocks = Rng::new(seed, "clocks of hosts");
        let mut shape = Shape {
            controllers,
            hosts,
            instances_per_host: u8::try_from(rng.between(1, 2)).unwrap_or(2),
            room_for: None,
            ping: Rng::new(seed, "ping").percent(30),
            nova: false,
            defined: false,
            versions: false,
            monitors: false,
            forecast: false,
            controllers_on_hosts: false,
            means: Means::default(),
            lifecycle: None,
            profile: if rng.percent(60) { Profile::Fast } else { Profile::Default },
            drift: (0..controllers).map(|_| drift(&mut rng)).collect(),
            host_drift: (0..hosts).map(|_| drift(&mut clocks)).collect(),
            snapshot_after: *rng.pick(&[40, 100, 400]).unwrap_or(&100),
            crowded: Rng::new(seed, "crowd").percent(30),
            one_stays_off: rng.percent(40),
            leader_is_blind: false,
            outage: None,
            workload: workload(&mut Rng::new(seed, "workload")),
        };
        let mut kinds: Vec<Kind> = Kind::ALL.into_iter().filter(|_| rng.percent(55)).collect();
        // Without a host that fails there is nothing to fence, and nothing to break.
        if !kinds.contains(&Kind::Hosts) && !kinds.contains(&Kind::Cuts) {
            kinds.push(Kind::Hosts);
        }
        let pause = rng.time(Millis(1000), Millis(3500));
        shape.leader_is_blind = rng.percent(50);
        shape.outage = rng.percent(40).then(|| outage(&mut rng));
        let mut room = Rng::new(seed, "room");
        let spare = u8::from(room.percent(60));
        shape.room_for = room.percent(30).then(|| shape.instances_per_host + spare);
        Self { shape, kinds, pause, chaos: CHAOS }
    }

    /// Returns its mix of faults in words.
    pub fn mix(&self) -> String {
        let kinds: Vec<String> = self.kinds.iter().map(|kind| format!("{kind:?}").to_lowercase()).collect();
        format!("a fault each {} on average: {}", self.pause, kinds.join(", "))
    }

    /// Returns the same plan where the instances are Nova's: it misbehaves too, and nobody moves them behind its back.
    #[must_use]
    pub fn on_nova(mut self) -> Self {
        self.shape = Shape { nova: true, room_for: None, ..self.shape };
        self.kinds.retain(|kind| *kind != Kind::Hands);
        self.kinds.extend([Kind::Nova, Kind::Guests]);
        self
    }

    /// Returns the same plan with the faults of the hosts' lifecycle, if there is one.
    #[must_use]
    pub fn with_lifecycle(mut self, lifecycle: Option<Lifecycle>) -> Self {
        self.shape.lifecycle = lifecycle;
        if lifecycle.is_some() {
            self.kinds.extend([Kind::Lifecycle, Kind::Orders]);
        }
        self
    }

    /// Returns the same plan with defined guests. They may be started by hand, so every host has room for all.
    #[must_use]
    pub fn with_defined_guests(mut self) -> Self {
        self.shape = Shape { defined: true, room_for: None, ..self.shape };
        self.kinds.push(Kind::Owners);
        self
    }

    /// Returns the same plan with versions of disks and state. Its guests must be defined.
    #[must_use]
    pub fn with_versions(mut self) -> Self {
        self.shape.versions = true;
        self.kinds.extend([Kind::Writes, Kind::Writes]);
        self
    }

    /// Returns the same plan with monitors, and with the faults that they find. Its guests must be defined or Nova's.
    #[must_use]
    pub fn with_monitors(mut self) -> Self {
        self.shape.monitors = true;
        self.kinds.extend([Kind::GuestFaults, Kind::GuestFaults, Kind::HostFaults]);
        self
    }
}

fn workload(rng: &mut Rng) -> Workload {
    Workload {
        clients: rng.between(2, 4),
        write_percent: *rng.pick(&[20, 50, 80]).unwrap_or(&50),
        pause_max: rng.time(Millis(1500), Millis(6000)),
    }
}

/// About as long as the silence that condemns, or longer than an agent needs to call again.
fn outage(rng: &mut Rng) -> Outage {
    if rng.percent(50) {
        Outage::OneHost(rng.time(Millis(200), Millis(5000)))
    } else {
        Outage::EveryHost(rng.time(Millis(500), Millis(12_000)))
    }
}

/// Most clocks are right; some are off by up to 2 %.
fn drift(rng: &mut Rng) -> i32 {
    if rng.percent(70) { 0 } else { i32::try_from(rng.between(0, 40_000)).unwrap_or(0) - 20_000 }
}

impl Shape {
    /// Returns what happens once everything is healed and well.
    pub fn last(&self) -> LastBlow {
        match (self.one_stays_off, self.leader_is_blind) {
            (false, _) => LastBlow::None,
            (true, false) => LastBlow::Host,
            (true, true) => LastBlow::HostAndLeadersLine,
        }
    }

    /// Returns the memory of a host for instances, in MiB.
    pub fn memory_mib(&self) -> u64 {
        self.room_for.map_or(MEMORY_MIB, |room_for| u64::from(room_for) * INSTANCE_MEMORY_MIB)
    }

    /// Returns the settings and the segment.
    pub fn policy(&self) -> (Settings, Segment) {
        let platform = if self.nova { Platform::NovaSharedDisks } else { Platform::Libvirt };
        let (settings, segment) = self.profile.policy();
        let check_interval = self.lifecycle.and_then(|life| life.check_interval).unwrap_or(segment.check_interval);
        let restarts = Rules { restart_instances: true, max_restart_attempts: 1, ..Rules::default() };
        let rules = if self.nova { restarts } else { Rules::default() };
        (settings, Segment { check_interval, platform, rules, ..segment })
    }

    /// Returns whether its hosts are pinged on the storage network.
    pub fn storage_ping(&self) -> bool {
        self.ping && self.lifecycle.is_some_and(|life| life.storage_ping)
    }

    /// Returns what kind of guests its hosts have.
    pub fn guests(&self) -> Guests {
        if self.defined { Guests::Guarded } else { Guests::Transient }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.shape, self.mix())
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { controllers, hosts, instances_per_host, profile, drift, host_drift, snapshot_after, .. } = self;
        let instances = u32::from(*hosts) * u32::from(*instances_per_host);
        write!(f, "{controllers} controllers, {hosts} hosts, {instances} instances, {profile:?} settings, ")?;
        write!(f, "a snapshot each {snapshot_after} entries, clocks off by {drift:?} ppm")?;
        if !host_drift.is_empty() {
            write!(f, " and those of the hosts by {host_drift:?}")?;
        }
        let Workload { clients, write_percent, pause_max } = self.workload;
        write!(f, "; {clients} clients call within {pause_max} each, and write {write_percent} times in 100")?;
        if let Some(room_for) = self.room_for {
            write!(f, "; room for {room_for} on each host")?;
        }
        if self.ping {
            f.write_str("; hosts are pinged")?;
        }
        if self.storage_ping() {
            f.write_str(" on two networks")?;
        }
        if self.lifecycle.is_some() {
            write!(f, "; the newest cluster version, a check each {}", self.policy().1.check_interval)?;
        }
        if self.nova {
            f.write_str("; the instances are Nova's")?;
        }
        if self.defined {
            f.write_str("; the guests are defined")?;
        }
        if self.monitors {
            f.write_str("; agents have monitors")?;
        }
        self.means.fmt(f)?;
        match self.outage {
            None => {}
            Some(Outage::OneHost(length)) => write!(f, "; once all is well, one host loses the network for {length}")?,
            Some(Outage::EveryHost(length)) => {
                write!(f, "; once all is well, the hosts lose the network for {length}")?
            }
        }
        f.write_str(match self.last() {
            LastBlow::None => "",
            LastBlow::Host => "; in the end one host stays off",
            LastBlow::HostAndLeadersLine => "; in the end one host stays off, whose BMC the leader does not reach",
        })
    }
}

#[cfg(test)]
mod tests;
