//! `quorumfence host drain`

use quorumfence_machine::HostId;
use quorumfence_node_client::operation::drain::plan::Row;
use quorumfence_node_client::operation::drain::{self, Drain, names};
use quorumfence_node_client::operation::relocation;
use quorumfence_node_client::view::print_step;
use quorumfence_node_client::{Exit, Failure, output};

use crate::cli::commands::instance::LiveArgs;
use crate::cli::{ChangeArgs, Globals};

/// Arguments of `host drain`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host.
    host: HostId,
    /// Move guests only to this host; may be repeated.
    #[arg(long, value_name = "HOST")]
    to: Vec<HostId>,
    #[command(flatten)]
    live: LiveArgs,
    /// The reason for the maintenance, recorded in the audit trail.
    #[arg(long, value_name = "TEXT", default_value = "drained", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: String,
    /// Stop the drain of a libvirt host, after its present migration. It goes on if this command is only interrupted.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let host = &args.host;
    if args.cancel {
        return relocation::cancel(&mut args.change.context(globals, "")?, host).await?.print(globals.output);
    }
    let mut context = args.change.context(globals, &args.reason)?.identified_by(format!("host drain {host}"));
    let parameters = Drain::new(host.clone(), args.to, args.live.into(), args.reason);
    if args.change.is_dry_run() {
        let rows = parameters.plan(&mut context.client).await?;
        let blocked = names(rows.iter().filter(|row| !row.may_stay() && !row.can_move()));
        let end = if blocked.is_none() { format!("{host} would go into maintenance. ") } else { String::new() };
        output::print(globals.output, &rows, |rows| {
            rows.iter().map(Row::line).collect::<String>() + &end + "Nothing was changed.\n"
        })?;
        return blocked
            .map_or(Ok(()), |names| Err(Failure::new(Exit::Failed, format!("{host} cannot be drained of {names}"))));
    }
    let last = context.mutation("drain").await?;
    let at =
        drain::run(&mut context.client, &parameters, last, &|row| output::print_line(globals.output, row, Row::line))
            .await?;
    print_step(globals.output, at, format!("host {host} is drained and in maintenance"))
}
