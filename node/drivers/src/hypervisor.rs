//! Hypervisors, seen from the agent on their own host; and Nova, seen from the controllers, which has its own agents there.
//!
//! A driver carries out one order of [`crate::order::Hypervisor`] and tells what it saw. Whether this host may run an
//! instance at all is decided before the order gets here: the agent asks the log, the driver asks libvirt. [`nova`] is no such driver:
//! it moves its instances itself.
//! Start reading at [`libvirt`]; [`definition`] is the pure part, [`conformance`] is what every driver must pass.

pub mod conformance;
pub mod definition;
pub mod describe;
pub mod guard;
pub mod host_dependencies;
pub mod libvirt;
pub mod metadata;
pub mod mounts;
pub mod needs;
pub mod nova;
