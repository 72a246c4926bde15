//! `quorumfence config show`

use std::path::PathBuf;

use quorumfence_node_client::output::{Printed, table};
use quorumfence_node_client::{Failure, output};
use serde::Serialize;

use super::accepted;
use crate::cli::{Globals, paths};

/// Arguments of `config show`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The configuration of a controller or an agent.
    #[arg(value_name = "FILE", default_value = paths::CONTROLLER_CONFIG)]
    file: PathBuf,
    /// Merge the file, its drop-in files and the defaults. This is also done without the flag.
    #[arg(long)]
    effective: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Setting {
    key: String,
    value: toml::Value,
    /// File and line; absent for a default.
    from: Option<String>,
}

impl Printed for Setting {
    const KIND: &'static str = "ConfigurationValue";
}

pub(super) fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let accepted = accepted(&args.file)?;
    let from = |key: &str| accepted.places.get(key).map(ToString::to_string);
    let settings: Vec<Setting> = accepted
        .values
        .iter()
        .map(|(key, value)| Setting { key: key.clone(), value: value.clone(), from: from(key) })
        .collect();
    output::print(globals.output, &settings, |settings| {
        let row = |setting: &Setting| {
            vec![
                setting.key.clone(),
                setting.value.to_string(),
                setting.from.clone().unwrap_or_else(|| "default".into()),
            ]
        };
        table(&["KEY", "VALUE", "FROM"], settings.iter().map(row).collect(), "nothing is set")
    })
}
