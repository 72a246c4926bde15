//! Recoveries on real storage: Ceph, CephFS, the kernel's NFS and iSCSI. Each is judged by what its guest writes.
//!
//! Needs root and what `deploy/packages.sh storage` installs.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]

mod agent;
mod blocklist;
mod ceph;
mod counting_bmc;
mod devices;
mod emulated_host;
mod feeds;
mod folders;
mod heartbeats;
mod nfs;
mod servers;
#[expect(dead_code, reason = "the tests of guests use the rest")]
#[path = "../guests/site.rs"]
mod site;
mod watchdog;
mod writer;
