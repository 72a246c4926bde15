//! Real replicas: openraft, RocksDB in temporary folders, gRPC with mutual TLS over loopback.
//!
//! Nothing here asserts how long something takes; it waits for a condition with a generous deadline.

#![expect(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod backup;
mod certificates;
mod digests;
mod disk;
mod election;
mod group;
mod identity;
mod membership;
mod offline;
mod reads;
mod replication;
mod restart;
mod restore;
mod retention;
mod snapshot;
mod survivor;
mod trail;
mod version;
mod witness;
