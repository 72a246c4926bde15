//! Service layer: the operations of a controller, independent of the transport.
//!
//! An operation is one function of the [`Node`], the [`Caller`] and a request. It authorizes the caller, validates the
//! request, and then proposes a change or reads the state with the required consistency. An API only authenticates,
//! decodes, calls the operation and maps the [`Error`].
//!
//! Most requests and results are protobuf messages, used as plain data. [`view`] turns results into the CLI's JSON.

pub mod api_tokens;
pub mod arming;
pub mod audit;
pub mod authority;
pub mod backup;
mod caller;
pub mod certificates;
pub mod cloud_access;
pub mod cluster_key;
mod compute_names;
pub(crate) mod desired;
pub mod diagnostics;
pub mod dry_run;
pub mod enrolment;
mod error;
pub mod events;
pub mod explain;
pub mod fences;
pub mod hosts;
mod idempotency;
pub(crate) mod incidents;
pub mod instances;
pub mod join;
pub mod lifecycle;
pub mod logins;
pub(crate) mod masakari;
pub mod members;
mod mutation;
mod node;
pub mod notify_targets;
mod other_masakari;
mod own_guest;
pub mod placement;
pub mod protection;
pub(crate) mod read_batcher;
pub mod renewal;
pub mod segments;
pub mod servers;
pub mod settings;
pub mod snapshot;
pub mod status;
pub mod timing;
pub mod tokens;
pub mod tolerance;
pub mod upgrade;
mod wall_clock;
pub mod warnings;
pub mod what_if;

pub use quorumfence_node_client::view;

pub use self::caller::{Caller, User};
pub use self::error::Error;
pub use self::node::{AgentNode, DeliveryFailure, Node};
#[doc(hidden)]
pub use self::read_batcher::ReadBatcher;
