//! OpenStack Nova, as far as an evacuation needs it: compute services, servers, migrations, and a scheduler.
//!
//! It does what a real one was seen to do, which `node/tests/cli/nova` asks: it moves nothing away from a host whose service it hears, it
//! takes every order, also two for one server, and then it fails both.

mod listing;
mod restart;
mod tenants;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorumfence_drivers::lab::{Fact, FactKind, Laboratory};
use quorumfence_drivers::order::{Disks, Domain, EvacuationStatus, Whereabouts};
use quorumfence_machine::{
    BootId, DesiredService, Ending, EvacuateWork, HostId, InstanceId, Millis, Outcome, Refusal, Rules, ServiceState,
    ServiceWork, TargetAttempt,
};
use tokio::time::sleep;

use self::tenants::Tenants;
use self::waiting::QueuedStart;
use super::record::Record;
use super::runtime::in_the_world;
use crate::fault::NovaTrouble;
use crate::observation::Seen;

/// From an order to the guest running on another host, at least.
const REBUILD: Millis = Millis(3000);

/// One order takes longer than the one before, up to a minute, and then they begin anew.
const REBUILD_MORE: Millis = Millis(17_000);
const REBUILD_MAX: Millis = Millis(57_000);

/// A compute service speaks this often, and is taken for down when it has not for so long (`service_down_time`).
const SPEAKS: Millis = Millis(10_000);
const DOWN_AFTER: Millis = Millis(60_000);

/// One Nova. Clones are the same.
#[derive(Debug, Clone)]
pub(super) struct Nova {
    laboratory: Laboratory,
    record: Record,
    database: Arc<Mutex<Database>>,
    /// Whether people take hosts back into service, as they must where the product does not.
    returns_by_hand: bool,
}

#[derive(Debug, Default)]
struct Database {
    trouble: NovaTrouble,
    hosts: BTreeMap<HostId, ComputeHost>,
    servers: BTreeMap<InstanceId, Server>,
    /// In the order of the calls. The first is number 1.
    migrations: Vec<Migration>,
    /// When the last order that it holds back is carried out.
    late_until: Millis,
    /// The starts that wait for their host.
    queued: Vec<QueuedStart>,
    /// The members of its one anti-affinity group.
    group: BTreeSet<InstanceId>,
    tenants: Tenants,
}

#[derive(Debug)]
struct ComputeHost {
    memory_mib: u64,
    /// Whether somebody said that it is down.
    is_forced_down: bool,
    /// Whether the scheduler passes it over.
    is_disabled: bool,
}

#[derive(Debug)]
struct Server {
    domain: Domain,
    host: HostId,
    has_local_disk: bool,
    /// Reboots and live migrations that were asked for.
    remedies: u32,
    /// Whether its guest crashed, and people leave it to the product until everything is healed.
    has_crashed: bool,
    /// Whether its user has stopped it.
    is_stopped: bool,
}

/// An evacuation.
#[derive(Debug)]
struct Migration {
    server: InstanceId,
    from: HostId,
    /// The host that was asked for.
    to: Option<HostId>,
    /// The host that took the order, in this boot.
    target: Option<(HostId, BootId)>,
    status: Status,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    Running,
    Done,
    /// No host was found.
    Error,
    /// The conductor gave up before a host was found.
    OrderFailed,
    /// The host that was found did not take it.
    Failed,
    /// The guest runs on the host that was found, and Nova has it where it was, as broken.
    Broken,
    /// Nova shows the same, and the guest has not started.
    GivenUp,
    /// The host that was found has taken the order, and does not get on.
    Stalled,
    /// That host has died since. Nova shows the same.
    Orphaned,
}

impl Nova {
    pub(super) fn new(laboratory: Laboratory, record: Record, rules: &Rules) -> Self {
        Self { laboratory, record, database: Arc::default(), returns_by_hand: !rules.return_hosts }
    }

    pub(super) fn add_host(&self, host: HostId, memory_mib: u64) {
        self.database().hosts.insert(host, ComputeHost { memory_mib, is_forced_down: false, is_disabled: false });
    }

    pub(super) fn add_server(&self, host: HostId, domain: Domain, has_local_disk: bool) {
        self.database().servers.insert(
            domain.instance,
            Server { domain, host, has_local_disk, remedies: 0, has_crashed: false, is_stopped: false },
        );
    }

    pub(super) fn set_trouble(&self, trouble: NovaTrouble) {
        let mut database = self.database();
        let NovaTrouble::Group(count) = trouble else {
            database.trouble = trouble;
            return;
        };
        let mut members = BTreeSet::new();
        for host in database.hosts.keys().take(count.into()) {
            if let Some((id, _)) = database.servers.iter().find(|(_, server)| server.host == *host) {
                members.insert(*id);
            }
        }
        database.group = members;
    }

    /// Works again, and people say where the guests are of which Nova knows no better.
    pub(super) fn mend(&self) {
        let mut database = self.database();
        database.trouble = NovaTrouble::Works;
        for (id, server) in &mut database.servers {
            server.has_crashed = false;
            if let [host] = self.laboratory.runs_on(*id).as_slice() {
                server.host = host.clone();
            }
        }
        for row in &mut database.migrations {
            row.status = match row.status {
                Status::Broken => Status::Done,
                Status::Orphaned => Status::GivenUp,
                same @ (Status::Running
                | Status::Done
                | Status::Error
                | Status::OrderFailed
                | Status::Failed
                | Status::GivenUp
                | Status::Stalled) => same,
            };
        }
    }

    /// People take hosts that are up back into service. If `starts_servers`, they also start the guests that are off
    /// there, as far as Nova does not move them.
    pub(super) fn start_what_is_off(&self, starts_servers: bool, is_up: impl Fn(&HostId) -> bool) {
        let off: Vec<(HostId, Domain)> = {
            let mut database = self.database();
            let back = database
                .hosts
                .iter_mut()
                .filter(|(host, row)| self.returns_by_hand && row.is_forced_down && is_up(host));
            back.for_each(|(_, row)| row.is_forced_down = false);
            let is_off = |(id, server): &(&InstanceId, &Server)| {
                starts_servers
                    && !server.has_crashed
                    && !server.is_stopped
                    && !database.tenants.is_busy_with(**id)
                    && !database.is_moving(**id)
                    && self.laboratory.runs_on(**id).is_empty()
                    && is_up(&server.host)
            };
            let off = database.servers.iter().filter(is_off);
            off.map(|(_, server)| (server.host.clone(), server.domain.clone())).collect()
        };
        off.into_iter().for_each(|(host, domain)| self.laboratory.seed_instance(&host, domain));
    }

    /// Returns whether every server runs where Nova has it, but for those on a host that stays off.
    pub(super) fn is_well(&self, stays_off: Option<&HostId>) -> bool {
        let database = self.database();
        database.late_until <= self.laboratory.now()
            && database.queued.iter().all(|order| Some(&order.host) == stays_off)
            && database.servers.iter().all(|(id, server)| {
                let runs_on = self.laboratory.runs_on(*id);
                let is_at_home = runs_on == [server.host.clone()] || (runs_on.len() == 1 && database.is_broken(*id));
                !database.is_moving(*id) && (is_at_home || Some(&server.host) == stays_off)
            })
    }

    /// Answers a question; `None` is silence.
    pub(super) fn answer<T>(&self, poll: impl FnOnce(&Self) -> Outcome<T>) -> Option<Outcome<T>> {
        match self.trouble() {
            NovaTrouble::Silent => None,
            NovaTrouble::RefusesLogin => Some(Outcome::Refused(Refusal::Credentials)),
            NovaTrouble::Works
            | NovaTrouble::LosesAnswer
            | NovaTrouble::Late(_)
            | NovaTrouble::Fails
            | NovaTrouble::FailsMidway
            | NovaTrouble::Stalls
            | NovaTrouble::Queues
            | NovaTrouble::NoScheduler
            | NovaTrouble::NoConductor
            | NovaTrouble::Tenants
            | NovaTrouble::Group(_)
            | NovaTrouble::StartsAndFails => Some(poll(self)),
        }
    }

    /// Carries an order out, whether or not its sender hears of it; `None` is silence.
    pub(super) async fn obey<T>(&self, act: impl FnOnce(&Self) -> Outcome<T>) -> Option<Outcome<T>> {
        match self.trouble() {
            NovaTrouble::Silent => None,
            NovaTrouble::RefusesLogin => Some(Outcome::Refused(Refusal::Credentials)),
            NovaTrouble::LosesAnswer => {
                let _lost = act(self);
                None
            }
            NovaTrouble::Late(time) => {
                let until = self.database().late_until.max(self.laboratory.now() + time);
                self.database().late_until = until;
                sleep(time.into()).await;
                Some(act(self))
            }
            NovaTrouble::Works
            | NovaTrouble::Fails
            | NovaTrouble::FailsMidway
            | NovaTrouble::Stalls
            | NovaTrouble::Queues
            | NovaTrouble::NoScheduler
            | NovaTrouble::NoConductor
            | NovaTrouble::Tenants
            | NovaTrouble::Group(_)
            | NovaTrouble::StartsAndFails => Some(act(self)),
        }
    }

    pub(super) fn take_down(&self, host: &HostId) -> Outcome<()> {
        match self.database().hosts.get_mut(host) {
            // People who take a host for up enable it in the same breath.
            Some(row) => (row.is_forced_down, row.is_disabled) = (true, row.is_disabled || !self.returns_by_hand),
            None => return Outcome::Refused(Refusal::Unsupported),
        }
        self.record.see(Seen::TakenDown { host: host.clone() });
        Outcome::Observed(())
    }

    /// Makes a compute service what it is to be. Here `nova-compute` starts with its machine.
    pub(super) fn reconcile(&self, work: &ServiceWork) -> Outcome<ServiceState> {
        let mut database = self.database();
        let Some(row) = database.hosts.get_mut(&work.host) else { return Outcome::Refused(Refusal::Unsupported) };
        let is_on = self.laboratory.is_up(&work.host);
        if work.returns && !is_on {
            return Outcome::Observed(ServiceState::NotRestarted);
        }
        row.is_forced_down &= !work.returns;
        row.is_disabled = match work.duty {
            DesiredService::Works | DesiredService::StandsIn { .. } | DesiredService::Reserved
                if row.is_forced_down =>
            {
                return Outcome::Observed(ServiceState::ForcedDown);
            }
            DesiredService::Works | DesiredService::StandsIn { .. } if !is_on => {
                return Outcome::Observed(ServiceState::Silent);
            }
            DesiredService::Works | DesiredService::StandsIn { .. } => false,
            DesiredService::Reserved | DesiredService::Stopped | DesiredService::Drained => true,
        };
        Outcome::Observed(if row.is_disabled { ServiceState::Disabled } else { ServiceState::Enabled })
    }

    pub(super) fn takes_part(&self, instance: InstanceId, rules: &Rules) -> Outcome<bool> {
        let is_tagged = self.database().servers.get(&instance).is_none_or(|server| server.domain.ha_enabled);
        Outcome::Observed(rules.evacuate_all_instances || is_tagged)
    }

    pub(super) fn poll(&self, work: &EvacuateWork) -> Outcome<EvacuationStatus> {
        let database = self.database();
        let Some(server) = database.servers.get(&work.instance) else {
            return Outcome::Observed(EvacuationStatus::Ended(Ending::Deleted));
        };
        let is_later = |(number, row): &(u64, &Migration)| *number > work.last_migration && row.from == work.host;
        let later = || database.migrations_of(work.instance).filter(is_later);
        if later().any(|(_, row)| row.status == Status::Running) {
            return Outcome::Observed(EvacuationStatus::Moving);
        }
        if server.host != work.host {
            return Outcome::Observed(EvacuationStatus::Ended(Ending::On(server.host.clone())));
        }
        Outcome::Observed(match later().last() {
            None => EvacuationStatus::Untouched(Disks::Kept),
            Some((migration, Migration { status, target: Some((target, _)), .. })) if *status != Status::Done => {
                let has_failed = matches!(status, Status::Broken | Status::GivenUp);
                let attempt = TargetAttempt { migration, target: target.clone(), has_failed, fault: String::new() };
                if has_failed {
                    EvacuationStatus::Ended(Ending::Stranded(attempt.into()))
                } else {
                    EvacuationStatus::Arriving(attempt)
                }
            }
            Some((number, Migration { status: Status::Failed, .. })) => EvacuationStatus::Ended(Ending::Failed(number)),
            Some((number, Migration { status: Status::OrderFailed, .. })) => {
                EvacuationStatus::Ended(Ending::OrderFailed(number))
            }
            Some((number, _)) => EvacuationStatus::Ended(Ending::NoHost(number)),
        })
    }

    pub(super) fn locate(&self, instance: InstanceId, host: &HostId) -> Outcome<Whereabouts> {
        let database = self.database();
        let is_settled = !database.is_moving(instance) && !database.is_broken(instance);
        Outcome::Observed(match database.servers.get(&instance).filter(|_| is_settled) {
            Some(server) if server.host == *host => Whereabouts::Here,
            Some(server) => Whereabouts::Elsewhere(server.host.clone()),
            None => Whereabouts::Unsettled,
        })
    }

    /// Returns when a host's compute service spoke last.
    pub(super) fn last_heartbeat(&self, host: &HostId) -> Outcome<String> {
        let spoke = self.laboratory.is_up(host).then(|| self.laboratory.now().0 / SPEAKS.0);
        Outcome::Observed(spoke.map_or_else(|| "long ago".into(), |spoke| spoke.to_string()))
    }

    /// Takes an order to move a server away from its host.
    pub(super) fn evacuate(&self, instance: InstanceId, to: Option<HostId>) -> Outcome<()> {
        let (number, host) = {
            let mut database = self.database();
            let Some(from) = database.servers.get(&instance).map(|server| server.host.clone()) else {
                return Outcome::Refused(Refusal::Unsupported);
            };
            if self.is_up(&database, &from) {
                return Outcome::Refused(Refusal::Hypervisor);
            }
            database.migrations.push(Migration {
                server: instance,
                from: from.clone(),
                to,
                target: None,
                status: Status::Running,
            });
            (database.migrations.len() - 1, from)
        };
        self.record.see(Seen::EvacuationTaken { instance, host });
        let (nova, more) = (self.clone(), REBUILD_MORE.times(u64::try_from(number).unwrap_or_default()));
        let takes = REBUILD + Millis(more.0 % REBUILD_MAX.0);
        in_the_world(async move {
            sleep(takes.into()).await;
            // The run's end ends this task too.
            while nova.trouble() == NovaTrouble::NoConductor {
                sleep(REBUILD.into()).await;
            }
            nova.rebuild(number, instance);
        });
        Outcome::Observed(())
    }

    fn rebuild(&self, number: usize, instance: InstanceId) {
        let (status, to) = {
            let mut database = self.database();
            let (status, to) = self.schedule(&database, instance);
            let target = to.as_ref().and_then(|to| Some((to.clone(), self.laboratory.boot(to)?)));
            let orders = database.migrations.iter_mut().skip(number);
            let running = orders.filter(|row| row.server == instance && row.status == Status::Running);
            running.for_each(|row| (row.status, row.target) = (status, target.clone()));
            (status, to)
        };
        if status != Status::Stalled {
            self.finish(instance, status, to);
        }
    }

    /// Does what the end of an evacuation with this status does.
    fn finish(&self, instance: InstanceId, status: Status, to: Option<HostId>) {
        let domain = {
            let mut database = self.database();
            let Some(server) = database.servers.get_mut(&instance) else { return };
            if let (Status::Done, Some(to)) = (status, &to) {
                server.host = to.clone();
            }
            Some(server.domain.clone()).filter(|_| !server.is_stopped)
        };
        if let (Status::Done | Status::Broken, Some(to), Some(domain)) = (status, &to, domain) {
            self.laboratory.seed_instance(to, domain);
        }
        self.record.see(Seen::EvacuationEnded { instance, to: to.filter(|_| status == Status::Done) });
    }

    /// Finds a host for a server, and says how its evacuation ends.
    fn schedule(&self, database: &Database, instance: InstanceId) -> (Status, Option<HostId>) {
        let orders = database.migrations_of(instance).filter(|(_, row)| row.status == Status::Running).count();
        if orders != 1 || database.trouble == NovaTrouble::Fails {
            return (Status::Failed, None);
        }
        if database.trouble == NovaTrouble::NoScheduler {
            return (Status::OrderFailed, None);
        }
        let need = database.servers.get(&instance).map_or(0, |server| server.domain.memory_mib);
        // It would choose a host that died a moment ago, too, and wait for it.
        let has_room = |(host, row): &(&HostId, &ComputeHost)| {
            self.laboratory.is_up(host)
                && self.laboratory.defect(host).is_none()
                && !row.is_forced_down
                && database.taken(host) + need <= row.memory_mib
        };
        let asked = database.migrations_of(instance).last().and_then(|(_, row)| row.to.as_ref());
        let may_be =
            |(host, row): &(&HostId, &ComputeHost)| !row.is_disabled && asked.is_none_or(|asked| asked == *host);
        let keeps_group_apart = |(host, _): &(&HostId, &ComputeHost)| !database.would_join_member(instance, host);
        match database.hosts.iter().filter(may_be).filter(keeps_group_apart).find(has_room) {
            Some((host, _)) if database.trouble == NovaTrouble::StartsAndFails => (Status::Broken, Some(host.clone())),
            Some((host, _)) if database.trouble == NovaTrouble::FailsMidway => (Status::GivenUp, Some(host.clone())),
            Some((host, _)) if database.trouble == NovaTrouble::Stalls => (Status::Stalled, Some(host.clone())),
            Some((host, _)) => (Status::Done, Some(host.clone())),
            None => (Status::Error, None),
        }
    }

    /// Returns whether Nova takes a host for up: it does until somebody says otherwise, or it has not spoken for long.
    fn is_up(&self, database: &Database, host: &HostId) -> bool {
        let is_forced_down = database.hosts.get(host).is_none_or(|row| row.is_forced_down);
        let went_off = |fact: &Fact| matches!(&fact.what, FactKind::PowerOff { host: of, .. } if of == host);
        let off = self.laboratory.facts().into_iter().rev().find(went_off).map(|fact| fact.at);
        let speaks = self.laboratory.is_up(host) || off.is_some_and(|off| self.laboratory.now() < off + DOWN_AFTER);
        !is_forced_down && speaks
    }

    fn trouble(&self) -> NovaTrouble {
        self.database().trouble
    }

    fn database(&self) -> MutexGuard<'_, Database> {
        self.database.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Migration {
    fn is_under_way(&self) -> bool {
        matches!(self.status, Status::Running | Status::Stalled)
    }
}

impl Database {
    /// Returns the evacuations of a server with their numbers.
    fn migrations_of(&self, server: InstanceId) -> impl Iterator<Item = (u64, &Migration)> {
        (1..).zip(&self.migrations).filter(move |(_, row)| row.server == server)
    }

    /// Returns whether the guest of a server may run where Nova does not have it.
    fn is_broken(&self, server: InstanceId) -> bool {
        self.migrations_of(server).last().is_some_and(|(_, row)| row.status == Status::Broken)
    }

    fn is_moving(&self, server: InstanceId) -> bool {
        self.migrations_of(server).any(|(_, row)| row.is_under_way())
    }

    /// Returns the last evacuation of a server that ended before one that is under way; 0 where there is none.
    fn last_ended(&self, server: InstanceId) -> u64 {
        let ended = self.migrations_of(server).take_while(|(_, row)| !row.is_under_way());
        ended.last().map_or(0, |(number, _)| number)
    }

    /// Returns whether a server is in the group, and a host has another member of it.
    fn would_join_member(&self, server: InstanceId, host: &HostId) -> bool {
        self.group.contains(&server) && self.group.iter().any(|member| self.servers[member].host == *host)
    }

    /// Returns how much of a host's memory its servers take.
    fn taken(&self, host: &HostId) -> u64 {
        self.servers.values().filter(|server| server.host == *host).map(|server| server.domain.memory_mib).sum()
    }
}
