//! One request of a user: its client, its path parameters, and the context of its operation.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::{Context, RequestIds};
use quorumfence_node_client::{Exit, Failure};
use serde::de::DeserializeOwned;

use super::Web;
use crate::service::User;

pub(crate) type Parameters = BTreeMap<String, String>;

pub(crate) struct Call {
    pub(crate) web: Arc<Web>,
    pub(crate) user: User,
    pub(crate) client: Client,
    parameters: Parameters,
    context: Context,
}

impl Call {
    /// Two calls of one user with the same `identity` change the state once. It may hold passwords.
    pub(crate) fn new(web: &Arc<Web>, user: User, parameters: Parameters, identity: &[u8], is_dry_run: bool) -> Self {
        let seed = web.backend().keyed_hash(&[user.peer.to_string().as_bytes(), b"\0", identity].concat());
        let client = web.client(&user);
        let context = Context::new(client.clone(), "", RequestIds::Replay(seed)).dry_run(is_dry_run);
        Self { web: Arc::clone(web), user, client, parameters, context }
    }

    /// Has its operation ask before it destroys something or switches protection off.
    pub(crate) fn asking(self, confirm: impl Fn(&str, &str) -> Result<(), Failure> + Send + Sync + 'static) -> Self {
        Self { context: self.context.asking(confirm), ..self }
    }

    /// Returns the context for its operation.
    pub(crate) fn context(&self, reason: &str) -> Context {
        let mut context = self.context.clone();
        context.reason = reason.into();
        context
    }

    /// Parses a parameter of the path.
    pub(crate) fn path<T: FromStr<Err: Display>>(&self, name: &str) -> Result<T, Failure> {
        parse(name, self.parameters.get(name).map_or("", String::as_str))
    }

    /// Refuses the dry run of an action that has none.
    pub(crate) fn refuse_dry_run(&self) -> Result<(), Failure> {
        if self.context.is_dry_run() { Err(invalid("dryRun", "this operation has no dry run")) } else { Ok(()) }
    }
}

/// An error about one field, in the words of the service layer's own.
pub(crate) fn invalid(field: &str, why: impl Display) -> Failure {
    Failure::new(Exit::Usage, format!("field '{field}': {why}")).at(field)
}

pub(crate) fn parse<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, Failure> {
    text.parse().map_err(|why| invalid(field, why))
}

/// Decodes a request, and names the field that is wrong.
pub(crate) fn decode<'a, T: DeserializeOwned>(source: impl serde::Deserializer<'a>) -> Result<T, Failure> {
    serde_path_to_error::deserialize(source).map_err(|error| match error.path().to_string().as_str() {
        "." | "?" => Failure::new(Exit::Usage, error.inner().to_string()),
        field => invalid(field, error.inner()),
    })
}
