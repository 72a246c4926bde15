//! The single questions to Nova, Placement and Neutron about places for servers. None of them changes anything.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hyper::StatusCode;
use quorumfence_machine::protection::cloud::{
    Candidates, ComputeService, ComputeStatus, GroupPolicy, NovaServices, PortBinding, ServerGroup, ServerKind,
};
use quorumfence_machine::{Aggregate, HostId, InstanceId};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::messages::{Aggregates, ComputeHost, Page, Services};
use super::session::Error;
use super::{Nova, needs, service};

pub(super) const PLACEMENT: &str = "placement";
pub(super) const NEUTRON: &str = "network";

/// Without one of these that is up, Nova evacuates nothing.
const CONTROL_SERVICES: [&str; 2] = ["nova-conductor", "nova-scheduler"];

/// The agents that bind a compute host's ports.
const SWITCH_AGENTS: [&str; 6] = [
    "Open vSwitch agent",
    "OVN Controller agent",
    "OVN Controller Gateway agent",
    "Linux bridge agent",
    "Macvtap agent",
    "NIC Switch agent",
];

/// The compute host of each of Placement's root providers, by UUID.
pub(super) type Providers = BTreeMap<String, HostId>;

#[derive(Deserialize)]
struct Hypervisors {
    hypervisors: Vec<Hypervisor>,
    #[serde(default)]
    hypervisors_links: Vec<IgnoredAny>,
}

#[derive(Deserialize)]
struct Hypervisor {
    id: String,
    service: OnHost,
}

#[derive(Deserialize)]
struct OnHost {
    host: String,
}

impl Page for Hypervisors {
    type Row = Hypervisor;
    fn has_next(&self) -> bool {
        !self.hypervisors_links.is_empty()
    }
    fn rows(self) -> Vec<Hypervisor> {
        self.hypervisors
    }
    fn marker(row: &Hypervisor) -> &str {
        &row.id
    }
}

#[derive(Deserialize)]
struct Agents {
    agents: Vec<Agent>,
}

#[derive(Deserialize)]
struct Agent {
    host: String,
    agent_type: String,
    alive: bool,
}

/// Placement's answer. It sums up every provider of each host that has room.
#[derive(Deserialize)]
pub(super) struct AllocationCandidates {
    provider_summaries: BTreeMap<String, ProviderSummary>,
}

#[derive(Deserialize)]
struct ProviderSummary {
    resources: BTreeMap<String, Usage>,
    root_provider_uuid: Option<String>,
}

/// The capacity includes the allocation ratio, and leaves out what is reserved.
#[derive(Deserialize)]
struct Usage {
    capacity: u64,
    used: u64,
}

/// Returns `None` for a name that cannot be a host's in this cluster.
pub(super) fn host_id(name: &str) -> Option<HostId> {
    name.to_ascii_lowercase().parse().ok()
}

pub(super) fn compute_status(service: &ComputeHost) -> ComputeStatus {
    if service.state != "up" || service.forced_down {
        ComputeStatus::Down
    } else if service.status == "enabled" {
        ComputeStatus::Enabled
    } else if service::may_stand_in(service) {
        ComputeStatus::Spare
    } else {
        ComputeStatus::Disabled
    }
}

impl Nova {
    pub(super) async fn ask_services(&self) -> Result<NovaServices, Error> {
        let Services { services } = self.session.get("/os-services").await?;
        if services.is_empty() {
            return Err(Error::Empty("service"));
        }
        let mut found = NovaServices::default();
        for binary in CONTROL_SERVICES {
            if !services.iter().any(|service| service.binary == binary && service.state == "up") {
                found.missing.push(binary);
            }
        }
        for service in services.iter().filter(|service| service.binary == "nova-compute") {
            let Some(name) = host_id(&service.host) else { continue };
            let zone = service.zone.clone().unwrap_or_default();
            found.computes.insert(name, ComputeService { status: compute_status(service), zone });
        }
        Ok(found)
    }

    /// Placement knows a host by its hypervisor, whose name may differ from that of its compute service.
    pub(super) async fn ask_providers(&self) -> Result<Providers, Error> {
        let hypervisors = self.list::<Hypervisors>("/os-hypervisors/detail?with_servers=false").await?;
        if hypervisors.is_empty() {
            return Err(Error::Empty("hypervisor"));
        }
        Ok(hypervisors.into_iter().filter_map(|row| Some((row.id, host_id(&row.service.host)?))).collect())
    }

    pub(super) async fn ask_groups(&self) -> Result<BTreeMap<InstanceId, Arc<ServerGroup>>, Error> {
        let mut by_member = BTreeMap::new();
        for group in self.server_groups().await? {
            let policy = match group.policy.as_ref().or(group.policies.first()).map(String::as_str) {
                Some("affinity") => GroupPolicy::Affinity,
                Some("anti-affinity") => {
                    GroupPolicy::AntiAffinity { per_host: group.rules.max_server_per_host.unwrap_or(1) }
                }
                // The soft policies only change the order of the hosts.
                Some(_) | None => continue,
            };
            let members = BTreeSet::from_iter(group.members.iter().filter_map(|id| id.parse().ok()));
            let group = Arc::new(ServerGroup { policy, members });
            by_member.extend(group.members.iter().map(|id| (*id, Arc::clone(&group))));
        }
        Ok(by_member)
    }

    pub(super) async fn ask_aggregates(&self) -> Result<Vec<Aggregate>, Error> {
        let Aggregates { aggregates } = self.session.get("/os-aggregates").await?;
        let mut all = Vec::new();
        for aggregate in aggregates {
            let hosts = aggregate.hosts.iter().filter_map(|name| host_id(name)).collect();
            all.push(Aggregate { zone: aggregate.availability_zone, hosts });
        }
        Ok(all)
    }

    /// Returns the URL of one of Neutron's resources.
    pub(super) async fn neutron_url(&self, resource: &str) -> Result<String, Error> {
        let endpoint = self.session.endpoint_of(NEUTRON).await?;
        Ok(format!("{}/v2.0/{resource}", endpoint.trim_end_matches('/').trim_end_matches("/v2.0")))
    }

    pub(super) async fn ask_port_binding(&self) -> Result<PortBinding, Error> {
        let url = format!("{}?fields=host&fields=agent_type&fields=alive", self.neutron_url("agents").await?);
        let Agents { mut agents } = match self.session.read(&url, None).await {
            // Some network backends do not have this part of the API.
            Err(error) if error.has_status(StatusCode::NOT_FOUND) => return Ok(PortBinding::WithoutAgents),
            answer => answer?,
        };
        if agents.is_empty() {
            return Err(Error::Empty("agent"));
        }
        agents.retain(|agent| SWITCH_AGENTS.contains(&agent.agent_type.as_str()));
        if agents.is_empty() {
            return Ok(PortBinding::WithoutAgents);
        }
        // A host may keep the dead record of a backend that it has left, so one living agent is enough.
        let alive = agents.iter().filter(|agent| agent.alive);
        Ok(PortBinding::Hosts(alive.filter_map(|agent| host_id(&agent.host)).collect()))
    }

    pub(super) async fn ask_placement<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        let url = format!("{}{path}", self.session.endpoint_of(PLACEMENT).await?.trim_end_matches('/'));
        // 1.29 knows the devices below a host. Queens ends at 1.17.
        match self.session.read(&url, Some("placement 1.29")).await {
            Err(error) if error.has_status(StatusCode::NOT_ACCEPTABLE) => {
                self.session.read(&url, Some("placement 1.17")).await
            }
            answer => answer,
        }
    }

    pub(super) async fn ask_candidates(&self, kind: &ServerKind) -> Result<AllocationCandidates, Error> {
        let found: AllocationCandidates =
            self.ask_placement(&format!("/allocation_candidates?{}", needs::query(kind))).await?;
        if found.provider_summaries.is_empty() {
            // A full cloud still has a MiB somewhere. A Placement that knows no host gives the same empty answer.
            let any: AllocationCandidates =
                self.ask_placement("/allocation_candidates?resources=MEMORY_MB:1&limit=1").await?;
            if any.provider_summaries.is_empty() {
                return Err(Error::Empty("host"));
            }
        }
        Ok(found)
    }
}

impl AllocationCandidates {
    fn roots(&self) -> impl Iterator<Item = (&String, &ProviderSummary)> {
        let summaries = self.provider_summaries.iter();
        summaries.map(|(uuid, summary)| (summary.root_provider_uuid.as_ref().unwrap_or(uuid), summary))
    }

    /// Returns whether it has a host that was added after the providers were listed.
    pub(super) fn has_new_host(&self, providers: &Providers) -> bool {
        self.roots().any(|(root, summary)| summary.resources.contains_key("MEMORY_MB") && !providers.contains_key(root))
    }

    pub(super) fn by_host(&self, kind: &ServerKind, providers: &Providers) -> Candidates {
        let mut free: BTreeMap<&HostId, BTreeMap<&str, u64>> = BTreeMap::new();
        for (root, summary) in self.roots() {
            let Some(host) = providers.get(root) else { continue };
            for (class, usage) in &summary.resources {
                *free.entry(host).or_default().entry(class).or_default() += usage.capacity.saturating_sub(usage.used);
            }
        }
        let mut candidates = Candidates::new();
        for (host, free) in free {
            // A class that the host lacks comes from a shared provider, which Placement has found large enough.
            let amounts = kind.resources.keys().map(|class| free.get(class.as_str()).copied().unwrap_or(u64::MAX));
            candidates.insert(host.clone(), amounts.collect());
        }
        candidates
    }
}
