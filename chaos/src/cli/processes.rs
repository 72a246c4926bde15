//! `quorumfence-chaos run --world processes`

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use quorumfence_chaos::scenario::Scenario;
use quorumfence_chaos::scenario::Scene;
use quorumfence_chaos::script::Script;
use quorumfence_chaos::world::processes::{self, Played, Staging, Wanted, enclosure};
use quorumfence_chaos::world::sim::Run;

use super::run::{Args, code, counts, tell, write_history};
use super::{case, say};

/// What a directory of a run is called.
const PREFIX: &str = "qfchaos-";

pub(crate) fn run(args: &Args, seed: u64) -> anyhow::Result<ExitCode> {
    if !enclosure::is_inside() {
        return enclosure::run_inside();
    }
    case::watch_panics();
    let program = program(args)?;
    let plan = processes::plan(seed, args.chaos());
    let script = args.script.as_ref().map(|path| {
        let text = std::fs::read_to_string(path).with_context(|| format!("{} cannot be read", path.display()))?;
        text.parse::<Script>().with_context(|| format!("{} is not a valid script", path.display()))
    });
    let script = script.transpose()?;
    if let Some(stranger) = script.as_ref().and_then(|script| Scene::of(seed, &plan.shape).cast().stranger(script)) {
        anyhow::bail!("{stranger} in the cluster of seed {seed}");
    }
    let run = Run { seed, shape: plan.shape.clone(), chaos: plan.chaos, script };
    let mut place = tempfile::Builder::new().prefix(PREFIX).tempdir().context("a directory for the run")?;
    let wanted = Wanted { run, place: place.path().into(), program, lie: args.lie.clone() };
    let began = case::clock();
    let runtime = processes::runtime()?;
    let played = runtime.block_on(processes::play(&wanted));
    runtime.shutdown_background();
    if played.is_err() {
        place.disable_cleanup(true);
    }
    let again = args.again("processes", seed);
    let Played { ended, left_out, stalls, clients } = played.with_context(|| {
        format!("seed {seed} ({again}): the run is inconclusive; the files are in {}", place.path().display())
    })?;
    let (ended, mut report) = case::sum_up(seed, began, ended)?;
    for (kind, times) in left_out {
        *report.left_out.entry(kind).or_default() += times;
    }
    (report.stalls, report.calls) = (stalls, clients.calls);
    if report.broken.is_some() {
        place.disable_cleanup(true);
    }
    write_history(args.history.as_deref(), &ended)?;
    if args.json {
        say(&(serde_json::to_string(&report)? + "\n"))?;
    } else {
        say(&format!("seed {seed} of processes: {}\n", plan.shape))?;
        if args.script.is_none() {
            for (nemesis, round) in processes::rounds(seed, &plan).iter().zip(1..) {
                say(&format!("round {round}: {nemesis}\n"))?;
            }
        }
        tell(&ended, &report, args.trace)?;
        if !report.left_out.is_empty() {
            say(&format!(
                "left out, because this world cannot do it, or not at that moment: {}\n",
                counts(&report.left_out)
            ))?;
        }
        say(&format!("concurrent clients: {clients}\n"))?;
        let never = processes::never(&report.faults);
        say(&format!("{} kinds of faults, and never: {}\n", report.faults.len(), never.join(", ")))?;
        say(&format!("stalled at {} failpoints: {}\n", report.stalls.len(), counts(&report.stalls)))?;
    }
    if report.broken.is_some() {
        say(&format!("the files of all processes are in {}\n  {again}\n", place.path().display()))?;
    }
    Ok(code(&report))
}

/// Plays a scenario, and prints its timeline and how it differs from what is written.
pub(crate) fn scenario(args: &Args, path: &Path) -> anyhow::Result<ExitCode> {
    let scenario = Scenario::read(path)?;
    if let Some(why) = processes::unable(&scenario) {
        anyhow::bail!("{} cannot run against processes: {why}", scenario.name);
    }
    if !enclosure::is_inside() {
        return enclosure::run_inside();
    }
    let program = program(args)?;
    let mut place = tempfile::Builder::new().prefix(PREFIX).tempdir().context("a directory for the scenario")?;
    let staging = Staging { story: &scenario, place: place.path().into(), program: &program };
    let runtime = processes::runtime()?;
    let told = runtime.block_on(processes::tell(&staging));
    runtime.shutdown_background();
    place.disable_cleanup(true);
    let told = told.with_context(|| {
        format!("{}: the run is inconclusive; the files are in {}", scenario.name, place.path().display())
    })?;
    let log = scenario.log(&told, told.broken.as_ref());
    if args.trace {
        told.history.iter().try_for_each(|observation| say(&format!("{observation}\n")))?;
    } else {
        say(&log)?;
    }
    let difference = scenario.disorder(&log);
    match (&told.broken, &difference) {
        (Some(broken), _) => say(&format!("{}: {broken}\n", scenario.name))?,
        (None, Some(difference)) => say(&format!("{}: {difference}", scenario.name))?,
        (None, None) => {
            say(&format!("{}: every promise held, and the events are in the expected order\n", scenario.name))?
        }
    }
    let is_kept = told.broken.is_none() && difference.is_none();
    if is_kept {
        place.disable_cleanup(false);
    } else {
        say(&format!("the files of all processes are in {}\n", place.path().display()))?;
    }
    Ok(ExitCode::from(u8::from(!is_kept)))
}

fn program(args: &Args) -> anyhow::Result<PathBuf> {
    let beside = || std::env::current_exe().map(|own| own.with_file_name("quorumfence"));
    let program =
        args.program.clone().map_or_else(beside, Ok).context("the path of this program cannot be determined")?;
    ensure!(
        program.is_file(),
        "{} is not there; build it with './deploy/cargo.sh build --workspace --bins', or name it with --program",
        program.display()
    );
    Ok(program)
}
