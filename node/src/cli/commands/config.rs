//! `quorumfence config`: a node's configuration files.

mod diff;
mod schema;
mod show;
mod validate;

use std::path::Path;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::layers::KeyLocations;
use quorumfence_node_server::config::{Agent, Controller, Error, File, layers};
use serde::Serialize;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Check a configuration without starting the node. A controller's files are read as its user.
    Validate(validate::Args),
    /// Show the effective values, defaults included, and where each comes from.
    Show(show::Args),
    /// Show the differences between two configurations, defaults included.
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

/// A configuration that has been loaded and checked.
struct LoadedConfig {
    node: &'static str,
    values: toml::Table,
    places: KeyLocations,
    controller: Option<Controller>,
}

/// Loads a configuration. It is an agent's if it has the key `host`, or other keys of an agent and none of a controller.
fn accepted(path: &Path) -> Result<LoadedConfig, Failure> {
    let refused = |error: Error| Failure::of(Exit::Usage, &error);
    let text = layers::text(path).map_err(refused)?;
    let only = |own: &[&str], other: &[&str], table: &toml::Table| {
        table.keys().any(|key| own.contains(&key.as_str()) && !other.contains(&key.as_str()))
    };
    let is_agent = text.parse::<toml::Table>().is_ok_and(|table| {
        table.contains_key("host")
            || (only(Agent::KEYS, Controller::KEYS, &table) && !only(Controller::KEYS, Agent::KEYS, &table))
    });
    if is_agent {
        let config = Agent::load(path).map_err(refused)?;
        let (_, places) = layers::read::<Agent>(path).map_err(refused)?;
        return Ok(LoadedConfig { node: "agent", values: table(&config), places, controller: None });
    }
    let config = Controller::load(path).map_err(refused)?;
    let (_, places) = layers::read::<Controller>(path).map_err(refused)?;
    Ok(LoadedConfig { node: "controller", values: table(&config), places, controller: Some(config) })
}

fn table<T: Serialize>(config: &T) -> toml::Table {
    toml::Table::try_from(config).expect("configurations have texts, numbers and lists, which TOML has too")
}
