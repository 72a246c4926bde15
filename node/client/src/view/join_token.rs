//! Join tokens as the command line shows them.

use quorumfence_machine::Millis;
use quorumfence_proto::pb;
use serde::Serialize;

use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// A join token in a listing. Its secret is not stored.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct JoinTokenView {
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
