//! State tests, one module per subject: what each command does, and what each rule refuses.
#![expect(clippy::wildcard_enum_match_arm, reason = "a test names the one variant that it wants")]

mod authority;
mod back;
mod certificates;
mod cluster;
mod devices;
mod drill;
mod evacuated;
mod evacuation;
mod executor;
mod fence;
mod guests;
mod invariants;
mod lifecycle;
mod limits;
mod lists;
mod location;
mod login;
mod masakari;
mod migrated;
mod moved;
mod notification;
mod property;
mod recovery;
mod reserve;
mod restart;
mod returned;
pub(crate) mod rig;
mod segment;
mod service;
mod settings;
mod settled;
mod storage;
mod tags;
mod told;
mod version;
mod vote;
