//! Cluster client: retrying gRPC calls, exit codes, and the views that are printed as tables or JSON.

pub mod client;
pub mod dial;
pub mod duration;
mod failure;
pub mod join;
pub mod output;
pub mod renewal;
pub mod view;

pub use self::failure::{Exit, Failure};
