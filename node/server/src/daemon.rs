//! Daemons: start, reload and stop of a controller or an agent.

pub mod agent;
pub mod controller;
pub mod feeder;
mod key_rotation;
pub mod process;
mod renewal;
mod systemd;
