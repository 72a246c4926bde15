//! Prepares the retry of an evacuation, and chooses its target if it has failed on another or must stay in its segment.
//!
//! Left alone, the scheduler would choose the same host again. Nova has no way to exclude a host, so the call names
//! another one, which the scheduler then checks with all its filters. If it turns that one down, the next call names the
//! next. After the last, one call leaves the choice to the scheduler, because the broken host may work again.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join, join_all, join3};
use quorumfence_machine::protection::cloud::{ComputeStatus, GroupPolicy};
use quorumfence_machine::{EvacuateWork, HostId, InstanceId};
use serde::Deserialize;
use tokio::time::timeout;

use super::messages::{ComputeHost, Migration, OneServer, Server, Services};
use super::questions::{compute_status, host_id};
use super::reading::attempts_to_leave;
use super::session::Error;
use super::{Nova, names, needs};
use crate::hypervisor::describe::fingerprint;
use crate::order::SendDeadline;

/// Hosts that are named before the scheduler chooses again.
const NAMED_MAX: usize = 8;

/// Placement and Neutron only narrow the choice, so the call does not wait long for them.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(2);

/// Most members of a server group whose hosts are looked up.
const MEMBERS_MAX: usize = 32;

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
        let mut candidates = self.candidates(&work.host, work.instance).await?;
        candidates.retain(|candidate| candidate.is_usable && !history.broken.contains(&candidate.id));
        candidates.truncate(NAMED_MAX);
        let turn = history.refusals % (candidates.len() + 1);
        Ok(candidates.into_iter().nth(turn).map(|candidate| candidate.name))
    }

    /// Returns the one of these hosts to name next, as Nova writes it. The choice is never left to the scheduler.
    pub(super) async fn target_among(
        &self,
        source: &HostId,
        instance: InstanceId,
        hosts: &BTreeSet<HostId>,
    ) -> Result<String, Error> {
        let uuid = instance.to_string();
        let (migrations, candidates) = join(self.migrations_of(&uuid), self.candidates(source, instance)).await;
        let mut candidates = candidates?;
        candidates.retain(|candidate| hosts.contains(&candidate.id));
        next_in_turn(candidates, &History::of(source, &migrations?)).ok_or(Error::NoOtherHost)
    }

    /// Returns the compute hosts other than a server's own, those first that the scheduler is likely to accept.
    async fn candidates(&self, source: &HostId, instance: InstanceId) -> Result<Vec<Candidate>, Error> {
        let OneServer { server } = self.session.get(&format!("/servers/{instance}")).await?;
        let Services { mut services } = self.session.get("/os-services?binary=nova-compute").await?;
        let is_source = |service: &ComputeHost| service.host.eq_ignore_ascii_case(source.as_str());
        let zone = services.iter().find(|service| is_source(service)).and_then(|source| source.zone.clone());
        services.retain(|service| !is_source(service));

        let with_room = format!("/resource_providers?{}", needs::query(&server.kind()));
        let (with_room, binding, with_rival) = join3(
            timeout(ADVICE_TIMEOUT, self.ask_placement::<ResourceProviders>(&with_room)),
            timeout(ADVICE_TIMEOUT, self.ask_port_binding()),
            timeout(ADVICE_TIMEOUT, self.hosts_of_rivals(instance, &server)),
        )
        .await;
        let with_rival = with_rival.unwrap_or_default();
        let roomy = match &with_room {
            Ok(Ok(found)) => Vec::from_iter(found.resource_providers.iter().map(|provider| provider.name.as_str())),
            Ok(Err(_)) | Err(_) => Vec::new(),
        };

        // Each server has its own order, so that a host's servers do not all ask for one target.
        services.sort_by_cached_key(|service| {
            let has_rival = host_id(&service.host).is_some_and(|id| with_rival.contains(&id));
            let is_full = names::similar(&service.host, &roomy).is_empty();
            (has_rival, is_full, service.zone != zone, fingerprint(&format!("{instance} {}", service.host)))
        });
        let mut candidates = Vec::new();
        for service in services {
            let Some(id) = host_id(&service.host) else { continue };
            let can_bind_ports = match &binding {
                Ok(Ok(binding)) => binding.works_on(&id) || server.addresses.is_empty(),
                Ok(Err(_)) | Err(_) => true,
            };
            let is_usable = compute_status(&service) == ComputeStatus::Enabled && can_bind_ports;
            candidates.push(Candidate { id, name: service.host, is_usable });
        }
        Ok(candidates)
    }

    /// Returns the hosts of the other members of a server's anti-affinity group, as far as they can be read.
    async fn hosts_of_rivals(&self, instance: InstanceId, server: &Server) -> BTreeSet<HostId> {
        if server.server_groups.as_ref().is_some_and(Vec::is_empty) {
            return BTreeSet::new();
        }
        let groups = self.ask_groups().await.unwrap_or_default();
        let group = groups.get(&instance).filter(|group| group.policy != GroupPolicy::Affinity);
        let rivals = group.into_iter().flat_map(|group| &group.members).filter(|member| **member != instance);
        let paths = Vec::from_iter(rivals.take(MEMBERS_MAX).map(|rival| format!("/servers/{rival}")));
        let mut reads = Vec::new();
        for path in &paths {
            reads.push(self.session.get::<OneServer>(path));
        }
        join_all(reads).await.into_iter().filter_map(|read| read.ok()?.server.host_id()).collect()
    }
}

/// A compute host that a call could name.
#[derive(Debug)]
struct Candidate {
    id: HostId,
    /// As Nova writes it.
    name: String,
    /// It is enabled and up, and can bind the server's ports.
    is_usable: bool,
}

/// Returns the next of the usable hosts. One on which an evacuation has failed comes last, since it may work again.
///
/// Without a usable host it names any, so that the scheduler turns it down and everybody sees "no host".
fn next_in_turn(mut candidates: Vec<Candidate>, history: &History) -> Option<String> {
    if candidates.iter().any(|candidate| candidate.is_usable) {
        candidates.retain(|candidate| candidate.is_usable);
    }
    candidates.sort_by_key(|candidate| history.broken.contains(&candidate.id));
    let turn = history.refusals.checked_rem(candidates.len())?;
    Some(candidates.swap_remove(turn).name)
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
    fn each_refusal_brings_the_next_usable_host_and_a_broken_one_comes_last() {
        let named = |usable: &str, refusals| {
            let candidate = |name: &str| Candidate {
                id: name.parse().unwrap(),
                name: name.into(),
                is_usable: usable.contains(name),
            };
            let history = History { broken: ["a".parse().unwrap()].into(), refusals };
            next_in_turn(["a", "b", "c", "d"].map(candidate).into(), &history).unwrap()
        };
        assert_eq!([0, 1, 2, 3].map(|refusals| named("a b d", refusals)), ["b", "d", "a", "b"]);
        assert_eq!(named("", 0), "b");
        assert_eq!(next_in_turn(Vec::new(), &History { broken: [].into(), refusals: 0 }), None);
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
