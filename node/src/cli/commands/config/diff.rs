//! `quorumfence config diff`

use std::path::PathBuf;

use quorumfence_node_client::output::{Printed, table};
use quorumfence_node_client::view::dash;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_server::config::reload::differences;
use serde::Serialize;

use super::accepted;
use crate::cli::Globals;

/// Arguments of `config diff`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The configuration of a controller or an agent.
    from: PathBuf,
    /// The configuration to compare it with, for the same kind of node.
    to: PathBuf,
}

#[derive(Debug, Serialize)]
struct Difference {
    key: String,
    from: Option<toml::Value>,
    to: Option<toml::Value>,
}

impl Printed for Difference {
    const KIND: &'static str = "ConfigurationDifference";
}

pub(super) fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let (from, to) = (accepted(&args.from)?, accepted(&args.to)?);
    if from.node != to.node {
        let message = "cannot compare a controller's configuration with an agent's; name two of one kind";
        return Err(Failure::new(Exit::Usage, message));
    }
    let (from, to) = (from.values, to.values);
    let of_key = |key: String| Difference { from: from.get(&key).cloned(), to: to.get(&key).cloned(), key };
    let found: Vec<Difference> = differences([&from, &to]).into_iter().map(of_key).collect();
    output::print(globals.output, &found, |found| {
        let row = |row: &Difference| vec![row.key.clone(), dash(row.from.as_ref()), dash(row.to.as_ref())];
        table(&["KEY", "FROM", "TO"], found.iter().map(row).collect(), "No differences.")
    })
}
