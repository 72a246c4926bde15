//! Observations: the facts that worlds record, and the checkers' only input.

use std::collections::BTreeMap;
use std::fmt;

pub use quorumfence_drivers::lab::GuestChange;
use quorumfence_machine::{
    BootId, ControllerId, Event, HostId, InstanceId, LogIndex, Millis, Remedy, Segment, Settings, StopKind, Token,
};
use serde::{Deserialize, Serialize};

/// One thing that was seen, with the time of the world.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// When, since the world opened.
    pub at: Millis,
    /// What.
    pub seen: Seen,
}

/// What was seen. Hardware tells the truth; controllers and clients tell what they did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "seen", rename_all = "kebab-case")]
#[expect(
    clippy::large_enum_variant,
    reason = "the opening is matched by its fields everywhere, and histories are short"
)]
pub enum Seen {
    /// The run begins. First in every history.
    Opened {
        /// What the run is called: a seed or a scenario.
        run: String,
        /// The settings that the cluster was given.
        settings: Settings,
        /// The one segment that all hosts are in.
        segment: Segment,
    },
    /// A host has so much memory for instances, and each of those that it begins with needs so much, in MiB.
    Memory { host: HostId, mib: u64, needs: BTreeMap<InstanceId, u64> },
    /// A host lost its power, and with it everything that ran there.
    PowerOff { host: HostId, cause: Cause },
    /// A host got its power back, in a new boot.
    PowerOn { host: HostId, boot: BootId },
    /// A step in a host's lifecycle. Only the simulation records these.
    Host { host: HostId, fact: HostFact },
    /// A host's BMC took an off order. It may obey later, or never.
    OffTaken { host: HostId },
    /// An instance began to run. The token is that of the start order; none when the product did not order it.
    Started { instance: InstanceId, host: HostId, token: Option<Token> },
    /// An instance ended, by order or with its host.
    Ended { instance: InstanceId, host: HostId },
    /// The storage sees two hosts write the volume of one instance.
    Corrupted { instance: InstanceId, writers: [HostId; 2] },
    /// Something was done to a defined guest.
    Changed { instance: InstanceId, host: HostId, change: GuestChange },
    /// The guests that the leader shows to operators as down or unknown, and as running twice.
    Shown { down: Vec<InstanceId>, twice: Vec<InstanceId> },
    /// What operators are told about a guest at the moment that its host fails.
    Forecast { instance: InstanceId, host: HostId, outlook: Foretold },
    /// A finding has begun to need a person, although only routine work was done.
    NeedlessAlarm { code: String, text: String },
    /// Nova was told that a host is down, and takes it for that.
    TakenDown { host: HostId },
    /// Nova took an order for an instance that was reported to have crashed.
    RemedyTaken { instance: InstanceId, notification: LogIndex, remedy: Remedy },
    /// Nova took an order to move an instance away from a host.
    EvacuationTaken { instance: InstanceId, host: HostId },
    /// Nova is done with that order: it moved the instance there, or says that it did not.
    EvacuationEnded { instance: InstanceId, to: Option<HostId> },
    /// A controller sent an off order on its way to a host's BMC.
    OffSent { controller: ControllerId, host: HostId },
    /// A controller applied an entry of its log.
    Applied {
        controller: ControllerId,
        index: LogIndex,
        /// A hash of what the entry says: replicas whose entries differ are detected by contents, not by ids.
        content: u64,
        /// What it changed.
        events: Vec<Event>,
        /// A fingerprint of the whole state behind it, for some of the entries.
        digest: Option<String>,
    },
    /// A controller's state was replaced by a snapshot that ends at this entry.
    Installed { controller: ControllerId, index: LogIndex },
    /// A controller stopped.
    Stopped { controller: ControllerId, why: Stop },
    /// A controller runs, with what its disk says it has applied.
    Running { controller: ControllerId, applied: LogIndex },
    /// A client sent a request through a controller.
    Called { call: u64, controller: ControllerId, request: Request },
    /// The client was answered. A call that nobody answers is unknown for ever.
    Answered { call: u64, answer: Answer },
    /// The nemesis did something, in the words of the script.
    Fault { what: String },
    /// A host loses its power with a guest that was started there by hand, and that the log still has as stopped.
    RunNotReported { instance: InstanceId },
    /// The log has heard that a guest is stopped, which somebody had shut down by hand.
    StopReported { instance: InstanceId },
    /// `status --check` was run. These are the guests that it names as down, if it fails.
    StatusChecked { named: Vec<InstanceId> },
    /// Every fault is healed; liveness counts from here.
    Healed,
    /// The run ends.
    Closed,
    /// The run was detected. Last in a history that is written: not everything that detects is a public fact.
    Convicted { promise: String, why: String },
}

/// The outlook of one guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Foretold {
    /// It would run there, after about so long.
    Recovered { target: Option<HostId>, after: Millis },
    /// It would not be recovered, because of a finding with this code.
    Blocked(String),
    /// That is unknown, because of such a finding.
    Unknown(String),
}

impl fmt::Display for Foretold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Recovered { target, after } => {
                write!(f, "recovered on {} after about {after}", target.as_ref().map_or("some host", HostId::as_str))
            }
            Self::Blocked(code) => write!(f, "not recovered ({code})"),
            Self::Unknown(code) => write!(f, "unknown ({code})"),
        }
    }
}

/// A step in a host's lifecycle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostFact {
    /// It is enrolled with probe addresses on this many networks: management, then storage.
    Probed { networks: u8 },
    /// Its agent has monitors, and writes storage heartbeats.
    Monitored,
    /// Ceph begins or ceases to refuse it.
    Blocklist { is_listed: bool },
    /// Its release of a boot's file locks has arrived. `living` is the host that still runs that boot.
    ReleasedLocks { living: Option<HostId> },
    /// It has begun a slow boot, which lasts until its agent starts.
    Booting,
    /// Its agent started.
    AgentStarted,
    /// Its agent announced a stop, which this many controllers acknowledged, and ends.
    StopAnnounced { kind: StopKind, acknowledged: usize },
    /// A controller sent a power-on order for it.
    OnSent { controller: ControllerId },
    /// Its outlet was sent an off order that was meant for another host.
    WrongOutlet { meant: HostId },
    /// The name of the condition that the leader shows to operators at the end of a run.
    Shown { condition: Option<String> },
}

impl HostFact {
    fn describe(&self, host: &HostId, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Probed { networks } => write!(f, "{host} is probed on {networks} network(s)"),
            Self::Monitored => write!(f, "{host} has monitors"),
            Self::Blocklist { is_listed: true } => write!(f, "Ceph refuses {host}"),
            Self::Blocklist { is_listed: false } => write!(f, "Ceph accepts {host} again"),
            Self::ReleasedLocks { living: None } => write!(f, "{host} releases the file locks of an ended boot"),
            Self::ReleasedLocks { living: Some(living) } => write!(f, "{host} releases the file locks of {living}"),
            Self::Booting => write!(f, "{host} is booting"),
            Self::AgentStarted => write!(f, "the agent of {host} starts"),
            Self::StopAnnounced { kind, acknowledged } => {
                let what = match kind {
                    StopKind::Agent => "its stop",
                    StopKind::Host => "a shutdown",
                };
                write!(f, "the agent of {host} has announced {what} to {acknowledged} controller(s), and ends")
            }
            Self::WrongOutlet { meant } => write!(f, "the order for {meant} goes to the outlet of {host}"),
            Self::OnSent { controller } => write!(f, "{controller} sends a power-on order for {host}"),
            Self::Shown { condition } => {
                write!(f, "status shows {host}: {}", condition.as_deref().unwrap_or("no condition"))
            }
        }
    }
}

/// Who cut a host's power.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// Its BMC, on order.
    Bmc,
    /// Somebody or something outside the product.
    Outside,
    /// Its watchdog, which nobody fed.
    Watchdog,
}

/// Why a controller stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stop {
    /// Its process was killed; the kernel kept what it wrote.
    Killed,
    /// Its power was cut; what was not synced is lost.
    PowerCut,
    /// It ended itself, for this reason.
    Itself(String),
}

/// What a client asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// A change whose event carries this text, which no other change of the run carries.
    Write { text: String },
    /// A linearizable read of the last applied entry.
    Read,
}

/// What a client was told.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// The change is committed at this entry.
    Written(LogIndex),
    /// The read saw everything up to this entry.
    Read(LogIndex),
    /// Nothing was changed.
    Refused(String),
    /// It may or may not have happened.
    Unknown(String),
}

impl fmt::Display for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, millis) = (self.at.0 / 1000, self.at.0 % 1000);
        write!(f, "{seconds:>5}.{millis:03}  {}", self.seen)
    }
}

impl fmt::Display for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Opened { run, .. } => write!(f, "run {run} begins"),
            Self::Memory { host, mib, .. } => write!(f, "{host} has {mib} MiB for instances"),
            Self::PowerOff { host, cause: Cause::Bmc } => write!(f, "{host} goes off, by its BMC"),
            Self::PowerOff { host, cause: Cause::Outside } => write!(f, "{host} loses its power"),
            Self::PowerOff { host, cause: Cause::Watchdog } => write!(f, "{host} goes off, by its watchdog"),
            Self::PowerOn { host, boot } => write!(f, "{host} goes on, boot {boot}"),
            Self::Host { host, fact } => fact.describe(host, f),
            Self::OffTaken { host } => write!(f, "the BMC of {host} takes an off order"),
            Self::Started { instance, host, token: Some(token) } => {
                write!(f, "{instance} runs on {host}, token {token}")
            }
            Self::Started { instance, host, token: None } => write!(f, "{instance} runs on {host}"),
            Self::Ended { instance, host } => write!(f, "{instance} ends on {host}"),
            Self::Corrupted { instance, writers: [first, second] } => {
                write!(f, "{first} and {second} write the volume of {instance}")
            }
            Self::Changed { instance, host, change } => write!(f, "{instance} {change} on {host}"),
            Self::Shown { down, twice } => {
                write!(f, "status shows {} guest(s) down and {} running twice", down.len(), twice.len())
            }
            Self::Forecast { instance, host, outlook } => write!(f, "the forecast for {instance} on {host}: {outlook}"),
            Self::NeedlessAlarm { code, text } => write!(f, "a needless alarm: {text} [{code}]"),
            Self::TakenDown { host } => write!(f, "Nova takes {host} for down"),
            Self::RemedyTaken { instance, remedy, .. } => write!(f, "Nova takes an order to {remedy} {instance}"),
            Self::EvacuationTaken { instance, host } => write!(f, "Nova takes an order to move {instance} off {host}"),
            Self::EvacuationEnded { instance, to: Some(host) } => write!(f, "Nova has moved {instance} to {host}"),
            Self::EvacuationEnded { instance, to: None } => write!(f, "Nova says that it did not move {instance}"),
            Self::OffSent { controller, host } => write!(f, "{controller} sends off to the BMC of {host}"),
            Self::Applied { controller, index, events, .. } => {
                write!(f, "{controller} applies {index}")?;
                events.iter().try_for_each(|event| write!(f, "; {event}"))
            }
            Self::Installed { controller, index } => write!(f, "{controller} installs a snapshot up to {index}"),
            Self::Stopped { controller, why: Stop::Killed } => write!(f, "{controller} is killed"),
            Self::Stopped { controller, why: Stop::PowerCut } => write!(f, "{controller} loses its power"),
            Self::Stopped { controller, why: Stop::Itself(why) } => write!(f, "{controller} ends itself: {why}"),
            Self::Running { controller, applied } => write!(f, "{controller} runs, applied up to {applied}"),
            Self::Called { call, controller, request: Request::Write { text } } => {
                write!(f, "call {call} at {controller}: write {text:?}")
            }
            Self::Called { call, controller, request: Request::Read } => write!(f, "call {call} at {controller}: read"),
            Self::Answered { call, answer: Answer::Written(index) } => write!(f, "call {call}: written at {index}"),
            Self::Answered { call, answer: Answer::Read(index) } => write!(f, "call {call}: read up to {index}"),
            Self::Answered { call, answer: Answer::Refused(why) } => write!(f, "call {call}: refused, {why}"),
            Self::Answered { call, answer: Answer::Unknown(why) } => write!(f, "call {call}: unknown, {why}"),
            Self::Fault { what } => write!(f, "fault: {what}"),
            Self::RunNotReported { instance } => write!(f, "the log never hears that {instance} was started"),
            Self::StopReported { instance } => write!(f, "the log hears that {instance} was shut down"),
            Self::StatusChecked { named } => write!(f, "status --check names {} guest(s) as down", named.len()),
            Self::Healed => f.write_str("everything is healed"),
            Self::Closed => f.write_str("the run ends"),
            Self::Convicted { promise, why } => write!(f, "{promise} is broken: {why}"),
        }
    }
}
