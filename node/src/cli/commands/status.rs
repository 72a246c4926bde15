//! `quorumfence status`

use std::cell::Cell;

use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::status::text;
use quorumfence_node_client::{Exit, Failure};

use quorumfence_node_client::operation::read;

use crate::cli::{Globals, WatchArgs};

/// Arguments of `status`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    /// Exit with code 4 if something needs a person. Planned stops and accepted findings do not count, nor for four
    /// hours maintenance, a disarm or HA switched off.
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    #[command(flatten)]
    display: WatchArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let causes = Cell::new(Vec::new());
    let fetch = async |client: &mut Client| {
        let status = read::status_view(client, args.local).await?;
        causes.set(status.needs_person.clone());
        Ok(vec![status])
    };
    args.display
        .print(globals, fetch, |status| status.iter().map(|status| text(status, globals.output)).collect())
        .await?;
    let causes = causes.take();
    if args.check && !causes.is_empty() {
        return Err(Failure { causes, ..Failure::new(Exit::Held, "the cluster needs a person") });
    }
    Ok(())
}
