//! Guest requests of `instance start`, `stop` and `set`: commits one, and waits until the host has carried it out.

use std::time::Duration;

use quorumfence_machine::protection::Code;
use quorumfence_machine::text::guest_argument;
use quorumfence_machine::{GuestAction, Instance, InstanceState, RecoveryStage};
use quorumfence_node_client::operation::guest::GuestRequest;
use quorumfence_node_client::operation::{Context, Outcome, read};
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_proto::pb;
use tokio::time::{Instant, sleep};

use super::Guest;
use crate::cli::{ChangeArgs, Globals};

const POLL: Duration = Duration::from_millis(100);

/// Arguments of every request about a guest.
#[derive(Debug, clap::Args)]
pub(super) struct Request {
    /// The guest's name or UUID.
    pub(super) instance: Guest,
    /// Return once the request is committed, before the guest's host has carried it out.
    #[arg(long)]
    pub(super) no_wait: bool,
    /// Wait; this is the default.
    #[arg(long = "wait", overrides_with = "no_wait")]
    _wait: bool,
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

impl Request {
    pub(super) fn context(&self, globals: &Globals) -> Result<Context, Failure> {
        self.change.context(globals, self.reason.as_deref().unwrap_or_default())
    }

    pub(super) async fn send(self, globals: &Globals, action: GuestAction) -> Result<(), Failure> {
        let mut context = self.context(globals)?;
        let guest = self.instance.find(&mut context.client).await?;
        let outcome = GuestRequest { guest: &guest, action: action.clone() }.run(&mut context).await?;
        let Some(at) = outcome.log_index().filter(|_| !self.no_wait) else { return outcome.print(globals.output) };
        let mut message = wait(&mut context, &guest, &action, at, Instant::now() + globals.timeout).await?;
        message += &caveat(&mut context, &guest, &action).await.unwrap_or_default();
        print_change(globals.output, at, message)
    }

    /// Sends one request for this guest and one for each of the others. A guest that fails does not hold up the rest.
    pub(super) async fn send_for_all(
        self,
        others: Vec<Guest>,
        globals: &Globals,
        action: GuestAction,
    ) -> Result<(), Failure> {
        // A mistyped name must change nothing.
        let mut context = self.context(globals)?;
        let mut guests: Vec<Instance> = Vec::new();
        for name in [self.instance.clone()].into_iter().chain(others) {
            let guest = name.find(&mut context.client).await?;
            if guests.iter().all(|known| known.id != guest.id) {
                guests.push(guest);
            }
        }
        let mut failures = Vec::new();
        let mut requested = Vec::new();
        let mut preview = DryRunReport::default();
        for guest in &guests {
            // Each request has its own id.
            match (GuestRequest { guest, action: action.clone() }).run(&mut self.context(globals)?).await {
                Ok(Outcome::Committed(change)) => requested.push((guest, change)),
                Ok(Outcome::DryRun(report)) => preview.events.extend(report.events),
                Err(failure) => failures.push((guest, failure)),
            }
        }
        let deadline = Instant::now() + globals.timeout;
        let mut done = Vec::new();
        for (guest, mut change) in requested {
            if !self.no_wait {
                match wait(&mut context, guest, &action, change.log_index, deadline).await {
                    Ok(message) => change.message = message,
                    Err(failure) => {
                        failures.push((guest, failure));
                        continue;
                    }
                }
            }
            done.push((guest, change));
        }
        // Only now that all are protected does the forecast know whether there is room for them together.
        let mut changes = Vec::new();
        for (guest, mut change) in done {
            if !self.no_wait {
                change.message += &caveat(&mut context, guest, &action).await.unwrap_or_default();
            }
            changes.push(change);
        }
        if context.is_dry_run() {
            preview.print(globals.output)?;
        } else {
            let text = String::from_iter(changes.iter().map(|change| format!("{}\n", change.message)));
            output::print(globals.output, &changes, |_| text)?;
        }
        let Some((_, first)) = failures.first() else { return Ok(()) };
        let causes = failures.iter().map(|(guest, failure)| format!("{}: {}", guest.name, failure.message)).collect();
        let message = format!("the request failed for {} of {} guests", failures.len(), guests.len());
        Err(Failure { causes, ..Failure::new(first.exit, message) })
    }
}

/// Waits until the request of entry `at` is carried out, and returns the result in words.
async fn wait(
    context: &mut Context,
    before: &Instance,
    action: &GuestAction,
    at: u64,
    deadline: Instant,
) -> Result<String, Failure> {
    let host = read::host_record(&read::host(&mut context.client, &before.owner).await?)?;
    let _progress = waiting("waiting for the guest's host");
    loop {
        let guest = Guest::Id(before.id).find(&mut context.client).await?;
        let is_open = guest.tracking.requests.iter().any(|request| request.token.0.0 == at);
        if let Some(result) = result(&guest, action, is_open, host.fence().is_some()) {
            let mut message = result.map_err(|why| Failure::new(Exit::Failed, why))?;
            if *action == GuestAction::Start && !before.ha_enabled && guest.owner != host.id {
                message += &format!("; it is protected now, so that {} cannot start it again", host.id);
            }
            return Ok(message);
        }
        if Instant::now() >= deadline {
            return Err(Failure::new(Exit::TimedOut, late(&guest, action, is_open)));
        }
        sleep(POLL).await;
    }
}

/// Says so if a guest that was to be started does not work, or one that has just been protected would not be recovered.
async fn caveat(context: &mut Context, guest: &Instance, action: &GuestAction) -> Option<String> {
    if *action == GuestAction::Start {
        let state = read::instance_view(&mut context.client, &Guest::Id(guest.id), false).await.ok()?.state;
        let is_held = state == "paused" || state == "stalled";
        let argument = guest_argument(guest.id, &guest.name);
        return is_held.then(|| format!(", but it is {state}; see 'quorumfence instance show {argument}'"));
    }
    if !matches!(action, GuestAction::Tag(change) if change.enabled == Some(true)) {
        return None;
    }
    let findings = read::findings(&mut context.client, false).await.ok()??;
    // Unlike the forecast, this finding is there before the first arming too.
    let is_pinned = |finding: &&pb::ProtectionFinding| {
        finding.code == Code::Pinned.name() && finding.subject == guest.id.to_string() && finding.deadline_ms.is_none()
    };
    if let Some(finding) = findings.iter().find(is_pinned) {
        return Some(format!(", but it would NOT be recovered: {}. {}", finding.text, finding.advice));
    }
    let outlook = read::instance_view(&mut context.client, &Guest::Id(guest.id), false).await.ok()?.forecast?.overall;
    if outlook.result != "blocked" {
        return None;
    }
    Some(format!(", but it would NOT be recovered now: {}. {}", outlook.why?, outlook.advice?))
}

/// Returns how a request ended; `None` while it has not.
fn result(guest: &Instance, action: &GuestAction, is_open: bool, is_fenced: bool) -> Option<Result<String, String>> {
    let Instance { name, owner, tracking, .. } = guest;
    match (action.power(), guest.recovery.as_ref().map(|recovery| &recovery.stage)) {
        (None, stage) if is_open && (is_fenced || stage.is_some()) => {
            Some(Ok(format!("{name} has {action} from now on; its metadata is written when it has a host again")))
        }
        (_, Some(RecoveryStage::Parked(why))) => {
            Some(Err(format!("{name} is parked, and starts when that changes: {why}. {}", tracking.failure)
                .trim_end()
                .into()))
        }
        (_, stage) if is_open || stage.is_some() => None,
        _ if !tracking.failure.is_empty() => {
            Some(Err(format!("{action} of {name} failed on {owner}: {}", tracking.failure)))
        }
        (Some(true), _) => (guest.state == InstanceState::Running).then(|| Ok(format!("{name} is running on {owner}"))),
        (Some(false), _) => (guest.state != InstanceState::Running).then(|| Ok(format!("{name} is stopped"))),
        (None, _) => {
            Some(match guest.details.as_ref().filter(|details| !details.problem.is_empty() && !guest.ha_enabled) {
                Some(details) => {
                    Err(format!("the metadata is written, but {name} is not protected: {}", details.problem))
                }
                None => Ok(format!("{name} has {action}")),
            })
        }
    }
}

fn late(guest: &Instance, action: &GuestAction, is_open: bool) -> String {
    let Instance { name, owner, .. } = guest;
    if is_open {
        format!(
            "{owner} has not carried out the request for {name} yet, and it stays pending; check the agent and libvirt there"
        )
    } else if *action == GuestAction::Shutdown {
        format!(
            "{name} was asked to shut down and is still running; wait longer with --timeout, or stop it with --force"
        )
    } else {
        format!("{name} is not in the requested state; see 'quorumfence explain instance {}'", guest.id)
    }
}
