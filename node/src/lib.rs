//! The command line of the `quorumfence` binary.

pub mod cli;
