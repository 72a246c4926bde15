//! Drain of a compute host: the plan from Nova's present list, and the requests for live migrations.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::diagnostics::LookupError;
use quorumfence_drivers::hypervisor::nova::drain::{DrainedServer, ServerStep};
use quorumfence_machine::{Change, Host, HostId, InstanceId, Rejected, ServiceStep};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb::host_drain_plan_reply::Guest;
use quorumfence_proto::pb::host_drain_plan_reply::guest::Step;
use quorumfence_proto::{convert, pb};
use tokio::time::timeout;

use crate::service::mutation::propose_with_reason;
use crate::service::{Caller, Error, Node, hosts};

/// Time for the requests of one operation. Clients wait for the answer.
const NOVA_TIMEOUT: Duration = Duration::from_secs(8);

/// Returns the state of each server of a host, or of one.
pub(in crate::service) async fn plan<E: Environment>(
    node: &Node<E>,
    host: &HostId,
    targets: &BTreeSet<HostId>,
    only: Option<InstanceId>,
) -> Result<pb::HostDrainPlanReply, Error> {
    let service = node.controller.replica().read(|state| {
        targets.iter().try_for_each(|target| hosts::known(state, target).map(drop))?;
        Ok::<_, Error>(state.drainable_compute_host(host)?.compute_id())
    })?;
    let nova = nova(node)?;
    let Some(id) = only else {
        let servers = ask(nova.servers_to_drain(&service)).await?;
        return Ok(pb::HostDrainPlanReply { guests: servers.into_iter().map(|server| guest(node, server)).collect() });
    };
    let server = ask(nova.server_to_drain(id, &service)).await?;
    let failure = match server.step {
        ServerStep::Ready => timeout(NOVA_TIMEOUT / 2, nova.migration_failure(id)).await.ok().flatten(),
        ServerStep::Leaving | ServerStep::Left(_) | ServerStep::Blocked(_) | ServerStep::Stays(_) => None,
    };
    Ok(pb::HostDrainPlanReply {
        guests: vec![Guest { last_failure: failure.unwrap_or_default(), ..guest(node, server) }],
    })
}

/// Records the request, and has Nova live-migrate a server.
pub async fn migrate<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ServerMigrateRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::ServerMigrateRequest { mutation, instance, host, to } = request;
    let (id, host): (_, HostId) = (InstanceId(convert::uuid(instance, "instance")?), convert::name(host, "host")?);
    let to: Option<HostId> = Some(to).filter(|to| !to.is_empty()).map(|to| convert::name(to, "to")).transpose()?;
    let service_of = |name| node.controller.replica().read(|state| hosts::known(state, name).map(Host::compute_id));
    let (source, target) = (service_of(&host)?, to.as_ref().map(service_of).transpose()?);
    let nova = nova(node)?;
    let change = Change::HostService { host: host.clone(), step: ServiceStep::Migrate(id) };
    let reply = propose_with_reason(node, by, mutation.as_ref(), change).await?;
    ask(nova.migrate(id, &source, target.as_ref())).await?;
    Ok(reply)
}

fn nova<E: Environment>(node: &Node<E>) -> Result<&Nova, Error> {
    let why = "this controller cannot ask Nova: its configuration has no [openstack] section";
    node.nova.as_deref().ok_or_else(|| Error::FailedPrecondition(why.into()))
}

async fn ask<T>(requests: impl Future<Output = Result<T, LookupError>>) -> Result<T, Error> {
    let why = match timeout(NOVA_TIMEOUT, requests).await {
        Ok(Ok(answer)) => return Ok(answer),
        Ok(Err(error)) => error.with_causes(),
        Err(_) => format!("Nova gives no answer within {} s", NOVA_TIMEOUT.as_secs()),
    };
    Err(Rejected::Conflict(format!("{why}; 'quorumfence doctor openstack' shows more")).into())
}

fn guest<E: Environment>(node: &Node<E>, server: DrainedServer) -> Guest {
    let step = match server.step {
        ServerStep::Ready => Step::Scheduled(pb::Unit {}),
        ServerStep::Leaving => Step::Leaving(pb::Unit {}),
        ServerStep::Left(service) => Step::LeftFor(node.controller.replica().read(|state| {
            state.hosts().find(|host| host.compute_id() == service).map_or(&service, |host| &host.id).to_string()
        })),
        ServerStep::Blocked(why) => Step::Blocked(why),
        ServerStep::Stays(why) => Step::Stays(why.into()),
    };
    // A tenant chose the name, and it goes to terminals.
    let name = server.name.escape_debug().to_string();
    Guest { instance: server.id.0.into(), name, step: Some(step), ..Guest::default() }
}
