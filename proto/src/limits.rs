//! Message size limits. Both ends enforce them, so that neither can exhaust the other.

/// Largest message of the Cluster service, and largest frame of the agent protocol: fits the report of a full host.
pub const CONTROL_MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Largest answer of the Cluster service: the list of a site's hosts comes in one message, and 10,000 of them take 5 MiB.
pub const CLUSTER_REPLY_BYTES_MAX: usize = 64 << 20;

/// Largest message from an unauthenticated peer: a signing request and a join token fit many times.
pub const JOIN_MESSAGE_BYTES_MAX: usize = 32 << 10;

/// Largest message of the Raft service: a batch of entries, each at most one control message.
pub const RAFT_MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Largest encoded command: what arrived in one control message fits, also when its definitions are sealed, which makes them
/// a third longer; and two of them fit into one Raft message.
pub const COMMAND_BYTES_MAX: usize = CONTROL_MESSAGE_BYTES_MAX / 2 * 3;

/// Data in one chunk of a snapshot.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;

/// The format of snapshots.
pub const SNAPSHOT_FORMAT: u32 = 1;

/// The format of backups.
pub const BACKUP_FORMAT: u32 = 1;

/// Default length of the lease that an acknowledged heartbeat grants an agent.
pub const AGENT_LEASE: quorumfence_machine::Millis = quorumfence_machine::Millis(10_000);
