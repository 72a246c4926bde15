//! `quorumfence config`: what a node's configuration says.

mod diff;
mod schema;
mod show;
mod validate;

use std::path::Path;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::layers::Places;
use quorumfence_node_server::config::{Agent, Controller, Error, OpenStack, layers};
use serde::Serialize;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Check a configuration as the node would at its start, and change nothing.
    Validate(validate::Args),
    /// Show what is in force, defaults included, and where each value comes from.
    Show(show::Args),
    /// Show in which keys two configurations differ, defaults included.
    Diff(diff::Args),
    /// Print the keys and their types as a JSON Schema, for editors.
    Schema(schema::Args),
}

impl Verb {
    pub(super) fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Validate(args) => validate::run(&args, globals),
            Self::Show(args) => show::run(&args, globals),
            Self::Diff(args) => diff::run(&args, globals),
            Self::Schema(args) => schema::run(&args),
        }
    }
}

/// A configuration that is accepted.
struct Accepted {
    node: &'static str,
    values: toml::Table,
    places: Places,
    openstack: Option<OpenStack>,
}

/// Reads a configuration. Only an agent's names a host, so nobody has to say whose it is.
fn accepted(path: &Path) -> Result<Accepted, Failure> {
    let refused = |error: Error| Failure::of(Exit::Usage, &error);
    let text = std::fs::read_to_string(path).map_err(|source| refused(Error::Read { path: path.into(), source }))?;
    let is_agent = text.parse::<toml::Table>().is_ok_and(|table| table.contains_key("host"));
    if is_agent {
        let config = Agent::load(path).map_err(refused)?;
        let (_, places) = layers::read::<Agent>(path).map_err(refused)?;
        return Ok(Accepted { node: "agent", values: table(&config), places, openstack: None });
    }
    let config = Controller::load(path).map_err(refused)?;
    let (_, places) = layers::read::<Controller>(path).map_err(refused)?;
    Ok(Accepted { node: "controller", values: table(&config), places, openstack: config.openstack })
}

fn table<T: Serialize>(config: &T) -> toml::Table {
    toml::Table::try_from(config).expect("configurations have texts, numbers and lists, which TOML has too")
}
