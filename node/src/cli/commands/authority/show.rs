//! `quorumfence authority show`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::authority::{AuthorityView, facts};
use quorumfence_node_client::view::fetch::Fetch;

use crate::cli::{Globals, WatchArgs};

pub(super) async fn run(display: WatchArgs, globals: &Globals) -> Result<(), Failure> {
    let view = async |client: &mut Client| AuthorityView::fetch(client, false).await;
    display.print(globals, view, |shown| shown.iter().map(facts).collect()).await
}
