//! Security tests: unauthenticated peers and stolen credentials against a cluster of real processes.
#![expect(clippy::print_stdout, reason = "figures for the one who runs it")]
#![expect(clippy::disallowed_methods, reason = "processes live in real time")]

mod attack;
mod raw;
mod secrets;
mod siege;
mod town;
