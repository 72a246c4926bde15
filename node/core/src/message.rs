//! Messages between agents and controllers.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::{
    AgentReport, Answer, BootId, Custody, DiskList, DiskOrders, DiskQuestion, DiskWriter, HostId, InstanceId,
    LeaseAnswer, LogIndex, Millis, Order, PeerReading, StateUpload, StopKind,
};
use quorumfence_raft::Peer;

/// From an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentMessage {
    /// A heartbeat.
    Beat(Beat),
    /// Its facts and instances: sent at connect and whenever they changed.
    Report(Arc<AgentReport>),
    /// The outcome of an order.
    Answer(Answer),
    /// The storage heartbeats that an acknowledgement asked about.
    Peers(Vec<PeerReading>),
    /// A copy of a guest's TPM state or UEFI variables.
    State(Arc<StateUpload>),
    /// Asks for the lease of the host's watchdog, at this time on its feeder's clock.
    Renew(Millis),
    /// Asks who else may write some disks. The answer has the same number.
    DiskQuestion(u64, DiskQuestion),
    /// Asks for the list of all protected guests' disks.
    ListDisks,
    /// Its leftovers and snapshot records: sent to one controller, until the log has them.
    Definitions(DefinitionReport),
    /// The addresses of its machine: sent at connect, and whenever they have changed.
    Addresses(BTreeSet<IpAddr>),
    /// Asks whether the log has an arrival. Until it does, there is no answer.
    ArrivalQuestion(Arrival),
}

/// A guest that a live migration is about to bring to an agent's host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Arrival {
    /// The guest.
    pub instance: InstanceId,
    /// The time of the first report that lists it, on the agent's own clock.
    pub listed: Millis,
}

/// One heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Beat {
    /// Its number on this stream.
    pub sequence: u64,
    /// The running boot.
    pub boot: BootId,
    /// When it was sent, on the agent's own clock.
    pub sent: Millis,
    /// What is left of the agent's lease.
    pub lease_left: Millis,
    /// Whether the agent runs in laboratory mode.
    pub laboratory: bool,
    /// The next one is sent after this long, unless an answer asks for more.
    pub next_within: Millis,
    /// Opted-in instances that the host would start by itself when it boots.
    pub autostarts: u32,
    /// The hypervisor did not list its guests when it was asked last.
    pub hypervisor_down: bool,
    /// The agent has died several times in a row, each time soon after its start.
    pub crash_looping: bool,
    /// The agent is about to stop.
    pub stop: Option<StopKind>,
}

/// To an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerMessage {
    /// A heartbeat arrived.
    Ack(Ack),
    /// An order to start or stop an instance.
    Order(Order),
    /// The answer to [`AgentMessage::Renew`], which a quorum has confirmed.
    Lease(LeaseAnswer),
    /// The answer to the [`AgentMessage::DiskQuestion`] of this number, which a quorum has confirmed.
    DiskAnswer(u64, Option<DiskWriter>),
    /// The answer to [`AgentMessage::ListDisks`].
    DiskList(Arc<DiskList>),
    /// Follows the acknowledgement after which the orders differ from the last ones on this stream. Until the first
    /// arrive, they are the default.
    DiskOrders(Arc<DiskOrders>),
    /// The answer to [`AgentMessage::ArrivalQuestion`].
    ArrivalLogged(Arrival),
}

/// The controller membership.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Controllers {
    /// The log entry of this membership. Agents ignore the older list of a lagging controller: it might name no current
    /// member.
    pub at: LogIndex,
    /// The controllers, sorted by id.
    pub peers: Vec<Peer>,
}

/// The answer to a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    /// The heartbeat's number.
    pub sequence: u64,
    /// The heartbeat's send time on the agent's clock, echoed.
    pub sent: Millis,
    /// The boot of this host that the log admits; `None` while none is.
    pub admitted: Option<BootId>,
    /// The controllers. Empty when they are those of the last answer on this stream.
    pub controllers: Arc<Controllers>,
    /// How often heartbeats are wanted.
    pub heartbeat_interval: Millis,
    /// Requests an inventory as of this entry: the agent has started instances that it has not listed yet.
    pub list_as_of: Option<LogIndex>,
    /// The last entry that this controller has applied.
    pub applied: LogIndex,
    /// The agent's certificate is to be renewed at once if its signer did not know this entry.
    pub renew: Option<LogIndex>,
    /// What the log says about the host's guests; `None` if it is the same as in the last answer on this stream.
    pub custody: Option<Arc<Custody>>,
    /// If the heartbeat announced a stop: whether the log has it, or cannot take it.
    pub stop_logged: Option<bool>,
    /// The silent hosts whose storage heartbeats the agent is to read.
    pub watch: Vec<HostId>,
}
