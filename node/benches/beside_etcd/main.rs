//! Benchmark of three controllers against three etcd members on one machine and disk: `deploy/bench-etcd.sh`.
//!
//! Both take the same load from the same clients, in turns, so that whatever else the machine does hits both. Every
//! commit writes a row. Figures are medians over the rounds.
#![expect(clippy::print_stdout, reason = "figures for the one who runs it")]

mod etcd;
mod ours;
mod report;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_demo::bench::load::{Figures, Load, Operation, Target};
use quorumfence_node_demo::bench::process::usage;

use self::etcd::{Etcd, Wire};
use self::ours::Ours;
use self::report::{Report, Side};

/// Longer than any answer of a group that has a leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Request timeout during failover. Short, so that a request stuck on the dead leader does not skew the result.
const FAIL_OVER_TIMEOUT: Duration = Duration::from_millis(250);

/// When the leader is killed, and how long clients go on asking.
const KILLED_AFTER: Duration = Duration::from_secs(1);
const FAIL_OVER: Duration = Duration::from_secs(8);
const FAIL_OVER_CLIENTS: usize = 16;

#[derive(Debug, Parser)]
struct Args {
    /// The etcd program.
    #[arg(long, env = "QUORUMFENCE_BENCH_ETCD", default_value = "etcd")]
    etcd: PathBuf,
    /// Transport security for etcd.
    #[arg(long, value_enum, default_value_t = Wire::Clear)]
    etcd_wire: Wire,
    /// Another build of ours, to be measured instead of etcd.
    #[arg(long, value_name = "PROGRAM")]
    build: Option<PathBuf>,
    /// How often everything is measured.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// How often a leader is killed.
    #[arg(long, default_value_t = 3)]
    kills: usize,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Numbers of concurrent clients.
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    clients: Vec<usize>,
    /// Passed by cargo; ignored.
    #[arg(long, hide = true)]
    bench: bool,
}

/// Three members that agree on what is committed.
trait Group {
    type Target: Target;

    /// Waits for a leader. Returns a client that tries it first, and its index.
    async fn wait_for_leader(&self) -> Result<(Self::Target, usize), Failure>;
    /// Returns the processes.
    fn processes(&self) -> Vec<u32>;
    /// Kills a member with SIGKILL.
    fn kill(&mut self, member: usize);
    /// Starts a member from its disk, and waits until it follows.
    async fn restart(&mut self, member: usize) -> Result<(), Failure>;
}

fn main() -> ExitCode {
    let args = Args::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let run = async {
        let ours = Ours::start(Path::new(env!("CARGO_BIN_EXE_quorumfence"))).await?;
        let report = match &args.build {
            Some(program) => measure(&args, ours, Ours::start(program).await?, "other build").await?,
            None => measure(&args, ours, Etcd::start(&args.etcd, args.etcd_wire).await?, "etcd").await?,
        };
        print!("{report}");
        Ok::<(), Failure>(())
    };
    match runtime.map_err(|error| Failure::of(Exit::Failed, &error)).and_then(|runtime| runtime.block_on(run)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

async fn measure<A: Group, B: Group>(
    args: &Args,
    mut ours: A,
    mut theirs: B,
    name: &'static str,
) -> Result<Report, Failure> {
    let mut report = Report::beside(name);
    for round in 0..args.rounds {
        for asked in [Operation::Commit, Operation::Read] {
            for clients in &args.clients {
                eprintln!("round {} of {}: {asked:?}, {clients} clients", round + 1, args.rounds);
                let lasts = Duration::from_secs(args.seconds);
                let load = Load { asked, clients: *clients, lasts, request_timeout: REQUEST_TIMEOUT };
                // The order alternates between rounds.
                let sides = if round % 2 == 0 { [Side::Ours, Side::Theirs] } else { [Side::Theirs, Side::Ours] };
                for side in sides {
                    let figures = match side {
                        Side::Ours => run_load(&ours, load).await?,
                        Side::Theirs => run_load(&theirs, load).await?,
                    };
                    report.add(side, load, figures);
                }
            }
        }
    }
    report.record_memory(Side::Ours, ours.processes().into_iter().filter_map(usage));
    report.record_memory(Side::Theirs, theirs.processes().into_iter().filter_map(usage));
    for kill in 0..args.kills {
        eprintln!("leader {} of {} is killed", kill + 1, args.kills);
        report.fail_over(Side::Ours, measure_fail_over(&mut ours).await?);
        report.fail_over(Side::Theirs, measure_fail_over(&mut theirs).await?);
    }
    Ok(report)
}

async fn run_load<G: Group>(group: &G, load: Load) -> Result<Figures, Failure> {
    let (target, _) = group.wait_for_leader().await?;
    Ok(load.run(&target).await?)
}

/// Kills the leader, and returns the longest time without a commit.
async fn measure_fail_over<G: Group>(group: &mut G) -> Result<Duration, Failure> {
    let (target, leader) = group.wait_for_leader().await?;
    let load = Load {
        asked: Operation::Commit,
        clients: FAIL_OVER_CLIENTS,
        lasts: FAIL_OVER,
        request_timeout: FAIL_OVER_TIMEOUT,
    };
    let killed = async {
        tokio::time::sleep(KILLED_AFTER).await;
        group.kill(leader);
    };
    let (figures, ()) = tokio::join!(load.run(&target), killed);
    group.restart(leader).await?;
    Ok(figures?.longest_pause)
}
