//! `quorumfence config validate`

use std::path::PathBuf;

use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_server::api::masakari::tokens::Tokens;
use serde::Serialize;

use super::accepted;
use crate::cli::{Globals, paths};

/// Arguments of `config validate`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The configuration of a controller or an agent.
    #[arg(value_name = "FILE", default_value = paths::CONTROLLER_CONFIG)]
    file: PathBuf,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Validated {
    file: PathBuf,
    node: &'static str,
}

impl Printed for Validated {
    const KIND: &'static str = "ConfigurationCheck";
}

pub(super) fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let accepted = accepted(&args.file)?;
    if let Some(sso) = &accepted.console_sso {
        sso.check_files().map_err(|why| Failure::new(Exit::Usage, why))?;
    }
    if let Some(openstack) = &accepted.openstack {
        openstack.check().map_err(|error| Failure::of(Exit::Usage, &error))?;
    }
    if let Some(path) = &accepted.masakari_tokens {
        Tokens::read(path).map_err(|error| Failure::of(Exit::Usage, &error))?;
    }
    let validated = Validated { file: args.file.clone(), node: accepted.node };
    output::print(globals.output, &[validated], |files| {
        files
            .iter()
            .map(|file| {
                format!("{} is a good configuration of {} {}\n", file.file.display(), article(file.node), file.node)
            })
            .collect()
    })
}

fn article(node: &str) -> &'static str {
    if node.starts_with('a') { "an" } else { "a" }
}
