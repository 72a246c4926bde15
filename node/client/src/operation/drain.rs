//! Drain: requests one live migration after another, then maintenance.
//!
//! It keeps no state. It plans again after each migration, so a second run goes on where an interrupted one ended.

pub mod plan;

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_machine::{ClusterTime, GuestAction, HostId, InstanceId, InstanceState, Migration, Millis};
use quorumfence_proto::pb;
use tokio::time::{Instant, sleep};

use self::plan::{Row, Status};
use super::guest::Guest;
use crate::client::{Client, mutation};
use crate::{Exit, Failure, rpc};

const POLL: Duration = Duration::from_millis(250);

/// Stands for the target's name in the migration URI.
const PLACEHOLDER: &str = "{host}";

/// How a source's libvirt daemon reaches a target's, unless the operator says otherwise.
pub const DEFAULT_URI: &str = "qemu+ssh://{host}/system";

/// A drain's parameters.
#[derive(Debug, Clone)]
pub struct Drain {
    /// The host to empty.
    pub host: HostId,
    /// The only targets; empty for all of the segment.
    pub to: Vec<HostId>,
    /// A checked [`template`].
    pub uri: String,
    /// Time limit of one migration.
    pub migration_timeout: Millis,
    /// Encrypts the migration stream.
    pub tls: bool,
    /// Migrates although libvirt considers it unsafe.
    pub allow_unsafe: bool,
    /// For the audit trail.
    pub reason: String,
}

impl Drain {
    /// Checks the parameters, and returns what would happen to each guest.
    pub async fn plan(&self, client: &mut Client) -> Result<Vec<Row>, Failure> {
        if !(Millis(1)..=Migration::TIMEOUT_MAX).contains(&self.migration_timeout) {
            return Err(Failure::new(Exit::Usage, "give a migration timeout of 1ms to 24h").at("migrationTimeoutMs"));
        }
        if self.to.contains(&self.host) {
            return Err(Failure::new(Exit::Usage, "the drained host cannot be a target").at("to"));
        }
        template(&self.uri).map_err(|why| Failure::new(Exit::Usage, why).at("uri"))?;
        plan::read(client, &self.host, &self.to).await
    }
}

/// Receives each step.
pub type Progress<'a> = &'a (dyn Fn(&Row) -> Result<(), Failure> + Sync);

/// Checks a migration URI with `{host}` in it.
pub fn template(text: &str) -> Result<String, String> {
    Migration::check_uri(&text.replace(PLACEHOLDER, "host"))?;
    let names_target = text.rsplit('@').next().is_some_and(|server| server.contains(PLACEHOLDER));
    if names_target { Ok(text.into()) } else { Err(format!("write {PLACEHOLDER} where the target's name belongs")) }
}

/// Moves the guests, then starts maintenance with the request `last`. Returns that entry.
pub async fn run(
    client: &mut Client,
    args: &Drain,
    last: pb::Mutation,
    progress: Progress<'_>,
) -> Result<u64, Failure> {
    let host = &args.host;
    if let Some(names) = move_all(client, args, progress).await? {
        let message = format!(
            "{host} still has {names}, so no maintenance was started; remove the cause, or stop what cannot move, and repeat the command"
        );
        return Err(Failure::new(Exit::Failed, message));
    }
    let request = pb::HostMaintenanceRequest { mutation: Some(last), host: host.to_string(), start: true };
    let reply = rpc!(client.change, host_maintenance, request)?;
    // Until that entry the host was still a target of recoveries and of other drains.
    if let Some(names) = names(plan::read(client, host, &args.to).await?.iter().filter(|row| !row.may_stay())) {
        return Err(Failure::new(
            Exit::Failed,
            format!("{host} is in maintenance, but got {names} just before; drain it again"),
        ));
    }
    Ok(reply.at)
}

/// Joins the guests' names; `None` if there is none.
pub fn names<'a>(rows: impl Iterator<Item = &'a Row>) -> Option<String> {
    let names: Vec<&str> = rows.map(|row| row.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Tries each guest once. Returns the names of those that should have left and have not.
async fn move_all(client: &mut Client, args: &Drain, progress: Progress<'_>) -> Result<Option<String>, Failure> {
    let mut tried = BTreeSet::new();
    loop {
        let mut rows = args.plan(client).await?;
        rows.sort_by_key(|row| !matches!(row.status, Status::Migrating { .. }));
        let mut untried = rows.iter_mut().filter(|row| !tried.contains(&row.instance));
        let Some((to, row)) = untried.find_map(|row| Some((row.target()?.clone(), row))) else {
            for row in rows.iter().filter(|row| row.may_stay() || !tried.contains(&row.instance)) {
                progress(row)?;
            }
            return Ok(names(rows.iter().filter(|row| !row.may_stay())));
        };
        tried.insert(row.instance);
        row.status = match request(client, args, row).await {
            Ok(()) => {
                row.status = Status::Migrating { to: to.clone() };
                progress(row)?;
                wait(client, args, row.instance, to).await?
            }
            Err(failure) if failure.exit == Exit::Conflict => Status::Failed { to, reason: failure.message },
            Err(failure) => return Err(failure),
        };
        progress(row)?;
    }
}

/// Requests a migration, unless it is under way.
async fn request(client: &mut Client, args: &Drain, row: &Row) -> Result<(), Failure> {
    let Status::Planned { to } = &row.status else { return Ok(()) };
    let migration = Migration {
        to: to.clone(),
        uri: args.uri.replace(PLACEHOLDER, to.as_str()),
        copy_files: row.copy_files.clone(),
        timeout: args.migration_timeout,
        tls: args.tls,
        allow_unsafe: args.allow_unsafe,
        requested_at: ClusterTime::default(),
        target_ready: false,
    };
    let request = pb::InstanceActRequest {
        mutation: Some(mutation(&args.reason)),
        instance: row.instance.0.into(),
        action: Some(GuestAction::Migrate(Box::new(migration)).into()),
    };
    rpc!(client.change, instance_act, request).map(drop)
}

/// Waits for the end of a migration. The target has `--timeout` for its check, and again to report the guest.
async fn wait(client: &mut Client, args: &Drain, id: InstanceId, to: HostId) -> Result<Status, Failure> {
    let end = Instant::now() + args.migration_timeout.into();
    let mut active_at = Instant::now();
    loop {
        let guest = Guest::Id(id).find(client).await?;
        if guest.owner != args.host && guest.state == InstanceState::Running && guest.recovery.is_none() {
            return Ok(Status::Moved { to: guest.owner });
        }
        if guest.migration().is_none() && guest.state != InstanceState::Migrated {
            let known = Some(guest.tracking.failure.clone()).filter(|reason| !reason.is_empty());
            let reason =
                known.unwrap_or_else(|| format!("the request was withdrawn; see 'quorumfence explain instance {id}'"));
            return Ok(Status::Failed { to, reason });
        }
        let is_active = guest.migration().is_some_and(|migration| migration.target_ready);
        if is_active {
            active_at = Instant::now().min(end);
        }
        if active_at.elapsed() >= client.limit() {
            let (name, late) = (&guest.name, if is_active { &args.host } else { &to });
            let message = format!(
                "{late} has not reported on the migration of {name}, which may still happen; check the agent and libvirt there, and repeat the command"
            );
            return Err(Failure::new(Exit::TimedOut, message));
        }
        sleep(POLL).await;
    }
}
