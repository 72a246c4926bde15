//! Default paths of a node's files, where `cluster init` and the joins write them and the systemd units read them.

pub(super) const CONTROLLER_DIRECTORY: &str = "/var/lib/quorumfence";
pub(super) const CONTROLLER_CONFIG: &str = "/var/lib/quorumfence/controller.toml";
pub(super) const AGENT_DIRECTORY: &str = "/var/lib/quorumfence-agent";
pub(super) const AGENT_CONFIG: &str = "/var/lib/quorumfence-agent/agent.toml";
