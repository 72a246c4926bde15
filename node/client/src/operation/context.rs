//! The context of an operation: its reason, request ids, confirmation and dry run.

use std::fmt;
use std::sync::Arc;

use prost::Message;
use quorumfence_machine::{Change, Version};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use sha2::{Digest, Sha256};

use super::request_id::{RequestIds, derive_id};
use super::{commit, read};
use crate::client::Client;
use crate::output::Format;
use crate::view::dry_run::DryRunReport;
use crate::{Exit, Failure, rpc, view};

/// The last of several changes is known by its place, because a repeat may compute other changes.
const LAST_STEP: &str = "last";

/// Takes the name that a person must type, and the consequences.
type Confirm = dyn Fn(&str, &str) -> Result<(), Failure> + Send + Sync;

/// How a front end wants one operation to be run.
#[derive(Clone)]
pub struct Context {
    pub client: Client,
    /// For the audit trail; it may be empty.
    pub reason: String,
    pub(super) ids: RequestIds,
    seed: [u8; 32],
    /// What [`RequestIds::Once`] knows the operation by, if that is not its change.
    pub(super) identity: Option<Vec<u8>>,
    confirm: Option<Arc<Confirm>>,
    /// What would happen so far, if nothing is to be changed.
    pub(super) dry_run: Option<DryRunReport>,
    /// The changes that a dry run has passed, on which later ones may depend.
    pub(super) assumed: Vec<Change>,
    /// The last entry that was committed.
    pub(super) at: u64,
}

/// The result of an operation.
#[derive(Debug)]
pub enum Outcome {
    Committed(view::Change),
    DryRun(DryRunReport),
}

impl Outcome {
    pub fn print(self, format: Format) -> Result<(), Failure> {
        match self {
            Self::Committed(change) => view::print_change(format, change.log_index, change.message),
            Self::DryRun(report) => report.print(format),
        }
    }

    /// Returns its last entry; `None` for a dry run.
    pub fn log_index(&self) -> Option<u64> {
        if let Self::Committed(change) = self { Some(change.log_index) } else { None }
    }

    /// Adds to the message of a change that was made.
    #[must_use]
    pub fn and(mut self, more: impl fmt::Display) -> Self {
        if let Self::Committed(change) = &mut self {
            change.message += &format!("; {more}");
        }
        self
    }
}

impl Context {
    /// Returns a context that commits without asking.
    pub fn new(client: Client, reason: &str, ids: RequestIds) -> Self {
        let seed =
            if let RequestIds::Replay(seed) = ids { seed } else { Sha256::digest(crate::client::secret()).into() };
        Self {
            client,
            reason: reason.into(),
            ids,
            seed,
            identity: None,
            confirm: None,
            dry_run: None,
            assumed: Vec::new(),
            at: 0,
        }
    }

    #[must_use]
    pub fn dry_run(self, is_wanted: bool) -> Self {
        Self { dry_run: is_wanted.then(DryRunReport::default), ..self }
    }

    /// Lets one call take the whole time limit, as a login to a device may.
    #[must_use]
    pub fn patient(self) -> Self {
        Self { client: self.client.patient(), ..self }
    }

    /// Has a person confirm what destroys something or switches protection off.
    #[must_use]
    pub fn asking(self, confirm: impl Fn(&str, &str) -> Result<(), Failure> + Send + Sync + 'static) -> Self {
        Self { confirm: Some(Arc::new(confirm)), ..self }
    }

    /// Names the operation for [`RequestIds::Once`]. Scripts retry across releases, so the text must not change.
    #[must_use]
    pub fn identified_by(self, text: impl Into<String>) -> Self {
        Self { identity: Some(text.into().into_bytes()), ..self }
    }

    /// Returns the context for a step before the last. Only the last uses up [`RequestIds::Once`], so that an
    /// interrupted operation can be repeated.
    #[must_use]
    pub fn earlier_step(&self) -> Self {
        Self { ids: RequestIds::Replay(self.seed), confirm: None, ..self.clone() }
    }

    pub fn is_dry_run(&self) -> bool {
        self.dry_run.is_some()
    }

    pub(super) fn asks(&self) -> bool {
        self.confirm.is_some() && !self.is_dry_run()
    }

    /// Asks for confirmation, once for each operation.
    pub fn confirm(&mut self, name: impl fmt::Display, consequences: &str) -> Result<(), Failure> {
        let confirm = self.confirm.take().filter(|_| !self.is_dry_run());
        confirm.map_or(Ok(()), |confirm| confirm(&name.to_string(), consequences))
    }

    /// Names the operation by a change, unless it has a name.
    pub(super) fn identify(&mut self, change: &Change) {
        self.identity.get_or_insert_with(|| pb::Change::from(change.clone()).encode_to_vec());
    }

    /// Returns the request id and the reason for a step, or refuses a used [`RequestIds::Once`].
    pub async fn mutation(&mut self, step: &str) -> Result<pb::Mutation, Failure> {
        let mut request = Sha256::new().chain_update(self.seed).chain_update(step).finalize()[..16].to_vec();
        if let RequestIds::Once(text) = &self.ids
            && !self.is_dry_run()
        {
            request = derive_id(self.client.person(), text, self.identity.as_deref().unwrap_or(step.as_bytes())).into();
            read::dry_run(&mut self.client, Wish::Request(request.clone())).await?;
        }
        Ok(pb::Mutation { request, reason: self.reason.clone() })
    }

    /// Refuses a used [`RequestIds::Once`] before checks that its first use would make fail.
    pub async fn refuse_repetition(&mut self) -> Result<(), Failure> {
        self.mutation("").await.map(drop)
    }

    /// Returns whether the cluster will answer a change as it did before.
    pub(super) async fn is_replay(&mut self, change: &Change) -> Result<bool, Failure> {
        self.identify(change);
        self.was_answered(&change.to_string()).await
    }

    async fn was_answered(&mut self, step: &str) -> Result<bool, Failure> {
        let request = self.mutation(step).await?.request;
        match read::dry_run(&mut self.client, Wish::Request(request)).await {
            Err(used) if used.exit == Exit::Conflict => Ok(true),
            other => other.map(|_| false),
        }
    }

    /// Returns whether [`Self::commit_all`] has reached its last change before, and so will get that answer again.
    pub(super) async fn has_committed_all(&mut self) -> Result<bool, Failure> {
        Ok(matches!(self.ids, RequestIds::Replay(_)) && self.was_answered(LAST_STEP).await?)
    }

    /// In a dry run, notes what a request would do and returns true.
    pub(super) async fn only_previews(&mut self, wish: Wish) -> Result<bool, Failure> {
        let Some(all) = &mut self.dry_run else { return Ok(false) };
        let after = self.assumed.iter().cloned().map(Into::into).collect();
        let request = pb::ForeseeRequest { wish: Some(wish), known_version: Version::NEWEST.0, after };
        let (one, _) = DryRunReport::of(rpc!(self.client.read, foresee, request)?)?;
        all.events.extend(one.events);
        // The leader's decisions are those after all changes so far.
        all.next = one.next;
        Ok(true)
    }

    /// Commits a change, or notes what it would do.
    pub(super) async fn commit(&mut self, change: Change) -> Result<(), Failure> {
        self.commit_as(&change.to_string(), change).await
    }

    pub(super) async fn commit_as(&mut self, step: &str, change: Change) -> Result<(), Failure> {
        if self.only_previews(Wish::Change(change.clone().into())).await? {
            // Nothing depends on a reservation, and there may be many.
            self.assumed.extend(Some(change).filter(|change| !matches!(change, Change::HostService { .. })));
            return Ok(());
        }
        self.identify(&change);
        let mutation = self.mutation(step).await?;
        self.at = commit::change(&mut self.client, change, mutation).await?;
        Ok(())
    }

    /// Commits several changes. Each is an entry of its own, so the whole sequence is tried first.
    pub(super) async fn commit_all(&mut self, changes: Vec<Change>) -> Result<(), Failure> {
        if changes.len() > 1 && !self.is_dry_run() {
            self.refuse_repetition().await?;
            let mut trial = self.clone().dry_run(true);
            for change in &changes {
                trial.commit(change.clone()).await?;
            }
        }
        for (index, change) in changes.iter().cloned().enumerate() {
            let committed = if index + 1 == changes.len() || self.is_dry_run() {
                self.commit_as(LAST_STEP, change).await
            } else {
                self.earlier_step().commit(change).await
            };
            if let Err(mut failure) = committed {
                let made = changes[..index].iter().filter(|_| !self.is_dry_run());
                failure.causes.extend(made.map(|change| format!("this part was done, and stays: {change}")));
                return Err(failure);
            }
            // The history has the reason now.
            self.reason.clear();
        }
        Ok(())
    }

    pub(super) fn done(&mut self, message: impl Into<String>) -> Result<Outcome, Failure> {
        Ok(match &mut self.dry_run {
            Some(report) => Outcome::DryRun(std::mem::take(report)),
            None => Outcome::Committed(view::Change { log_index: self.at, message: message.into() }),
        })
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("reason", &self.reason).finish_non_exhaustive()
    }
}
