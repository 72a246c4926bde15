//! `quorumfence api-token`

use quorumfence_machine::{IntegrationId, Millis};
use quorumfence_node_client::client::{Client, from_proto, secret};
use quorumfence_node_client::operation::access::Revoke;
use quorumfence_node_client::output::{self, Printed};
use quorumfence_node_client::view::integration::ApiTokenView;
use quorumfence_node_client::{Failure, duration, rpc};
use quorumfence_node_server::service::api_tokens::hash;
use quorumfence_proto::pb;
use quorumfence_raft::{Clock, SystemClock};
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
            Self::List(display) => display.print(globals, list).await,
            Self::Revoke(args) => args.run(globals, Revoke::ApiToken).await,
        }
    }
}

async fn create(CreateArgs { name, role, ttl, why }: CreateArgs, globals: &Globals) -> Result<(), Failure> {
    let (mut client, token) = (globals.client()?, format!("qfa_{}", secret()));
    let request = pb::ApiTokenCreateRequest {
        mutation: Some(why.mutation()),
        id: name.to_string(),
        secret_hash: hash(&token).into(),
        read_only: role == Role::ReadOnly,
        life_ms: ttl.0,
    };
    rpc!(client.change, api_token_create, request)?;
    output::print(globals.output, &[Created { name, token }], |all| {
        all.iter().map(|one| format!("{}\n", one.token)).collect()
    })
}

async fn list(client: &mut Client) -> Result<Vec<ApiTokenView>, Failure> {
    let tokens = rpc!(client.read, api_token_list, pb::ReadRequest { local: false })?.tokens;
    tokens.into_iter().map(|token| Ok(ApiTokenView::of(&from_proto(token)?, SystemClock.wall()))).collect()
}

impl RemoveArgs {
    pub(super) async fn run(self, globals: &Globals, removal: fn(IntegrationId) -> Revoke) -> Result<(), Failure> {
        let mut context = self.change.context(globals, self.why.as_str())?;
        removal(self.name).run(&mut context).await?.print(globals.output)
    }
}
