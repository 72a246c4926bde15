//! `quorumfence api-token`

use quorumfence_machine::{IntegrationId, Millis};
use quorumfence_node_client::operation::access::{CreateApiToken, Revoke};
use quorumfence_node_client::output::{self, Printed};
use quorumfence_node_client::view::integration::ApiTokenView;
use quorumfence_node_client::{Failure, duration};
use serde::Serialize;

use crate::cli::{ChangeArgs, Globals, ReasonArgs, TableArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create an API token and print it once.
    Create(CreateArgs),
    /// List the API tokens, without their secrets.
    List(TableArgs),
    /// Revoke an API token.
    Revoke(RemoveArgs),
}

/// Arguments of `api-token create`.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Its name. The audit trail shows its changes as made by api:NAME.
    name: IntegrationId,
    /// What it may do.
    #[arg(long, value_enum, default_value_t = Role::ReadOnly)]
    role: Role,
    /// How long it is valid, at most 366d.
    #[arg(long, value_name = "TIME", default_value = "90d", value_parser = duration::millis)]
    ttl: Millis,
    #[command(flatten)]
    why: ReasonArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Role {
    /// Everything that the API offers.
    Operator,
    /// Only read.
    ReadOnly,
}

/// Arguments of `api-token revoke` and `notify remove`.
#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Its name.
    name: IntegrationId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Serialize)]
struct Created {
    name: IntegrationId,
    token: String,
}

impl Printed for Created {
    const KIND: &'static str = "ApiToken";
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Create(args) => create(args, globals).await,
            Self::List(display) => display.print_all::<ApiTokenView>(globals, false).await,
            Self::Revoke(args) => args.run(globals, Revoke::ApiToken).await,
        }
    }
}

async fn create(CreateArgs { name, role, ttl, why }: CreateArgs, globals: &Globals) -> Result<(), Failure> {
    let request = CreateApiToken { id: name.clone(), read_only: role == Role::ReadOnly, ttl };
    let token = request.run(&mut globals.client()?, why.as_str()).await?;
    output::print(globals.output, &[Created { name, token }], |all| {
        all.iter().map(|one| format!("{}\n", one.token)).collect()
    })
}

impl RemoveArgs {
    pub(super) async fn run(self, globals: &Globals, removal: fn(IntegrationId) -> Revoke) -> Result<(), Failure> {
        let mut context = self.change.context(globals, self.why.as_str())?;
        removal(self.name).run(&mut context).await?.print(globals.output)
    }
}
