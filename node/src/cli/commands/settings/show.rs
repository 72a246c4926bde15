//! `quorumfence settings show`

use quorumfence_machine::Settings;
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::settings::{SettingsView, settings_facts};

use super::super::status;
use crate::cli::{Globals, WatchArgs};

/// Arguments of `settings show`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    display: WatchArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| Ok(vec![SettingsView::from(in_force(client).await?)]);
    args.display.print(globals, fetch, |shown| shown.iter().map(settings_facts).collect()).await
}

/// Returns the settings that the log holds.
pub(super) async fn in_force(client: &mut Client) -> Result<Settings, Failure> {
    Ok(status::cluster(client).await?.settings)
}
