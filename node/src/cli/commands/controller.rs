//! `quorumfence controller`: the controller daemon.

mod join;
mod run;
pub(super) mod with_agent;

use std::path::Path;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::file::{self, Readers};
use serde::Serialize;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Run this controller in the foreground.
    Run(run::Args),
    /// Join this machine to a cluster as a controller.
    Join(Box<join::Args>),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Run(args) => run::run(args, globals).await,
            Self::Join(args) => join::run(*args, globals).await,
        }
    }
}

/// Checks that the configuration can be written, before a join token is spent.
pub(super) fn check_config_place(path: &Path, data_dir: &Path) -> Result<(), Failure> {
    if path.exists() {
        let message = format!(
            "{} exists already, so nothing was written; name another file with --config, or move this one away",
            path.display()
        );
        return Err(Failure::new(Exit::Conflict, message));
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    match parent {
        Some(parent) if parent != data_dir && !parent.is_dir() => {
            let message = format!(
                "{} is not a directory, so no configuration can be written there; make it first",
                parent.display()
            );
            Err(Failure::new(Exit::Usage, message))
        }
        Some(_) | None => Ok(()),
    }
}

/// Writes a node's configuration. Never overwrites a file.
pub(super) fn write_config<T: Serialize>(path: &Path, config: &T) -> Result<(), Failure> {
    let text = toml::to_string(config).expect("configurations have texts and lists, which TOML has too");
    file::create(path, text.as_bytes(), Readers::Everyone).map_err(|error| {
        Failure::new(Exit::Failed, format!("cannot write the configuration {}", path.display())).because(Some(&error))
    })
}
