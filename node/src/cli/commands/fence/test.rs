//! `quorumfence fence test`

use std::collections::BTreeSet;

use quorumfence_machine::HostId;
use quorumfence_node_client::output::columns::listing;
use quorumfence_node_client::view::device::how_to_confirm;
use quorumfence_node_client::view::fence_test::Tested;
use quorumfence_node_client::{Exit, Failure, output, rpc};
use quorumfence_proto::pb;

use crate::cli::Globals;

/// Arguments of `fence test`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host.
    host: HostId,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?.patient();
    let request = pb::HostRequest { host: args.host.to_string(), local: false };
    let reply = rpc!(client.read, fence_test, request)?;
    let tests = Tested::list(reply)?;
    output::print(globals.output, &tests, |tests| listing(globals.output, tests))?;
    for cause in tests.iter().filter_map(Tested::cause) {
        output::remark(globals.output, &format!("{cause}\n"))?;
    }
    let is_whole = |level: usize| tests.iter().filter(|test| test.level == level).all(|test| test.fenceable);
    let answering = Vec::from_iter(tests.iter().filter(|test| is_whole(test.level)));
    for level in BTreeSet::from_iter(answering.iter().filter(|test| test.unconfirmed).map(|test| test.level)) {
        let remedy = how_to_confirm(&args.host, level);
        output::remark(globals.output, &format!("No fence uses level {level} yet. Run {remedy}.\n"))?;
    }
    // An unconfirmed level passes: scripts test a device right after adding it, before a drill can have taken place.
    if !answering.is_empty() {
        return Ok(());
    }
    let message = match tests.len() {
        0 => {
            format!("host {0} has no fencing level; 'quorumfence host show {0}' says what can prove it dead", args.host)
        }
        _ => format!(
            "no fencing level of host {} has all its devices answering, so it cannot be fenced now; see the answers above",
            args.host
        ),
    };
    Err(Failure::new(Exit::Held, message))
}
