//! `quorumfence bench commit`

use std::time::Duration;

use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, duration, output, rpc};
use quorumfence_node_demo::bench::commits::{Commits, Footprint};
use quorumfence_node_demo::bench::load::{Figures, Load, Operation};
use quorumfence_node_pki::operator::Context;
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::super::confirm;
use super::{millis, progress};
use crate::cli::Globals;

/// A client that waits for longer than an election takes asks another controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `bench commit`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of concurrent clients; one measurement for each number.
    #[arg(long, value_name = "COUNT", value_delimiter = ',', default_value = "1,16,64,256")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=256))]
    clients: Vec<u16>,
    /// How long each measurement takes.
    #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "3s")]
    lasts: Duration,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct CommitResult {
    asked: Operation,
    clients: u16,
    per_second: u64,
    p50_us: u128,
    p99_us: u128,
    longest_pause_us: u128,
    failed: u64,
}

impl Printed for CommitResult {
    const KIND: &'static str = "CommitBench";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let status = rpc!(client.read, status, pb::ReadRequest { local: false })?;
    let loads: Vec<(Operation, u16)> = [Operation::Commit, Operation::Read]
        .into_iter()
        .flat_map(|asked| args.clients.iter().map(move |n| (asked, *n)))
        .collect();
    if !status.laboratory {
        let lasts = args.lasts * u32::try_from(loads.len()).unwrap_or(u32::MAX);
        let meaning = format!(
            "The controllers of cluster {} are kept busy for {} s. A host that dies meanwhile may be fenced later.",
            client.cluster_name(),
            lasts.as_secs().max(1)
        );
        confirm::confirm_by_name(globals, client.cluster_name(), &meaning)?;
    }
    let context = Context::load(&globals.context_path()?).map_err(|error| Failure::of(Exit::Failed, &error))?;
    let subject = Commits::of(context, &status, Footprint::Minimal).ok_or_else(|| {
        Failure::new(Exit::Unreachable, "the cluster has no leader at this moment, so nothing was measured; try again")
    })?;
    let bar = progress("measuring", loads.len() as u64);
    let mut rows = Vec::new();
    for (asked, clients) in loads {
        bar.set_message(format!("{clients} clients"));
        let load = Load { asked, clients: clients.into(), lasts: args.lasts, request_timeout: REQUEST_TIMEOUT };
        rows.push(row(asked, clients, &load.run(&subject).await?));
        bar.inc(1);
    }
    bar.finish_and_clear();
    output::print(globals.output, &rows, table)
}

fn row(asked: Operation, clients: u16, figures: &Figures) -> CommitResult {
    CommitResult {
        asked,
        clients,
        per_second: figures.per_second,
        p50_us: figures.p50.as_micros(),
        p99_us: figures.p99.as_micros(),
        longest_pause_us: figures.longest_pause.as_micros(),
        failed: figures.failed,
    }
}

fn table(rows: &[CommitResult]) -> String {
    let cells = |row: &CommitResult| {
        let asked = match row.asked {
            Operation::Commit => "commit",
            Operation::Read => "linearizable read",
        };
        vec![
            asked.into(),
            row.clients.to_string(),
            row.per_second.to_string(),
            millis(row.p50_us),
            millis(row.p99_us),
            millis(row.longest_pause_us),
            row.failed.to_string(),
        ]
    };
    let columns = ["ASKED", "CLIENTS", "PER SECOND", "P50", "P99", "LONGEST PAUSE", "FAILED"];
    output::table(&columns, rows.iter().map(cells).collect(), "nothing was measured")
}
