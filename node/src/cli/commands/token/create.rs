//! `quorumfence token create`

use quorumfence_node_client::operation::access::CreateJoinToken;

use quorumfence_machine::{self as machine, Millis};
use quorumfence_node_client::{Failure, duration, output};

use crate::cli::{ChangeArgs, Globals};

/// The longest lifetime that controllers accept.
const TTL_MAX: Millis = Millis(366 * 86_400_000);

/// Arguments of `token create`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Who can join with the token.
    #[arg(long, value_enum)]
    role: Role,
    /// How long the token is valid: 1ms to 366d.
    #[arg(long, value_name = "TIME", value_parser = ttl, default_value = "1h")]
    ttl: Millis,
    /// How many times it can be used: 1 to 1000.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    uses: u32,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Role {
    /// A controller node.
    Controller,
    /// A host's agent.
    Agent,
    /// A person who may change everything.
    Operator,
    /// A person with read-only access.
    ReadOnly,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let role = match args.role {
        Role::Controller => machine::Role::Controller,
        Role::Agent => machine::Role::Agent,
        Role::Operator => machine::Role::Operator,
        Role::ReadOnly => machine::Role::ReadOnly,
    };
    let mut context = args.change.context(globals, "")?;
    let (outcome, created) = CreateJoinToken { role, ttl: args.ttl, uses: args.uses }.run(&mut context).await?;
    let Some(created) = created else { return outcome.print(globals.output) };
    // The bare token, so that a script can take the line as it is; nothing shows it again.
    let line = format!("{}\n", created.token);
    output::print(globals.output, &[created], |_| line)
}

fn ttl(text: &str) -> Result<Millis, &'static str> {
    let ttl = duration::millis(text).ok().filter(|ttl| *ttl <= TTL_MAX);
    ttl.ok_or("give a whole number and a unit, from 1ms to 366d, such as 30m, 1h or 2d")
}
