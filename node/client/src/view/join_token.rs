//! Join tokens as the command line shows them.

use super::required_field;
use crate::{Exit, Failure};
use quorumfence_machine::JoinTokenId;
use quorumfence_node_pki::authority::Fingerprint;
use quorumfence_node_pki::token::JoinToken;
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// A join token in a listing. Its secret is not stored.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct JoinTokenView {
    pub id: String,
    pub role: &'static str,
    pub state: &'static str,
    pub uses_left: u32,
    pub left_ms: u64,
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
        Column::new("TIME LEFT", |token| super::age(Some(token.left_ms))),
    ];
    const NONE: &'static str = "There are no join tokens; 'quorumfence token create' makes one.";
}

impl JoinTokenView {
    /// Converts a controller's report.
    pub fn of(token: &pb::JoinTokenReport) -> JoinTokenView {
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
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = CreatedJoinToken)]
pub struct Created {
    #[schema(value_type = String)]
    pub id: JoinTokenId,
    pub role: &'static str,
    pub uses: u32,
    pub ttl_ms: u64,
    pub token: String,
}

impl std::fmt::Debug for Created {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Created").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Printed for Created {
    const KIND: &'static str = "JoinToken";
}

/// Returns the token in a reply.
pub fn token(reply: pb::TokenCreateReply) -> Result<JoinToken, Failure> {
    let malformed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
    let authority = Fingerprint(required_field(reply.ca_fingerprint.try_into().ok())?);
    let id = convert::name(reply.id, "id").map_err(|error| malformed(&error))?;
    JoinToken::from_parts(authority, id, &reply.secret).map_err(|error| malformed(&error))
}
