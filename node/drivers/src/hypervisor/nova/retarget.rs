//! Chooses the target for an evacuation that has failed on another.
//!
//! Left alone, the scheduler would choose the same host again. Nova has no way to exclude a host, so the call names
//! another one, which the scheduler then checks with all its filters. If it turns that one down, the next call names the
//! next. After the last, one call leaves the choice to the scheduler, because the broken host may work again.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join;
use quorumfence_machine::protection::cloud::ComputeStatus;
use quorumfence_machine::{EvacuateWork, HostId};
use serde::Deserialize;
use tokio::time::timeout;

use super::messages::{ComputeHost, Migration, OneServer, Services};
use super::questions::{compute_status, host_id};
use super::reading::attempts_to_leave;
use super::session::Error;
use super::{Nova, names, needs};

/// Hosts that are named before the scheduler chooses again.
const NAMED_MAX: usize = 8;

/// Placement and Neutron only narrow the choice, so the call does not wait long for them.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
struct ResourceProviders {
    resource_providers: Vec<ResourceProvider>,
}

#[derive(Deserialize)]
struct ResourceProvider {
    name: String,
}

/// The earlier evacuations of a server from its dead host.
#[derive(Debug, PartialEq, Eq)]
struct History {
    /// The targets on which one has failed.
    broken: BTreeSet<HostId>,
    /// How often the scheduler has found no host since the last such failure.
    refusals: usize,
}

impl History {
    fn of(source: &HostId, migrations: &[Migration]) -> Self {
        let newest_first = attempts_to_leave(source, migrations);
        let failed = newest_first.iter().filter(|attempt| attempt.status == "failed");
        let since_failure = newest_first.iter().take_while(|attempt| attempt.status != "failed");
        Self {
            broken: failed.filter_map(|attempt| host_id(attempt.dest_compute.as_deref()?)).collect(),
            refusals: since_failure.filter(|attempt| attempt.status == "error").count(),
        }
    }
}

impl Nova {
    /// Returns the host to name, as Nova writes it; `None` leaves the choice to the scheduler.
    pub(super) async fn other_target(&self, work: &EvacuateWork) -> Result<Option<String>, Error> {
        let history = History::of(&work.host, &self.migrations_of(&work.instance.to_string()).await?);
        if history.broken.is_empty() {
            return Ok(None);
        }
        let OneServer { server } = self.session.get(&format!("/servers/{}", work.instance)).await?;
        let Services { mut services } = self.session.get("/os-services?binary=nova-compute").await?;
        let is_source = |service: &&ComputeHost| service.host.eq_ignore_ascii_case(work.host.as_str());
        let zone = services.iter().find(is_source).and_then(|source| source.zone.clone());

        let with_room = format!("/resource_providers?{}", needs::query(&server.kind()));
        let with_room = timeout(ADVICE_TIMEOUT, self.ask_placement::<ResourceProviders>(&with_room));
        let (with_room, binding) = join(with_room, timeout(ADVICE_TIMEOUT, self.ask_port_binding())).await;
        services.retain(|service| {
            let Some(name) = host_id(&service.host) else { return false };
            let can_bind_ports = match &binding {
                Ok(Ok(binding)) => binding.works_on(&name) || server.addresses.is_empty(),
                Ok(Err(_)) | Err(_) => true,
            };
            compute_status(service) == ComputeStatus::Enabled && !history.broken.contains(&name) && can_bind_ports
        });

        // Each server begins elsewhere in the list, so that a host's servers do not all ask for one target.
        services.sort_by(|one, other| one.host.cmp(&other.host));
        let offset = usize::from(work.instance.0[15]).checked_rem(services.len()).unwrap_or(0);
        services.rotate_left(offset);
        let roomy = match &with_room {
            Ok(Ok(found)) => Vec::from_iter(found.resource_providers.iter().map(|provider| provider.name.as_str())),
            Ok(Err(_)) | Err(_) => Vec::new(),
        };
        services.sort_by_cached_key(|service| (names::similar(&service.host, &roomy).is_empty(), service.zone != zone));
        services.truncate(NAMED_MAX);
        let turn = history.refusals % (services.len() + 1);
        Ok(services.into_iter().nth(turn).map(|service| service.host))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::migration;
    use super::*;

    #[test]
    fn only_failures_since_the_server_last_left_this_host_count() {
        let to = |id, status, target: &str| Migration { dest_compute: Some(target.into()), ..migration(id, status) };
        let records = [
            to(1, "failed", "old"),
            to(2, "completed", "other"),
            to(3, "error", "full"),
            to(4, "failed", "Cmp-3"),
            to(5, "error", "full"),
        ];
        let expected = History { broken: ["cmp-3".parse().unwrap()].into(), refusals: 1 };
        assert_eq!(History::of(&"cmp-1".parse().unwrap(), &records), expected);
    }
}
