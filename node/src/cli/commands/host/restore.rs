//! `quorumfence host restore`

use quorumfence_machine::HostId;
use quorumfence_node_client::operation::drain::names;
use quorumfence_node_client::operation::drain::plan::Row;
use quorumfence_node_client::operation::relocation::{self, Restore};
use quorumfence_node_client::view::print_step;
use quorumfence_node_client::{Exit, Failure, output};

use crate::cli::commands::instance::LiveArgs;
use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `host restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "The cluster goes on with it if this command ends. It breaks no rule.\n\n\
                        Example:\n  quorumfence host restore host1 --dry-run")]
pub struct Args {
    /// The host.
    host: HostId,
    #[command(flatten)]
    live: LiveArgs,
    /// Stop the restore that is under way, after its present migration.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let host = &args.host;
    let mut context = args.change.context(globals, args.why.as_str())?;
    if args.cancel {
        return relocation::cancel(&mut context, host).await?.print(globals.output);
    }
    let mut context = context.identified_by(format!("host restore {host}"));
    let restore = Restore { host: host.clone(), options: args.live.into() };
    if args.change.is_dry_run() {
        let rows = restore.plan(&mut context.client).await?;
        let none = if rows.is_empty() { format!("No guest of {host} is away. ") } else { String::new() };
        output::print(globals.output, &rows, |rows| {
            rows.iter().map(Row::line).collect::<String>() + &none + "Nothing was changed.\n"
        })?;
        let blocked = names(rows.iter().filter(|row| !row.may_stay() && !row.can_move()));
        return blocked
            .map_or(Ok(()), |names| Err(Failure::new(Exit::Failed, format!("{host} cannot get {names} back"))));
    }
    let at = restore.begin(&mut context).await?;
    let count = restore.finish(&mut context.client, &|row| output::print_line(globals.output, row, Row::line)).await?;
    print_step(globals.output, at, format!("host {host} has got {count} guest(s) back"))
}
