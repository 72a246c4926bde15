//! `quorumfence settings export`

use quorumfence_node_client::operation::read;
use quorumfence_node_client::{Failure, output};

use super::policy::{exported, revision};
use crate::cli::Globals;

/// Arguments of `settings export`.
#[derive(Debug, clap::Args)]
pub struct Args {}

pub(super) async fn run(_args: Args, globals: &Globals) -> Result<(), Failure> {
    let cluster = read::cluster(&mut globals.client()?).await?;
    output::write(&format!(
        "# The settings of cluster {}, for 'quorumfence settings apply FILE'. What is left out stays as it is.\n\
         # The revision makes the file fail to apply if the settings have changed since this export.\n\
         revision = \"{}\"\n{}",
        cluster.name,
        revision(&cluster.settings),
        exported(&cluster.settings)
    ))
}
