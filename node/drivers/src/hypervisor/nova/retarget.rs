//! Prepares the retry of an evacuation, and chooses its target if it has failed on another.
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
use crate::order::SendDeadline;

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

/// Whether an order is to be sent now.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Retry {
    Now,
    Later,
}

/// Returns the live migration that was taking a server away from a host, unless it has succeeded.
fn unfinished_live_migration<'a>(source: &HostId, migrations: &'a [Migration]) -> Option<&'a Migration> {
    let last = migrations.iter().filter(|row| row.kind != "evacuation").max_by_key(|row| (&row.created_at, row.id))?;
    if last.kind == "live-migration" && last.leaves(source) && last.status != "completed" { Some(last) } else { None }
}

/// The earlier evacuations of a server from its dead host.
#[derive(Debug, PartialEq, Eq)]
struct History {
    /// The targets on which one has failed, and that of an unfinished live migration. Neutron may have kept an inactive
    /// binding for that host, and then fails to bind the server's port there.
    broken: BTreeSet<HostId>,
    /// How often the scheduler has found no host since the last such failure.
    refusals: usize,
}

impl History {
    fn of(source: &HostId, migrations: &[Migration]) -> Self {
        let newest_first = attempts_to_leave(source, migrations);
        let failed = newest_first.iter().copied().filter(|attempt| attempt.status == "failed");
        let failed = failed.chain(unfinished_live_migration(source, migrations));
        let since_failure = newest_first.iter().take_while(|attempt| attempt.status != "failed");
        Self {
            broken: failed.filter_map(|attempt| host_id(attempt.dest_compute.as_deref()?)).collect(),
            refusals: since_failure.filter(|attempt| attempt.status == "error").count(),
        }
    }
}

impl Nova {
    /// Removes what would make another order fail, or finds that it is too early for one.
    pub(super) async fn prepare_retry(
        &self,
        work: &EvacuateWork,
        send_deadline: &SendDeadline,
    ) -> Result<Retry, Error> {
        let migrations = self.migrations_of(&work.instance.to_string()).await?;
        // An order that fails in the conductor leaves its record `accepted`. The old host clears one such record at each
        // start of nova-compute, and destroys the server then if it has it. So there should be few.
        if let Some(last) = attempts_to_leave(&work.host, &migrations).first()
            && last.status == "accepted"
            && !self.ask_services().await?.missing.is_empty()
        {
            tracing::info!(host = %work.host, instance = %work.instance, "waiting for Nova's scheduler and conductor");
            return Ok(Retry::Later);
        }
        let Some(live_migration) = unfinished_live_migration(&work.host, &migrations) else { return Ok(Retry::Now) };
        let Some(target) = &live_migration.dest_compute else { return Ok(Retry::Now) };
        let (attachments, bindings) = join(
            self.remove_orphaned_attachments(work, send_deadline),
            self.remove_inactive_bindings(work, target, send_deadline),
        )
        .await;
        let mut retry = Retry::Now;
        for removal in [attachments, bindings] {
            match removal {
                // That has used up much of this intent's time.
                Ok(true) => retry = Retry::Later,
                Ok(false) => {}
                // The evacuation may work all the same.
                Err(error) => tracing::warn!(
                    instance = %work.instance,
                    error = error.with_causes(),
                    "cannot clean up after its live migration to {target}; see 'When an evacuation fails' in the manual"
                ),
            }
        }
        Ok(retry)
    }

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

    #[test]
    fn the_target_of_a_live_migration_is_avoided_unless_it_was_reached() {
        let avoided = |status| {
            let live =
                Migration { kind: "live-migration".into(), dest_compute: Some("b".into()), ..migration(1, status) };
            History::of(&"cmp-1".parse().unwrap(), &[live, migration(2, "error")]).broken.len()
        };
        assert_eq!(["preparing", "running", "completed"].map(avoided), [1, 1, 0]);
    }
}
