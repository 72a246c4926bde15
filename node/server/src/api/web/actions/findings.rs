//! Actions on findings.

use quorumfence_machine::Millis;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::finding::Selection;
use serde::Deserialize;
use utoipa::ToSchema;

use super::Reason;
use crate::api::web::call::Call;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AcceptFinding {
    /// Its host, guest or other subject. A finding about the whole cluster has none.
    subject: Option<String>,
    /// Every finding of this code, later ones too.
    #[serde(default)]
    all: bool,
    /// The acceptance ends after this time.
    lasts_ms: Option<u64>,
    reason: Reason,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ReopenFinding {
    /// As it was accepted.
    subject: Option<String>,
    #[serde(default)]
    all: bool,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn accept(
    call: Call,
    AcceptFinding { subject, all, lasts_ms, reason }: AcceptFinding,
) -> Result<Outcome, Failure> {
    Selection { code: call.path("code")?, subject, is_all: all }
        .accept(&mut call.context(&reason.0), lasts_ms.map(Millis))
        .await
}

pub(crate) async fn reopen(
    call: Call,
    ReopenFinding { subject, all, reason }: ReopenFinding,
) -> Result<Outcome, Failure> {
    Selection { code: call.path("code")?, subject, is_all: all }.reopen(&mut call.context(&reason)).await
}
