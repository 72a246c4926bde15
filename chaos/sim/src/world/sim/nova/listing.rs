//! Nova's lists of servers: that of one host for a recovery, and that of all for the verdict.

use quorumfence_drivers::hypervisor::nova::inventory::{Inventory, ListedServer, ServerStatus};
use quorumfence_machine::protection::Observations;
use quorumfence_machine::{HostId, InstanceId, NovaInstance, NovaState, Outcome, Rules, State, SurveyWork};
use quorumfence_node_core::controller::listed_servers;

use super::{Nova, Server};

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
            } else if tags_unread || rules.evacuate_all_instances || server.domain.ha_enabled {
                NovaState::Running
            } else {
                NovaState::NotOptedIn
            },
            has_local_disk: server.has_local_disk,
            group: None,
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
        let mut inventory = Inventory::new();
        for host in state.hosts() {
            let Some(segment) = state.segment_of(&host.id) else { continue };
            for instance in self.servers_on(&host.id, &segment.rules) {
                inventory.insert(instance.id, self.listed(&host.id, instance).into());
            }
        }
        listed_servers::observe(observations, state, &inventory);
        if self.answer(|_| Outcome::Observed(())) != Some(Outcome::Observed(())) {
            observations.stale_servers = Some("Nova does not answer".into());
            observations.has_nova_failed = true;
        }
    }

    fn listed(&self, host: &HostId, instance: NovaInstance) -> ListedServer {
        let database = self.database();
        let status = if database.is_broken(instance.id) {
            ServerStatus::Error
        } else if database.is_moving(instance.id) {
            ServerStatus::Moving
        } else {
            ServerStatus::Running
        };
        ListedServer {
            host: host.clone(),
            status,
            has_power: status != ServerStatus::Error,
            obstacle: None,
            unread: None,
            memory_mib: database.servers[&instance.id].domain.memory_mib,
            fault: String::new(),
            instance,
        }
    }
}
