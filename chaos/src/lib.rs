//! Chaos harness: worlds that inject faults into a cluster, and checkers of its promises.

pub mod linear;
pub mod model;
pub mod mutants;
mod released;
pub mod report;
pub mod world;

pub use quorumfence_sim::{
    canary, fault, history, invariants, journal, lasting, liveness, nemesis, observation, rng, scenario, script, swarm,
    verdict,
};

#[doc(hidden)]
pub use self::{rng as chance, scenario as story};
