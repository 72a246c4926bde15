//! The log of a cluster with three voters, applied as it grows.

use std::collections::BTreeSet;

use quorumfence_machine::{
    Actor, Applied, BootId, Change, ClusterId, ClusterTime, Command, ControllerId, Device, Driver, Enrolment, Evidence,
    HostId, InvariantViolation, JoinTokenId, Joiner, Level, LogIndex, Millis, Rejected, Reply, Role, Segment, Settings,
    State, SystemUuid, Verdict, Version, Vote, WallMillis,
};

use crate::host::INSTANCE;

pub(crate) const VOTERS: [ControllerId; 3] = [ControllerId(1), ControllerId(2), ControllerId(3)];

/// The replicated state, and the story of how it became so.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) state: State,
    pub(crate) applied: LogIndex,
    pub(crate) now: Millis,
    /// What `State::check` found.
    pub(crate) flaws: Vec<InvariantViolation>,
    /// What happened, line by line; `None` while nobody reads it.
    pub(crate) story: Option<Vec<String>>,
}

impl Cluster {
    /// Founds an armed cluster without hosts. Nothing waits for longer than it must, and no brake holds: they have tests of
    /// their own.
    pub(crate) fn found(version: Version) -> Self {
        let mut cluster = Self::default();
        let settings = Settings {
            device_deadline: Millis(100),
            permit_life: Millis(400),
            late_delivery: Millis(1000),
            retry_pause: Millis(100),
            human_retry_pause: Millis(1000),
            fences_in_flight_max: 100,
            storm_fences_max: 1000,
            ..Settings::default()
        };
        let (name, address) = ("test".into(), "127.0.0.1:1".into());
        cluster.must(Change::ClusterCreate { cluster: ClusterId([9; 16]), name, address, settings, version });
        cluster.applied.0 += 1;
        cluster.state.apply_voters(cluster.applied, &BTreeSet::from(VOTERS));
        cluster.must(Change::SegmentCreate { segment: Segment { minimum_healthy_percent: 0, ..Segment::default() } });
        cluster.must(Change::Arm { reason: "a story begins".into() });
        cluster
    }

    /// Has an agent join, and enrols its host with one fencing device.
    pub(crate) fn enrol(&mut self, host: &HostId) {
        let id: JoinTokenId = format!("for-{host}").parse().expect("a host's name is one for a token");
        let secret_hash = [1; 32];
        let life = Millis(1000);
        self.must(Change::JoinTokenCreate { id: id.clone(), secret_hash, role: Role::Agent, life, uses: 1 });
        self.must(Change::Join { id, secret_hash, joiner: Joiner::Agent { host: host.clone() } });
        self.must(Self::enrolment(host));
    }

    /// Returns what puts a host into the segment, with one fencing device.
    pub(crate) fn enrolment(host: &HostId) -> Change {
        let device = Device {
            driver: Driver::Ipmi,
            address: format!("{host}-bmc:623"),
            user: "fence".into(),
            sealed_password: vec![1],
            suite: Some(3),
            identity: Some(SystemUuid([1; 16])),
            details: Default::default(),
        };
        let levels = vec![Level { devices: vec![device] }];
        let enrolment = Enrolment {
            segment: Segment::default().id,
            ping: None,
            health: None,
            levels,
            more_probes: Default::default(),
        };
        Change::HostEnrol { host: host.clone(), enrolment }
    }

    /// Admits a host that has listed for the first time.
    pub(crate) fn admit(&mut self, host: &HostId, boot: BootId) {
        for controller in VOTERS {
            let vote = Vote { host: host.clone(), verdict: Verdict::Alive { boot }, evidence: Evidence::default() };
            self.must(Change::Votes { controller, votes: vec![vote] });
        }
        self.must(Change::HostAdmit { host: host.clone(), boot });
    }

    pub(crate) fn apply(&mut self, change: Change) -> Result<Reply, Rejected> {
        self.applied.0 += 1;
        let (wall, clock) = (WallMillis(self.now.0), ClusterTime(self.now.0));
        let command = Command { by: Actor::Operator("ada".into()), wall, clock, request: None, change };
        let Applied { reply, events } = self.state.apply(self.applied, &command);
        self.flaws.extend(self.state.check());
        for event in events {
            self.trace(|| format!("  {event}").replace(&INSTANCE.to_string(), "vm1"));
        }
        if let Err(rejected) = &reply {
            self.trace(|| format!("  refused: {rejected}"));
        }
        reply
    }

    fn must(&mut self, change: Change) {
        self.apply(change).expect("nothing has gone wrong yet");
    }

    /// Adds a line to the story.
    pub(crate) fn trace(&mut self, line: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.push(format!("{:>9} {:<5} {}", self.now.to_string(), self.applied.to_string(), line()));
        }
    }
}
