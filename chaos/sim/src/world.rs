//! The simulated world. The worlds of real processes and real hosts are in `quorumfence-chaos`.

pub mod sim;
