//! Guest requests of `instance start`, `stop` and `set`: commits one, and waits until the host has carried it out.

use std::time::Duration;

use quorumfence_machine::protection::Code;
use quorumfence_machine::{GuestAction, Instance, InstanceState, RecoveryStage};
use quorumfence_node_client::operation::guest::GuestRequest;
use quorumfence_node_client::operation::{Context, read};
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure};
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
        let was_protected = guest.ha_enabled;
        let outcome = GuestRequest { guest: &guest, action: action.clone() }.run(&mut context).await?;
        let Some(at) = outcome.log_index().filter(|_| !self.no_wait) else { return outcome.print(globals.output) };
        let host = read::host_record(&read::host(&mut context.client, &guest.owner).await?)?;
        let (progress, deadline) = (waiting("waiting for the guest's host"), Instant::now() + globals.timeout);
        loop {
            let guest = Guest::Id(guest.id).find(&mut context.client).await?;
            let is_open = guest.tracking.requests.iter().any(|request| request.token.0.0 == at);
            if let Some(result) = result(&guest, &action, is_open, host.fence().is_some()) {
                drop(progress);
                let mut message = result.map_err(|why| Failure::new(Exit::Failed, why))?;
                if action == GuestAction::Start && !was_protected && guest.owner != host.id {
                    message += &format!("; it is protected now, so that {} cannot start it again", host.id);
                } else if matches!(&action, GuestAction::Tag(change) if change.enabled == Some(true)) {
                    message += &caveat(&mut context, &guest).await.unwrap_or_default();
                }
                return print_change(globals.output, at, message);
            }
            if Instant::now() >= deadline {
                return Err(Failure::new(Exit::TimedOut, late(&guest, &action, is_open)));
            }
            sleep(POLL).await;
        }
    }
}

/// Says so if a guest that has just been protected would not be recovered.
async fn caveat(context: &mut Context, guest: &Instance) -> Option<String> {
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
