//! `quorumfence-chaos sim`

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Instant, SystemTime};

use anyhow::{Context, ensure};

use quorumfence_chaos::canary::Guilt;
use quorumfence_chaos::nemesis::vocabulary;
use quorumfence_chaos::swarm::Kind;
use quorumfence_chaos::world::sim::Run;
use quorumfence_raft::Failpoint;

use super::case::{self, Report};
use super::child::Child;
use super::making::Making;
use super::progress::Progress;
use super::say;

/// Arguments of `sim`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// Number of seeds.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    pub(super) from: u64,
    /// Derives the first seed from the current time, and prints it.
    #[arg(long, conflicts_with = "from")]
    pub(super) fresh: bool,
    /// Number of seeds to run in parallel [default: the number of cores].
    #[arg(long)]
    pub(super) jobs: Option<NonZeroUsize>,
    /// Continues after a violation, and counts the failing seeds.
    #[arg(long)]
    pub(super) keep_going: bool,
    #[command(flatten)]
    pub(super) making: Making,
    /// Directory for the case files of failing seeds.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(super) cases: PathBuf,
    /// No seed begins after this.
    #[arg(skip)]
    pub(super) until: Option<Instant>,
}

/// Seeds between the starts of two fresh sweeps that begin a millisecond apart: none plays the seeds of another.
pub(super) const SEEDS_PER_MILLISECOND: u64 = 16;

/// In so many seeds every promise is put to the test.
const SEEDS_FOR_ALL: u64 = 20;

/// Seeds on which a canary is tried. Its guilt need not show in each: a disk that lies loses nothing while nobody writes.
const CANARY_SEEDS: usize = 10;

/// What all seeds together showed.
#[derive(Debug, Default)]
struct Tally {
    seeds: u64,
    simulated_ms: u64,
    cpu_ms: u64,
    /// The traces of all seeds in one, in whatever order they were played.
    trace: u64,
    faults: BTreeMap<String, u64>,
    repairs: u64,
    declined: u64,
    stood: BTreeMap<String, u64>,
    events: BTreeMap<String, u64>,
    judged: BTreeMap<String, u64>,
    forecasts: BTreeMap<String, u64>,
    broken: Vec<Report>,
    /// The arguments that make its runs what they are.
    making: String,
    has_defined_guests: bool,
    tests_forecasts: bool,
    has_lasting_faults: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if !args.fresh {
        return sweep(args);
    }
    let from = fresh(SystemTime::now())?;
    let (seeds, making) = (args.seeds, args.making.words()?);
    say(&format!("seeds from {from} on; again: quorumfence-chaos sim --from {from} --seeds {seeds}{making}\n"))?;
    sweep(&Args { from, ..args.clone() })
}

/// Returns a seed that grows with time faster than a machine plays seeds.
pub(super) fn fresh(now: SystemTime) -> anyhow::Result<u64> {
    let since = now.duration_since(SystemTime::UNIX_EPOCH).context("this machine's clock is before 1970")?;
    Ok(u64::try_from(since.as_millis()).unwrap_or(u64::MAX).saturating_mul(SEEDS_PER_MILLISECOND))
}

fn sweep(args: &Args) -> anyhow::Result<ExitCode> {
    // What is written there would be bent next, and nothing could be repeated.
    let place = |path: &Path| std::fs::canonicalize(path).ok();
    let is_its_own_source = args.making.around.iter().any(|source| place(source) == place(&args.cases));
    ensure!(!is_its_own_source, "--cases must name another directory than --around");
    let child = Child { making: args.making.clone(), ..Child::this()? };
    let complaints = canaries(args, &child)?;
    if !complaints.is_empty() {
        let why = complaints.join("; ");
        say(&format!("The checkers failed their self-test, so this batch would prove nothing: {why}.\n"))?;
        return Ok(ExitCode::from(2));
    }
    let (next, stop) = (AtomicU64::new(args.from), AtomicBool::new(false));
    let end = args.from.saturating_add(args.seeds);
    let making = args.making.words()?;
    let tally = Mutex::new(Tally {
        making: making.clone(),
        has_defined_guests: args.making.has_defined_guests(),
        tests_forecasts: args.making.forecast,
        has_lasting_faults: args.making.lasting,
        ..Tally::default()
    });
    let began = case::clock();
    let progress = Progress::new(args.until.is_none().then_some(args.seeds));
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let jobs = args.jobs.map_or(cores, NonZeroUsize::get);
    let worked: Vec<anyhow::Result<()>> = std::thread::scope(|scope| {
        let work = || -> anyhow::Result<()> {
            while !stop.load(Ordering::SeqCst) {
                let seed = next.fetch_add(1, Ordering::SeqCst);
                // The first seed is always played, so that no soak passes without one.
                let is_over = seed > args.from && args.until.is_some_and(|until| case::clock() >= until);
                if seed >= end || is_over {
                    break;
                }
                let report = child.seed(seed)?;
                if report.broken.is_some() {
                    let run = args.making.run_of(seed)?;
                    // A process that aborted or hung has told no faults; its seed makes them again.
                    let run = if report.is_lost() { run } else { Run { script: Some(report.script.clone()), ..run } };
                    case::write(&args.case_of(seed), &run)?;
                    stop.fetch_or(!args.keep_going, Ordering::SeqCst);
                }
                let mut tally = tally.lock().expect("a panic in a worker ends the sweep");
                progress.aside(|| tally.add(report, began))?;
                progress.show(tally.seeds, tally.judged.values().sum(), tally.broken.len());
            }
            Ok(())
        };
        let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        workers.into_iter().map(|worker| worker.join().expect("a worker does not panic")).collect()
    });
    progress.end();
    worked.into_iter().collect::<anyhow::Result<()>>()?;
    let tally = tally.into_inner().expect("no worker panicked");
    tally.tell(began, &args.making.kinds())?;
    if let Some(first) = tally.broken.iter().map(|report| report.seed).min() {
        let small = args.cases.join(format!("seed-{first}-small.json"));
        match child.shrink(&args.case_of(first), &small)? {
            Some(said) => say(&format!("seed {first}, shrunk to {}: {said}", small.display()))?,
            None => say(&format!(
                "seed {first} could not be shrunk automatically: quorumfence-chaos shrink --seed {first}{making}\n"
            ))?,
        }
    }
    let idle = tally.never_judged();
    if tally.broken.is_empty() && !idle.is_empty() {
        say(&format!("Inconclusive: this batch never exercised these promises: {}.\n", idle.join(", ")))?;
    }
    Ok(ExitCode::from(tally.code()))
}

impl Args {
    /// Returns where the case of a seed that broke a promise is written.
    fn case_of(&self, seed: u64) -> PathBuf {
        self.cases.join(format!("seed-{seed}.json"))
    }
}

/// Plays the canaries of this batch. Returns what is wrong with the checker, if it sleeps.
fn canaries(args: &Args, child: &Child) -> anyhow::Result<Vec<String>> {
    let mut complaints = Vec::new();
    for guilt in Guilt::ALL {
        let mut complaint = None;
        for seed in (args.from..).take(CANARY_SEEDS) {
            let report = child.canary(seed, &guilt.to_string())?;
            complaint = guilt.complaint(report.promise.as_deref());
            if complaint.is_none() {
                break;
            }
        }
        complaints.extend(complaint);
    }
    Ok(complaints)
}

impl Tally {
    fn add(&mut self, report: Report, began: Instant) -> anyhow::Result<()> {
        self.seeds += 1;
        self.simulated_ms += report.simulated_ms;
        self.cpu_ms += report.cpu_ms;
        self.repairs += report.repairs;
        self.declined += report.left_out.values().sum::<u64>();
        self.trace ^= u64::from_str_radix(&report.trace, 16).unwrap_or_default();
        for (sum, part) in [
            (&mut self.faults, &report.faults),
            (&mut self.stood, &report.stood),
            (&mut self.events, &report.events),
            (&mut self.forecasts, &report.forecasts),
            (&mut self.judged, &report.judged),
        ] {
            for (name, count) in part {
                *sum.entry(name.clone()).or_default() += count;
            }
        }
        if self.seeds.is_multiple_of(50) {
            say(&format!("{} seeds, {:.0} a minute, {} broken\n", self.seeds, self.pace(began), self.broken.len()))?;
        }
        if let Some(broken) = &report.broken {
            say(&format!("seed {}: {broken}\n", report.seed))?;
            say(&format!("  again: quorumfence-chaos run --seed {}{} --trace\n", report.seed, self.making))?;
            self.broken.push(report);
        }
        Ok(())
    }

    /// Returns the promises that a batch of this size should have put to the test, and did not.
    fn never_judged(&self) -> Vec<String> {
        let is_idle = |times: &u64| *times == 0 && self.seeds >= SEEDS_FOR_ALL;
        let idle = self.judged.iter().filter(|(promise, times)| is_idle(times) && self.exercises(promise));
        idle.map(|(promise, _)| promise.clone()).collect()
    }

    /// Returns whether the generated faults give a promise's checker something to judge.
    fn exercises(&self, promise: &str) -> bool {
        match promise {
            "L5" => self.tests_forecasts,
            "L6" => self.has_lasting_faults,
            // Nothing is healed in such a run, and it has no clients.
            _ if self.tests_forecasts || self.has_lasting_faults => false,
            // The start guard leaves no second copy to stop. `scenarios/guests` covers it.
            "S10" => false,
            "S11" | "L4" => self.has_defined_guests,
            _ => true,
        }
    }

    /// Returns how the program ends: 1 when a promise broke, 2 when one was never put to the test.
    fn code(&self) -> u8 {
        match (self.broken.is_empty(), self.never_judged().is_empty()) {
            (false, _) => 1,
            (true, false) => 2,
            (true, true) => 0,
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "a figure for people")]
    fn pace(&self, began: Instant) -> f64 {
        self.seeds as f64 * 60.0 / began.elapsed().as_secs_f64().max(0.001)
    }

    fn tell(&self, began: Instant, kinds: &[Kind]) -> anyhow::Result<()> {
        let lines = |counts: &BTreeMap<String, u64>| -> String {
            counts.iter().map(|(name, count)| format!("  {count:>9}  {name}\n")).collect()
        };
        say(&format!("faults and repairs\n{}", lines(&self.faults)))?;
        say(&format!("{} of them are repairs; the world declined {} more\n", self.repairs, self.declined))?;
        let all = vocabulary(kinds).into_keys().filter(|kind| !self.faults.contains_key(kind));
        say(&format!("kinds of faults that never happened: {}\n", all.collect::<Vec<_>>().join(", ")))?;
        say(&format!("failpoints hit\n{}", lines(&self.stood)))?;
        let never = Failpoint::ALL.iter().map(Failpoint::to_string).filter(|point| !self.stood.contains_key(point));
        say(&format!("failpoints never hit: {}\n", never.collect::<Vec<_>>().join(", ")))?;
        say(&format!("events\n{}", lines(&self.events)))?;
        say(&format!("checks per promise\n{}", lines(&self.judged)))?;
        if self.tests_forecasts {
            let sum = |start: &str| {
                self.forecasts.iter().filter(|(name, _)| name.starts_with(start)).map(|(_, count)| count).sum::<u64>()
            };
            let (wrong, all) = (sum("false red"), sum("false red") + sum("true red"));
            say(&format!(
                "guests by forecast and outcome\n{}{wrong} of {all} reds were false\n{} alarms were needless\n",
                lines(&self.forecasts),
                sum("NEEDLESS ALARM")
            ))?;
        }
        let mut promises: BTreeMap<String, u64> = BTreeMap::new();
        for report in &self.broken {
            *promises.entry(report.promise.clone().unwrap_or_default()).or_default() += 1;
        }
        if !promises.is_empty() {
            say(&format!("broken\n{}", lines(&promises)))?;
        }
        say(&format!(
            "trace {:016x}\n{} seeds, {:.1} simulated hours, {} faults, {:.0} seeds a minute, {} ms of CPU time a seed; {} broken\n",
            self.trace,
            self.seeds,
            std::time::Duration::from_millis(self.simulated_ms).as_secs_f64() / 3600.0,
            self.faults.values().sum::<u64>() - self.repairs,
            self.pace(began),
            self.cpu_ms / self.seeds.max(1),
            self.broken.len()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(broken: Vec<Report>, judged: u64) -> Tally {
        Tally { seeds: SEEDS_FOR_ALL, judged: [("S1".into(), judged)].into(), broken, ..Tally::default() }
    }

    #[test]
    fn the_exit_code_is_the_verdict() {
        let breach = || vec![Report::lost(7, "the process ended".into())];
        assert_eq!(tally(vec![], 1).code(), 0);
        assert_eq!(tally(breach(), 1).code(), 1);
        assert_eq!(tally(vec![], 0).code(), 2);
        assert_eq!(tally(breach(), 0).code(), 1, "a breach is one whatever else was seen");
    }
}
