//! One request of a user: its client, its path parameters, and the ids of its changes.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use quorumfence_machine::Change;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::{commit, read};
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Exit, Failure, view};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

use super::Web;
use crate::service::User;

pub(crate) type Parameters = BTreeMap<String, String>;

pub(crate) struct Call {
    pub(crate) web: Arc<Web>,
    pub(crate) user: User,
    pub(crate) client: Client,
    parameters: Parameters,
    /// The same for each retry of a request.
    seed: [u8; 32],
    /// Collects what would happen, if nothing is to be changed.
    dry_run: Option<DryRunReport>,
    /// The last entry of this request.
    at: u64,
}

/// The result of an action.
#[derive(Debug)]
pub(crate) enum Done {
    Made(view::Change),
    Foreseen(DryRunReport),
}

impl Call {
    /// Two calls of one user with the same `identity` change the state once. It may hold passwords.
    pub(crate) fn new(web: &Arc<Web>, user: User, parameters: Parameters, identity: &[u8], is_dry_run: bool) -> Self {
        let seed = web.backend().keyed_hash(&[user.peer.to_string().as_bytes(), b"\0", identity].concat());
        let (client, dry_run) = (web.client(&user), is_dry_run.then(DryRunReport::default));
        Self { web: Arc::clone(web), user, client, parameters, seed, dry_run, at: 0 }
    }

    /// Parses a parameter of the path.
    pub(crate) fn path<T: FromStr<Err: Display>>(&self, name: &str) -> Result<T, Failure> {
        parse(name, self.parameters.get(name).map_or("", String::as_str))
    }

    /// Returns the request id for one step of this call.
    pub(crate) fn mutation(&self, step: &str, reason: &str) -> pb::Mutation {
        let hash = Sha256::new().chain_update(self.seed).chain_update(step).finalize();
        pb::Mutation { request: hash[..16].into(), reason: reason.into() }
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.dry_run.is_some()
    }

    /// In a dry run, notes what a request would do and returns true.
    pub(crate) async fn foresees(&mut self, wish: Wish) -> Result<bool, Failure> {
        let Some(all) = &mut self.dry_run else { return Ok(false) };
        let (one, _) = read::dry_run(&mut self.client, wish).await?;
        all.events.extend(one.events);
        all.next.extend(one.next);
        Ok(true)
    }

    /// Commits a change, or notes what it would do.
    pub(crate) async fn commit(&mut self, change: Change, reason: &str) -> Result<(), Failure> {
        self.commit_as(&change.to_string(), change, reason).await
    }

    /// Like [`Self::commit`], for a change whose text may differ between retries.
    pub(crate) async fn commit_as(&mut self, step: &str, change: Change, reason: &str) -> Result<(), Failure> {
        if !self.foresees(Wish::Change(change.clone().into())).await? {
            let mutation = self.mutation(step, reason);
            self.at = commit::change(&mut self.client, change, mutation).await?;
        }
        Ok(())
    }

    pub(crate) fn committed(&mut self, at: u64) {
        self.at = at;
    }

    /// Refuses the dry run of an action that has none.
    pub(crate) fn refuse_dry_run(&self) -> Result<(), Failure> {
        if self.is_dry_run() { Err(invalid("dryRun", "this operation has no dry run")) } else { Ok(()) }
    }

    pub(crate) fn done(self, message: impl Into<String>) -> Result<Done, Failure> {
        Ok(self
            .dry_run
            .map_or_else(|| Done::Made(view::Change { log_index: self.at, message: message.into() }), Done::Foreseen))
    }
}

/// An error about one field, in the words of the service layer's own.
pub(crate) fn invalid(field: &str, why: impl Display) -> Failure {
    Failure::new(Exit::Usage, format!("field '{field}': {why}"))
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
