//! Messages of the agent's state machine: its inputs, its outputs, and the values that they carry.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{GuestRecord, Inventory};
use crate::added::Added;
use crate::id::{BootId, ControllerId, HostId, InstanceId};
use crate::outcome::{InstanceState, Outcome, Refusal};
use crate::time::Millis;
use crate::token::Token;
use crate::work::Stray;

/// An order of the leader to one host's agent.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Order {
    /// The decision that it rests on.
    pub token: Token,
    /// The guest.
    pub instance: InstanceId,
    /// The boot of the host that it is meant for.
    pub boot: BootId,
    /// What to do.
    pub action: Action,
}

/// What to do with a guest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Action {
    /// Start it from this definition (libvirt XML).
    Start {
        /// The definition.
        definition: String,
    },
    /// Stop it: the log gives it to another host.
    Stop,
}

/// The answer to an order.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Answer {
    /// The order's token.
    pub token: Token,
    /// The order's guest.
    pub instance: InstanceId,
    /// What the agent saw.
    pub outcome: Outcome<InstanceState>,
    /// The hypervisor's reason for a refusal.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub reason: Added<String>,
}

/// An order that the agent never runs again, because it was refused or carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Refused {
    /// The guest.
    pub instance: InstanceId,
    /// The order's token.
    pub token: Token,
    /// Why it was refused; `None` where it was carried out.
    pub refusal: Option<Refusal>,
}

/// Who may run a guest, read from the log through a quorum.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Holder {
    /// The host.
    pub host: HostId,
    /// The decision that says so.
    pub token: Token,
    /// The boot of the host that is to start it; `None` once the start is committed.
    pub boot: Option<BootId>,
}

/// The result of a quorum read about one guest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Holding {
    /// Who may run it; `None` when nobody may, or the log does not know it.
    pub holder: Option<Holder>,
    /// Its copies that are to be stopped.
    pub strays: Vec<Stray>,
    /// What else the asking agent needs to know; `None` from a controller of release 0.1.0.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub guest: Added<Option<Box<GuestRecord>>>,
}

/// An input to the agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// A controller answered a heartbeat that was sent at `sent`.
    Acknowledged {
        /// The controller.
        from: ControllerId,
        /// When the heartbeat was sent, on this agent's clock.
        sent: Millis,
        /// The boot of this host that the log admits; `None` while none is.
        admitted: Option<BootId>,
    },
    /// The present members of the cluster. The lease needs answers from a majority of them.
    Controllers(BTreeSet<ControllerId>),
    /// A controller has sent an order.
    Order {
        /// The controller that sent it, and gets the answer.
        from: ControllerId,
        /// The order.
        order: Order,
    },
    /// A quorum read of who holds a guest ended; `Unknown` when no quorum answered.
    Holder {
        /// The guest.
        instance: InstanceId,
        /// When it was asked, on this agent's clock.
        asked: Millis,
        /// The answer.
        holding: Outcome<Holding>,
    },
    /// A new inventory from the hypervisor. It MUST reach the agent before it reaches the log.
    Inventory(Inventory),
    /// The hypervisor answered.
    Hypervisor {
        /// The guest.
        instance: InstanceId,
        /// The token of the order that it was asked under.
        token: Token,
        /// What it said.
        outcome: Outcome<InstanceState>,
    },
}

/// An effect that the agent requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Ask the controllers, through a quorum, who holds the guest; the answer comes back as [`Input::Holder`].
    AskHolder {
        /// The guest.
        instance: InstanceId,
    },
    /// Run the order on the hypervisor, if [`super::Agent::dispatch`] allows it; the answer comes back as
    /// [`Input::Hypervisor`].
    Carry {
        /// The order.
        order: Order,
    },
    /// Send the result of an order to a controller.
    Answer {
        /// The controller.
        to: ControllerId,
        /// The result.
        answer: Answer,
    },
    /// The log admits this host's boot, or does not any more.
    Admitted(bool),
}
