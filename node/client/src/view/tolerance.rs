//! The number of host failures that a segment tolerates, worded for `doctor`, `status` and the console.

pub use quorumfence_machine::health::Losses;
