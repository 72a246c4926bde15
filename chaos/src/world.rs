//! Worlds: where the production code runs to be judged.

mod crash;
mod ear;
pub mod hosts;
pub mod processes;

pub use quorumfence_sim::world::sim;
