//! `quorumfence store verify`

use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_raft::offline;

use super::StoreArgs;
use super::view::StoreView;
use crate::cli::Globals;

/// Arguments of `store verify`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let files = args.store.files()?;
    let survey = offline::survey(&files.place, &files.identity, |_, _, _| {});
    let view = files.view(&survey.map_err(|error| files.failure(&error))?);
    let damages = view.damages();
    output::print(globals.output, &[view], |stores| stores.iter().map(StoreView::verdict).collect())?;
    if damages == 0 {
        return Ok(());
    }
    let message = format!("the store of {} is damaged in {damages} place(s)", files.description.controller);
    Err(Failure::new(Exit::Failed, message))
}
