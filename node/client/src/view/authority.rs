//! The cluster's CA as the command line shows it.

use quorumfence_machine::Actor;
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use crate::client::from_proto;
use crate::output::Printed;
use crate::{Failure, output};

/// The CA that signs and, during a rotation, the old one.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct AuthorityView {
    pub signs: String,
    pub also_trusted: Option<String>,
    pub not_renewed: Vec<String>,
}

impl Printed for AuthorityView {
    const KIND: &'static str = "Authority";
}

impl AuthorityView {
    /// Converts a controller's reply.
    pub fn of(reply: pb::AuthorityShowReply) -> Result<Self, Failure> {
        let name = |member| from_proto::<_, Actor>(member).map(|member| Peer::from(member).to_string());
        let not_renewed = reply.unrenewed.into_iter().map(name).collect::<Result<_, Failure>>()?;
        Ok(Self { signs: reply.fingerprint, also_trusted: reply.old_fingerprint, not_renewed })
    }
}

/// Returns the CA's state for people.
pub fn facts(view: &AuthorityView) -> String {
    let signs = ("signs", view.signs.clone());
    let Some(old) = &view.also_trusted else { return output::facts(&[signs]) };
    let awaited = if view.not_renewed.is_empty() {
        "nobody; go on with 'quorumfence authority retire'".into()
    } else {
        view.not_renewed.join(", ")
    };
    output::facts(&[signs, ("also trusted", old.clone()), ("not renewed", awaited)])
}
