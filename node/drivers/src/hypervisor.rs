//! Hypervisor drivers: libvirt, which each host's agent calls, and Nova, which the controllers call.
//!
//! A driver carries out one order of [`crate::order::Hypervisor`] and reports the outcome. The agent has already
//! checked in the log that this host may run the instance. [`nova`] differs: it moves its instances itself. Start
//! reading at [`libvirt`]; [`definition`] is the pure part, and every driver must pass [`conformance`].

pub mod conformance;
pub mod correction;
pub mod definition;
pub mod describe;
pub mod guard;
pub mod host_dependencies;
pub mod libvirt;
mod links;
pub mod metadata;
pub mod mounts;
pub mod needs;
mod network_disk;
pub mod nova;
pub mod record;
mod sizes;
pub mod state_files;
mod unknown_elements;
mod xml;

#[doc(hidden)]
pub use self::host_dependencies as ties;
