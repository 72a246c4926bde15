//! The replicated state machine and the fencing policy: pure and total.
//!
//! Everything here takes values and returns values. It never waits, reads a clock, uses randomness, logs or panics on
//! input, and has no dependency that could. Start at [`State`] for the data, [`decide`] for the leader's policy, and
//! [`Agent`] for the host's side.

mod added;
mod agent;
mod command;
mod device;
mod drill;
mod event;
mod fallback;
mod guest;
mod id;
mod integration;
pub mod inventory;
mod key_rotation;
mod lifecycle;
mod location;
mod login;
mod monitor;
mod openstack;
mod outcome;
mod placement;
mod policy;
pub mod protection;
mod reply;
mod segment;
mod state;
mod store;
#[cfg(test)]
mod tests;
mod time;
mod token;
mod version;
mod work;

pub use added::*;
pub use agent::*;
pub use command::*;
pub use device::*;
pub use drill::*;
pub use event::*;
pub use fallback::*;
pub use guest::*;
pub use id::*;
pub use integration::*;
pub use key_rotation::{KeyId, KeyRotation, KeyStage, KeyStep, Resealed, SealedPlace};
pub use lifecycle::*;
pub use location::*;
pub use login::{EndedLogins, LoginEnd};
pub use monitor::*;
pub use outcome::*;
pub use placement::*;
pub use policy::*;
pub use reply::*;
pub use segment::*;
pub use state::*;
pub use store::*;
pub use time::*;
pub use token::*;
pub use version::*;
pub use work::*;

pub use self::openstack::evacuation::*;
pub use self::openstack::notification::*;
pub use self::openstack::restart::*;
pub use self::openstack::rules::*;
pub use self::openstack::servers::*;
pub use self::openstack::service::*;
