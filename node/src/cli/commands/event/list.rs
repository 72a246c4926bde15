//! `quorumfence event list`

use std::time::Duration;

use quorumfence_machine::{EventRecord, Version};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::output::Format;
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::view::event::EventView;
use quorumfence_node_client::view::event_filter::EventFilter;
use quorumfence_node_client::{Exit, Failure, output, rpc};
use quorumfence_proto::pb;
use tokio::time::sleep;

use super::super::super::listing;
use crate::cli::Globals;

/// Pause before a broken stream is opened again at another controller.
const REOPEN_PAUSE: Duration = Duration::from_millis(300);

/// Arguments of `event list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Start at this event number; 0 starts at the oldest that is kept.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    from: u64,
    /// Print later events as they happen, until interrupted. With -o json: one document a line.
    #[arg(long)]
    follow: bool,
    /// Print a table of these columns, in this order: any of event, time, log, by, message.
    #[arg(long, value_name = "COLUMN", value_delimiter = ',', conflicts_with = "follow")]
    columns: Vec<String>,
    #[command(flatten)]
    filter: EventFilter,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let columns = listing::chosen::<EventView>(globals.output, &args.columns)?;
    if args.filter.since.zip(args.filter.until).is_some_and(|(since, until)| since >= until) {
        return Err(Failure::new(
            Exit::Usage,
            "--since is not before --until; an age counts back, so --since needs the larger one",
        ));
    }
    let mut client = globals.client()?;
    if args.follow {
        return follow(&mut client, &args, globals).await;
    }
    let request = pb::EventListRequest { from: args.from, follow: false, known_version: Version::NEWEST.0 };
    let mut rows = rpc!(client.read, event_list, request)?;
    let (mut events, mut read) = (Vec::<EventView>::new(), 0_usize);
    while let Some(row) = rows.message().await? {
        read += 1;
        let record: EventRecord = from_proto(row)?;
        events.extend(args.filter.matches(&record).then(|| record.into()));
    }
    if events.is_empty() && read > 0 {
        output::remark(globals.output, &format!("none of {read} events matches the filters\n"))?;
    }
    if !args.columns.is_empty() || globals.output == Format::Name {
        return output::write(&output::columns::list(globals.output, &columns, &events));
    }
    output::print(globals.output, &events, |events| events.iter().map(EventView::line).collect())
}

/// Prints events until the process is interrupted, or until no controller can be reached.
async fn follow(client: &mut Client, args: &Args, globals: &Globals) -> Result<(), Failure> {
    let _pause = Pause::begin();
    let mut next = args.from;
    loop {
        let request = pb::EventListRequest { from: next, follow: true, known_version: Version::NEWEST.0 };
        let mut rows = rpc!(client.read, event_list, request)?;
        loop {
            match rows.message().await {
                Ok(Some(row)) => {
                    let record: EventRecord = from_proto(row)?;
                    next = record.sequence + 1;
                    if !args.filter.matches(&record) {
                        continue;
                    }
                    let event = EventView::from(record);
                    let number = |event: &EventView| format!("{}\n", event.sequence());
                    let line = if globals.output == Format::Name { number } else { EventView::line };
                    output::print_line(globals.output, &event, line)?;
                }
                Ok(None) => break,
                Err(status) => {
                    tracing::warn!(reason = status.message(), "the stream of events broke; asking again");
                    break;
                }
            }
        }
        sleep(REOPEN_PAUSE).await;
    }
}
