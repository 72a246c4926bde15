//! `quorumfence-chaos run --world hosts`

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use quorumfence_chaos::history::History;
use quorumfence_chaos::nemesis::Nemesis;
use quorumfence_chaos::scenario::Scenario;
use quorumfence_chaos::script::Script;
use quorumfence_chaos::swarm::Kind;
use quorumfence_chaos::world::hosts::{self, Ended, GUESTS, KINDS_LEFT_OUT, Logs, Run, Staged, play};
use serde::Serialize;

use super::{run, say};

/// What came out, for programs.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report<'a> {
    seed: u64,
    broken: Option<String>,
    doubt: Option<&'a str>,
    judged: &'a BTreeMap<&'static str, u64>,
    faults: BTreeMap<String, u64>,
    left_out: &'a BTreeMap<String, u64>,
    /// Calls of concurrent clients that were judged as one history.
    calls: u64,
    /// The runs of each guest by its own log, with how many records each wrote.
    logs: &'a Logs,
    took_ms: u64,
    script: &'a Script,
}

pub(crate) fn run(args: &run::Args, seed: u64) -> anyhow::Result<ExitCode> {
    let script = match &args.script {
        Some(path) => {
            let text = fs::read_to_string(path).with_context(|| format!("{} cannot be read", path.display()))?;
            Some(text.parse::<Script>().with_context(|| format!("{} is not a valid script", path.display()))?)
        }
        None => None,
    };
    let chaos = args.chaos();
    let program = args.program.clone();
    let what = if args.making.lasting {
        Run::with_lasting_faults(seed, program)
    } else {
        Run { seed, chaos, script, program }
    };
    if !args.json {
        let plan = what.plan();
        let profile = plan.shape.profile;
        let faults = if what.script.is_some() { "a script".into() } else { Nemesis::new(seed, plan).to_string() };
        let words = format!("{profile:?} settings; {faults}");
        say(&format!("seed {}: 3 controllers, 3 hosts, {} guests; {words}\n", seed, GUESTS.len()))?;
        say(&format!("left out here: {}\n", kinds(&KINDS_LEFT_OUT)))?;
    }
    let again = args.again("hosts", seed);
    let ended = play(&what).with_context(|| format!("seed {seed} ({again})"))?;
    if let Some(path) = &args.history {
        let file = fs::File::create(path).with_context(|| format!("{} cannot be written", path.display()))?;
        History::judged(&ended.history, ended.broken.as_ref()).write(std::io::BufWriter::new(file))?;
    }
    if args.json {
        say(&(serde_json::to_string(&report(seed, &ended))? + "\n"))?;
    } else {
        tell(args, seed, &ended)?;
        if ended.broken.is_some() || ended.doubt.is_some() {
            say(&format!("  {again}\n"))?;
        }
    }
    Ok(match (&ended.broken, &ended.doubt) {
        (Some(_), _) => ExitCode::from(1),
        (None, Some(_)) => ExitCode::from(2),
        (None, None) => ExitCode::SUCCESS,
    })
}

/// Checks the forecast on hosts that differ.
pub(crate) fn forecast(args: &run::Args, seed: u64) -> anyhow::Result<ExitCode> {
    let program = args.program.clone().map_or_else(hosts::program, Ok)?;
    let ended = hosts::forecast::play(seed, &program).with_context(|| format!("seed {seed}"))?;
    if args.json {
        say(&(serde_json::to_string(&ended)? + "\n"))?;
    } else {
        say(&(ended.hosts.join("\n") + "\n"))?;
        for judged in &ended.guests {
            let fate = if judged.works { "works" } else { "does not work" };
            say(&format!("{} {fate}; its forecast: {}\n", judged.guest, judged.red.as_deref().unwrap_or("green")))?;
        }
        if let Some(kept) = &ended.kept {
            say(&format!("L5 is broken; the files of the run are kept in {}\n", kept.display()))?;
        }
        say(&format!("seed {seed}: {} false green(s), {} false red(s)\n", ended.false_greens(), ended.false_reds()))?;
    }
    Ok(ExitCode::from(u8::from(ended.false_greens() > 0)))
}

/// Plays a scenario, and prints its timeline and how it differs from what is written.
pub(crate) fn scenario(args: &run::Args, path: &Path) -> anyhow::Result<ExitCode> {
    let scenario = Scenario::read(path)?;
    let Staged { ended, log, disorder } = hosts::tell(&scenario, args.program.as_deref())?;
    if args.trace {
        ended.history.iter().try_for_each(|observation| say(&format!("{observation}\n")))?;
    } else {
        say(&log)?;
    }
    tell_logs(&ended)?;
    if let Some(kept) = &ended.kept {
        say(&format!("the files of the run are kept in {}\n", kept.display()))?;
    }
    let (code, verdict) = match (&ended.broken, &ended.doubt, &disorder) {
        (Some(broken), _, _) => (1, format!("{broken}\n")),
        (None, Some(doubt), _) => (2, format!("inconclusive, with no violation so far: {doubt}\n")),
        (None, None, Some(disorder)) => (1, disorder.clone()),
        (None, None, None) => (0, "every promise held, and the events are in the expected order\n".into()),
    };
    say(&format!("{}: {verdict}", scenario.name))?;
    Ok(ExitCode::from(code))
}

fn report(seed: u64, ended: &Ended) -> Report<'_> {
    let mut faults = BTreeMap::new();
    for action in &ended.script.actions {
        *faults.entry(action.fault.kind()).or_default() += 1;
    }
    Report {
        seed,
        broken: ended.broken.as_ref().map(ToString::to_string),
        doubt: ended.doubt.as_deref(),
        judged: &ended.judged,
        faults,
        left_out: &ended.left_out,
        calls: ended.clients.calls,
        logs: &ended.logs,
        took_ms: ended.took.0,
        script: &ended.script,
    }
}

fn tell(args: &run::Args, seed: u64, ended: &Ended) -> anyhow::Result<()> {
    if args.trace {
        for observation in &ended.history {
            say(&format!("{observation}\n"))?;
        }
    }
    let report = report(seed, ended);
    say(&format!("script:\n{}", ended.script))?;
    say(&format!("faults: {}\n", counts(&report.faults)))?;
    say(&format!("kinds of faults that never happened: {}\n", hosts::never(&report.faults).join(", ")))?;
    say(&format!("chosen, and left out because this world cannot do them: {}\n", counts(report.left_out)))?;
    tell_logs(ended)?;
    say(&format!("concurrent clients: {}\n", ended.clients))?;
    let judged = ended.judged.iter().map(|(promise, times)| format!("{promise} {times}")).collect::<Vec<_>>();
    say(&format!("judged: {}\n", judged.join(", ")))?;
    say(&format!("{} s\n", ended.took.0 / 1000))?;
    if let Some(kept) = &ended.kept {
        say(&format!("the files of the run are kept in {}\n", kept.display()))?;
    }
    match (&ended.broken, &ended.doubt) {
        (Some(broken), _) => say(&format!("{broken}\n")),
        (None, Some(doubt)) => say(&format!("inconclusive, with no violation so far: {doubt}\n")),
        (None, None) => say("every promise held\n"),
    }
}

/// Tells what each guest wrote.
fn tell_logs(ended: &Ended) -> anyhow::Result<()> {
    ended.logs.iter().try_for_each(|(guest, runs)| {
        let runs: Vec<String> = runs.iter().map(|(run, records)| format!("{run} wrote {records}")).collect();
        say(&format!("{guest}: {}\n", runs.join(", then ")))
    })
}

fn counts(counts: &BTreeMap<String, u64>) -> String {
    let words: Vec<String> = counts.iter().map(|(name, count)| format!("{name} {count}")).collect();
    if words.is_empty() { "none".into() } else { words.join(", ") }
}

fn kinds(kinds: &[Kind]) -> String {
    kinds.iter().map(|kind| format!("{kind:?}").to_lowercase()).collect::<Vec<_>>().join(", ")
}
