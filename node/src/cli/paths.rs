//! Default paths of a node's files, where `cluster init` and the joins write them and the systemd units read them.

use std::path::{Path, PathBuf};

pub(super) const CONTROLLER_DIRECTORY: &str = "/var/lib/quorumfence";
pub(super) const CONTROLLER_CONFIG: &str = "/var/lib/quorumfence/controller.toml";
pub(super) const AGENT_DIRECTORY: &str = "/var/lib/quorumfence-agent";
pub(super) const AGENT_CONFIG: &str = "/var/lib/quorumfence-agent/agent.toml";

/// Returns a path for a configuration file, which must not depend on the directory that the node is started from.
pub(super) fn anchored(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.into())
}
