//! `quorumfence finding`

use quorumfence_machine::Millis;
use quorumfence_node_client::operation::finding::Selection;
use quorumfence_node_client::view::finding::FindingView;
use quorumfence_node_client::{Failure, duration};

use crate::cli::{ChangeArgs, Globals, ListArgs, ReasonArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List the findings, worst first.
    List(ListArgs),
    /// Say that a finding needs nobody.
    #[command(
        after_help = "It then fails no check and sends no notification. The forecast stays as it is: a guest that would not be \
            recovered is still counted so. The acceptance of one subject ends an hour after its finding has gone.\n\n\
            Examples:\n  quorumfence finding accept pinned gpu-worker --reason 'it has a GPU of its host'\n  \
            quorumfence finding accept unfenceable host7 --for 3d --reason 'new BMC ordered'"
    )]
    Accept(AcceptArgs),
    /// Take an acceptance back.
    Reopen(ReopenArgs),
}

/// Arguments of `finding accept`.
#[derive(Debug, clap::Args)]
pub struct AcceptArgs {
    #[command(flatten)]
    which: Which,
    /// The acceptance ends after this time.
    #[arg(long = "for", value_name = "TIME", value_parser = duration::millis)]
    lasts: Option<Millis>,
    /// Why, for the audit trail and for whoever reads the status.
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

/// Arguments of `finding reopen`.
#[derive(Debug, clap::Args)]
pub struct ReopenArgs {
    #[command(flatten)]
    which: Which,
    #[command(flatten)]
    why: ReasonArgs,
}

/// Arguments that name findings.
#[derive(Debug, clap::Args)]
struct Which {
    /// The finding's code.
    code: String,
    /// Its host, guest or other subject, as 'quorumfence finding list' shows it.
    subject: Option<String>,
    /// Every finding of this code, later ones too.
    #[arg(long, conflicts_with = "subject")]
    all: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

impl Which {
    fn selection(&self) -> Selection {
        Selection { code: self.code.clone(), subject: self.subject.clone(), is_all: self.all }
    }
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        let outcome = match self {
            Self::List(args) => return args.print::<FindingView>(globals).await,
            Self::Accept(AcceptArgs { which, lasts, reason }) => {
                which.selection().accept(&mut which.change.context(globals, &reason)?, lasts).await
            }
            Self::Reopen(ReopenArgs { which, why }) => {
                which.selection().reopen(&mut which.change.context(globals, why.as_str())?).await
            }
        };
        outcome?.print(globals.output)
    }
}
