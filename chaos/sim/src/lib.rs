//! The deterministic simulator, its faults and scenarios, and the checkers of the promises.
//!
//! It runs the production loops, and needs neither the server nor the client. `quorumfence-chaos` adds the real worlds
//! and the command line.

pub mod canary;
mod cluster;
pub mod fault;
pub mod history;
pub mod invariants;
pub mod journal;
pub mod lasting;
pub mod liveness;
pub mod nemesis;
pub mod observation;
mod released;
pub mod scenario;
pub mod script;
pub mod swarm;
pub mod verdict;
pub mod world;

pub use quorumfence_drivers::lab::rng;
