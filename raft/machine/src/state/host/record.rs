//! The replicated record of a host, with its state and the votes about it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::command::{Enrolment, Evidence, Verdict};
use crate::id::{BootId, ControllerId, HostId, SegmentId};
use crate::lifecycle::HostLife;
use crate::openstack::service::Availability;
use crate::segment::Label;
use crate::state::AgentFacts;
use crate::time::ClusterTime;
use crate::token::{LogIndex, Token};

/// A hypervisor host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Host {
    /// Its name.
    pub id: HostId,
    /// Whether an agent holds a certificate for this name.
    pub agent_joined: bool,
    /// Where it belongs and how to reach it; `None` until it is enrolled.
    pub enrolment: Option<Enrolment>,
    /// What its agent reported; `None` before the first report.
    pub agent: Option<AgentFacts>,
    /// Its maintenance; `None` while it is in service.
    pub maintenance: Option<Maintenance>,
    /// Where it is on its way from admission to fence and back.
    pub state: HostState,
    /// The current verdict of each controller.
    pub votes: BTreeMap<ControllerId, CastVote>,
    /// The attributes that Masakari's clients store with it.
    #[serde(default)]
    pub label: Label,
    /// Whether it takes guests.
    #[serde(default)]
    pub service: Availability,
    /// Planned stops, orders and quarantine.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub life: Added<HostLife>,
}

/// A host's maintenance record.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Maintenance {
    /// The reason that was given for it.
    pub reason: String,
    /// The entry that started it.
    pub since: LogIndex,
}

/// Where a host is between admission and fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HostState {
    /// Never admitted, so silence does not make it lost.
    New,
    /// Admitted with this boot.
    Up {
        /// The admitted boot.
        boot: BootId,
    },
    /// A majority sees it dead, it has rebooted, or an operator has ordered its fence. No fence is decided yet.
    Lost {
        /// The boot that is lost.
        boot: BootId,
        /// The entry that made it lost.
        at: LogIndex,
    },
    /// A fence is decided and not proven.
    Fencing {
        /// The fence.
        token: Token,
    },
    /// It is proven unable to run. It stays so until another boot is admitted.
    Fenced {
        /// The fence.
        token: Token,
    },
}

/// One controller's current verdict.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CastVote {
    /// The verdict.
    pub verdict: Verdict,
    /// The entry that brought it.
    pub at: LogIndex,
    /// When it was cast.
    pub clock: ClusterTime,
    /// What it rests on.
    pub evidence: Evidence,
}

impl Host {
    pub(in crate::state) fn joined(id: HostId) -> Self {
        Self {
            id,
            agent_joined: true,
            enrolment: None,
            agent: None,
            maintenance: None,
            state: HostState::New,
            votes: BTreeMap::new(),
            label: Label::default(),
            service: Availability::default(),
            life: Added::default(),
        }
    }

    /// Returns the address of its BMC, as its agent reports it.
    pub fn reported_bmc(&self) -> Option<core::net::IpAddr> {
        *self.agent.as_ref()?.details.as_ref()?.bmc_address
    }

    /// Returns the admitted boot when the host is up.
    pub fn up_boot(&self) -> Option<BootId> {
        match self.state {
            HostState::Up { boot } => Some(boot),
            HostState::New | HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => None,
        }
    }

    /// Returns the boot that votes are about: the admitted one, up or lost, until a fence is decided.
    pub(crate) fn admitted_boot(&self) -> Option<BootId> {
        match self.state {
            HostState::Up { boot } | HostState::Lost { boot, .. } => Some(boot),
            HostState::New | HostState::Fencing { .. } | HostState::Fenced { .. } => None,
        }
    }

    /// Returns the segment of an enrolled host.
    pub fn segment(&self) -> Option<&SegmentId> {
        self.enrolment.as_ref().map(|enrolment| &enrolment.segment)
    }

    /// Returns the fence that the host is in, decided or proven.
    pub fn fence(&self) -> Option<Token> {
        match self.state {
            HostState::Fencing { token } | HostState::Fenced { token } => Some(token),
            HostState::New | HostState::Up { .. } | HostState::Lost { .. } => None,
        }
    }
}
