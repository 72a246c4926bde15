//! Recoveries on real storage: Ceph, CephFS, the kernel's NFS and iSCSI. Each is judged by what its guest writes.
//!
//! Needs root and what `deploy/packages.sh storage` installs.

mod agent;
mod blocklist;
mod ceph;
mod ceph_clients;
mod counting_bmc;
mod devices;
mod emulated_host;
mod feeder;
mod feeds;
mod file_locks;
mod folders;
mod heartbeats;
mod nfs;
mod partial;
mod reacting_site;
mod servers;
mod watchdog;
