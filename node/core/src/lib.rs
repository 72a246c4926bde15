//! Controller and agent loops. They use no sockets and no TLS, so the simulator runs them unchanged.

pub mod agent;
pub mod controller;
pub mod environment;
pub mod feeder;
pub mod message;
#[cfg(any(test, feature = "sample"))]
pub mod sample;
