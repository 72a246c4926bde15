//! Worlds: where the production code runs to be judged.

mod ear;
pub mod hosts;
pub mod processes;
pub mod sim;
