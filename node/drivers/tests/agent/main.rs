//! The `agent` driver with ClusterLabs' fence agents, and with shell scripts that misbehave.
//!
//! They need the Debian packages `fence-agents`, `ipmitool`, `openipmi` and `snmp`, and `fixtures/install-devices.sh`.

mod conformance;
mod fake;
mod options;
#[path = "../peers/mod.rs"]
mod peers;
mod processes;
