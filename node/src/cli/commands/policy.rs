//! Policy options that segments and locations share, and sending a change of them.

use quorumfence_machine::{Inheritable, PolicyChange};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;

use crate::cli::Globals;
use crate::cli::confirm::confirm_by_name;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Switch {
    On,
    Off,
}

impl Switch {
    pub(super) fn is_on(self) -> bool {
        self == Self::On
    }
}

/// The values that a location passes on to its segments.
#[derive(Debug, clap::Args)]
pub(super) struct InheritableArgs {
    /// Whether HA is on. While it is off, hosts are treated as in a disarmed cluster. Initially on.
    #[arg(long, value_enum, value_name = "SWITCH")]
    ha: Option<Switch>,
    /// Checks in a row that a silent host must fail before it is fenced. Initially 3.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=1000))]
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
            enabled: self.ha.map(Switch::is_on),
            failure_threshold: self.failure_threshold,
            evacuation_enabled: self.evacuation.map(Switch::is_on).or(self.no_evacuation.then_some(false)),
        }
    }
}

/// Asks for confirmation if the values switch protection off. `kind` is "segment" or "location".
pub(super) fn confirm(globals: &Globals, kind: &str, name: &str, values: Inheritable) -> Result<(), Failure> {
    let effect = if values.enabled == Some(false) {
        "it is not fenced and its instances stay down"
    } else if values.evacuation_enabled == Some(false) {
        "its instances stay down"
    } else {
        return Ok(());
    };
    let exception = if kind == "location" { " Segments with their own value are not affected." } else { "" };
    confirm_by_name(globals, name, &format!("When a host of {kind} {name} dies, {effect}.{exception}"))
}

/// Commits a change, and returns its log index.
pub(super) async fn send(client: &mut Client, mutation: pb::Mutation, change: PolicyChange) -> Result<u64, Failure> {
    let request = pb::PolicySetRequest { mutation: Some(mutation), change: Some(change.into()) };
    Ok(client.change(request, |mut client, request| async move { client.policy_set(request).await }).await?.at)
}

/// The failure of a `set` command that was given no value.
pub(super) fn nothing_to_set(kind: &str) -> Failure {
    Failure::new(Exit::Usage, format!("give at least one value to change; 'quorumfence {kind} set --help' lists them"))
}
