//! Benchmark report: the medians of both systems and their ratio.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorumfence_node_demo::bench::load::{Figures, Load, Operation};
use quorumfence_node_demo::bench::process::Usage;

/// The measured system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Ours,
    Theirs,
}

/// Everything that was measured.
#[derive(Debug)]
pub(crate) struct Report {
    /// The name of the other system.
    name: &'static str,
    loads: BTreeMap<(Operation, usize, Side), Vec<Figures>>,
    /// Of the largest process, in MiB.
    memory: BTreeMap<Side, u64>,
    pauses: BTreeMap<Side, Vec<Duration>>,
}

impl Report {
    pub(crate) fn beside(name: &'static str) -> Self {
        Self { name, loads: BTreeMap::new(), memory: BTreeMap::new(), pauses: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, side: Side, load: Load, figures: Figures) {
        self.loads.entry((load.asked, load.clients, side)).or_default().push(figures);
    }

    pub(crate) fn record_memory(&mut self, side: Side, processes: impl Iterator<Item = Usage>) {
        self.memory.insert(side, processes.map(|usage| usage.memory_mib).max().unwrap_or(0));
    }

    pub(crate) fn fail_over(&mut self, side: Side, pause: Duration) {
        self.pauses.entry(side).or_default().push(pause);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<26} {:>12} {:>12} {:>7}", "", "ours", self.name, "ratio")?;
        for (asked, clients, _) in self.loads.keys().filter(|(_, _, side)| *side == Side::Ours) {
            let mut line = |what: &str, figure: fn(&Figures) -> f64| {
                let [ours, theirs] = [Side::Ours, Side::Theirs]
                    .map(|side| median(self.loads.get(&(*asked, *clients, side)).into_iter().flatten().map(figure)));
                row(f, what, ours, theirs)
            };
            let what = format!("{asked:?}, {clients} clients, 1/s").to_lowercase();
            line(&what, |figures| number(figures.per_second))?;
            line("    p50, ms", |figures| millis(figures.p50))?;
            line("    p99, ms", |figures| millis(figures.p99))?;
        }
        let pause = |side| median(self.pauses.get(&side).into_iter().flatten().copied().map(millis));
        if !self.pauses.is_empty() {
            row(f, "leader killed, ms", pause(Side::Ours), pause(Side::Theirs))?;
        }
        let memory = |side| self.memory.get(&side).copied().map_or(f64::NAN, number);
        row(f, "largest process, MiB", memory(Side::Ours), memory(Side::Theirs))
    }
}

fn row(f: &mut fmt::Formatter<'_>, what: &str, ours: f64, theirs: f64) -> fmt::Result {
    writeln!(f, "{what:<26} {ours:>12.2} {theirs:>12.2} {:>7.2}", ours / theirs)
}

fn median(figures: impl Iterator<Item = f64>) -> f64 {
    let mut figures: Vec<f64> = figures.collect();
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or(f64::NAN)
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

#[expect(clippy::cast_precision_loss, reason = "nobody reads the last digits")]
fn number(count: u64) -> f64 {
    count as f64
}
