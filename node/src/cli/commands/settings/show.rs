//! `quorumfence settings show`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::view::settings::{SettingsView, settings_facts};

use crate::cli::{Globals, WatchArgs};

pub(super) async fn run(display: WatchArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| Ok(vec![SettingsView::from(read::cluster(client).await?.settings)]);
    display.print(globals, fetch, |shown| shown.iter().map(settings_facts).collect()).await
}
