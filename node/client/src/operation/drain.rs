//! Drain: one live migration after another, then maintenance.
//!
//! The leader drives the drain of a libvirt host, and the command follows it. On Nova's hosts and before cluster
//! version 5 the command drives it, and plans again after each migration, so a second run goes on where the first ended.

mod nova;
pub mod plan;

use std::collections::BTreeSet;

use quorumfence_machine::{GuestAction, HostId, Millis, RelocationKind, Version};
use quorumfence_proto::pb;

use self::plan::{Row, Status};
use super::migration::{self, LiveOptions, Requested};
pub use super::migration::{DEFAULT_URI, template};
use super::{read, relocation};
use crate::client::{Client, mutation};
use crate::{Exit, Failure, rpc};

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
        migration::check(&self.options())?;
        if self.to.contains(&self.host) {
            return Err(Failure::new(Exit::Usage, "the drained host cannot be a target").at("to"));
        }
        let rows = plan::read(client, &self.host, &self.to).await?;
        if rows.iter().any(Row::is_moved_by_nova) && (self.tls || self.allow_unsafe || self.uri != DEFAULT_URI) {
            let message = "Nova migrates by its own configuration; leave out the URI and the options for TLS and unsafe migrations";
            return Err(Failure::new(Exit::Usage, message));
        }
        Ok(rows)
    }

    /// Returns the drain of a host to these targets.
    pub fn new(host: HostId, to: Vec<HostId>, options: LiveOptions, reason: String) -> Self {
        let LiveOptions { uri, timeout, tls, allow_unsafe } = options;
        Self { host, to, uri, migration_timeout: timeout, tls, allow_unsafe, reason }
    }

    /// Hands the drain to the leader, if that can drive it. Returns whether it has.
    pub async fn begin(&self, client: &mut Client) -> Result<bool, Failure> {
        self.plan(client).await?;
        let host = read::host_record(&read::host(client, &self.host).await?)?;
        let segments = read::segments(client, false).await?;
        let is_nova = segments.iter().any(|segment| host.segment() == Some(&segment.id) && segment.platform.is_nova());
        if is_nova || read::cluster(client).await?.version < Version::PLANS_PLACEMENT {
            return Ok(false);
        }
        let kind = RelocationKind::Drain { to: self.to.iter().cloned().collect(), reason: self.reason.clone() };
        relocation::begin(client, &self.host, kind, self.options(), mutation("")).await?;
        Ok(true)
    }

    fn options(&self) -> LiveOptions {
        LiveOptions {
            uri: self.uri.clone(),
            timeout: self.migration_timeout,
            tls: self.tls,
            allow_unsafe: self.allow_unsafe,
        }
    }
}

/// Receives each step.
pub type Progress<'a> = &'a (dyn Fn(&Row) -> Result<(), Failure> + Sync);

/// Moves the guests, then starts maintenance with the request `last`. Returns that entry.
pub async fn run(
    client: &mut Client,
    args: &Drain,
    last: pb::Mutation,
    progress: Progress<'_>,
) -> Result<u64, Failure> {
    let is_led = args.begin(client).await?;
    finish(client, args, is_led, last, progress).await
}

/// The rest of [`run`], after [`Drain::begin`] has returned `is_led`.
pub async fn finish(
    client: &mut Client,
    args: &Drain,
    is_led: bool,
    last: pb::Mutation,
    progress: Progress<'_>,
) -> Result<u64, Failure> {
    let host = &args.host;
    let left = if is_led { follow(client, args, progress).await? } else { move_all(client, args, progress).await? };
    if let Some(names) = left {
        let message = format!(
            "{host} still has {names}, so no maintenance was started; remove the cause, or stop what cannot move, and repeat the command"
        );
        return Err(Failure::new(Exit::Failed, message));
    }
    // The leader has started the maintenance of a drain that it drove. This still uses up the request's id.
    let request =
        pb::HostMaintenanceRequest { mutation: Some(last), host: host.to_string(), start: true, is_drained: true };
    let reply = rpc!(client.change, host_maintenance, request)?;
    nova::wait_until_disabled(client, host).await?;
    // Until then the host was still a target of recoveries and of other drains.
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

/// Follows the leader's drain. Returns the names of the guests that should have left and have not.
async fn follow(client: &mut Client, args: &Drain, progress: Progress<'_>) -> Result<Option<String>, Failure> {
    let ended = relocation::follow(client, &args.host, progress).await?;
    let left = relocation::left_over(&args.host, &ended)?;
    for row in args.plan(client).await?.iter().filter(|row| row.may_stay() || !ended.has_tried(row.instance)) {
        progress(row)?;
    }
    Ok(left)
}

/// Tries each guest once. Returns the names of those that should have left and have not.
async fn move_all(client: &mut Client, args: &Drain, progress: Progress<'_>) -> Result<Option<String>, Failure> {
    let mut tried = BTreeSet::new();
    loop {
        let mut rows = args.plan(client).await?;
        rows.sort_by_key(|row| !matches!(row.status, Status::Migrating { .. } | Status::Leaving));
        let Some(row) = rows.iter_mut().find(|row| row.can_move() && !tried.contains(&row.instance)) else {
            for row in rows.iter().filter(|row| row.may_stay() || !tried.contains(&row.instance)) {
                progress(row)?;
            }
            return Ok(names(rows.iter().filter(|row| !row.may_stay())));
        };
        tried.insert(row.instance);
        row.status = match row.target().cloned() {
            Some(to) => migrate(client, args, row, to, progress).await?,
            None => nova::migrate(client, args, row, progress).await?,
        };
        progress(row)?;
    }
}

/// Migrates a libvirt guest, and returns how that ended.
async fn migrate(
    client: &mut Client,
    args: &Drain,
    row: &mut Row,
    to: HostId,
    progress: Progress<'_>,
) -> Result<Status, Failure> {
    match request(client, args, row).await {
        Ok(()) => {
            row.status = Status::Migrating { to: to.clone() };
            progress(row)?;
            let (from, timeout) = (args.host.clone(), args.migration_timeout);
            Requested { instance: row.instance, from, to, timeout, is_offline: false }.wait(client).await
        }
        Err(failure) if failure.exit == Exit::Conflict => Ok(Status::Failed { to, reason: failure.message }),
        Err(failure) => Err(failure),
    }
}

/// Requests a migration, unless it is under way.
async fn request(client: &mut Client, args: &Drain, row: &Row) -> Result<(), Failure> {
    let Status::Planned { to } = &row.status else { return Ok(()) };
    let migration = args.options().migration(to, &row.copy_files);
    let request = pb::InstanceActRequest {
        mutation: Some(mutation(&args.reason)),
        instance: row.instance.0.into(),
        action: Some(GuestAction::Migrate(Box::new(migration)).into()),
    };
    rpc!(client.change, instance_act, request).map(drop)
}
