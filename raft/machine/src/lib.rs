//! The replicated state machine and the fencing policy: pure and total.
//!
//! Everything here takes values and returns values. It never waits, reads a clock, rolls dice, logs or panics on
//! input; the manifest leaves it nothing to do so with. Start at [`State`] for what is known, [`decide`] for what is
//! done about it, and [`Agent`] for the other end.

mod added;
mod agent;
mod command;
mod evacuation;
mod event;
mod guest;
mod id;
pub mod inventory;
mod lifecycle;
mod location;
mod notice;
mod outcome;
mod policy;
mod reply;
mod restart;
mod rules;
mod segment;
mod service;
mod state;
#[cfg(test)]
mod tests;
mod time;
mod token;
mod version;
mod work;

pub use added::*;
pub use agent::*;
pub use command::*;
pub use evacuation::*;
pub use event::*;
pub use guest::*;
pub use id::*;
pub use lifecycle::*;
pub use location::*;
pub use notice::*;
pub use outcome::*;
pub use policy::*;
pub use reply::*;
pub use restart::*;
pub use rules::*;
pub use segment::*;
pub use service::*;
pub use state::*;
pub use time::*;
pub use token::*;
pub use version::*;
pub use work::*;
