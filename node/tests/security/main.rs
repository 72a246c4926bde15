//! Security tests: unauthenticated peers and stolen credentials against a cluster of real processes.
#![expect(clippy::print_stdout, reason = "figures for the one who runs it")]
#![expect(clippy::disallowed_methods, reason = "processes live in real time")]

mod attack;
#[path = "../cli/bmc.rs"]
mod bmc;
#[allow(dead_code, reason = "the command line's tests need more of it")]
#[path = "../cli/lab.rs"]
mod lab;
mod raw;
mod secrets;
mod siege;
mod town;
