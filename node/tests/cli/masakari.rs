//! End-to-end tests of the Masakari API, with real controllers on loopback.

mod arranging;
pub(crate) mod asking;
mod clients;
mod entering;
mod listing;
mod notifying;
mod playbooks;
mod refusing;
mod securing;
mod trying;
