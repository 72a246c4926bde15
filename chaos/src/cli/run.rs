//! `quorumfence-chaos run`

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use quorumfence_chaos::history::History;
use quorumfence_chaos::journal::Journal;
use quorumfence_chaos::nemesis::Nemesis;
use quorumfence_chaos::world::sim::Ended;
use quorumfence_machine::{HostId, Millis};

use super::case::{self, Report};
use super::making::Making;
use super::{against, hosts, processes, say, scenarios};

/// Arguments of `run`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The seed.
    #[arg(long, required_unless_present_any = ["scenario", "against"])]
    pub(crate) seed: Option<u64>,
    /// Runs the scenario in this directory, and prints its log.
    #[arg(long, alias = "story", value_name = "DIR", conflicts_with_all = ["seed", "history", "against"])]
    scenario: Option<PathBuf>,
    /// Where the cluster runs.
    #[arg(long, value_enum, default_value_t = World::Sim)]
    pub(crate) world: World,
    /// A script of faults to inject instead of the seed's. Real worlds only.
    #[arg(long, value_name = "FILE")]
    pub(crate) script: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) making: Making,
    /// The quorumfence program under test [default: the one beside this program].
    #[arg(long, value_name = "FILE")]
    pub(crate) program: Option<PathBuf>,
    /// Makes this host's BMC report off while the host runs, which the checkers must detect. Needs --world processes.
    #[arg(long, value_name = "HOST")]
    pub(crate) lie: Option<HostId>,
    /// Prints every observation.
    #[arg(long)]
    pub(crate) trace: bool,
    /// Prints the result as one line of JSON.
    #[arg(long, conflicts_with = "trace")]
    pub(crate) json: bool,
    /// Writes every observation to this file as JSON lines.
    #[arg(long, value_name = "FILE")]
    pub(crate) history: Option<PathBuf>,
    /// Writes the simulated Raft log, one entry per line, for the state machine's replay tests.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["world", "against"])]
    pub(crate) journal: Option<PathBuf>,
    #[command(flatten)]
    against: against::Args,
}

impl Args {
    /// Returns how long faults go on where the world is real.
    pub(crate) fn chaos(&self) -> Millis {
        Millis(self.making.seconds.unwrap_or(60) * 1000)
    }

    /// Returns the command that repeats the faults of a seed where the world is real.
    pub(crate) fn again(&self, world: &str, seed: u64) -> String {
        let script = self.script.as_ref().map(|path| format!(" --script {}", path.display()));
        let program = self.program.as_ref().map(|path| format!(" --program {}", path.display()));
        let lie = self.lie.as_ref().map(|host| format!(" --lie {host}"));
        let more: String = [script, program, lie].into_iter().flatten().collect();
        let length =
            if self.making.lasting { "--lasting".into() } else { format!("--seconds {}", self.chaos().0 / 1000) };
        format!("again: quorumfence-chaos run --world {world} --seed {seed} {length}{more}")
    }
}

/// Where a cluster runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum World {
    /// Simulated: one process, virtual time.
    Sim,
    /// Real processes in namespaces, real time. Needs root.
    Processes,
    /// Real hosts: namespaces with libvirtd, QEMU guests and BMCs, real time. Needs root.
    Hosts,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let world_of_seed = (args.scenario.is_none() && args.against.against.is_none()).then_some(args.world);
    if let (Some(World::Hosts), true, Some(seed)) = (world_of_seed, args.making.forecast, args.seed) {
        let has_more = args.making.nova || args.script.is_some() || args.lie.is_some() || args.history.is_some();
        ensure!(!has_more, "--forecast on real hosts takes none of --nova, --script, --lie and --history");
        return hosts::forecast(args, seed);
    }
    if let (Some(World::Hosts), true, Some(seed)) = (world_of_seed, args.making.lasting, args.seed) {
        let has_more = args.making.nova || args.script.is_some() || args.lie.is_some();
        ensure!(!has_more, "--lasting on real hosts takes none of --nova, --script and --lie");
        return hosts::run(args, seed);
    }
    let is_simulated_seed = world_of_seed == Some(World::Sim);
    ensure!(is_simulated_seed || !args.making.needs_the_simulation(), "--nova and --around are for simulated seeds");
    ensure!(
        args.script.is_none() || matches!(world_of_seed, Some(World::Processes | World::Hosts)),
        "--script is for seeds of processes and of hosts; the simulation runs a script as a scenario, or as a case with 'replay'"
    );
    ensure!(args.lie.is_none() || world_of_seed == Some(World::Processes), "--lie is for seeds of processes");
    if let Some(address) = &args.against.against {
        return against::run(&args.against, address, args.seed.unwrap_or(1), args.history.as_deref());
    }
    let seed = match (&args.scenario, args.seed) {
        (Some(place), _) => match args.world {
            World::Sim if args.json => return scenarios::report(place),
            World::Processes | World::Hosts if args.json => anyhow::bail!("--json with --scenario needs --world sim"),
            World::Sim => return scenarios::play(place, args.trace, args.journal.as_deref()),
            World::Processes => return processes::scenario(args, place),
            World::Hosts => return hosts::scenario(args, place),
        },
        (None, Some(seed)) => seed,
        (None, None) => anyhow::bail!("--seed or --scenario is required"),
    };
    match args.world {
        World::Sim => {}
        World::Processes => return processes::run(args, seed),
        World::Hosts => return hosts::run(args, seed),
    }
    case::watch_panics();
    let run = args.making.run_of(seed)?;
    let (ended, report) = case::judge(&run)?;
    write_history(args.history.as_deref(), &ended)?;
    write_journal(args.journal.as_deref(), &ended.journal)?;
    if args.json {
        say(&(serde_json::to_string(&report)? + "\n"))?;
    } else {
        match &run.script {
            Some(script) => {
                let origin = if run.shape.forecast { "up to its forecast" } else { "around a case" };
                say(&format!("seed {seed}: {}; {} faults {origin}\n", run.shape, script.actions.len()))?
            }
            None => say(&format!("seed {seed}: {}; {}\n", run.shape, Nemesis::new(seed, run.plan())))?,
        }
        tell(&ended, &report, args.trace)?;
        if report.broken.is_some() {
            say(&format!("  again: quorumfence-chaos run --seed {seed}{} --trace\n", args.making.words()?))?;
        }
    }
    Ok(code(&report))
}

/// Writes what was seen into a file, where one is wanted.
pub(crate) fn write_history(path: Option<&Path>, ended: &Ended) -> anyhow::Result<()> {
    let Some(path) = path else { return Ok(()) };
    let file = std::fs::File::create(path).with_context(|| format!("{} cannot be written", path.display()))?;
    Ok(History::judged(&ended.history, ended.broken.as_ref()).write(std::io::BufWriter::new(file))?)
}

/// Writes what the log said into a file, where one is wanted.
pub(crate) fn write_journal(path: Option<&Path>, journal: &Journal) -> anyhow::Result<()> {
    let Some(path) = path else { return Ok(()) };
    let file = std::fs::File::create(path).with_context(|| format!("{} cannot be written", path.display()))?;
    Ok(journal.write(std::io::BufWriter::new(file))?)
}

/// Tells people how a run ended.
pub(crate) fn tell(ended: &Ended, report: &Report, trace: bool) -> anyhow::Result<()> {
    if trace {
        for observation in &ended.history {
            say(&format!("{observation}\n"))?;
        }
    }
    say(&format!("faults: {}\n", counts(&report.faults)))?;
    say(&format!("events: {}\n", counts(&report.events)))?;
    say(&format!("judged: {}\n", counts(&report.judged)))?;
    if !report.forecasts.is_empty() {
        say(&format!("forecasts: {}\n", counts(&report.forecasts)))?;
    }
    say(&format!("{} s simulated in {} ms, trace {}\n", report.simulated_ms / 1000, report.wall_ms, report.trace))?;
    match &report.broken {
        None => say("every promise held\n"),
        Some(broken) => say(&format!("{broken}\n")),
    }
}

/// Returns counts as words.
pub(crate) fn counts(counts: &std::collections::BTreeMap<String, u64>) -> String {
    let words: Vec<String> = counts.iter().map(|(name, count)| format!("{name} {count}")).collect();
    words.join(", ")
}

/// Returns the exit code of a report.
pub(crate) fn code(report: &Report) -> ExitCode {
    ExitCode::from(u8::from(report.broken.is_some()))
}
