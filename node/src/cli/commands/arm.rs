//! `quorumfence arm`

use std::io::{Write, stderr};

use quorumfence_machine::{Change, LogIndex};
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::output::{Format, Printed};
use quorumfence_node_client::{Failure, output, view};
use serde::Serialize;

use super::super::Globals;
use super::status;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;
use quorumfence_node_client::operation::arm::{consult_doctor, first_reason, preview_effects};
use quorumfence_node_client::view::arming::Preview;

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
    let reason = if status.never_armed {
        first_reason(&args.reason, args.despite.as_deref(), &preview.objections)?
    } else {
        args.reason.clone()
    };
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
