//! `quorumfence-chaos mutants`

mod tree;

use std::collections::VecDeque;
use std::fs;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Mutex;

use anyhow::{Context, ensure};
use quorumfence_chaos::mutants::{self, Detection, Mutant, Trial};

use super::case::Report;
use super::child::Child;
use super::making::Making;
use super::say;

/// Arguments of `mutants`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Runs only this mutant; may be repeated.
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Maximum number of seeds per mutant.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Number of seeds that must pass with no mutant enabled.
    #[arg(long, value_name = "SEEDS", default_value_t = 20)]
    clean: u64,
    /// Number of mutants to run in parallel [default: the number of cores].
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// The checkout to copy and mutate.
    #[arg(long, value_name = "DIR", default_value = ".")]
    source: PathBuf,
    /// An existing build with the mutants, to use instead of building one.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Writes the table into chaos/mutants/README.md.
    #[arg(long, conflicts_with = "only")]
    write_table: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let source = std::path::absolute(&args.source).context("the present directory cannot be read")?;
    let all = mutants::read(&source.join("chaos/mutants"))?;
    let unknown = args.only.iter().find(|name| all.iter().all(|mutant| mutant.name != **name));
    ensure!(unknown.is_none(), "there is no mutant called {}", unknown.map_or("", String::as_str));
    let wanted = |mutant: &&Mutant| args.only.is_empty() || args.only.contains(&mutant.name);
    let chosen: Vec<Mutant> = all.iter().filter(wanted).cloned().collect();
    let program = match &args.program {
        Some(program) => program.clone(),
        None => tree::build(&source)?,
    };
    let checker = Checker { program, around: vec![source.join("chaos/mutants"), source.join("chaos/seeds")] };
    for around in [false, true] {
        let sleeping = checker.child(None, around);
        for seed in args.from..args.from.saturating_add(args.clean) {
            holds(&sleeping.seed(seed)?, &sleeping)?;
        }
    }
    say(&format!("no mutant enabled: {0} seeds pass, and {0} around cases\n", args.clean))?;
    let detections = campaign(args, &checker, &chosen)?;
    if args.write_table {
        let path = source.join("chaos/mutants/README.md");
        let readme = fs::read_to_string(&path).with_context(|| format!("{} cannot be read", path.display()))?;
        let readme = mutants::with_table(&readme, &mutants::table(&all, &detections))?;
        fs::write(&path, readme).with_context(|| format!("{} cannot be written", path.display()))?;
    }
    let by = |is_it: fn(&Trial) -> bool| {
        let has_violation = |mutant: &&Mutant| detections.iter().any(|detection| detection.name == mutant.name);
        chosen.iter().filter(has_violation).filter(|mutant| is_it(&mutant.trial)).count()
    };
    say(&format!(
        "{} by seeds, {} by their case or around it, {} by their case alone, {} by their scenario\n",
        by(|trial| matches!(trial, Trial::Seeds)),
        by(|trial| matches!(trial, Trial::Around(_))),
        by(|trial| matches!(trial, Trial::Case(_))),
        by(|trial| matches!(trial, Trial::Story(_))),
    ))?;
    let cpu_ms: u64 = detections.iter().map(|detection| detection.cpu_ms).sum();
    say(&format!("{} of {} mutants detected, {} s of CPU time\n", detections.len(), chosen.len(), cpu_ms / 1000))?;
    Ok(ExitCode::from(u8::from(detections.len() < chosen.len())))
}

/// What tries the bugs.
#[derive(Debug)]
struct Checker {
    program: PathBuf,
    /// Where the cases of all bugs are, and of what broke once.
    around: Vec<PathBuf>,
}

impl Checker {
    /// Returns who plays seeds while a bug is awake, or none.
    fn child(&self, planted: Option<&str>, around: bool) -> Child {
        let around = if around { self.around.clone() } else { Vec::new() };
        let making = Making { around, ..Making::default() };
        Child { program: self.program.clone(), planted: planted.map(Into::into), making }
    }
}

/// Fails where a run breaks a promise although no bug is awake: that one is the product's.
fn holds(report: &Report, child: &Child) -> anyhow::Result<()> {
    let again = child.making.arguments()?.join(" ");
    let broken = report.broken.as_deref().unwrap_or_default();
    ensure!(report.broken.is_none(), "seed {} {again} fails with no mutant enabled: {broken}", report.seed);
    Ok(())
}

/// Tries each bug until it is detected or has escaped every seed. Returns the violations by name.
fn campaign(args: &Args, checker: &Checker, chosen: &[Mutant]) -> anyhow::Result<Vec<Detection>> {
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let jobs = args.jobs.map_or(cores, NonZeroUsize::get);
    let queue: Mutex<VecDeque<&Mutant>> = Mutex::new(chosen.iter().collect());
    let detections = Mutex::new(Vec::new());
    let next = || queue.lock().expect("no worker panics while it holds the queue").pop_front();
    let work = || -> anyhow::Result<()> {
        while let Some(mutant) = next() {
            let found = detect(args, checker, mutant)?;
            say(&told(args, mutant, found.as_ref()))?;
            detections.lock().expect("no worker panics while it holds the list").extend(found);
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        let ended = workers.into_iter().map(|worker| worker.join().expect("a worker does not panic"));
        ended.collect::<anyhow::Result<()>>()
    })?;
    let mut detections = detections.into_inner().expect("no worker panicked");
    detections.sort_by(|a: &Detection, b| a.name.cmp(&b.name));
    Ok(detections)
}

/// A bug is detected by a promise that it breaks, in a run that holds while it sleeps.
fn detect(args: &Args, checker: &Checker, mutant: &Mutant) -> anyhow::Result<Option<Detection>> {
    let Mutant { name, promises, trial, .. } = mutant;
    let around = matches!(trial, Trial::Around(_));
    let (awake, asleep) = (checker.child(Some(name), around), checker.child(None, around));
    let play = |child: &Child, seeds: u64| match trial {
        // Its own case comes first: the variations are drawn from all cases, so each new case reshuffles them.
        Trial::Around(case) if seeds == 0 => child.case(case),
        Trial::Seeds | Trial::Around(_) => child.seed(args.from + seeds - 1),
        Trial::Case(case) => child.case(case),
        Trial::Story(place) => child.scenario(place),
    };
    let tries = if matches!(trial, Trial::Seeds | Trial::Around(_)) { args.seeds } else { 1 };
    let mut cpu_ms = 0;
    for seeds in u64::from(!around)..=tries {
        let report = play(&awake, seeds)?;
        cpu_ms += report.cpu_ms;
        let Some((promise, says)) = report.promise.zip(report.broken) else { continue };
        holds(&play(&asleep, seeds)?, &asleep)?;
        if promises.contains(&promise) {
            return Ok(Some(Detection { name: name.clone(), promise, seeds, cpu_ms, says }));
        }
        say(&format!("{name}: ignoring a violation of {promise}, which its patch does not list: {says}\n"))?;
    }
    Ok(None)
}

fn told(args: &Args, mutant: &Mutant, found: Option<&Detection>) -> String {
    let name = &mutant.name;
    let Some(Detection { promise, seeds, cpu_ms, says, .. }) = found else {
        return format!("{name}: not detected; seeds: {}\n", mutant.trial.told(args.seeds));
    };
    let seeds = mutant.trial.told(*seeds);
    format!("{name}: {promise}, seeds: {seeds}, {cpu_ms} ms of CPU time: {says}\n")
}
