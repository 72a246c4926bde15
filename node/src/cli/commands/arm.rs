//! `quorumfence arm`

mod preview;

use std::io::{Write, stderr};
use std::time::Duration;

use quorumfence_machine::{Change, LogIndex};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::output::{Format, Printed};
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Exit, Failure, output, view};
use quorumfence_proto::pb::foresee_request::Wish;
use serde::Serialize;
use tokio::time::timeout;

use self::preview::Preview;
use super::super::Globals;
use super::doctor::{self, Devices};
use super::status;
use crate::cli::dry_run::{DryRun, dry_run_with_effects};
use crate::cli::request_id::RequestIdArgs;

/// How long a cluster that was armed before waits for the doctor: guests may be down meanwhile.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest part of a finding that is recorded, because the length of a reason is limited.
const FINDING_CHARS_MAX: usize = 200;

/// Arguments of `arm`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: String,
    /// Override the objections of 'quorumfence doctor' when arming for the first time. REASON is recorded too.
    #[arg(long, value_name = "REASON")]
    despite: Option<String>,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

/// The usual document of a change or a dry run, with the preview's keys added.
#[derive(Serialize)]
struct WithPreview<'a, T> {
    #[serde(flatten)]
    document: T,
    #[serde(flatten)]
    preview: &'a Preview,
}

impl<T: Printed> Printed for WithPreview<'_, T> {
    const KIND: &'static str = T::KIND;
}

/// Only the first arming is refused for the doctor's objections: later, a storm limit may have to be reset while much
/// is broken. It never prompts, because scripts run on terminals too.
pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let status = status::read_any(&mut client, false).await?;
    let mut preview = consult_doctor(&mut client, status.never_armed).await;
    let reason = if status.never_armed { first_reason(&args, &preview.objections)? } else { args.reason.clone() };
    let report = preview_effects(&mut client, &reason, &mut preview).await;
    if args.dry_run.is_wanted {
        let document = report?;
        let text = view::dry_run::text(&document) + &preview.text(globals.output);
        return output::print(globals.output, &[WithPreview { document, preview: &preview }], |_| text);
    }
    // The findings may differ on a retry, so they are not part of the request id.
    let request = args.request_id.mutation(&mut client, &Change::Arm { reason: args.reason }, &reason).await?;
    // A dry run that fails does not stop the command. If the change is refused too, that is the only error.
    if report.is_ok() {
        show(&preview, globals);
    }
    let reply = client.change(request, |mut client, request| async move { client.arm(request).await }).await?;
    if report.is_err() {
        show(&preview, globals);
    }
    let document = view::Change { log_index: reply.at, message: "the cluster may fence".into() };
    let text = format!("{} (log {})\n", document.message, LogIndex(reply.at));
    output::print(globals.output, &[WithPreview { document, preview: &preview }], |_| text)
}

async fn consult_doctor(client: &mut Client, is_first: bool) -> Preview {
    let examined = if is_first {
        doctor::examine(client, Devices::TestDoubtful).await
    } else {
        let examined = timeout(DOCTOR_TIMEOUT, doctor::examine(client, Devices::LastReadings)).await;
        examined.unwrap_or_else(|_| Err(Failure::new(Exit::TimedOut, "the controllers did not answer in time")))
    };
    match examined {
        Ok(diagnosis) => Preview { objections: diagnosis.stops(), warnings: diagnosis.warnings(), sets_off: None },
        // `--despite` overrules this, too.
        Err(failure) => Preview {
            objections: vec![format!("the doctor could not look: {}", failure.message)],
            ..Preview::default()
        },
    }
}

async fn preview_effects(client: &mut Client, reason: &str, preview: &mut Preview) -> Result<DryRunReport, Failure> {
    let wish = Wish::Change(Change::Arm { reason: reason.into() }.into());
    let (report, effects) = dry_run_with_effects(client, wish).await?;
    // A leader of release 0.1.0 lists its next decisions, but no effects.
    if !effects.is_empty() || report.next.is_empty() {
        preview.sets_off = Some(effects.into_iter().map(Into::into).collect());
    }
    Ok(report)
}

fn is_table_output(globals: &Globals) -> bool {
    matches!(globals.output, Format::Table | Format::Wide)
}

/// Writes the preview to standard error, so that standard output stays the one line that scripts read.
fn show(preview: &Preview, globals: &Globals) {
    let _pause = Pause::begin();
    if is_table_output(globals)
        && let Err(error) = stderr().write_all(preview.text(globals.output).as_bytes())
    {
        tracing::debug!(%error, "the preview cannot be written");
    }
}

/// Returns the reason for the history, once the doctor has nothing against a first arming or was overruled.
fn first_reason(args: &Args, stops: &[String]) -> Result<String, Failure> {
    let (Some(first), Some(why)) = (stops.first(), &args.despite) else {
        return if stops.is_empty() { Ok(args.reason.clone()) } else { Err(objection(stops)) };
    };
    let first: String = first.chars().take(FINDING_CHARS_MAX).collect();
    let more = if stops.len() > 1 { format!(" and {} more", stops.len() - 1) } else { String::new() };
    Ok(format!("{} (despite '{first}'{more}: {why})", args.reason))
}

fn objection(stops: &[String]) -> Failure {
    let message = "this would arm the cluster for the first time, and the doctor objects, so nothing was done. \
                   'quorumfence doctor' says what to do; --despite REASON arms it anyway";
    Failure { causes: stops.into(), ..Failure::new(Exit::Held, message) }
}
