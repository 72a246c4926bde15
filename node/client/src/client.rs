//! Retrying gRPC client: finds a controller that can answer.
//!
//! A call may go to any controller; one that needs the leader returns a leader hint. Each change carries a request id,
//! so a retry after a timeout applies it at most once.

mod delegation;
mod renewing;
mod unknown_outcome;

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_machine::{ControllerId, RequestId};
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::{Context, controller_of_operator};
use quorumfence_proto::status::{self, Detail};
use quorumfence_proto::{convert, pb};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use self::delegation::OnBehalf;
pub(crate) use self::delegation::{Connection, cluster_stub};
pub use self::delegation::{DELEGATION_HEADER, Stub};
use self::unknown_outcome::{is_outcome_unknown, status_to_report, was_not_sent};
use super::{Exit, Failure};
use crate::dial::{connect_as, is_about_dates, is_foreign, learn_names};
use crate::renewal;
use crate::renewal::RENEW_HEADER;

/// A controller that does not accept a connection in this time is skipped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A controller that does not answer in this time is skipped. Its own deadline for a proposal is shorter.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);

/// Pause between two rounds over all controllers: an election takes about this long.
const RETRY_BACKOFF: Duration = Duration::from_millis(300);

/// Rounds with no reachable controller before the client gives up; waiting does not start a controller.
const SILENT_ROUNDS_MAX: u32 = 2;

/// A connection to a cluster, through whichever controller answers.
#[derive(Debug, Clone)]
pub struct Client {
    context: Context,
    path: PathBuf,
    limit: Duration,
    /// How long one controller may take to answer.
    attempt_limit: Duration,
    leader: Option<Target>,
    /// Shared with clones.
    channels: Arc<Mutex<BTreeMap<Target, Channel>>>,
    on_behalf: OnBehalf,
    renewal: Renewal,
    /// The last CA change for which a renewal was attempted.
    renewal_tried_for: Option<u64>,
}

/// Whether the operator's certificate is renewed after the next response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Renewal {
    WhenDue,
    Now,
    /// One attempt only, so that an operator working without a quorum does not wait on every call.
    Tried,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    id: ControllerId,
    address: String,
}

/// Hints that one call follows at once; after an election two controllers may name each other for a while.
const HINTS_MAX: u32 = 8;

/// Read or write: a write that times out may still have been applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Read,
    Change,
}

/// What one controller's refusal means for the rest of the call.
enum RetryDecision {
    Final,
    AskLeader(Target),
    AskNext,
}

impl Client {
    /// Creates a client that tries for at most `limit` per call. Connects with the first call.
    pub fn new(context: Context, path: PathBuf, limit: Duration) -> Self {
        Self {
            context,
            path,
            limit,
            attempt_limit: ATTEMPT_TIMEOUT,
            leader: None,
            channels: Arc::default(),
            on_behalf: OnBehalf::default(),
            renewal: Renewal::WhenDue,
            renewal_tried_for: None,
        }
    }

    /// Returns how long a call may take.
    pub fn limit(&self) -> Duration {
        self.limit
    }

    /// Changes how long a call may take.
    pub fn set_limit(&mut self, limit: Duration) {
        self.limit = limit;
    }

    /// Lets one controller use all of a call's time, for calls in which it waits for slow fencing devices.
    #[must_use]
    pub fn patient(self) -> Self {
        Self { attempt_limit: self.limit.max(ATTEMPT_TIMEOUT), ..self }
    }

    /// Returns the cluster's name.
    pub fn cluster_name(&self) -> &str {
        &self.context.cluster_name
    }

    /// Returns the caller's identity.
    pub fn person(&self) -> &Peer {
        self.context.identity.peer()
    }

    /// Retries a read until a controller gives a final answer.
    pub async fn read<Q, A, F>(&mut self, request: Q, send: impl Fn(Stub, Q) -> F) -> Result<A, Failure>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.read_service(request, |connection, request| send(cluster_stub(connection), request)).await
    }

    /// Like [`Self::read`], for any of a controller's services.
    pub(crate) async fn read_service<Q: Clone, A, F>(
        &mut self,
        request: Q,
        send: impl Fn(Connection, Q) -> F,
    ) -> Result<A, Failure>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.call(Purpose::Read, request, send).await
    }

    /// Retries a change until a controller gives a final answer. The request id makes it idempotent.
    pub async fn change<Q, A, F>(&mut self, request: Q, send: impl Fn(Stub, Q) -> F) -> Result<A, Failure>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.call(Purpose::Change, request, |connection, request| send(cluster_stub(connection), request)).await
    }

    async fn call<Q, A, F>(
        &mut self,
        purpose: Purpose,
        request: Q,
        send: impl Fn(Connection, Q) -> F,
    ) -> Result<A, Failure>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let until = Instant::now() + self.limit;
        let (mut silent_rounds, mut hints) = (0, 0);
        let mut asked: BTreeMap<Target, Status> = BTreeMap::new();
        loop {
            let (mut somebody_answered, mut hinted) = (false, false);
            for target in self.targets() {
                let left = until.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Err(self.gave_up(purpose, &asked));
                }
                let status = match self.attempt(&target, left, |client| send(client, request.clone())).await {
                    Ok(answer) => {
                        self.renew(&target).await;
                        return Ok(answer);
                    }
                    Err(status) => status,
                };
                let retry_decision = retry_decision(&status);
                somebody_answered |= !was_not_sent(&status);
                let earlier = asked.remove(&target).filter(|_| purpose == Purpose::Change);
                asked.insert(target.clone(), status_to_report(earlier, status.clone()));
                match retry_decision {
                    RetryDecision::Final => return Err(status.into()),
                    RetryDecision::AskLeader(leader) if leader != target && hints < HINTS_MAX => {
                        (hinted, hints) = (self.leader.as_ref() != Some(&leader), hints + 1);
                        self.leader = Some(leader);
                        if hinted {
                            break;
                        }
                    }
                    RetryDecision::AskLeader(_) | RetryDecision::AskNext => {}
                }
            }
            if hinted {
                continue;
            }
            silent_rounds = if somebody_answered { 0 } else { silent_rounds + 1 };
            if silent_rounds == SILENT_ROUNDS_MAX {
                return Err(self.gave_up(purpose, &asked));
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Renews this operator's certificate now, and returns the new expiry.
    pub async fn rotate(&mut self) -> Result<String, Failure> {
        self.renewal = Renewal::Now;
        let present = self.context.identity.certificate_pem().to_owned();
        let request = pb::ReadRequest { local: false };
        self.read(request, |mut client, request| async move { client.status(request).await }).await?;
        if self.context.identity.certificate_pem() == present {
            let message = "the certificate was not renewed; the current one stays in use";
            return Err(Failure::new(Exit::Failed, message));
        }
        Ok(self.context.identity.validity().until())
    }

    /// Calls one controller, without failover.
    pub async fn ask<A, F>(&mut self, id: ControllerId, send: impl FnOnce(Stub) -> F) -> Result<A, Failure>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let Some(address) = self.context.controllers.get(&id).cloned() else {
            return Err(Failure::new(Exit::NotFound, format!("the address of {id} is not known")));
        };
        Ok(self.attempt(&Target { id, address }, self.limit, |connection| send(cluster_stub(connection))).await?)
    }

    /// Calls all controllers concurrently and returns each one's answer.
    pub async fn each<A, F>(&self, send: impl Fn(Stub) -> F) -> BTreeMap<ControllerId, Result<A, Failure>>
    where
        F: Future<Output = Result<A, Status>>,
    {
        let limit = self.limit;
        let asked = self.targets().into_iter().map(|target| {
            let identity = &self.context.identity;
            let send = &send;
            async move {
                let answer = async {
                    let channel = connect_as(identity, target.id, &target.address, limit.min(CONNECT_TIMEOUT)).await?;
                    let answer = timeout(limit.min(ATTEMPT_TIMEOUT), send(self.on_behalf.stub(channel))).await;
                    answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("it did not answer in time")))
                };
                let failed = |status: Status| {
                    let is_answer = matches!(
                        status.code(),
                        Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied | Code::ResourceExhausted
                    );
                    if is_answer { status.into() } else { Failure::new(Exit::Unreachable, describe_status(&status)) }
                };
                (target.id, answer.await.map_err(failed))
            }
        });
        join_all(asked).await.into_iter().collect()
    }

    /// Remembers where the controllers are, for this client and for the next.
    pub fn learn(&mut self, peers: &[pb::Peer]) {
        let controllers: BTreeMap<ControllerId, String> =
            peers.iter().map(|peer| (ControllerId(peer.id), peer.address.clone())).collect();
        if controllers.is_empty() || controllers == self.context.controllers {
            return;
        }
        self.context.controllers = controllers;
        if self.on_behalf.is_own() {
            self.save_context();
        }
    }

    /// Returns a client for [`Self::each`] that asks these controllers and no others.
    pub fn among<'a>(&self, peers: impl Iterator<Item = &'a pb::Peer>) -> Self {
        let controllers = peers.map(|peer| (ControllerId(peer.id), peer.address.clone())).collect();
        Self::new(Context { controllers, ..self.context.clone() }, self.path.clone(), self.limit)
    }

    /// Returns whether the context was written.
    fn save_context(&self) -> bool {
        let kept = self.context.replace(&self.path);
        if let Err(error) = &kept {
            tracing::warn!(context = %self.path.display(), %error, "the operator context was not brought up to date");
        }
        kept.is_ok()
    }

    async fn attempt<A, F>(
        &mut self,
        target: &Target,
        left: Duration,
        send: impl FnOnce(Connection) -> F,
    ) -> Result<A, Status>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let channel = match self.channel(target) {
            Some(channel) => channel,
            None => {
                let channel =
                    connect_as(&self.context.identity, target.id, &target.address, left.min(CONNECT_TIMEOUT)).await?;
                self.channels().insert(target.clone(), channel.clone());
                learn_names(self.context.controllers.values().collect()).await;
                channel
            }
        };
        match timeout(left.min(self.attempt_limit), send(self.on_behalf.connection(channel))).await {
            Ok(answer) => {
                let answer = answer?;
                let wanted: Option<u64> =
                    answer.metadata().get(RENEW_HEADER).and_then(|at| at.to_str().ok()?.parse().ok());
                if wanted > self.renewal_tried_for.max(Some(self.context.identity.as_of().0)) {
                    (self.renewal, self.renewal_tried_for) = (Renewal::Now, wanted);
                }
                Ok(answer.into_inner())
            }
            Err(_) => Err(Status::deadline_exceeded("it did not answer in time")),
        }
    }

    fn channels(&self) -> MutexGuard<'_, BTreeMap<Target, Channel>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn channel(&self, target: &Target) -> Option<Channel> {
        self.channels().get(target).cloned()
    }

    /// The leader comes first, where it is known. Root on a hypervisor then asks that machine's controller, because a
    /// dead one would delay each command.
    fn targets(&self) -> Vec<Target> {
        let known = self.context.controllers.iter();
        let mut targets: Vec<Target> =
            known.map(|(id, address)| Target { id: *id, address: address.clone() }).collect();
        let own = controller_of_operator(self.person());
        targets.sort_by_key(|target| Some(target.id) != own);
        if let Some(leader) = &self.leader {
            targets.retain(|target| target != leader);
            targets.insert(0, leader.clone());
        }
        targets
    }

    fn gave_up(&self, purpose: Purpose, asked: &BTreeMap<Target, Status>) -> Failure {
        let cluster = &self.context.cluster_name;
        let somebody_answered = asked.values().any(|status| !was_not_sent(status));
        // A controller of the old cluster may still answer.
        let may_be_made = purpose == Purpose::Change && asked.values().any(is_outcome_unknown);
        let is_shut_out = asked.values().any(is_foreign) && !may_be_made;
        let (exit, message) = match (somebody_answered, purpose) {
            _ if is_shut_out => (Exit::Unreachable, renewal::unknown_ca_advice(self.context.identity.peer())),
            _ if asked.values().all(is_about_dates) && !asked.is_empty() => (
                Exit::Unreachable,
                format!(
                    "a certificate was refused as expired, so nothing was done; compare 'date -u' here and on the \
                     controllers of {cluster}, and set the clock that is wrong. If both are right, renew that certificate"
                ),
            ),
            (false, _) => (
                Exit::Unreachable,
                format!(
                    "no controller of cluster {cluster} can be reached, so nothing was done; check that one runs and \
                     that this machine can reach it"
                ),
            ),
            (true, _) if may_be_made => (
                Exit::TimedOut,
                format!(
                    "cluster {cluster} gave no final answer in time; the change may or may not be made. Look at \
                     'quorumfence event list' before you ask again. If a majority of the controllers is lost for good, \
                     'quorumfence cluster recover' goes on with a survivor"
                ),
            ),
            (true, _) => (
                Exit::TimedOut,
                format!(
                    "cluster {cluster} has no leader that a quorum confirms, so nothing was done; a majority of its \
                     controllers must run and reach each other. 'quorumfence status --local' shows what one of them has. \
                     If a majority is lost for good, 'quorumfence cluster recover' goes on with a survivor"
                ),
            ),
        };
        let mut failure = Failure::new(exit, message);
        failure.causes = asked
            .iter()
            .map(|(target, status)| format!("{} at {}: {}", target.id, target.address, describe_status(status)))
            .collect();
        failure
    }
}

/// Returns the metadata of a change: a fresh request id and the reason.
pub fn mutation(reason: &str) -> pb::Mutation {
    pb::Mutation { request: request_id().0.to_vec(), reason: reason.into() }
}

/// Generates a random request id.
#[expect(clippy::disallowed_methods, reason = "a command line is not simulated")]
pub fn request_id() -> RequestId {
    RequestId(rand::random())
}

/// Generates a secret of 256 random bits, in hexadecimal.
#[expect(clippy::disallowed_methods, reason = "secrets are not simulated")]
pub fn secret() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

/// Converts a field of a response to the state machine's type.
pub fn from_proto<P, M: TryFrom<P, Error = convert::Error>>(part: P) -> Result<M, Failure> {
    M::try_from(part).map_err(|error| {
        let message = "the controller's answer cannot be understood; use the command line of the controllers' version";
        Failure::new(Exit::Failed, message).because(Some(&error))
    })
}

fn retry_decision(status: &Status) -> RetryDecision {
    match status::detail(status) {
        Some(Detail::NotLeader { leader: Some(peer) }) => {
            return RetryDecision::AskLeader(Target { id: ControllerId(peer.id), address: peer.address });
        }
        Some(Detail::NotLeader { leader: None }) => return RetryDecision::AskNext,
        Some(Detail::Rejected(_)) => return RetryDecision::Final,
        None => {}
    }
    let connection_lost = status.source().is_some();
    match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => RetryDecision::AskNext,
        Code::Unknown | Code::Internal if connection_lost => RetryDecision::AskNext,
        Code::Ok
        | Code::Unknown
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Internal
        | Code::DataLoss
        | Code::Unauthenticated => RetryDecision::Final,
    }
}

/// Returns the message of a status with its root cause, which is the useful one.
fn describe_status(status: &Status) -> String {
    let deepest = std::iter::successors(status.source(), |&cause| cause.source()).last();
    deepest.map_or_else(|| status.message().to_string(), |cause| format!("{} ({cause})", status.message()))
}
