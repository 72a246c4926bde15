//! Hosts: their identity, their boots and their lifecycle.

mod identity;
pub(super) mod lifecycle;
mod new_boot;
