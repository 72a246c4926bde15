//! `--dry-run`: the effects of a change, as computed by the state machine and the leader.

/// The option of every command that changes the log or a store.
#[derive(Debug, clap::Args)]
pub(super) struct DryRun {
    /// Show what the command would do, and change nothing.
    #[arg(long = "dry-run")]
    pub is_wanted: bool,
}
