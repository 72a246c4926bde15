//! Model of a host: its true state, and its agent's inventory (`node/core/src/agent/inventory.rs`).

use quorumfence_machine::{
    AgentReport, BootId, HostId, InstanceId, InstanceReport, InstanceState, LogIndex, Millis, Token,
};

/// The instance that every story is about.
pub(crate) const INSTANCE: InstanceId = InstanceId([7; 16]);

/// A hypervisor host.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) host: HostId,
    pub(crate) memory_mib: u64,
    /// The boot that runs; `None` while it has no power.
    pub(crate) boot: Option<BootId>,
    pub(crate) copy: Presence,
    /// Whether a live migration took the instance away in this boot.
    pub(crate) has_left: bool,
    /// Whether its definition stays when it does not run (libvirt: a persistent domain).
    pub(crate) is_defined: bool,
    /// Whether no controller reaches it.
    pub(crate) is_cut_off: bool,
    /// Whether its hypervisor leaves its agent without an answer.
    pub(crate) is_stuck: bool,
    /// A start that the log has just allowed, and before which the agent's whole process stands still until then.
    pub(crate) held: Option<(Token, Millis)>,
    agent: Agent,
}

/// What is there of the instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Absent,
    /// A live migration brings it.
    Incoming,
    Runs,
}

/// What an agent's process knows.
#[derive(Debug, Default)]
struct Agent {
    /// The last entry that a controller told it of.
    told: LogIndex,
    /// The entry that its next list must know of.
    asked: Option<LogIndex>,
    /// The last list that said something new.
    last: Option<AgentReport>,
    /// Under which token it has started the instance.
    started: Option<Token>,
}

impl Machine {
    pub(crate) fn new(host: HostId, boot: BootId, memory_mib: u64) -> Self {
        Self {
            host,
            memory_mib,
            boot: Some(boot),
            copy: Presence::Absent,
            has_left: false,
            is_defined: false,
            is_cut_off: false,
            is_stuck: false,
            held: None,
            agent: Agent::default(),
        }
    }

    /// Returns the boot that controllers hear.
    pub(crate) fn heard(&self) -> Option<BootId> {
        self.boot.filter(|_| !self.is_cut_off)
    }

    pub(crate) fn runs(&self) -> bool {
        self.copy == Presence::Runs
    }

    pub(crate) fn loses_power(&mut self) {
        (self.boot, self.copy, self.has_left, self.is_stuck) = (None, Presence::Absent, false, false);
        self.restarts_agent();
    }

    /// Starts the agent's process again: it knows nothing of what it was told or said.
    pub(crate) fn restarts_agent(&mut self) {
        (self.agent, self.held) = (Agent::default(), None);
    }

    /// Returns whether its agent starts the instance if it is ordered to: it has listed what is there, and did not see it.
    pub(crate) fn would_start(&self) -> bool {
        let last = self.agent.last.as_ref();
        last.is_some_and(|last| last.instances.iter().all(|row| !row.state.is_here()))
    }

    /// Returns whether its agent knows that it has started the instance under a token.
    pub(crate) fn has_started(&self, token: Token) -> bool {
        self.agent.started == Some(token)
    }

    pub(crate) fn remembers_start(&mut self, token: Token) {
        self.agent.started = Some(token);
    }

    /// Takes the answer to a heartbeat: the last applied entry, and the one that a list is wanted of.
    pub(crate) fn is_told(&mut self, applied: LogIndex, asked: Option<LogIndex>) {
        if self.held.is_some() {
            return;
        }
        self.agent.told = self.agent.told.max(applied);
        self.agent.asked = self.agent.asked.max(asked);
    }

    /// Has the agent list what is there. A list that says the same is kept back, unless a later one was asked for.
    pub(crate) fn list(&mut self, now: Millis) -> Option<&AgentReport> {
        let boot = self.boot.filter(|_| !self.is_stuck && self.held.is_none())?;
        let report = AgentReport {
            boot,
            system_uuid: None,
            memory_mib: self.memory_mib,
            instances: self.state().map(row).into_iter().collect(),
            cannot_refuse: false,
            listed: now,
            as_of: Some(self.agent.told),
            details: Default::default(),
        };
        let says_the_same = self.agent.last.as_ref().is_some_and(|last| {
            let same = AgentReport { listed: last.listed, as_of: last.as_of, ..report.clone() };
            last.as_of >= self.agent.asked && *last == same
        });
        if says_the_same {
            return None;
        }
        self.agent.last = Some(report);
        self.agent.last.as_ref()
    }

    /// Returns what the agent says first on a new session.
    pub(crate) fn last_list(&self) -> Option<&AgentReport> {
        self.agent.last.as_ref()
    }

    fn state(&self) -> Option<InstanceState> {
        match self.copy {
            Presence::Runs => Some(InstanceState::Running),
            Presence::Incoming => Some(InstanceState::Moving),
            Presence::Absent if self.has_left => Some(InstanceState::Migrated),
            Presence::Absent => self.is_defined.then_some(InstanceState::Stopped),
        }
    }
}

fn row(state: InstanceState) -> InstanceReport {
    InstanceReport {
        id: INSTANCE,
        name: "vm1".into(),
        state,
        ha_enabled: true,
        priority: 500,
        memory_mib: 64,
        definition: "<domain/>".into(),
        details: Default::default(),
    }
}
