//! `quorumfence-chaos scenarios`

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, ensure};
use quorumfence_chaos::scenario::{self, BLESS, Scenario};
use quorumfence_chaos::world::{hosts, processes};

use super::case::Report;
use super::run::World;
use super::{run, say};

/// Arguments of `stories`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Runs only scenarios whose name contains this text.
    #[arg(long, value_name = "WORD", default_value = "")]
    filter: String,
    /// Lists the scenarios without running them.
    #[arg(long)]
    list: bool,
    /// Where to run them. The simulator compares logs line by line; the real worlds compare the order of events.
    #[arg(long, value_enum, default_value_t = World::Sim)]
    world: World,
    /// Number of scenarios to run in parallel in a real world.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=16))]
    jobs: u64,
    /// The quorumfence program of a real world [default: the one beside this program].
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Directory of the scenarios.
    #[arg(long, value_name = "DIR", default_value = "chaos/scenarios")]
    scenarios: PathBuf,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let mut scenarios = scenario::all(&args.scenarios)?;
    scenarios.retain(|scenario| scenario.name.contains(&args.filter));
    ensure!(!scenarios.is_empty(), "no scenario in {} has '{}' in its name", args.scenarios.display(), args.filter);
    let real = match args.world {
        World::Sim => None,
        World::Processes => Some(Real { word: "processes", place: "against processes", unable: processes::unable }),
        World::Hosts => Some(Real { word: "hosts", place: "on hosts", unable: hosts::unable }),
    };
    match real {
        None if args.list => {}
        None => scenarios.extend(scenarios.iter().filter_map(Scenario::upgraded).collect::<Vec<_>>()),
        Some(real) if args.list => return list_for(&real, &scenarios),
        Some(real) => return play_in(&real, args, &scenarios),
    }
    for scenario in &scenarios {
        if args.list {
            say(&format!("{}\n", headline(scenario)))?;
        } else if !judge(scenario)? {
            say(&format!("  again: quorumfence-chaos run --scenario {}\n", scenario.place.display()))?;
            return Ok(ExitCode::FAILURE);
        }
    }
    if !args.list {
        say(&format!("{} scenarios match their expected logs\n", scenarios.len()))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A world in which time is real, and not every scenario can be played.
struct Real {
    /// Its name at the command line.
    word: &'static str,
    /// Where scenarios are played there.
    place: &'static str,
    /// Says why it cannot play a scenario, where it cannot.
    unable: fn(&Scenario) -> Option<String>,
}

/// Lists scenarios, and why some of them cannot be played there.
fn list_for(real: &Real, scenarios: &[Scenario]) -> anyhow::Result<ExitCode> {
    for scenario in scenarios {
        let why = (real.unable)(scenario).map_or_else(|| "can run".into(), |why| format!("cannot run: {why}"));
        say(&format!("{}: {why}\n", scenario.name))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Plays each scenario in a process of its own, and tells which held and which this world cannot play.
fn play_in(real: &Real, args: &Args, scenarios: &[Scenario]) -> anyhow::Result<ExitCode> {
    let (unable, able): (Vec<_>, Vec<_>) =
        scenarios.iter().map(|scenario| (scenario, (real.unable)(scenario))).partition(|(_, why)| why.is_some());
    let next = AtomicUsize::new(0);
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        let work = || -> anyhow::Result<()> {
            while let Some((scenario, _)) = able.get(next.fetch_add(1, Ordering::SeqCst)) {
                let (is_kept, told) = play_apart(real, args, scenario)?;
                say(&told)?;
                if !is_kept {
                    failed.lock().unwrap_or_else(PoisonError::into_inner).push(scenario.name.clone());
                }
            }
            Ok(())
        };
        let workers: Vec<_> = (0..args.jobs).map(|_| scope.spawn(work)).collect();
        let done = |worker: std::thread::ScopedJoinHandle<'_, anyhow::Result<()>>| {
            worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        workers.into_iter().try_for_each(done)
    })?;
    let failed = failed.into_inner().unwrap_or_else(PoisonError::into_inner);
    say(&format!("{} scenarios ran {}, {} passed\n", able.len(), real.place, able.len() - failed.len()))?;
    failed.iter().try_for_each(|name| say(&format!("  {name} failed\n")))?;
    say(&format!("{} cannot run there:\n", unable.len()))?;
    for (scenario, why) in unable {
        say(&format!("  {}: {}\n", scenario.name, why.unwrap_or_default()))?;
    }
    Ok(ExitCode::from(u8::from(!failed.is_empty())))
}

/// Plays a scenario in a process of its own; returns whether it held, and what to tell of it.
fn play_apart(real: &Real, args: &Args, scenario: &Scenario) -> anyhow::Result<(bool, String)> {
    let own = std::env::current_exe().context("the path of this program cannot be determined")?;
    let mut command = Command::new(own);
    command.args(["run", "--world", real.word, "--scenario"]).arg(&scenario.place);
    if let Some(program) = &args.program {
        command.arg("--program").arg(program);
    }
    let output = command.stdin(Stdio::null()).output().context("the scenario's process cannot be started")?;
    if output.status.success() {
        return Ok((
            true,
            format!("{}: every promise held, and the events are in the expected order\n", scenario.name),
        ));
    }
    let told = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    Ok((
        false,
        format!(
            "{}\n  again: quorumfence-chaos run --world {} --scenario {}\n",
            told.trim_end(),
            real.word,
            scenario.place.display()
        ),
    ))
}

/// Plays one scenario and prints its timeline.
pub(crate) fn play(place: &Path, trace: bool, journal: Option<&Path>) -> anyhow::Result<ExitCode> {
    let scenario = Scenario::read(place)?;
    let played = scenario.play()?;
    run::write_journal(journal, &played.told.journal)?;
    if trace {
        for observation in &played.told.history {
            say(&format!("{observation}\n"))?;
        }
    } else {
        say(&played.log)?;
    }
    let is_kept = played.broken.is_none() && scenario.difference(&played).is_none();
    Ok(ExitCode::from(u8::from(!is_kept)))
}

/// Plays one scenario and prints one line of JSON about it.
pub(crate) fn report(place: &Path) -> anyhow::Result<ExitCode> {
    let scenario = Scenario::read(place)?;
    let report = Report::of_scenario(&scenario, &scenario.play()?);
    say(&(serde_json::to_string(&report)? + "\n"))?;
    Ok(run::code(&report))
}

/// Plays one scenario; returns whether it is told as it is written. A scenario with a broken promise is never blessed.
fn judge(scenario: &Scenario) -> anyhow::Result<bool> {
    let played = scenario.play()?;
    let blesses = std::env::var_os(BLESS).is_some_and(|value| value == "1") && played.broken.is_none();
    let difference = scenario.difference(&played);
    match (&played.broken, difference) {
        (Some(broken), _) => {
            say(&format!("{}: {broken}\n{}", scenario.name, played.log))?;
            Ok(false)
        }
        (None, None) => {
            say(&format!("{}: passed\n", scenario.name))?;
            Ok(true)
        }
        (None, Some(difference)) if blesses => {
            scenario.bless(&played)?;
            say(&format!("{}: blessed, {difference}", scenario.name))?;
            Ok(true)
        }
        (None, Some(difference)) => {
            say(&format!("{}: {difference}", scenario.name))?;
            Ok(false)
        }
    }
}

fn headline(scenario: &Scenario) -> String {
    let rules: Vec<String> = scenario.rules.iter().map(ToString::to_string).collect();
    let promises: Vec<&str> = scenario.promises.iter().map(String::as_str).collect();
    let mut line = scenario.name.clone();
    for (what, words) in [("rules", rules.join(", ")), ("promises", promises.join(", "))] {
        if !words.is_empty() {
            line += &format!("; {what} {words}");
        }
    }
    line
}
