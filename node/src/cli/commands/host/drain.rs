//! `quorumfence host drain`: requests one live migration after another, then maintenance.
//!
//! The command keeps no state. It plans again after each migration, so a second run goes on where an interrupted one
//! ended.

mod plan;

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_machine::{ClusterTime, GuestAction, HostId, InstanceId, InstanceState, Migration, Millis};
use quorumfence_node_client::client::{Client, mutation};
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::view::print_step;
use quorumfence_node_client::{Exit, Failure, duration, output};
use quorumfence_proto::pb;
use tokio::time::{Instant, sleep};

use self::plan::{Row, Status};
use crate::cli::Globals;
use crate::cli::commands::instance::Guest;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

const POLL: Duration = Duration::from_millis(250);

/// Stands for the target's name in `--uri`.
const PLACEHOLDER: &str = "{host}";

/// Arguments of `host drain`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host.
    host: HostId,
    /// Move guests only to this host; may be repeated.
    #[arg(long, value_name = "HOST")]
    to: Vec<HostId>,
    /// How the host's libvirt daemon reaches a target's: qemu+ssh, qemu+tls or qemu+tcp, with {host} for the target's
    /// name.
    #[arg(long, value_name = "TEMPLATE", default_value = "qemu+ssh://{host}/system", value_parser = template)]
    uri: String,
    /// Abort a migration that takes longer; its guest stays where it is.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = timeout)]
    migration_timeout: Millis,
    /// Encrypt memory and disks on their way, as 'virsh migrate --tls' does.
    #[arg(long)]
    tls: bool,
    /// Migrate even if libvirt does not recognise the shared storage as coherent, as 'virsh migrate --unsafe' does.
    #[arg(long = "unsafe")]
    allow_unsafe: bool,
    /// The reason for the maintenance, recorded in the audit trail.
    #[arg(long, value_name = "TEXT", default_value = "drained", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: String,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

fn template(text: &str) -> Result<String, String> {
    Migration::check_uri(&text.replace(PLACEHOLDER, "host"))?;
    let names_target = text.rsplit('@').next().is_some_and(|server| server.contains(PLACEHOLDER));
    if names_target { Ok(text.into()) } else { Err(format!("write {PLACEHOLDER} where the target's name belongs")) }
}

fn timeout(text: &str) -> Result<Millis, String> {
    let millis = u64::try_from(duration::parse(text)?.as_millis()).ok().map(Millis);
    millis.filter(|time| (Millis(1)..=Migration::TIMEOUT_MAX).contains(time)).ok_or_else(|| "give 1ms to 24h".into())
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let (mut client, host) = (globals.client()?, &args.host);
    if args.dry_run.is_wanted {
        let rows = plan::read(&mut client, host, &args.to).await?;
        let blocked = names(rows.iter().filter(|row| !row.may_stay() && row.target().is_none()));
        let end = if blocked.is_none() { format!("{host} would go into maintenance. ") } else { String::new() };
        output::print(globals.output, &rows, |rows| {
            rows.iter().map(Row::line).collect::<String>() + &end + "Nothing was changed.\n"
        })?;
        return blocked
            .map_or(Ok(()), |names| Err(Failure::new(Exit::Failed, format!("{host} cannot be drained of {names}"))));
    }
    let last = args.request_id.mutation_to(&mut client, &format!("host drain {host}"), &args.reason).await?;
    if let Some(names) = move_all(&mut client, &args, globals).await? {
        let message = format!(
            "{host} still has {names}, so no maintenance was started; remove the cause, or stop what cannot move, and repeat the command"
        );
        return Err(Failure::new(Exit::Failed, message));
    }
    let request = pb::HostMaintenanceRequest { mutation: Some(last), host: host.to_string(), start: true };
    let reply =
        client.change(request, |mut client, request| async move { client.host_maintenance(request).await }).await?;
    // Until that entry the host was still a target of recoveries and of other drains.
    if let Some(names) = names(plan::read(&mut client, host, &args.to).await?.iter().filter(|row| !row.may_stay())) {
        return Err(Failure::new(
            Exit::Failed,
            format!("{host} is in maintenance, but got {names} just before; drain it again"),
        ));
    }
    print_step(globals.output, reply.at, format!("host {host} is drained and in maintenance"))
}

fn names<'a>(rows: impl Iterator<Item = &'a Row>) -> Option<String> {
    let names: Vec<&str> = rows.map(|row| row.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Tries each guest once. Returns the names of those that should have left and have not.
async fn move_all(client: &mut Client, args: &Args, globals: &Globals) -> Result<Option<String>, Failure> {
    let mut tried = BTreeSet::new();
    loop {
        let mut rows = plan::read(client, &args.host, &args.to).await?;
        rows.sort_by_key(|row| !matches!(row.status, Status::Migrating { .. }));
        let mut untried = rows.iter_mut().filter(|row| !tried.contains(&row.instance));
        let Some((to, row)) = untried.find_map(|row| Some((row.target()?.clone(), row))) else {
            for row in rows.iter().filter(|row| row.may_stay() || !tried.contains(&row.instance)) {
                output::print_line(globals.output, row, Row::line)?;
            }
            return Ok(names(rows.iter().filter(|row| !row.may_stay())));
        };
        tried.insert(row.instance);
        row.status = match request(client, args, row).await {
            Ok(()) => {
                row.status = Status::Migrating { to: to.clone() };
                output::print_line(globals.output, row, Row::line)?;
                wait(client, args, row.instance, to).await?
            }
            Err(failure) if failure.exit == Exit::Conflict => Status::Failed { to, reason: failure.message },
            Err(failure) => return Err(failure),
        };
        output::print_line(globals.output, row, Row::line)?;
    }
}

/// Requests a migration, unless it is under way.
async fn request(client: &mut Client, args: &Args, row: &Row) -> Result<(), Failure> {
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
    client.change(request, |mut client, request| async move { client.instance_act(request).await }).await.map(drop)
}

/// Waits for the end of a migration. The target has `--timeout` for its check, and again to report the guest.
async fn wait(client: &mut Client, args: &Args, id: InstanceId, to: HostId) -> Result<Status, Failure> {
    let _progress = waiting("waiting for the migration");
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
