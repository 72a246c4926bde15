//! Migration of one guest: its options, its request and the wait for its end. A drain is a series of these.

use std::time::Duration;

pub use quorumfence_machine::{DEFAULT_URI, LiveOptions};
use quorumfence_machine::{GuestAction, HostId, Instance, InstanceId, InstanceState, Migration, Millis};
use tokio::time::{Instant, sleep};

use super::drain::plan::{self, Status};
use super::guest::{Guest, GuestRequest};
use super::{Context, Outcome};
use crate::client::Client;
use crate::{Exit, Failure};

const POLL: Duration = Duration::from_millis(250);

/// Checks a migration URI with `{host}` in it.
pub fn template(text: &str) -> Result<String, String> {
    LiveOptions::check_template(text).map(|()| text.into())
}

pub(super) fn check(options: &LiveOptions) -> Result<(), Failure> {
    options.invalid_value().map_or(Ok(()), |(field, why)| Err(Failure::new(Exit::Usage, why).at(field)))
}

/// Moves one guest to another host, live if it runs. The agents do so afterwards.
#[derive(Debug, Clone)]
pub struct Move {
    pub guest: Guest,
    /// `None` for the host that a drain would choose.
    pub to: Option<HostId>,
    pub options: LiveOptions,
}

impl Move {
    /// Commits the request. Also returns what to wait for, unless the guest is on its target already.
    pub async fn run(self, context: &mut Context) -> Result<(Outcome, Option<Requested>), Failure> {
        check(&self.options)?;
        let guest = self.guest.find(&mut context.client).await?;
        let name = &guest.name;
        if self.to.as_ref() == Some(&guest.owner) && guest.recovery.is_none() && guest.migration().is_none() {
            return Ok((context.done(format!("{name} is on {} already", guest.owner))?, None));
        }
        let row = plan::read_for(&mut context.client, &guest, self.to.as_slice()).await?;
        let Status::Planned { to } = &row.status else {
            return Err(Failure::new(Exit::Conflict, row.status.sentence(name, &[])));
        };
        // libvirt shows a guest whose start has failed as crashed.
        let migration = if matches!(guest.state, InstanceState::Stopped | InstanceState::Crashed) {
            Migration::offline(to.clone())
        } else {
            self.options.migration(to, &row.copy_files)
        };
        let requested = Requested {
            instance: guest.id,
            from: guest.owner.clone(),
            to: to.clone(),
            timeout: self.options.timeout,
            is_offline: *migration.is_offline,
        };
        let action = GuestAction::Migrate(Box::new(migration));
        let mut outcome = GuestRequest { guest: &guest, action }.run(context).await?;
        if let Outcome::DryRun(report) = &mut outcome
            && !row.broken_rules.is_empty()
        {
            report.events.push(row.line().trim_end().into());
        }
        Ok((outcome, Some(requested)))
    }
}

/// A migration whose request is committed.
#[derive(Debug, Clone)]
pub struct Requested {
    pub instance: InstanceId,
    pub from: HostId,
    pub to: HostId,
    pub timeout: Millis,
    pub is_offline: bool,
}

impl Requested {
    /// Waits for its end. The hosts have `--timeout` for their checks, and again to report the guest.
    pub async fn wait(self, client: &mut Client) -> Result<Status, Failure> {
        let Self { instance, from, to, timeout, is_offline } = self;
        let end = Instant::now() + timeout.into();
        let mut active_at = Instant::now();
        loop {
            let guest = Guest::Id(instance).find(client).await?;
            // A drain also moves guests that wait to start, so it cannot know whether a guest arrives running.
            let is_settled = guest.recovery.is_none() && (is_offline || guest.state != InstanceState::Migrated);
            if guest.owner != from && is_settled {
                return Ok(Status::Moved { to: guest.owner });
            }
            if guest.recovery.is_some() {
                return Ok(Status::Failed { reason: why_recovered(&guest, &from, &to), to });
            }
            let awaits_target = guest.state == InstanceState::Migrated && guest.tracking.failure.is_empty();
            if guest.migration().is_none() && !awaits_target {
                let known = Some(guest.tracking.failure.clone()).filter(|reason| !reason.is_empty());
                let reason = known.unwrap_or_else(|| {
                    format!("the request was withdrawn; see 'quorumfence explain instance {instance}'")
                });
                return Ok(Status::Failed { to, reason });
            }
            if guest.migration().is_some_and(|migration| migration.target_ready) {
                active_at = Instant::now().min(end);
            }
            if active_at.elapsed() >= client.limit() {
                let late = if guest.migration().is_none_or(Migration::waits_for_target) { &to } else { &from };
                let message = format!(
                    "{late} has not reported on the migration of {}, which may still happen; check the agent and libvirt there, and repeat the command",
                    guest.name
                );
                return Err(Failure::new(Exit::TimedOut, message));
            }
            sleep(POLL).await;
        }
    }
}

/// Explains a migration that has ended in a recovery, because one of its hosts has failed.
fn why_recovered(guest: &Instance, from: &HostId, to: &HostId) -> String {
    let what = if guest.owner == *from {
        format!("{from} has failed meanwhile. The guest is being recovered, unless it has reached {to} and runs there")
    } else {
        format!("{} has failed after the guest had arrived. The guest is being recovered", guest.owner)
    };
    format!("{what}; see 'quorumfence instance show {}'", guest.id)
}
