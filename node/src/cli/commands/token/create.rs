//! `quorumfence token create`

use quorumfence_node_client::view::join_token::{Created, token};
use std::time::Duration;

use quorumfence_machine::{self as machine, Change, Millis};
use quorumfence_node_client::client::mutation;
use quorumfence_node_client::{Failure, duration, output};
use quorumfence_proto::pb;

use super::super::super::Globals;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// The longest lifetime that controllers accept.
const TTL_MAX: Duration = Duration::from_secs(366 * 24 * 60 * 60);

/// Arguments of `token create`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Who can join with the token.
    #[arg(long, value_enum)]
    role: Role,
    /// How long the token is valid: 1ms to 366d.
    #[arg(long, value_name = "TIME", value_parser = ttl, default_value = "1h")]
    ttl: Duration,
    /// How many times it can be used: 1 to 1000.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    uses: u32,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

/// Placeholder id for a dry run. It cannot collide with a real one, which is hexadecimal.
const PLACEHOLDER_ID: &str = "xxxxxxxx";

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
    let (role, role_name) = match args.role {
        Role::Controller => (machine::Role::Controller, "controller"),
        Role::Agent => (machine::Role::Agent, "agent"),
        Role::Operator => (machine::Role::Operator, "operator"),
        Role::ReadOnly => (machine::Role::ReadOnly, "read-only"),
    };
    let life_ms = u64::try_from(args.ttl.as_millis()).expect("durations are limited to ten years");
    let mut client = globals.client()?;
    if args.dry_run.is_wanted {
        let id = PLACEHOLDER_ID.parse().expect("letters are a name");
        let change = Change::JoinTokenCreate { id, secret_hash: [0; 32], role, life: Millis(life_ms), uses: args.uses };
        return print_dry_run(&mut client, globals, change).await;
    }
    let role = pb::Role::from(role).into();
    let operation = format!("token create {role_name} {life_ms} {}", args.uses);
    let chosen = args.request_id.mutation_to(&mut client, &operation, "").await?.request;
    // The secret is not derived from `--request-id`, or a retry could recreate a revoked token after its record
    // expired.
    let remembered_as = args.request_id.is_wanted().then_some(chosen);
    let request =
        pb::TokenCreateRequest { mutation: Some(mutation("")), role, life_ms, uses: args.uses, remembered_as };
    let reply = client.change(request, |mut client, request| async move { client.token_create(request).await }).await?;
    let token = token(reply)?;
    let created =
        Created { id: token.id.clone(), role: role_name, uses: args.uses, ttl_ms: life_ms, token: token.expose() };
    // The bare token, so that a script can take the line as it is; nothing shows it again.
    output::print(globals.output, &[created], |created| {
        created.iter().map(|created| format!("{}\n", created.token)).collect()
    })
}

fn ttl(text: &str) -> Result<Duration, &'static str> {
    let ttl = duration::parse(text).ok().filter(|ttl| *ttl <= TTL_MAX);
    ttl.ok_or("give a whole number and a unit, from 1ms to 366d, such as 30m, 1h or 2d")
}
