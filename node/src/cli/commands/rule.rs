//! `quorumfence rule`: placement rules and start orders.

use clap::builder::PossibleValuesParser;
use quorumfence_machine::{Millis, RuleId};
use quorumfence_node_client::operation::rule::{KINDS, RuleOperation, RuleValues};
use quorumfence_node_client::view::rule::RuleView;
use quorumfence_node_client::{Failure, duration};

use crate::cli::{ChangeArgs, Globals, ListArgs, ReasonArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create or replace a rule.
    #[command(
        after_help = "Recoveries, drains and moves keep a soft rule where they can, and a hard one always. Setting one moves no guest.\n\n\
                            Examples:\n  quorumfence rule set db-pair apart db1 db2 --domain rack\n  \
                            quorumfence rule set shop together web cache\n  \
                            quorumfence rule set licence hosts erp --label licence=oracle --hard\n  \
                            quorumfence rule set db-first order app1 app2 --after db1 --wait-for-agent --delay 20s"
    )]
    Set(Box<SetArgs>),
    /// List the rules, and whether they are kept.
    List(ListArgs),
    /// Delete a rule.
    Delete(Target),
}

/// Arguments of every change of a rule.
#[derive(Debug, clap::Args)]
pub struct Target {
    /// The rule's name.
    rule: RuleId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Arguments of `rule set`.
#[derive(Debug, clap::Args)]
pub struct SetArgs {
    #[command(flatten)]
    target: Target,
    /// The guests run on different hosts (apart), on one host (together), on hosts with a label (hosts), or start after
    /// others (order).
    #[arg(value_parser = PossibleValuesParser::new(KINDS))]
    kind: String,
    /// The guests, by name or UUID.
    #[arg(required = true, value_name = "GUEST", value_delimiter = ',')]
    guests: Vec<String>,
    /// Leave a guest down rather than break the rule.
    #[arg(long)]
    hard: bool,
    /// For apart: their hosts must differ in this label, such as rack.
    #[arg(long, value_name = "KEY")]
    domain: Option<String>,
    /// For hosts: the label that their hosts need.
    #[arg(long, value_name = "KEY=VALUE")]
    label: Option<String>,
    /// For order: a guest that must run first. Repeat it or use commas.
    #[arg(long, value_name = "GUEST", value_delimiter = ',')]
    after: Vec<String>,
    /// For order: those guests must also answer through their QEMU guest agents.
    #[arg(long)]
    wait_for_agent: bool,
    /// For order: how long they must have been ready.
    #[arg(long, value_name = "TIME", value_parser = duration::millis)]
    delay: Option<Millis>,
    /// For order: a guest that has waited this long starts all the same. The default is 5m.
    #[arg(long, value_name = "TIME", value_parser = duration::millis)]
    wait_timeout: Option<Millis>,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Set(args) => {
                let values = RuleValues {
                    kind: args.kind,
                    guests: args.guests,
                    is_hard: args.hard,
                    domain: args.domain,
                    label: args.label,
                    after: args.after,
                    waits_for_agent: args.wait_for_agent,
                    delay: args.delay,
                    timeout: args.wait_timeout,
                };
                args.target.run(RuleOperation::Set(values), globals).await
            }
            Self::List(args) => args.print::<RuleView>(globals).await,
            Self::Delete(target) => target.run(RuleOperation::Delete, globals).await,
        }
    }
}

impl Target {
    async fn run(self, operation: RuleOperation, globals: &Globals) -> Result<(), Failure> {
        let mut context = self.change.context(globals, self.why.as_str())?;
        operation.run(&mut context, &self.rule).await?.print(globals.output)
    }
}
