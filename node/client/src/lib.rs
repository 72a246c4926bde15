//! Cluster client: retrying gRPC calls, operations of several calls, exit codes, and the views that are printed as tables or JSON.

pub mod client;
pub mod dial;
pub mod doctor;
pub mod duration;
mod failure;
pub mod join;
pub mod operation;
pub mod output;
pub mod renewal;
mod scalar;
mod segment_options;
pub mod view;

pub use self::failure::{Exit, Failure};
