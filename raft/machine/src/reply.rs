//! Replies and rejections: the results of applying a command.

use serde::{Deserialize, Serialize};

use crate::event::Event;
use crate::id::{ControllerId, HostId, InstanceId, JoinTokenId, SegmentId};
use crate::reason::Reason;
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// The result of applying one command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The answer to the proposer.
    pub reply: Result<Reply, Rejected>,
    /// What changed.
    pub events: Vec<Event>,
}

/// The answer to an accepted command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reply {
    /// The command succeeded, and has no value to return.
    Done,
    /// A controller id was allocated.
    Controller(ControllerId),
    /// A fence was decided.
    Fence(Token),
    /// A permit was granted; the index of its entry identifies it.
    Permit(LogIndex),
    /// A permit was granted that allows reading the power, and no order.
    ReadPermit(LogIndex),
}

/// The reason why a command was refused.
///
/// A rejection is stored in the replicated state with its request. Rewording a text inside `Invalid` or `Conflict`
/// would make replicas of different releases disagree (S8), so it needs a new cluster version.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
pub enum Rejected {
    /// The log already has a cluster.
    #[error("the cluster exists already")]
    ClusterExists,
    /// The log has no cluster.
    #[error("the cluster does not exist yet; run 'quorumfence cluster init' first")]
    NoCluster,
    /// No such host.
    #[error("host {0} is not known; 'quorumfence host list' shows the known ones")]
    UnknownHost(HostId),
    /// No such segment.
    #[error("segment {0} is not known; create it with 'quorumfence segment create {0}'")]
    UnknownSegment(SegmentId),
    /// The segment exists.
    #[error("segment {0} exists already")]
    SegmentExists(SegmentId),
    /// A setting or field breaks a rule.
    #[error("{0}")]
    Invalid(String),
    /// The join token is unknown, expired, used up, revoked, for another role, or its secret is wrong. All these cases
    /// get the same answer.
    #[error(
        "join token {0} is not valid: unknown, expired, used up, revoked, or for another role; create one with 'quorumfence token create'"
    )]
    JoinToken(JoinTokenId),
    /// A join token with this id exists.
    #[error("join token {0} exists already")]
    JoinTokenExists(JoinTokenId),
    /// No such join token.
    #[error("join token {0} is not known; 'quorumfence token list' shows those that are kept")]
    UnknownJoinToken(JoinTokenId),
    /// Another agent has this host's name.
    #[error(
        "host {0} has an agent already; two agents with one name would fence each other's host. If this machine was \
         reinstalled, run 'quorumfence cert revoke {0}.agent --reason reinstalled' and join again; otherwise choose another name"
    )]
    HostTaken(HostId),
    /// The fencing device is enrolled for another host.
    #[error(
        "the device {address} is enrolled for host {host} already; two hosts with one BMC would power off the wrong one"
    )]
    DeviceTaken {
        /// The device.
        address: String,
        /// The host for which it is enrolled.
        host: HostId,
    },
    /// The device's machine is not the agent's machine.
    #[error(
        "the device {address} says that it belongs to another machine than the agent of host {host} runs on; check the BMC address. If it is right, and the BMC has a UUID of its own, add --bind-identity"
    )]
    WrongMachine {
        /// The device.
        address: String,
        /// The host.
        host: HostId,
    },
    /// The host is alive to at least one controller, or not lost.
    #[error(
        "host {0} is not lost: no majority of controllers votes it dead. 'quorumfence explain host {0}' shows who hears it; if it must not run, switch it off by hand and wait until 'quorumfence host show {0}' says lost"
    )]
    HostLives(HostId),
    /// The controller is not a voter.
    #[error("{0} is not a voter")]
    NotAVoter(ControllerId),
    /// The command refers to an earlier entry, such as a fence or a permit, that is unknown or no longer applies.
    #[error("the entry rests on {0}, which is missing or no longer applies")]
    NoParent(LogIndex),
    /// A limit or a precondition holds the change back.
    #[error("held back: {0}")]
    Held(Reason),
    /// The boot is not the one that the host runs.
    #[error("the boot is not the one that host {0} reports")]
    WrongBoot(HostId),
    /// The guest is unknown, or its recovery is not in a state that allows the command.
    #[error("instance {0} has no such assignment")]
    NoAssignment(InstanceId),
    /// The change needs a higher cluster version than the one in force.
    #[error(
        "this needs cluster version {0}, which is not in force; install this release on every controller, then run 'quorumfence cluster upgrade'"
    )]
    NeedsVersion(Version),
    /// The change conflicts with the current state.
    #[error("{0}")]
    Conflict(String),
}
