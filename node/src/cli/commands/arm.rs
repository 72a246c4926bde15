//! `quorumfence arm`

use std::io::{Write, stderr};

use quorumfence_machine::LogIndex;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::output::{Format, Printed};
use quorumfence_node_client::{Failure, output, view};
use serde::Serialize;

use quorumfence_node_client::operation::arm::Arm;
use quorumfence_node_client::view::arming::Preview;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `arm`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: String,
    /// Override the objections of 'quorumfence doctor' when arming for the first time, or beside another Masakari.
    /// REASON is recorded too.
    #[arg(long, value_name = "REASON")]
    despite: Option<String>,
    #[command(flatten)]
    change: ChangeArgs,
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

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, &args.reason)?;
    let (outcome, preview) = Arm { despite: args.despite }.run(&mut context, |preview| show(preview, globals)).await?;
    match outcome {
        Outcome::DryRun(document) => {
            let text = view::dry_run::text(&document) + &preview.text(globals.output);
            output::print(globals.output, &[WithPreview { document, preview: &preview }], |_| text)
        }
        Outcome::Committed(document) => {
            let text = format!("{} (log {})\n", document.message, LogIndex(document.log_index));
            output::print(globals.output, &[WithPreview { document, preview: &preview }], |_| text)
        }
    }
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
