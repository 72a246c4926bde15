//! Drivers of the service and storage monitors. The guest monitor's is [`crate::hypervisor::libvirt::GuestAgents`].

pub mod heartbeat_files;
pub mod processes;
mod restart_loop;
pub mod services;
pub(crate) mod stamps;
pub mod systemd;
