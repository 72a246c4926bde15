//! Storage guarantees, on RocksDB and on failing disks.
#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod config;
mod contents;
mod contract;
mod crash;
mod damage;
mod durability;
mod model;
mod opening;
mod paths;
mod records;
mod room;
mod snapshots;
mod suite;
