//! State tests, one module per subject: what each command does, and what each rule refuses.
#![expect(clippy::wildcard_enum_match_arm, reason = "a test names the one variant that it wants")]

mod cluster;
mod fencing;
mod guests;
mod hosts;
mod invariants;
mod location;
mod manual_migration;
mod openstack;
mod property;
mod recovery;
pub(crate) mod rig;
mod segment;
mod size_limits;
