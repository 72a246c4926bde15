//! Drains and restores that the leader drives: how they are begun, followed and cancelled.

use std::time::Duration;

use quorumfence_machine::{
    Change, HostId, LiveOptions, MoveState, PlacementChange, Relocation, RelocationEnd, RelocationKind,
};
use quorumfence_proto::pb;
use tokio::time::{Instant, sleep};

use super::drain::Progress;
use super::drain::plan::{self, Row, Status};
use super::migration::{self, Requested};
use super::rule::require_version;
use super::{Context, Outcome, commit, read};
use crate::client::Client;
use crate::view::required_field;
use crate::{Exit, Failure, rpc};

const POLL: Duration = Duration::from_millis(250);

/// Takes back to a host the guests that a drain or a recovery took from it.
#[derive(Debug, Clone)]
pub struct Restore {
    pub host: HostId,
    pub options: LiveOptions,
}

impl Restore {
    /// Checks the parameters, and returns what would happen to each guest.
    pub async fn plan(&self, client: &mut Client) -> Result<Vec<Row>, Failure> {
        migration::check(&self.options)?;
        require_version(client).await?;
        let request = pb::HostRequest { host: self.host.to_string(), local: false };
        rpc!(client.read, host_restore_plan, request)?.guests.into_iter().map(plan::row).collect()
    }

    /// Hands the restore to the leader, and returns that entry.
    pub async fn begin(&self, context: &mut Context) -> Result<u64, Failure> {
        let mutation = context.mutation("restore").await?;
        self.plan(&mut context.client).await?;
        begin(&mut context.client, &self.host, RelocationKind::Restore, self.options.clone(), mutation).await
    }

    /// Follows it to its end. Returns how many guests have come back.
    pub async fn finish(&self, client: &mut Client, progress: Progress<'_>) -> Result<usize, Failure> {
        let host = &self.host;
        let ended = follow(client, host, progress).await?;
        let left = left_over(host, &ended)?;
        for row in self.plan(client).await?.iter().filter(|row| !ended.has_tried(row.instance)) {
            progress(row)?;
        }
        if let Some(names) = left {
            let message = format!("{host} has not got {names} back; remove the cause, and repeat the command");
            return Err(Failure::new(Exit::Failed, message));
        }
        Ok(ended.guests.len())
    }
}

/// Cancels a host's drain or restore.
pub async fn cancel(context: &mut Context, host: &HostId) -> Result<Outcome, Failure> {
    require_version(&mut context.client).await?;
    context.commit(Change::Placement(PlacementChange::RelocationCancel(host.clone()))).await?;
    context.done(format!("no further guest is moved for {host}; a migration that is under way goes on to its end"))
}

pub(super) async fn begin(
    client: &mut Client,
    host: &HostId,
    kind: RelocationKind,
    options: LiveOptions,
    mutation: pb::Mutation,
) -> Result<u64, Failure> {
    commit::change(client, Change::Placement(PlacementChange::Relocate { host: host.clone(), kind, options }), mutation)
        .await
}

/// Reports each migration as it begins and ends, and returns the relocation once that has ended.
pub(super) async fn follow(client: &mut Client, host: &HostId, progress: Progress<'_>) -> Result<Relocation, Failure> {
    let mut began = None;
    let mut reported = 0;
    let mut is_announced = false;
    let mut active_at = Instant::now();
    loop {
        let relocation = *required_field(read::host_record(&read::host(client, host).await?)?.life.0.relocation.0)?;
        let (first, noun) = *began.get_or_insert((relocation.began, relocation.kind.noun()));
        if relocation.began != first {
            let message =
                format!("another command has taken over the {noun} of {host}; see 'quorumfence host show {host}'");
            return Err(Failure::new(Exit::Conflict, message));
        }
        for guest in &relocation.guests[reported.min(relocation.guests.len())..] {
            if !std::mem::replace(&mut is_announced, true) {
                progress(&Row { status: Status::Migrating { to: guest.to.clone() }, ..Row::from(guest) })?;
            }
            if guest.state == MoveState::UnderWay {
                // The log has the result a moment later. This gives up on hosts that do not report.
                let (from, to) = (guest.from.clone(), guest.to.clone());
                Requested {
                    instance: guest.instance,
                    from,
                    to,
                    timeout: relocation.options.timeout,
                    is_offline: false,
                }
                .wait(client)
                .await?;
            } else {
                progress(&Row::from(guest))?;
                reported += 1;
                is_announced = false;
            }
            active_at = Instant::now();
        }
        if relocation.end.is_some() {
            return Ok(relocation);
        }
        if active_at.elapsed() >= client.limit() {
            let message = format!(
                "the {noun} of {host} waits for the host's agent or for another migration. It goes on by itself; repeat the \
                 command to follow it, or add --cancel"
            );
            return Err(Failure::new(Exit::TimedOut, message));
        }
        sleep(POLL).await;
    }
}

/// Returns the names of the guests that an ended relocation could not move, or that it was cut short.
pub(super) fn left_over(host: &HostId, ended: &Relocation) -> Result<Option<String>, Failure> {
    match required_field(ended.end.as_ref())? {
        RelocationEnd::Done => Ok(None),
        RelocationEnd::Incomplete(names) => Ok(Some(names.clone())),
        end @ (RelocationEnd::Cancelled | RelocationEnd::Interrupted) => {
            Err(Failure::new(Exit::Failed, format!("the {} of {host} {end}", ended.kind.noun())))
        }
    }
}
