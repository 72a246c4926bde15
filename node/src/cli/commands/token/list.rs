//! `quorumfence token list`

use quorumfence_machine::Millis;
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::output::columns::{Column, Listed};
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;

/// Arguments of `token list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

/// A join token in a listing. Its secret is not stored.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JoinTokenView {
    id: String,
    role: &'static str,
    state: &'static str,
    uses_left: u32,
    left_ms: u64,
}

impl Printed for JoinTokenView {
    const KIND: &'static str = "JoinToken";
}

impl Listed for JoinTokenView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("TOKEN", |token| token.id.clone()),
        Column::new("ROLE", |token| token.role.into()),
        Column::new("STATE", |token| token.state.into()),
        Column::new("USES LEFT", |token| token.uses_left.to_string()),
        Column::new("TIME LEFT", |token| Millis(token.left_ms).to_string()),
    ];
    const NONE: &'static str = "There are no join tokens; 'quorumfence token create' makes one.";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let request = pb::ReadRequest { local: args.local };
        let reply = client.read(request, |mut client, request| async move { client.token_list(request).await }).await?;
        Ok(reply.tokens.iter().map(view).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}

fn view(token: &pb::JoinTokenReport) -> JoinTokenView {
    let role = match token.role() {
        pb::Role::Controller => "controller",
        pb::Role::Agent => "agent",
        pb::Role::Operator => "operator",
        pb::Role::ReadOnly => "read-only",
        pb::Role::Unspecified => "unknown",
    };
    let state = match token.state() {
        pb::JoinTokenState::Valid => "valid",
        pb::JoinTokenState::Revoked => "revoked",
        pb::JoinTokenState::UsedUp => "used up",
        pb::JoinTokenState::Expired => "expired",
        pb::JoinTokenState::Unspecified => "unknown",
    };
    JoinTokenView { id: token.id.clone(), role, state, uses_left: token.uses_left, left_ms: token.left_ms }
}
