//! Nova's lists of servers: that of one host for a recovery, and that of all for the verdict.

use std::sync::Arc;

use quorumfence_drivers::hypervisor::nova::inventory::{
    Inventory, ListedServer, ServerDetail, ServerDetails, ServerStatus,
};
use quorumfence_drivers::lab::{Fact, FactKind};
use quorumfence_machine::Millis;
use quorumfence_machine::protection::Observations;
use quorumfence_machine::protection::cloud::{
    Candidates, CloudAnswers, ComputeService, ComputeStatus, GroupPolicy, NovaServices, ServerGroup, ServerKind,
    ServerNeeds,
};
use quorumfence_machine::{HostId, InstanceId, NovaInstance, NovaState, Outcome, Rules, State, SurveyWork};
use quorumfence_node_core::controller::listed_servers;

use super::tenants::Activity;
use super::{Database, Nova, Server};
use crate::fault::NovaTrouble;

/// How long nova-compute takes to mark a server without a process as stopped.
const POWER_SYNC: Millis = Millis(20_000);

/// A controller's copy of the list of all servers.
pub(super) type List = (Inventory, ServerDetails);

fn kind_of(memory_mib: u64) -> Arc<ServerKind> {
    Arc::new(ServerKind { resources: [("MEMORY_MB".into(), memory_mib)].into(), ..ServerKind::default() })
}

impl Nova {
    pub(in crate::world::sim) fn survey(&self, work: &SurveyWork) -> Outcome<Vec<NovaInstance>> {
        Outcome::Observed(self.servers_on(&work.host, &work.rules))
    }

    fn servers_on(&self, host: &HostId, rules: &Rules) -> Vec<NovaInstance> {
        let database = self.database();
        let there = database.servers.iter().filter(|(_, server)| server.host == *host);
        // Its images and aggregates are too slow for a survey, and answer whoever asks for one alone.
        let tags_unread = rules.ask_images_and_aggregates && !rules.evacuate_all_instances;
        let instance = |(id, server): (&InstanceId, &Server)| NovaInstance {
            id: *id,
            name: server.domain.name.clone(),
            state: if database.is_broken(*id) {
                NovaState::Other
            } else if server.is_stopped {
                NovaState::Stopped
            } else if tags_unread || rules.evacuate_all_instances || server.domain.ha_enabled {
                NovaState::Running
            } else {
                NovaState::NotOptedIn
            },
            has_local_disk: server.has_local_disk,
            group: if database.group.contains(id) { Some("apart".into()) } else { None },
            last_migration: database.last_ended(*id),
            harmless_to: 0,
            priority: server.domain.priority,
            tags_unread,
            restore: None,
        };
        there.map(instance).collect()
    }

    /// Adds the servers to the verdict's input. While Nova does not answer, the list counts as stale.
    pub(in crate::world::sim) fn observe(&self, observations: &mut Observations, state: &State) {
        let known = self.database().tenants.copy.clone();
        let (read_at, list) = known.unwrap_or_else(|| (self.laboratory.now(), self.list(state)));
        observations.cloud.answers = self.answers();
        listed_servers::observe_in_detail(observations, state, &list.0, &list.1);
        if self.trouble() == NovaTrouble::Tenants {
            self.database().tenants.copy = Some((read_at, list));
        }
        if self.answer(|_| Outcome::Observed(())) != Some(Outcome::Observed(())) {
            observations.stale_servers = Some("Nova does not answer".into());
            observations.has_nova_failed = true;
        }
    }

    /// Returns the list that a controller would have now, or `None` while Nova does not answer.
    pub(in crate::world::sim) fn current_list(&self, state: &State) -> Option<Arc<Inventory>> {
        let answers = self.answer(|_| Outcome::Observed(())) == Some(Outcome::Observed(()));
        answers.then(|| Arc::new(self.list(state).0))
    }

    fn list(&self, state: &State) -> List {
        let mut inventory = Inventory::new();
        let mut details = ServerDetails::new();
        for host in state.hosts() {
            let Some(segment) = state.segment_of(&host.id) else { continue };
            for instance in self.servers_on(&host.id, &segment.rules) {
                let id = instance.id;
                let listed = self.listed(&host.id, instance);
                let needs = ServerNeeds { kind: kind_of(listed.memory_mib), ..ServerNeeds::default() };
                let has_task = self.database().tenants.activity(id) == Some(Activity::Rebooting);
                details.insert(id, ServerDetail { needs, has_task, ..ServerDetail::default() }.into());
                inventory.insert(id, listed.into());
            }
        }
        (inventory, details)
    }

    fn listed(&self, host: &HostId, instance: NovaInstance) -> ListedServer {
        let database = self.database();
        let (status, state) = match database.tenants.activity(instance.id) {
            _ if database.is_broken(instance.id) => (ServerStatus::Error, instance.state),
            _ if database.is_moving(instance.id) => (ServerStatus::Moving, instance.state),
            _ if database.servers[&instance.id].is_stopped => (ServerStatus::Stopped, NovaState::Stopped),
            _ if self.is_found_off(&database, instance.id) => (ServerStatus::Stopped, NovaState::Stopped),
            Some(Activity::Stopped) => (ServerStatus::Stopped, NovaState::Stopped),
            Some(Activity::SetAside) => (ServerStatus::Paused, NovaState::Paused),
            Some(Activity::Building) => (ServerStatus::Moving, NovaState::Other),
            Some(Activity::Migrating) => (ServerStatus::Moving, NovaState::Moving),
            Some(Activity::Rebooting) | None => (ServerStatus::Running, instance.state),
        };
        ListedServer {
            host: host.clone(),
            status,
            has_power: status != ServerStatus::Error,
            obstacle: None,
            unread: None,
            memory_mib: database.servers[&instance.id].domain.memory_mib,
            fault: String::new(),
            instance: NovaInstance { state, ..instance },
        }
    }

    /// Returns whether nova-compute has found that a server has no process, and has marked it as stopped.
    fn is_found_off(&self, database: &Database, id: InstanceId) -> bool {
        let host = &database.servers[&id].host;
        if database.tenants.is_busy_with(id) || !self.laboratory.is_up(host) || !self.laboratory.runs_on(id).is_empty()
        {
            return false;
        }
        let ended = |fact: &Fact| matches!(fact.what, FactKind::Ended { instance, .. } if instance == id);
        self.laboratory
            .facts()
            .into_iter()
            .rfind(ended)
            .is_some_and(|fact| self.laboratory.now() - fact.at > POWER_SYNC)
    }

    /// Returns what Nova and Placement would tell the forecast. This cloud has no ports, and one zone.
    fn answers(&self) -> CloudAnswers {
        let database = self.database();
        let mut services = NovaServices::default();
        if database.trouble == NovaTrouble::NoScheduler {
            services.missing.push("nova-scheduler");
        } else if database.trouble == NovaTrouble::NoConductor {
            services.missing.push("nova-conductor");
        }
        for (name, host) in &database.hosts {
            let status = match (self.is_up(&database, name), host.is_disabled) {
                (false, _) => ComputeStatus::Down,
                (true, true) => ComputeStatus::Spare,
                (true, false) => ComputeStatus::Enabled,
            };
            services.computes.insert(name.clone(), ComputeService { status, zone: "nova".into() });
        }
        let group = ServerGroup { policy: GroupPolicy::AntiAffinity { per_host: 1 }, members: database.group.clone() };
        let group = Arc::new(group);
        let mut answers = CloudAnswers {
            services: Some(services.into()),
            groups: Some(Arc::new(group.members.iter().map(|member| (*member, Arc::clone(&group))).collect())),
            aggregates: Some(Arc::default()),
            ..CloudAnswers::default()
        };
        for need in database.servers.values().map(|server| server.domain.memory_mib) {
            answers.candidates.entry(kind_of(need)).or_insert_with(|| {
                let free = database
                    .hosts
                    .iter()
                    .map(|(name, host)| (name, host.memory_mib.saturating_sub(database.taken(name))));
                Candidates::from_iter(
                    free.filter(|(_, free)| *free >= need).map(|(name, free)| (name.clone(), vec![free])),
                )
                .into()
            });
        }
        answers
    }
}
