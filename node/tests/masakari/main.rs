//! End-to-end tests of the Masakari API, with real controllers on loopback.

mod arranging;
mod asking;
mod clients;
mod entering;
#[path = "../cli/lab.rs"]
#[expect(dead_code, reason = "the command line's own tests need more of it")]
mod lab;
mod listing;
mod notifying;
mod playbooks;
mod refusing;
mod securing;
mod trying;
