//! The command line of the `quorumfence` binary.

pub mod cli;
mod released;

#[doc(hidden)]
pub use self::released::*;
