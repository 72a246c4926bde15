//! Rotation of the cluster key: each controller's part, and the leader's.
//!
//! All progress is in the log and in the data directories, so any controller can crash at any step.

mod reseal;
mod warning;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{Actor, Change, JoinTokenState, KeyId, KeyRotation, KeyStage, KeyStep, Version};
use quorumfence_node_client::client::{Client, Stub};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::directory::{self, ControllerDirectory, generate_cluster_key};
use quorumfence_proto::pb;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::sealed::sealed_values;
use crate::service::Node;
use crate::service::warnings::Subject;

type Error = Box<dyn std::error::Error + Send + Sync>;

const STEP_INTERVAL: Duration = Duration::from_millis(500);

/// Time for another controller to hand a key over.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// A step that fails for a shorter time may only have met an election.
const FAILURE_GRACE: Duration = Duration::from_secs(10);

/// A report or an enrolment that was sealed before a rotation can reach the log after it. The leader looks for such
/// values this often.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Follows the rotations in the log. Never returns.
pub(crate) async fn run<E: Environment>(node: Arc<Node<E>>, directory: ControllerDirectory) {
    let mut rotator = Rotator { node: &node, directory: &directory, offered: None, rechecked: Instant::now() };
    // systemd does not change the credentials of a running service.
    let credential = directory.credential_key().ok().flatten().map(|key| key.id());
    let mut last_success = Instant::now();
    loop {
        let failure = rotator.step().boxed().await.err();
        if failure.is_none() {
            last_success = Instant::now();
        }
        let lasting = failure.filter(|_| last_success.elapsed() >= FAILURE_GRACE);
        let me = node.description.controller;
        node.warnings.set(Subject::KeyRotation, lasting.map(|error| warning::stalled(me, &*error)));
        let is_outdated = credential.is_some_and(|key| key != node.cluster_key.id());
        node.warnings.set(Subject::KeyCredential, is_outdated.then(|| warning::outdated_credential(me)));
        node.warnings.set(Subject::KeyHistory, rotator.lacks_history().then(|| warning::missing_history(me)));
        sleep(STEP_INTERVAL).await;
    }
}

struct Rotator<'a, E: Environment> {
    node: &'a Node<E>,
    directory: &'a ControllerDirectory,
    /// The key of an offer whose outcome is not known. Another would replace its file, although it may yet be committed.
    offered: Option<ClusterKey>,
    rechecked: Instant,
}

impl<E: Environment> Rotator<'_, E> {
    async fn step(&mut self) -> Result<(), Error> {
        if self.open_rotation().is_none() {
            self.offered = None;
            return self.recheck().await;
        }
        // A controller that replays an old part of the log must not store the keys of that time.
        self.node.linearizable().await?;
        let Some(rotation) = self.open_rotation() else { return Ok(()) };
        self.offered.take_if(|_| rotation.stage != KeyStage::Distributing);
        self.do_own_part(&rotation).await?;
        if self.leads() { self.lead().await } else { Ok(()) }
    }

    /// Returns the last rotation, unless it has finished and this controller has its key.
    fn open_rotation(&self) -> Option<KeyRotation> {
        let rotation = self.node.controller.replica().read(|state| state.key_rotation().cloned())?;
        (rotation.stage != KeyStage::Finished || self.missing_switch(&rotation).is_some()).then_some(rotation)
    }

    /// Returns the key that this controller has yet to seal with.
    fn missing_switch(&self, rotation: &KeyRotation) -> Option<KeyId> {
        let keys = &self.node.cluster_key;
        rotation.key.filter(|key| *key != keys.id() && !keys.earlier().contains(key))
    }

    /// Returns whether this controller has a rotation's key and none before it, as when only `cluster.key` was copied.
    fn lacks_history(&self) -> bool {
        let keys = &self.node.cluster_key;
        let rotated_key = self.node.controller.replica().read(|state| state.key_rotation()?.key);
        rotated_key == Some(keys.id()) && keys.earlier().is_empty()
    }

    async fn do_own_part(&self, rotation: &KeyRotation) -> Result<(), Error> {
        if let Some(id) = self.missing_switch(rotation) {
            self.write(self.obtain(id).await?, ControllerDirectory::switch_key).await?;
            tracing::info!(key = %id, "this controller seals with a new cluster key; logins to the console have ended");
            // Reports that are being sealed at this moment are queued by the next step.
            return Ok(());
        }
        let controller = self.node.description.controller;
        let Some(key) = rotation.subject().filter(|_| !rotation.ready.contains(&controller)) else { return Ok(()) };
        if rotation.stage == KeyStage::Distributing {
            if self.node.controller.replica().read(|state| state.needs_next_key()) {
                return Ok(());
            }
            self.write(self.obtain(key).await?, ControllerDirectory::store_next_key).await?;
        } else {
            self.node.controller.rewrite_reports(|report| reseal::report(&self.node.cluster_key, report));
        }
        self.propose(KeyStep::Ready { controller, key, stage: rotation.stage }).await
    }

    async fn lead(&mut self) -> Result<(), Error> {
        let replica = self.node.controller.replica();
        let (rotation, needs_key, unready) =
            replica.read(|state| (state.key_rotation().cloned(), state.needs_next_key(), state.unready_for_key()));
        if needs_key {
            let next = self.offered.take().map_or_else(generate_cluster_key, Ok)?;
            self.offered = Some(next.clone());
            let key = next.id();
            self.write(next, ControllerDirectory::store_next_key).await?;
            return self.propose(KeyStep::Offer { controller: self.node.description.controller, key }).await;
        }
        self.offered = None;
        let Some((key, stage)) = rotation.and_then(|rotation| Some((rotation.subject()?, rotation.stage))) else {
            return Ok(());
        };
        // Values are sealed again as soon as this controller has the new key: all others can open them by then.
        let is_clean = stage != KeyStage::Resealing || (self.node.cluster_key.id() == key && self.reseal().await? == 0);
        if !unready.is_empty() {
            let names = Vec::from_iter(unready.iter().map(ToString::to_string)).join(", ");
            return Err(format!(
                "it waits for {names}, which must run or be removed ('quorumfence member remove --demote')"
            )
            .into());
        }
        if !is_clean {
            return Ok(());
        }
        if stage == KeyStage::Resealing {
            self.revoke_join_tokens().await?;
        }
        self.propose(KeyStep::Advance { key, stage }).await
    }

    /// The old key and a request id in a backup give a token's secret, and a controller that joins gets the new key.
    async fn revoke_join_tokens(&self) -> Result<(), Error> {
        let replica = self.node.controller.replica();
        let valid = replica.read(|state| {
            let clock = state.cluster().map(|cluster| cluster.clock).unwrap_or_default();
            let valid = state.join_tokens().filter(|token| token.state(clock) == JoinTokenState::Valid);
            Vec::from_iter(valid.map(|token| token.id.clone()))
        });
        for id in valid {
            replica.propose(Actor::Controller(replica.id()), None, Change::JoinTokenRevoke { id }).await?;
        }
        Ok(())
    }

    async fn recheck(&mut self) -> Result<(), Error> {
        let is_due = self.rechecked.elapsed() >= RECHECK_INTERVAL && !self.node.cluster_key.earlier().is_empty();
        if is_due && self.leads() && self.node.controller.replica().version() >= Version::ROTATES_KEYS {
            self.reseal().await?;
            self.rechecked = Instant::now();
        }
        Ok(())
    }

    /// Seals again what an earlier key has sealed, and returns the number of such values.
    async fn reseal(&self) -> Result<usize, Error> {
        let mut values = self.node.controller.replica().read(sealed_values);
        let mut count = 0;
        while !values.is_empty() {
            let keys = self.node.cluster_key.clone();
            let batch;
            (batch, values) = spawn_blocking(move || (reseal::take_batch(&keys, &mut values), values)).await?;
            count += batch.len();
            if !batch.is_empty() {
                self.propose(KeyStep::Reseal(batch)).await?;
            }
        }
        Ok(count)
    }

    /// Returns a key that this controller has, or that another hands over.
    async fn obtain(&self, id: KeyId) -> Result<ClusterKey, Error> {
        if let Some(key) = self.node.cluster_key.only(id) {
            return Ok(key);
        }
        let context = self.node.context();
        let others = Vec::from_iter(context.controllers.keys().copied());
        let mut client = Client::new(context, Default::default(), FETCH_TIMEOUT);
        let mut failures = Vec::new();
        for other in others.into_iter().filter(|other| *other != self.node.description.controller) {
            let request = pb::ClusterKeyFetchRequest { key: id.0.into() };
            match client.ask(other, async |mut stub: Stub| stub.cluster_key_fetch(request).await).await {
                Ok(reply) => match ClusterKey::from_bytes(&reply.key) {
                    Ok(key) if key.id() == id => return Ok(key),
                    Ok(_) | Err(_) => failures.push(format!("{other} sent another key")),
                },
                Err(failure) => failures.push(format!("{other}: {}", failure.message)),
            }
        }
        Err(format!("no controller hands over key {id} ({})", failures.join("; ")).into())
    }

    async fn write(
        &self,
        next: ClusterKey,
        step: fn(&ControllerDirectory, &ClusterKey, &ClusterKey) -> Result<(), directory::Error>,
    ) -> Result<(), Error> {
        let directory = self.directory.clone();
        let keys = self.node.cluster_key.clone();
        Ok(spawn_blocking(move || step(&directory, &keys, &next)).await??)
    }

    async fn propose(&self, step: KeyStep) -> Result<(), Error> {
        let replica = self.node.controller.replica();
        replica.propose(Actor::Controller(replica.id()), None, Change::Key(step)).await?;
        Ok(())
    }

    fn leads(&self) -> bool {
        self.node.controller.replica().status().leads
    }
}
