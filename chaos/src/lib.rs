//! Chaos harness: worlds that inject faults into a cluster, and checkers of its promises.

pub mod canary;
mod cluster;
pub mod fault;
pub mod history;
pub mod invariants;
pub mod journal;
pub mod linear;
pub mod liveness;
pub mod model;
pub mod mutants;
pub mod nemesis;
pub mod observation;
mod released;
pub mod report;
pub mod rng;
pub mod scenario;
pub mod script;
pub mod swarm;
pub mod verdict;
pub mod world;

#[doc(hidden)]
pub use self::{rng as chance, scenario as story};
