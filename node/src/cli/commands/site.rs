//! `quorumfence site`: the declarative description of a cluster.

mod apply;
mod import;

use quorumfence_node_client::Failure;
use quorumfence_node_client::output::{self, Format};
use quorumfence_node_site::export;
use quorumfence_node_site::file::Site;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Make the cluster match a site file. Shows the plan first.
    Apply(apply::Args),
    /// Print the cluster as a site file, without its secrets.
    Export,
    /// Write a site file from a spreadsheet or another tool's inventory. Only --match-agents needs a cluster.
    Import(import::Args),
    /// Print the JSON Schema of site files.
    Schema,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Apply(args) => apply::run(args, globals).await,
            Self::Export => {
                let site = export::site(&mut globals.client()?).await?;
                // A site file may be JSON, so that is printed bare too.
                output::write(&if matches!(globals.output, Format::Json | Format::Jsonl) {
                    serde_json::to_string(&site).expect("a site has text keys") + "\n"
                } else {
                    site.to_yaml()
                })
            }
            Self::Import(args) => import::run(&args, globals).await,
            Self::Schema => output::write(&Site::schema()),
        }
    }
}
