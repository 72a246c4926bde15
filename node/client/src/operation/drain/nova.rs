//! The steps of a drain that differ on a compute host of Nova.

use std::time::Duration;

use quorumfence_machine::HostId;
use quorumfence_proto::pb;
use tokio::time::{Instant, sleep};

use super::plan::{self, Row, Status};
use super::{Drain, Progress};
use crate::client::{Client, mutation};
use crate::operation::read;
use crate::view::required_field;
use crate::{Exit, Failure, rpc};

/// Each poll is a request to Nova.
const POLL: Duration = Duration::from_secs(1);

/// Has Nova migrate a server to each of the drain's targets in turn, or to its own choice. Returns how that ended.
pub(super) async fn migrate(
    client: &mut Client,
    args: &Drain,
    row: &mut Row,
    progress: Progress<'_>,
) -> Result<Status, Failure> {
    if matches!(row.status, Status::Leaving) {
        progress(row)?;
        return wait(client, args, row).await;
    }
    let mut targets = Vec::from_iter(args.to.iter().map(ToString::to_string));
    targets.extend(args.to.is_empty().then(String::new));
    let mut status = Status::Scheduled;
    for to in targets {
        let (instance, host) = (row.instance.0.into(), args.host.to_string());
        let request = pb::ServerMigrateRequest { mutation: Some(mutation(&args.reason)), instance, host, to };
        status = match rpc!(client.change, server_migrate, request) {
            Ok(_) => {
                row.status = Status::Leaving;
                progress(row)?;
                wait(client, args, row).await?
            }
            Err(failure) if failure.exit == Exit::Conflict => Status::Blocked { reason: failure.message },
            Err(failure) => return Err(failure),
        };
        if !matches!(status, Status::Blocked { .. }) {
            break;
        }
    }
    Ok(status)
}

/// Waits until Nova has ended a migration.
async fn wait(client: &mut Client, args: &Drain, row: &Row) -> Result<Status, Failure> {
    let end = Instant::now() + args.migration_timeout.into();
    let instance = row.instance;
    loop {
        let request =
            pb::HostDrainPlanRequest { host: args.host.to_string(), targets: Vec::new(), instance: instance.0.into() };
        let guest = required_field(rpc!(client.read, host_drain_plan, request)?.guests.pop())?;
        let failure = Some(guest.last_failure.clone()).filter(|why| !why.is_empty());
        match plan::row(guest)?.status {
            Status::Leaving if Instant::now() < end => sleep(POLL).await,
            Status::Leaving => {
                let message = format!(
                    "Nova is still migrating {}; repeat the command to wait longer, or see 'openstack server migration list \
                     --server {instance}'",
                    row.name
                );
                return Err(Failure::new(Exit::TimedOut, message));
            }
            Status::Scheduled => {
                let why = failure.unwrap_or_else(|| format!("see 'openstack server event list {instance}'"));
                return Ok(Status::Blocked { reason: format!("Nova's live migration failed: {why}") });
            }
            ended @ (Status::Moved { .. }
            | Status::Blocked { .. }
            | Status::Stays { .. }
            | Status::Planned { .. }
            | Status::Migrating { .. }
            | Status::Failed { .. }) => return Ok(ended),
        }
    }
}

/// Waits until the leader has disabled the compute service of a drained host, if it has one.
pub(super) async fn wait_until_disabled(client: &mut Client, host: &HostId) -> Result<(), Failure> {
    let end = Instant::now() + client.limit();
    loop {
        let service = read::host_record(&read::host(client, host).await?)?.service;
        if !service.servers.is_drained || service.errand.is_none() {
            return Ok(());
        }
        if Instant::now() >= end {
            let message = format!(
                "{host} is in maintenance, but its compute service is not disabled yet, so Nova may send servers there; see \
                 'quorumfence explain host {host}', and repeat the command"
            );
            return Err(Failure::new(Exit::TimedOut, message));
        }
        sleep(POLL / 4).await;
    }
}
