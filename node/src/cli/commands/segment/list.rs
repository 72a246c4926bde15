//! `quorumfence segment list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::segment::SegmentView;

use crate::cli::{Globals, ListArgs};

pub(in super::super) use quorumfence_node_client::operation::read::segments as listed;

pub(super) async fn run(args: ListArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let segments = listed(client, args.local).await?;
        Ok(segments.into_iter().map(SegmentView::from).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}
