//! Structured details of a gRPC status, so that a client need not parse its message.

use prost::Message;
use quorumfence_machine::Rejected;
use tonic::{Code, Status};

use crate::pb;
use crate::pb::error_detail::{Kind, NotLeader};

/// The details of a status, beyond its code and message.
#[derive(Debug, Clone, PartialEq)]
pub enum Detail {
    /// Only the leader can answer.
    NotLeader {
        /// The leader, as far as the responding controller knows.
        leader: Option<pb::Peer>,
    },
    /// The command was applied and refused: asking again gives the same answer until the state changes.
    Rejected(Rejected),
}

/// Returns the status of a controller that is asked for what only the leader can do. Nothing was done.
pub fn not_leader(leader: Option<pb::Peer>) -> Status {
    let words = match &leader {
        Some(peer) => format!("this controller does not lead; controller-{} at {} does", peer.id, peer.address),
        None => {
            "this controller does not lead and knows no leader; a majority of the controllers must be reachable".into()
        }
    };
    with_detail(Code::Unavailable, words, Kind::NotLeader(NotLeader { leader }))
}

/// Returns the status of a command that the state machine refused.
pub fn rejected(rejected: &Rejected) -> Status {
    with_detail(code(rejected), rejected.to_string(), Kind::Rejected(rejected.clone().into()))
}

/// Returns the details of a status; `None` if it has none that this version understands.
pub fn detail(status: &Status) -> Option<Detail> {
    if status.details().is_empty() {
        return None;
    }
    let detail = pb::ErrorDetail::decode(status.details()).ok()?;
    Some(match detail.kind? {
        Kind::NotLeader(NotLeader { leader }) => Detail::NotLeader { leader },
        Kind::Rejected(rejected) => Detail::Rejected(rejected.try_into().ok()?),
    })
}

/// The metadata key that names the field of a request which a status is about.
const FIELD_KEY: &str = "quorumfence-field";

/// Adds the field that a status is about, by its key in JSON.
pub fn with_field(mut status: Status, field: &'static str) -> Status {
    status.metadata_mut().insert(FIELD_KEY, tonic::metadata::MetadataValue::from_static(field));
    status
}

/// Returns the field that a status is about.
pub fn field(status: &Status) -> Option<&str> {
    status.metadata().get(FIELD_KEY)?.to_str().ok()
}

fn with_detail(code: Code, words: String, kind: Kind) -> Status {
    let detail = pb::ErrorDetail { kind: Some(kind) };
    Status::with_details(code, words, detail.encode_to_vec().into())
}

fn code(rejected: &Rejected) -> Code {
    match rejected {
        Rejected::UnknownHost(_)
        | Rejected::UnknownSegment(_)
        | Rejected::UnknownJoinToken(_)
        | Rejected::NoAssignment(_) => Code::NotFound,
        Rejected::ClusterExists
        | Rejected::SegmentExists(_)
        | Rejected::JoinTokenExists(_)
        | Rejected::HostTaken(_)
        | Rejected::DeviceTaken { .. } => Code::AlreadyExists,
        Rejected::Invalid(_) => Code::InvalidArgument,
        Rejected::JoinToken(_) => Code::PermissionDenied,
        Rejected::NoCluster
        | Rejected::WrongMachine { .. }
        | Rejected::HostLives(_)
        | Rejected::NotAVoter(_)
        | Rejected::NoParent(_)
        | Rejected::Held(_)
        | Rejected::NeedsVersion(_)
        | Rejected::Conflict(_)
        | Rejected::WrongBoot(_) => Code::FailedPrecondition,
    }
}
