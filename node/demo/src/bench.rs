//! Load on a cluster, and how it bears it.
//!
//! [`load`] asks anything that commits; [`commits`] is a cluster of ours, and the benchmarks beside this crate bring another
//! store to compare it with. [`hosts`] are simulated.

pub mod commits;
pub mod hosts;
pub mod load;
pub mod process;
