//! World 3: controllers as processes, hosts as namespaces with libvirtd, QEMU and `ipmi_sim`, all of it real.
//!
//! ```text
//!   nemesis or script ─▶ inflict ─▶ heal ─▶ converge ─▶ the guests' logs ──▶ S1, from data alone
//!                                                  └──▶ account ──▶ checker    power, QEMU, entries, off orders
//! ```
//!
//! Every guest writes its own name to a log on storage that all hosts share, with QEMU's lock on the image off: the
//! product is judged without a second barrier behind it. What takes too long is not judged but told: this machine's speed
//! is no promise. Scenarios are told here, too, as far as [`unable`] finds nothing that this world lacks.

mod clients;
mod converge;
mod facts;
pub mod forecast;
mod inflict;
mod lacks;
mod lasting;
pub mod log;
mod scenario;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use quorumfence_machine::{ControllerId, HostId, InstanceId, Millis, Power, Segment, WallMillis};
use quorumfence_node_client::Failure;
use quorumfence_node_demo::cluster::{Cluster, ClusterSpec, missing};
use quorumfence_node_server::config;
use quorumfence_raft::{Clock, SystemClock};

use self::clients::Clients;
use self::facts::Facts;
use self::inflict::Waking;
pub use self::lacks::{KINDS_LEFT_OUT, lacks, never, unable};
pub use self::scenario::{Staged, tell};
use self::witness::Witness;
use crate::fault::Fault;
use crate::history::account::{self, Fact};
use crate::history::ledger::Ledger;
use crate::linear;
use crate::nemesis::{CHAOS_MIN, Nemesis, Sight};
use crate::observation::{Observation, Seen};
use crate::rng::Rng;
use crate::script::{Action, Script};
use crate::swarm::{Plan, Profile};
use crate::verdict::{Broken, Checker};
use crate::world::crash;
use crate::world::sim::asides::Aside;

/// So often a controller is asked for its list at the end: this machine may be busy.
const ASKS_MAX: usize = 3;

/// Guests, the number of the host that runs each at first, and their priorities.
pub const GUESTS: [(&str, u8, u16); 4] = [("app1", 1, 500), ("db2", 2, 900), ("web2", 2, 500), ("app3", 3, 500)];

/// Between two looks at the rig.
const TICK: Duration = Duration::from_millis(200);

/// Between two questions to the controllers: a frozen one lets each wait for a second.
const GLANCE: Millis = Millis(1000);

/// Room in a guest's log for each second of a run: twice what a guest writes.
const RECORDS_PER_SECOND: u64 = 10;

/// QEMU takes only disks of whole pages.
const RECORDS_PER_PAGE: u64 = 8;

/// What is run.
#[derive(Debug, Clone)]
pub struct Run {
    /// Decides what the RNG decides; the machine decides the rest.
    pub seed: u64,
    /// How long faults go on.
    pub chaos: Millis,
    /// The faults; the nemesis chooses them when there is no script.
    pub script: Option<Script>,
    /// The `quorumfence` program; the one beside this program when nothing is said.
    pub program: Option<PathBuf>,
}

/// The runs of each guest by its name, with how many records each wrote.
pub type Logs = BTreeMap<String, Vec<(String, usize)>>;

/// How a run ended.
#[derive(Debug)]
pub struct Ended {
    /// The faults that happened.
    pub script: Script,
    /// Faults that the nemesis chose and this world cannot do, by kind.
    pub left_out: BTreeMap<String, u64>,
    /// Everything that was seen.
    pub history: Vec<Observation>,
    /// The promise that broke.
    pub broken: Option<Broken>,
    /// How often each promise was put to the test.
    pub judged: BTreeMap<&'static str, u64>,
    /// The runs of each guest in the order of its log, with how many records each wrote.
    pub logs: Logs,
    /// What concurrent clients were told, judged as one history; a scenario has none.
    pub clients: linear::Report,
    /// Why not everything could be judged: something took longer than this world waits.
    pub doubt: Option<String>,
    /// Where the files of the run are, when there is something to look for in them.
    pub kept: Option<PathBuf>,
    /// How long it took.
    pub took: Millis,
}

impl Run {
    fn lacks(&self, fault: &Fault) -> Option<&'static str> {
        let is_lasting = self.script.as_ref().is_some_and(crate::lasting::checks_status);
        if is_lasting && lacks::can_leave_in_place(fault) { None } else { lacks(fault) }
    }

    /// Returns what the seed makes of a run here.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::of(self.seed);
        plan.shape.controllers = 3;
        plan.shape.hosts = 3;
        plan.shape.instances_per_host = 1;
        plan.shape.room_for = None;
        plan.shape.ping = true;
        plan.kinds.retain(|kind| !KINDS_LEFT_OUT.contains(kind));
        plan.pause = Rng::new(self.seed, "hosts").time(Millis(6000), Millis(14_000));
        plan.chaos = self.chaos.max(CHAOS_MIN);
        plan
    }
}

/// Runs to the end. It blocks for minutes, and its processes live no longer than the thread that it is called on.
///
/// # Errors
///
/// The script has a fault that this world cannot do, the machine lacks something, or the rig could not be built.
pub fn play(what: &Run) -> anyhow::Result<Ended> {
    for action in what.script.iter().flat_map(|script| &script.actions) {
        if let Some(why) = what.lacks(&action.fault) {
            return Err(anyhow!("the world of hosts cannot do '{}': {why}", action.fault));
        }
    }
    let plan = what.plan();
    let program = what.program.clone().map_or_else(program, Ok)?;
    let profile = profile(plan.shape.profile);
    let run = format!("seed {}", what.seed);
    let opened = Seen::Opened { run, settings: profile.settings(), segment: segment(&plan) };
    let mut world = World::open(&Opening { program: &program, profile, guests: &GUESTS, lasts: what.chaos, opened })?;
    world.play(what).map_err(|error| world.failed(error))
}

/// Returns the product's program beside this one, also from the directory of a test.
///
/// # Errors
///
/// It is not there.
pub fn program() -> anyhow::Result<PathBuf> {
    let this = std::env::current_exe().context("this program cannot find itself")?;
    let beside = this.ancestors().skip(1).take(2).map(|directory| directory.join("quorumfence"));
    beside
        .into_iter()
        .find(|file| file.is_file())
        .with_context(|| format!("no program quorumfence is beside {}: build quorumfence-node", this.display()))
}

/// What a world begins with.
#[derive(Debug)]
struct Opening<'a> {
    program: &'a Path,
    profile: config::Profile,
    /// Guests, the number of the host that runs each at first, and their priorities.
    guests: &'a [(&'a str, u8, u16)],
    /// How long faults go on.
    lasts: Millis,
    /// What the checker hears first.
    opened: Seen,
}

/// The rig and what is known of it.
#[derive(Debug)]
struct World {
    cluster: Cluster,
    /// It ends after the controllers, which would abort without it.
    witness: Witness,
    /// What the checker hears first.
    opening: Seen,
    opened: WallMillis,
    /// When the product took over: no guest is started by hand after that.
    ready: WallMillis,
    facts: Facts,
    /// What the world itself did, with when.
    told: Vec<Fact>,
    ledger: Ledger,
    leader: Option<ControllerId>,
    glanced: WallMillis,
    frozen: BTreeSet<ControllerId>,
    /// The first controller that ended by itself: no fault of this world gives one a reason to.
    crashed: Option<Broken>,
    wakings: Vec<Waking>,
    clients: Option<Clients>,
    /// What people were told.
    asides: Vec<(WallMillis, Aside)>,
}

impl World {
    fn open(opening: &Opening<'_>) -> anyhow::Result<Self> {
        let missing = missing();
        ensure!(missing.is_empty(), "the world of hosts cannot run here: {}", missing.join("; "));
        let opened = wall();
        let seconds = opening.lasts.0 / 1000 + converge::TIMEOUT.0 / 1000 + 300;
        let records = (seconds * RECORDS_PER_SECOND).next_multiple_of(RECORDS_PER_PAGE);
        let records = u32::try_from(records).context("the run is too long")?;
        let Opening { program, profile, guests, .. } = *opening;
        let witness = Witness::open()?;
        let wanted = ClusterSpec { program, profile, guests, records, observer_socket: &witness.socket() };
        let cluster = Cluster::open(&wanted).map_err(told)?;
        if let Seen::Opened { segment, .. } = &opening.opened {
            let interval = format!("--check-interval={}ms", segment.check_interval.0);
            cluster.operate(&["segment", "set", "demo", &interval], converge::TIMEOUT.into()).map_err(told)?;
        }
        let mut facts = Facts::default();
        let ready = wall();
        facts.look(&cluster, ready);
        Ok(Self {
            cluster,
            witness,
            opening: opening.opened.clone(),
            opened,
            ready,
            facts,
            told: Vec::new(),
            ledger: Ledger::default(),
            leader: None,
            glanced: WallMillis(0),
            frozen: BTreeSet::new(),
            crashed: None,
            wakings: Vec::new(),
            clients: None,
            asides: Vec::new(),
        })
    }

    fn play(&mut self, what: &Run) -> anyhow::Result<Ended> {
        self.clients = Some(Clients::open(&self.cluster.context(), what.seed, what.chaos)?);
        let (script, left_out) = self.chaos(what)?;
        if crate::lasting::checks_status(&script) {
            // The checker knows which QEMUs run. Only their logs show that the guests work.
            let doubt = self.silent_guest(|guest| self.facts.has_process(guest));
            return Ok(Ended { script, left_out, ..self.conclude(wall(), doubt)? });
        }
        let (closed, doubt) = match self.converge() {
            Ok(closed) => (closed, None),
            Err(doubt) => (wall(), Some(doubt)),
        };
        Ok(Ended { script, left_out, ..self.conclude(closed, doubt)? })
    }

    /// Keeps the files of a run that came to no verdict, and says where.
    fn failed(&mut self, error: anyhow::Error) -> anyhow::Error {
        error.context(format!("the run is inconclusive; the files are in {}", self.cluster.keep().display()))
    }

    /// Lets faults happen for as long as the run says, and returns them, and those that this world cannot do.
    fn chaos(&mut self, what: &Run) -> anyhow::Result<(Script, BTreeMap<String, u64>)> {
        let mut nemesis = Nemesis::new(what.seed, what.plan());
        let mut scripted = what.script.clone().map(|script| script.actions.into_iter().peekable());
        let (mut script, mut left_out) = (Script::default(), BTreeMap::new());
        let began = wall();
        loop {
            let now = Millis(wall().0 - began.0);
            self.look()?;
            let due: Vec<Fault> = match &mut scripted {
                Some(actions) => std::iter::from_fn(|| actions.next_if(|action| action.at <= now))
                    .map(|action| action.fault)
                    .collect(),
                None => nemesis.due(now, &self.sight()?).into_iter().map(lacks::without_firewall).collect(),
            };
            for fault in due {
                if what.lacks(&fault).is_some() {
                    *left_out.entry(fault.kind()).or_default() += 1;
                    continue;
                }
                self.inflict(&fault);
                script.actions.push(Action { at: now, fault });
            }
            if now >= what.chaos {
                return Ok((script, left_out));
            }
            pause(TICK);
        }
    }

    /// Looks at the rig, and from time to time at the controllers; ends what has lasted long enough.
    fn look(&mut self) -> anyhow::Result<()> {
        let now = wall();
        self.facts.look(&self.cluster, now);
        self.wake(now);
        for id in self.cluster.reap() {
            let why = format!("{id} ended by itself");
            self.tell(Seen::Fault { what: why.clone() });
            let at = self.since(now);
            self.crashed.get_or_insert(Broken { promise: "panic", at, why });
        }
        if now.0 - self.glanced.0 >= GLANCE.0 {
            self.leader = self.cluster.leader();
            let asked = self.leader.filter(|id| !self.frozen.contains(id));
            // One that does not answer is asked again at the next look.
            if let Some(Ok(events)) = asked.map(|id| self.cluster.events(id, self.ledger.last + 1)) {
                self.ledger.take(&events);
            }
            self.glanced = wall();
        }
        Ok(())
    }

    fn sight(&self) -> anyhow::Result<Sight> {
        let hosts: Vec<HostId> = self.cluster.rig().hosts().iter().map(|host| host.id().clone()).collect();
        Ok(Sight {
            leader: self.leader,
            controllers: self.cluster.controllers(),
            running: self.cluster.running(),
            off: self.dark()?,
            fenced: hosts.iter().filter(|host| !self.ledger.stands(host)).cloned().collect(),
            // Nobody outside sees a permit, so the ambushes that wait for one never strike here.
            permitted: Vec::new(),
            targets: self.ledger.open.values().flatten().cloned().collect(),
            hosts,
            // Nobody moves instances here.
            up: Vec::new(),
            homes: Vec::new(),
        })
    }

    /// Returns the hosts without power.
    fn dark(&self) -> anyhow::Result<BTreeSet<HostId>> {
        let mut dark = BTreeSet::new();
        for host in self.cluster.rig().hosts() {
            if host.power()? == Power::Off {
                dark.insert(host.id().clone());
            }
        }
        Ok(dark)
    }

    fn tell(&mut self, seen: Seen) {
        self.told.push(Fact { at: wall(), seen });
    }

    /// Judges the run, and keeps its files when there is something to look for in them.
    fn conclude(&mut self, closed: WallMillis, doubt: Option<String>) -> anyhow::Result<Ended> {
        let clients = self.clients.take().map(Clients::report);
        let verdict = self.judge(closed, doubt.is_none())?;
        let mut ended = Ended { doubt: doubt.or(verdict.doubt), took: self.since(wall()), ..verdict };
        if let Some(Err(why)) = clients.map(|report| ended.hear(report?)) {
            ended.doubt.get_or_insert(format!("{why:#}"));
        }
        let is_kept = ended.broken.is_some() || ended.doubt.is_some();
        Ok(Ended { kept: is_kept.then(|| self.cluster.keep().to_path_buf()), ..ended })
    }

    /// Judges S1 from what the guests wrote, and everything else that was seen until `closed` by the checker.
    fn judge(&mut self, closed: WallMillis, is_healed: bool) -> anyhow::Result<Ended> {
        let (logs, two_writers) = self.read_logs()?;
        self.facts.look(&self.cluster, wall());
        let silent = self.end_controllers()?;
        let end = self.since(closed);
        let mut history = vec![Observation { at: Millis::ZERO, seen: self.opening.clone() }];
        let seen = self.seen(closed)?.into_iter();
        history.extend(seen.filter(|observation| is_healed || observation.seen != Seen::Healed));
        history.push(Observation { at: end, seen: Seen::Closed });
        let mut checker = Checker::on_a_real_machine();
        for observation in &history {
            checker.see(observation);
        }
        let mut judged = checker.judged();
        let records: usize = logs.values().flatten().map(|(_, records)| records).sum();
        *judged.entry("S1").or_default() += u64::try_from(records).unwrap_or(u64::MAX);
        let mute = logs.iter().find(|(_, runs)| runs.is_empty());
        let mute = mute.map(|(guest, _)| format!("{guest} wrote nothing, so nobody knows whether it ran twice"));
        Ok(Ended {
            broken: two_writers.or_else(|| checker.broken().cloned()).or(self.panic(end)?).or(self.crashed.take()),
            judged,
            logs,
            clients: linear::Report::default(),
            history,
            script: Script::default(),
            left_out: BTreeMap::new(),
            doubt: silent.map(|id| format!("{id} runs and does not list what it committed")).or(mute),
            kept: None,
            took: Millis::ZERO,
        })
    }

    /// Ends the controllers, hears their witnesses out, and returns one that should have answered before and did not.
    fn end_controllers(&mut self) -> anyhow::Result<Option<ControllerId>> {
        let (mut listed, mut silent) = (Vec::new(), None);
        for id in self.cluster.running().into_iter().filter(|id| !self.frozen.contains(id)) {
            // Why it did not answer is in its own log, which is kept then.
            match (0..ASKS_MAX).find_map(|_| self.cluster.events(id, 0).ok()) {
                Some(events) => listed.extend(events.last().map(|last| (id, last.at))),
                None => silent = Some(id),
            }
        }
        ensure!(!listed.is_empty(), "no controller lists what it committed, so nobody knows whether all was seen");
        self.witness.wait_for(&listed)?;
        self.cluster.running().into_iter().try_for_each(|id| self.cluster.kill(id)).map_err(told)?;
        self.witness.hear_out()?;
        Ok(silent)
    }

    /// Returns what was seen until then, as the rig and the witnesses tell it.
    fn seen(&self, until: WallMillis) -> anyhow::Result<Vec<Observation>> {
        let mut facts = self.facts.all(&self.cluster)?;
        facts.extend(self.told.iter().cloned());
        facts.extend(self.witness.facts()?);
        let mut seen = account::history(facts, self.opened, self.ready);
        seen.retain(|observation| observation.at <= self.since(until));
        Ok(seen)
    }

    /// Returns a moment as the checker counts it.
    fn since(&self, at: WallMillis) -> Millis {
        Millis(at.0.saturating_sub(self.opened.0))
    }

    /// Returns the runs in each guest's log, and the first breach.
    fn read_logs(&self) -> anyhow::Result<(Logs, Option<Broken>)> {
        let mut broken = None;
        let mut logs = Logs::new();
        for guest in self.cluster.guests() {
            let path = self.cluster.log(guest.instance).context("every guest has a log here")?;
            let records = records(&path, guest.instance)?;
            logs.insert(guest.name.clone(), log::runs(&records));
            if let Some(breach) = log::two_writers(&records) {
                let why = format!(
                    "the log of {} shows two runs at once: {breach}{}",
                    guest.name,
                    self.where_ran(guest.instance)
                );
                broken.get_or_insert(Broken { promise: "S1", at: Millis(wall().0 - self.opened.0), why });
            }
        }
        Ok((logs, broken))
    }

    /// Returns the first panic that a controller or an agent wrote down.
    fn panic(&self, at: Millis) -> anyhow::Result<Option<Broken>> {
        let controllers = self.cluster.controllers().into_iter().map(|id| self.cluster.controller_log(id));
        let agents = self.cluster.rig().hosts().iter().map(|host| host.command_log());
        crash::first(controllers.chain(agents), at)
    }

    /// Returns which run was where, for people; the consoles tell it.
    fn where_ran(&self, instance: InstanceId) -> String {
        let runs = self.cluster.rig().guests().runs(instance);
        runs.iter().map(|run| format!("; {} was on {}", run.run, run.host)).collect()
    }
}

/// Reads the log of a guest.
///
/// # Errors
///
/// It cannot be read, or it is no evidence.
pub fn records(path: &Path, instance: InstanceId) -> anyhow::Result<Vec<log::Record>> {
    let bytes = std::fs::read(path).with_context(|| format!("{} cannot be read", path.display()))?;
    log::read(&bytes, instance).with_context(|| format!("the log of {instance} proves nothing"))
}

fn profile(profile: Profile) -> config::Profile {
    match profile {
        Profile::Fast => config::Profile::Fast,
        Profile::Default => config::Profile::Default,
    }
}

/// Returns the segment that the rig's hosts are in. Judges read only its brakes, which are the defaults.
fn segment(plan: &Plan) -> Segment {
    let (_, segment) = plan.shape.policy();
    segment
}

fn told(failure: Failure) -> anyhow::Error {
    anyhow!(failure.to_string().trim().to_string())
}

fn wall() -> WallMillis {
    SystemClock.wall()
}

/// Lets real time pass.
fn pause(time: Duration) {
    std::thread::sleep(time);
}
