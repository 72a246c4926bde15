//! Benchmarks of commit latency and of large fleets.
//!
//! [`load`] generates load for any replicated store: our cluster ([`commits`]) or etcd (`node/benches`). [`hosts`]
//! simulates agents.

pub mod commits;
pub mod hosts;
pub mod load;
pub mod process;
