//! Clients of the controllers while hosts break. What they were told is judged as one history.

use std::path::{Path, PathBuf};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use anyhow::{Context, anyhow};
use quorumfence_machine::Millis;

use super::Ended;
use crate::linear::clients::{Cluster, Plan, Workload, run};
use crate::linear::history::History;
use crate::linear::{self, Report};

/// Clients that work at the same time; the guests want the processor, too.
const CLIENTS: u64 = 3;

/// The longest pause of a client between two calls.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long controllers may take to answer before the faults, and after them. It is less than a run has to get well.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Steps of the search for each object.
const BUDGET: u64 = 10_000_000;

/// Clients at work, on a thread of their own: this world's calls block.
#[derive(Debug)]
pub(super) struct Clients {
    working: JoinHandle<anyhow::Result<History>>,
    /// The directory of the run.
    place: PathBuf,
}

impl Clients {
    /// Lets clients work for so long with the cluster of an operator's context.
    pub(super) fn open(context: &Path, seed: u64, time: Millis) -> anyhow::Result<Self> {
        let cluster = Cluster::open(context)?;
        let place = context.parent().context("a context is a file of its run")?.into();
        let fair = Plan::new(seed, CLIENTS, time.into(), Workload::Beside);
        let plan = Plan { pause_max: PAUSE_MAX, patience: TIMEOUT, ..fair };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let work = move || runtime.block_on(run(&cluster, &plan)).map_err(anyhow::Error::from);
        let working = Builder::new().name("clients".into()).spawn(work).context("a thread for the clients")?;
        Ok(Self { working, place })
    }

    /// Whether the last one went.
    pub(super) fn are_gone(&self) -> bool {
        self.working.is_finished()
    }

    /// Waits for the last one, writes what all were told into the directory of the run, and judges it.
    ///
    /// # Errors
    /// The controllers did not answer them at the end, or their history cannot be written.
    pub(super) fn report(self) -> anyhow::Result<Report> {
        let history = self.working.join().map_err(|_| anyhow!("the clients panicked"))?;
        linear::keep_and_judge(&self.place, &history.context("the clients' final read")?, BUDGET)
    }
}

impl Ended {
    /// Takes in what the clients were told: acknowledged changes are in the log (S6), and reads see them (S7).
    ///
    /// # Errors
    /// No promise broke, and their history is not decided.
    pub(super) fn hear(&mut self, clients: Report) -> anyhow::Result<()> {
        self.judged.extend([("S6", clients.acknowledged), ("S7", clients.reads)]);
        self.clients = clients;
        if self.broken.is_none() {
            self.broken = self.clients.verdict(self.took)?;
        }
        Ok(())
    }
}
