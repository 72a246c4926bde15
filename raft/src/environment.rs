//! Replica environment: the runtime, disk, transport and clock, real or simulated.

use std::fmt::Debug;

use quorumfence_storage::{Kv, SnapshotFiles};

use crate::{Clock, Failpoint, Runtime, Transport};

/// A replica's external dependencies. A marker type that is never instantiated.
pub trait Environment: Debug + Send + Sync + 'static {
    /// Spawns tasks, sleeps and limits time.
    type Runtime: Runtime;
    /// The database.
    type Kv: Kv;
    /// The folder of snapshots.
    type Files: SnapshotFiles;
    /// Calls other replicas.
    type Transport: Transport;
    /// The time source.
    type Clock: Clock;

    /// Passes a failpoint. Returns at once unless a test pauses the task there.
    fn pass(_point: Failpoint) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}
