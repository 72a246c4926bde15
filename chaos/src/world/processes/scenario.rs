//! Scenario runner for real binaries: checks the promises and the order of events, not their times.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use quorumfence_machine::{HostId, Millis, Reason, Settings, Version};
use quorumfence_node_server::telemetry::apply_observer;
use quorumfence_proto::pb;
use quorumfence_proto::pb::explain_request::Subject;
use quorumfence_proto::pb::host_state::Kind;
use quorumfence_proto::status::{Detail, detail};
use tokio::time::timeout;
use tonic::Status;

use super::clients::Clients;
use super::inflict::{drives, supports};
use super::operator::ANSWER;
use super::play::{Timeouts, WARM_UP};
use super::{Opening, Processes};
use crate::fault::Fault;
use crate::journal::Journal;
use crate::scenario::{self, Cue, Ending, Prompter, Scenario};
use crate::swarm::{Profile, Workload};
use crate::world::sim::asides::Aside;
use crate::world::sim::scenario::Told;

/// After the healing, what a scenario leaves waiting for a person keeps the cluster from being well. It ends when nothing
/// has happened for so long, which is longer than any pause between two tries.
const STILL: Millis = Millis(45_000);

/// Everything must be well within this long after the healing: the nominal bounds of a scenario are those of the product's
/// own settings, and slower than a run's.
const CONVERGENCE: Millis = Millis(240_000);

/// A scenario and where it is played.
#[derive(Debug)]
pub struct Staging<'a> {
    /// The scenario.
    pub story: &'a Scenario,
    /// An empty directory with a short name.
    pub place: PathBuf,
    /// The `quorumfence` program.
    pub program: &'a Path,
}

/// Says why this world cannot play a scenario, where it cannot.
pub fn unable(scenario: &Scenario) -> Option<String> {
    if scenario.scene.segment.platform.is_nova() {
        return Some("the instances of this world are libvirt's".into());
    }
    if let Some(why) = &scenario.scene.only_simulated {
        return Some(why.clone());
    }
    let machine = scenario.scene.machines.iter().find_map(|machine| {
        let why = match &machine.levels {
            _ if machine.ping => Err("this machine's kernel answers for it, also when it has no power"),
            _ if !machine.controllers.is_empty() => Err("the controllers run beside the hosts, and not on them"),
            Some(levels) => drives(levels),
            None => Ok(()),
        };
        Some(format!("host{}: {}", machine.number, why.err()?))
    });
    machine.or_else(|| {
        let mut actions = scenario.script.actions.iter();
        actions.find_map(|action| Some(format!("'{action}': {}", supports(&action.fault).err()?)))
    })
}

/// Plays a scenario to its end or to the first broken promise. Must be called as [`Processes::open`] must.
///
/// # Errors
///
/// This world cannot play it, it could not be made or driven, or it lost sight of something: then nothing is judged.
pub async fn tell(staging: &Staging<'_>) -> anyhow::Result<Told> {
    let Staging { story: scenario, place, program } = staging;
    let unable = unable(scenario);
    ensure!(unable.is_none(), "{} cannot run against processes: {}", scenario.name, unable.unwrap_or_default());
    let Scenario { scene, script, ending, .. } = scenario;
    let is_of_clocks = script.actions.iter().any(|action| matches!(action.fault, Fault::WallClock(..)));
    let bends_clocks = is_of_clocks || scene.drift.iter().any(|drift| *drift != 0);
    let patience = Profile::Default;
    let opening = Opening { place, program, scene, patience, lie: None, bends_clocks };
    let mut processes = Processes::open(opening).await?;
    processes.pass(WARM_UP).await?;
    let began = processes.record.now();
    let workload = Workload { pause_max: Millis(1000), ..Workload::default() };
    let clients = if scene.clients { processes.open_for_clients(workload, None)? } else { Clients::none() };
    processes.perform(scenario).await?;
    clients.send_home();
    match ending {
        Ending::Heal(_) => processes.converge(&clients, Timeouts { whole: CONVERGENCE, still: STILL }).await?,
        Ending::End(_) => {}
    }
    let (asides, ended) = (processes.asides.so_far(), processes.record.now());
    let closed = processes.close(script.clone()).await?;
    let (history, broken, judged) = (closed.history, closed.broken, closed.judged);
    Ok(Told { history, asides, began, ended, broken, judged, journal: Journal::default() })
}

impl Processes {
    /// Does what the script says, when the prompter says so.
    async fn perform(&mut self, scenario: &Scenario) -> anyhow::Result<()> {
        let began = self.record.now();
        let mut prompter = Prompter::begin(scenario, began);
        loop {
            match prompter.cue(self.record.now(), || self.log_so_far(scenario, began))? {
                Cue::Act(fault) => drop(self.inflict(fault)?),
                Cue::Wait => self.tick().await?,
                Cue::End => return Ok(()),
            }
            if self.has_violation()? {
                return Ok(());
            }
        }
    }

    fn log_so_far(&self, scenario: &Scenario, began: Millis) -> anyhow::Result<String> {
        let judged = self.record.judge(&self.laboratory)?;
        let (history, asides, ended) = (judged.history, self.asides.so_far(), self.record.now());
        let (judged, journal) = (judged.judged, Journal::default());
        Ok(scenario.log(&Told { history, asides, began, ended, broken: None, judged, journal }, None))
    }

    /// Asks the leader about a host. The answer is an aside.
    pub(super) fn explain(&mut self, host: &HostId) -> anyhow::Result<()> {
        let (host, asides, record, leader) = (host.clone(), self.asides.clone(), self.record.clone(), self.leader());
        let mut lines = self.lines()?;
        self.tasks.spawn(async move {
            let request =
                pb::ExplainRequest { subject: Some(Subject::Host(host.to_string())), known_version: Version::NEWEST.0 };
            let asked = async { lines.to(leader?).await.ok()?.explain(request).await.ok() };
            let reply = timeout(ANSWER, asked).await.ok().flatten();
            let report = reply.and_then(|reply| reply.into_inner().host);
            asides.tell(record.now(), report.map_or(Aside::NoAnswer, |report| explained(host, report)));
        });
        Ok(())
    }

    /// Changes one of the settings, as a line of TOML says.
    pub(super) fn change_settings(&mut self, line: &str) -> anyhow::Result<()> {
        match scenario::changed(&self.settings, line) {
            Ok(settings) => self.set_settings(settings),
            Err(why) => {
                self.asides.tell(self.record.now(), Aside::Refused(why.to_string()));
                Ok(())
            }
        }
    }

    /// Asks for other settings.
    pub(super) fn set_settings(&mut self, settings: Settings) -> anyhow::Result<()> {
        let (asides, record) = (self.asides.clone(), self.record.clone());
        if settings.check().is_ok() {
            self.settings = settings.clone();
        }
        let mut lines = self.lines()?;
        let Some(leader) = self.leader() else {
            asides.tell(record.now(), Aside::NoAnswer);
            return Ok(());
        };
        self.tasks.spawn(async move {
            let id = [apply_observer::now().to_be_bytes(); 2].concat();
            let mutation = Some(pb::Mutation { request: id, reason: String::new() });
            let request = pb::SettingsSetRequest { mutation, settings: Some(settings.into()), from: None };
            let asked: Result<_, Status> = async { lines.to(leader).await?.settings_set(request).await }.await;
            if let Err(status) = asked {
                let why = match detail(&status) {
                    Some(Detail::Rejected(why)) => why.to_string(),
                    Some(Detail::NotLeader { .. }) | None => status.message().into(),
                };
                asides.tell(record.now(), Aside::Refused(why));
            }
        });
        Ok(())
    }
}

/// Returns what people are told who ask about a host.
pub(in crate::world) fn explained(host: HostId, report: pb::HostReport) -> Aside {
    let reasons: Vec<Reason> = report.reasons.into_iter().filter_map(|reason| reason.try_into().ok()).collect();
    let row = report.host.unwrap_or_default();
    let maintenance = if row.maintenance.is_some() { ", in maintenance" } else { "" };
    let standing = match row.state.and_then(|state| state.kind) {
        None | Some(Kind::New(_)) => "new".into(),
        Some(Kind::Up(_)) => "up".into(),
        Some(Kind::Lost(_)) => "lost".into(),
        Some(Kind::Fencing(token)) => format!("being fenced, token #{token}"),
        Some(Kind::Fenced(token)) => format!("fenced, token #{token}"),
    };
    let unready = report.readiness.is_some_and(|looked| looked.fenceable_at_ms != Some(looked.at_ms));
    let looked = if unready { ", not fenceable when its devices were asked last" } else { "" };
    Aside::Explained { host, standing: standing + maintenance + looked, reasons }
}
