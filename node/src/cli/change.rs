//! The options of commands that change something: `--request-id` and `--dry-run`.

use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::{Context, RequestIds};

use super::Globals;
use super::confirm::confirm_by_name;

/// The option of every command that changes the log or a store.
#[derive(Debug, clap::Args)]
pub(super) struct DryRun {
    /// Show what the command would do, and change nothing.
    #[arg(long = "dry-run")]
    pub is_wanted: bool,
}

/// The options of every command that changes the cluster. A command with several steps uses the id for its last one, so
/// that it can resume after an interruption.
#[derive(Debug, clap::Args)]
pub(super) struct ChangeArgs {
    /// Any text that makes this command safe to retry. If you repeat the command with the same text, it changes
    /// nothing, reports the first result and exits with code 7. The cluster remembers the last 4096 requests.
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    request_id: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

impl ChangeArgs {
    /// Returns the context in which a command runs its operation.
    pub(super) fn context(&self, globals: &Globals, reason: &str) -> Result<Context, Failure> {
        let ids = self.request_id.clone().map_or(RequestIds::Fresh, RequestIds::Once);
        let context = Context::new(globals.client()?, reason, ids).dry_run(self.is_dry_run());
        if globals.yes {
            return Ok(context);
        }
        let globals = globals.clone();
        Ok(context.asking(move |name, consequences| confirm_by_name(&globals, name, consequences)))
    }

    pub(super) fn is_dry_run(&self) -> bool {
        self.dry_run.is_wanted
    }

    pub(super) fn has_request_id(&self) -> bool {
        self.request_id.is_some()
    }
}
