//! `quorumfence incident`

use quorumfence_node_client::operation::read;
use quorumfence_node_client::view::downtime::{self, DowntimeView};
use quorumfence_node_client::view::fetch::Fetch;
use quorumfence_node_client::view::incident::IncidentView;
use quorumfence_node_client::{Failure, output};

use crate::cli::{Globals, ListArgs, WatchArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List the incidents, newest first.
    List(ListArgs),
    /// Show an incident's guests, times and next step.
    Show {
        /// Its number.
        number: u64,
        /// Read from one controller, without a quorum. The result may be out of date.
        #[arg(long)]
        local: bool,
        #[command(flatten)]
        display: WatchArgs,
    },
    /// List each guest's downtime by month.
    #[command(after_help = downtime::WHAT_COUNTS)]
    Downtime {
        /// Print CSV, for a spreadsheet.
        #[arg(long, conflicts_with_all = ["columns", "watch"])]
        csv: bool,
        #[command(flatten)]
        list: ListArgs,
    },
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::List(list) => list.print::<IncidentView>(globals).await,
            Self::Show { number, local, display } => {
                let text = |incidents: &[IncidentView]| incidents.iter().map(IncidentView::text).collect();
                display.print(globals, async |client| read::incidents(client, Some(number), local).await, text).await
            }
            Self::Downtime { csv: false, list } => list.print::<DowntimeView>(globals).await,
            Self::Downtime { csv: true, list } => {
                output::write(&downtime::csv(&DowntimeView::fetch(&mut globals.client()?, list.local).await?))
            }
        }
    }
}
