//! Simulated fence devices for the drivers' tests and the benchmark: their processes, machines and configurations.

#![allow(dead_code, unused_imports, reason = "each test program uses a part")]

mod ipmi;
mod machine;
mod process;
mod setup;

pub(crate) use self::ipmi::Maker;
pub(crate) use self::machine::Machine;
pub(crate) use self::process::Peer;
pub(crate) use self::setup::*;
