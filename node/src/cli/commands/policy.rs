//! Policy options that segments and locations share.

use quorumfence_machine::Inheritable;
use quorumfence_node_client::{Exit, Failure};

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Switch {
    On,
    Off,
}

impl From<Switch> for bool {
    fn from(switch: Switch) -> Self {
        switch == Switch::On
    }
}

/// The values that a location passes on to its segments.
#[derive(Debug, clap::Args)]
pub(super) struct InheritableArgs {
    /// Whether HA is on. While it is off, hosts are treated as in a disarmed cluster. Initially on.
    #[arg(long, value_enum, value_name = "SWITCH")]
    ha: Option<Switch>,
    /// Checks in a row that a silent host must fail before it is fenced. Initially 3.
    #[arg(long, value_name = "COUNT")]
    failure_threshold: Option<u32>,
    /// Whether instances are moved after a fence; otherwise they stay down. Initially on.
    #[arg(long, value_enum, value_name = "SWITCH")]
    evacuation: Option<Switch>,
    /// The same as --evacuation off.
    #[arg(long, conflicts_with = "evacuation")]
    no_evacuation: bool,
}

impl InheritableArgs {
    /// Returns the values that were given.
    pub(super) fn given(&self) -> Inheritable {
        Inheritable {
            enabled: self.ha.map(bool::from),
            failure_threshold: self.failure_threshold,
            evacuation_enabled: self.evacuation.map(bool::from).or(self.no_evacuation.then_some(false)),
        }
    }
}

/// The failure of a `set` command that was given no value.
pub(super) fn nothing_to_set(kind: &str) -> Failure {
    Failure::new(Exit::Usage, format!("give at least one value to change; 'quorumfence {kind} set --help' lists them"))
}
