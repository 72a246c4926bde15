//! Test fixtures: states built by applying commands.

#![allow(clippy::unwrap_used, reason = "only tests use this module")]

use quorumfence_machine::{
    Actor, AgentReport, BootId, Change, ClusterId, ClusterTime, Command, ControllerId, Device, Driver, Enrolment,
    HostId, InstanceId, InstanceReport, InstanceState, JoinTokenId, Joiner, Level, LogIndex, Millis, Reply, Role,
    Segment, Settings, State, SystemUuid, Version, Vote, WallMillis,
};

/// A state and the index of its last entry.
#[derive(Debug, Default)]
pub struct Log {
    pub state: State,
    at: u64,
}

pub fn host(name: &str) -> HostId {
    name.parse().expect("tests use good names")
}

pub fn boot(number: u8) -> BootId {
    BootId([number; 16])
}

pub const ME: ControllerId = ControllerId(1);

/// The changes that create an armed cluster with these hosts, joined and enrolled.
pub fn founding(settings: Settings, hosts: &[&str]) -> Vec<Change> {
    let id: JoinTokenId = "t".parse().expect("a good name");
    let secret_hash = [7; 32];
    let uses = u32::try_from(hosts.len()).expect("tests have few hosts").max(100);
    let mut changes = vec![
        Change::ClusterCreate {
            cluster: ClusterId([1; 16]),
            name: "test".into(),
            address: "c1:1".into(),
            settings,
            version: Version::NEWEST,
        },
        Change::Arm { reason: "test".into() },
        Change::SegmentCreate { segment: Segment { check_interval: Millis(1000), ..Segment::default() } },
        Change::JoinTokenCreate { id: id.clone(), secret_hash, role: Role::Agent, life: Millis(60_000), uses },
    ];
    for name in hosts {
        let joiner = Joiner::Agent { host: host(name) };
        changes.push(Change::Join { id: id.clone(), secret_hash, joiner });
        changes.push(Change::HostEnrol { host: host(name), enrolment: enrolment(name, "secret") });
    }
    changes
}

pub fn enrolment(name: &str, password: &str) -> Enrolment {
    let device = Device {
        driver: Driver::Laboratory,
        address: format!("bmc-{name}:623"),
        user: "admin".into(),
        sealed_password: password.into(),
        suite: None,
        identity: Some(SystemUuid([1; 16])),
        details: Default::default(),
    };
    Enrolment {
        segment: Segment::default().id,
        ping: None,
        health: None,
        levels: vec![Level { devices: vec![device] }],
        more_probes: Default::default(),
    }
}

pub fn instance(number: u8, state: InstanceState) -> InstanceReport {
    InstanceReport {
        id: InstanceId([number; 16]),
        name: format!("vm{number}"),
        state,
        ha_enabled: true,
        priority: 500,
        memory_mib: 512,
        definition: "<domain/>".into(),
        details: Default::default(),
    }
}

pub fn report(number: u8, instances: Vec<InstanceReport>) -> AgentReport {
    AgentReport {
        boot: boot(number),
        system_uuid: None,
        memory_mib: 16_384,
        instances,
        cannot_refuse: false,
        listed: Millis(0),
        as_of: None,
        details: Default::default(),
    }
}

impl Log {
    /// A cluster whose only voter is [`ME`], with these hosts.
    pub fn of(hosts: &[&str]) -> Self {
        let mut log = Self::default();
        for change in founding(Settings::default(), hosts) {
            log.apply(Actor::Controller(ME), change).expect("the cluster can be founded");
        }
        log
    }

    /// The same with so many hosts: h0000, h0001 and so on.
    pub fn of_many(count: usize) -> Self {
        let names: Vec<String> = (0..count).map(|number| format!("h{number:04}")).collect();
        Self::of(&names.iter().map(String::as_str).collect::<Vec<_>>())
    }

    pub fn apply(&mut self, by: Actor, change: Change) -> Result<Reply, quorumfence_machine::Rejected> {
        self.at += 1;
        let clock = ClusterTime(self.at * 10);
        let command = Command { by, wall: WallMillis(0), clock, request: None, change };
        self.state.apply(LogIndex(self.at), &command).reply
    }

    pub fn last(&self) -> LogIndex {
        LogIndex(self.at)
    }

    pub fn vote(&mut self, votes: Vec<Vote>) {
        self.apply(Actor::Controller(ME), Change::Votes { controller: ME, votes }).expect("this controller votes");
    }

    pub fn report(&mut self, name: &str, report: AgentReport) {
        let change = Change::AgentReport { host: host(name), report };
        self.apply(Actor::Agent(host(name)), change).expect("the host is known");
    }
}
