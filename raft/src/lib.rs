//! Consensus: openraft behind a facade, its network, and the replica around the machine.
//!
//! ```text
//!   propose, read, linearizable          Request from a peer
//!              |                                 |  Receiver (gRPC) or a simulation
//!          Replica ------------------------> handle
//!              |                                 |
//!           openraft  ---> Connections ---> Transport (Grpc or a simulation)
//!            |     |
//!      LogStore   StateMachine ---> machine::State in memory, its rows in Records, Snapshots
//! ```
//!
//! No other crate but the storage may name openraft. Nothing here may act on "I am the leader" alone: what counts is a
//! committed entry or a read index. Start at [`Replica`].

mod clock;
mod codec;
mod environment;
mod error;
mod failpoint;
mod membership;
mod network;
pub mod offline;
mod options;
mod peers;
mod replica;
mod trail;
mod types;
mod version;
mod wire;

pub use clock::{Clock, SystemClock};
pub use codec::CodecError;
pub use environment::Environment;
pub use error::{CallError, HandleError, InitializeError, MembershipError, OpenError, ProposeError, ReadError};
pub use membership::VoteChange;
pub use network::{
    Credentials, CredentialsError, Grpc, Lane, Receiver, Request, Resolver, Response, SNAPSHOT_BYTES_MAX, Sent,
    SnapshotTransfer, Transport, controller_in_certificate, controller_verifier, digest_service, raft_service,
};
pub use openraft_rt::AsyncRuntime as Runtime;
pub use openraft_rt_tokio::TokioRuntime;
pub use options::Options;
pub use quorumfence_storage::{
    Expect, Fatal, Folder, Identity, Kv, OpenError as StoreError, Rocks, SNAPSHOTS_KEPT_MIN, SnapshotFiles,
};
pub use replica::{
    AppliedEntry, ApplyObserver, Backup, BackupError, DigestAnswer, DigestRound, EntryContent, Follower, Leadership,
    Members, Replica, Setup, Status, TakeError,
};
pub use trail::{Audited, Link, ParseLinkError};
pub use types::{Peer, Term};
pub use version::TooOld;

pub use self::failpoint::{Failpoint, UnknownFailpoint};

#[doc(hidden)]
pub use self::{
    AppliedEntry as Passage, ApplyObserver as Witness, EntryContent as Said, Failpoint as Point,
    ParseLinkError as NoLink, UnknownFailpoint as UnknownPoint,
};
