//! Live migrations that empty a compute host. Nova refuses a second one while the first is under way.

use hyper::Method;
use quorumfence_machine::{HostId, InstanceId};

use super::Nova;
use super::diagnostics::LookupError;
use super::messages::{OneServer, Server};
use super::restart::{Actions, Order};
use super::session::Error;
use crate::hypervisor::describe::one_line;
use crate::order::SendDeadline;

/// A server, and what a drain can do with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainedServer {
    /// Its id.
    pub id: InstanceId,
    /// Its name, as its owner wrote it.
    pub name: String,
    /// Its state.
    pub step: ServerStep,
}

/// The state of a server during the drain of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerStep {
    /// It can be live-migrated.
    Ready,
    /// A live migration is taking it away.
    Leaving,
    /// Nova has it on the host of this compute service.
    Left(HostId),
    /// It has to move and cannot, for this reason.
    Blocked(String),
    /// It need not move, for this reason.
    Stays(&'static str),
}

impl Nova {
    /// Lists the servers that are on a host, or on their way there.
    pub async fn servers_to_drain(&self, host: &HostId) -> Result<Vec<DrainedServer>, LookupError> {
        let service = self.compute_host(host).await?;
        service.id.ok_or(Error::CellDown)?;
        // First, or one that arrives between the two requests would be in neither list.
        let arriving = self.arriving(&service.host).await?;
        let servers = self.servers_on(&service.host).await?;
        let mut all = Vec::from_iter(servers.iter().filter_map(|server| drained(server, step(server, host))));
        for server in arriving.iter().filter(|server| servers.iter().all(|known| known.id != server.id)) {
            all.extend(drained(
                server,
                ServerStep::Blocked("it is on its way to this host; wait until it has arrived".into()),
            ));
        }
        Ok(all)
    }

    /// Reads one server of a host that is being drained.
    pub async fn server_to_drain(&self, id: InstanceId, host: &HostId) -> Result<DrainedServer, LookupError> {
        match self.session.get::<OneServer>(&format!("/servers/{id}")).await {
            Ok(OneServer { server }) => Ok(DrainedServer { id, step: step(&server, host), name: server.name }),
            Err(error) if error.is_not_found() => {
                Ok(DrainedServer { id, name: id.to_string(), step: ServerStep::Stays("it was deleted") })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Has Nova live-migrate a server to `to`, or to a host of its choice. Does nothing unless the server is [ready](ServerStep::Ready).
    pub async fn migrate(&self, id: InstanceId, host: &HostId, to: Option<&HostId>) -> Result<(), LookupError> {
        let to = match to {
            Some(to) => Some(self.compute_host(to).await?.host),
            None => None,
        };
        if self.server_to_drain(id, host).await?.step != ServerStep::Ready {
            return Ok(());
        }
        let (path, order) = (format!("/servers/{id}/action"), Order::live_migration(to));
        Ok(self.session.change((&Method::POST, &path), None, &order, &SendDeadline::from(true)).await?)
    }

    /// Returns Nova's reason why the last live migration of a server failed, if it gives one.
    pub async fn migration_failure(&self, id: InstanceId) -> Option<String> {
        let actions: Actions = self.session.get(&format!("/servers/{id}/os-instance-actions")).await.ok()?;
        let last = actions.rows.iter().find(|action| action.kind == "live-migration")?;
        let events = self.events_of(&id.to_string(), &last.request_id).await.ok()?;
        events.iter().find_map(|event| event.details.as_deref()).map(one_line)
    }
}

fn drained(server: &Server, step: ServerStep) -> Option<DrainedServer> {
    Some(DrainedServer { id: server.id.parse().ok()?, name: server.name.clone(), step })
}

fn step(server: &Server, host: &HostId) -> ServerStep {
    let Some(state) = server.vm_state.as_deref() else { return ServerStep::Blocked("its cell is down".into()) };
    let blocked = |why: String| ServerStep::Blocked(one_line(&why));
    match (state, server.task_state.as_deref(), server.host_id().filter(|other| other != host)) {
        (_, Some("migrating"), _) => ServerStep::Leaving,
        ("error", ..) if server.ran() => {
            let fault = server.fault.as_ref().map_or("no reason given", |fault| &fault.message);
            blocked(format!("it is in ERROR, and may be running (Nova: {fault})"))
        }
        (_, _, Some(other)) => ServerStep::Left(other),
        _ if server.is_being_deleted() => ServerStep::Stays("it is being deleted"),
        (_, Some(task), _) => blocked(format!("Nova is busy with it ({task})")),
        ("active" | "paused", None, _) => ServerStep::Ready,
        ("stopped" | "suspended" | "error" | "shelved" | "shelved_offloaded", None, _) => {
            ServerStep::Stays("it is not running")
        }
        (other, None, _) => blocked(format!("Nova live-migrates no server that is {other}")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::server;
    use super::*;

    #[test]
    fn only_a_server_that_runs_and_is_idle_is_migrated() {
        let seen = |host, state, task| step(&server(host, state, task), &"a".parse().unwrap());
        assert_eq!([seen("A", "active", None), seen("a", "paused", None)], [ServerStep::Ready, ServerStep::Ready]);
        assert_eq!(seen("B", "active", Some("migrating")), ServerStep::Leaving, "Nova names the target before the end");
        assert_eq!(seen("B", "active", None), ServerStep::Left("b".parse().unwrap()));
        assert_eq!(seen("A", "stopped", None), ServerStep::Stays("it is not running"));
        for (host, state, task) in [("A", "rescued", None), ("A", "stopped", Some("powering-on")), ("B", "error", None)]
        {
            assert!(matches!(seen(host, state, task), ServerStep::Blocked(_)), "{state} {task:?}");
        }
    }
}
