//! Controller and agent daemons: service layer, APIs, networking, configuration and telemetry.

pub mod agent_protocol;
pub mod api;
pub mod config;
pub mod daemon;
#[cfg(test)]
mod loop_tests;
pub mod net;
mod notify;
pub mod production;
pub mod sealed;
pub mod service;
pub mod telemetry;
