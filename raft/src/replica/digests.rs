//! Comparison of digests: whether the members have the same state at one log index (S8 in deploy/docs/safety.md).
//!
//! A replica keeps no earlier states, so it must be asked about an entry before it applies the next one.
//!
//! | the member is | it |
//! | --- | --- |
//! | at the entry | copies its state, and digests the copy |
//! | before the entry | waits for it, and has the copy made before the next entry is applied |
//! | past the entry | says how far it is, and the comparison is repeated with a later entry |
//!
//! Invariant: a comparison writes nothing. Only the copy holds entries up; it shares its rows with the state.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_machine::{ControllerId, Digest, LogIndex};
use quorumfence_proto::pb;

use super::Replica;
use crate::{Environment, HandleError, Peer, Runtime, Transport};

/// How long a member waits for the entry.
const ENTRY_WAIT: Duration = Duration::from_secs(2);

/// Time for the connection, that wait and the digest of a large state together.
const CALL_DEADLINE: Duration = Duration::from_secs(6);

/// For each attempt, by how many entries it aims ahead of the member that is furthest. A quiet log never reaches a later
/// entry, and a busy log has passed the present one before the question arrives.
const LEADS: [u64; 5] = [0, 0, 16, 256, 0];

/// The members' answers about one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DigestRound {
    /// The entry.
    pub at: LogIndex,
    /// The answer of each voter and learner.
    pub answers: BTreeMap<ControllerId, DigestAnswer>,
}

/// One member's answer about an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DigestAnswer {
    /// The digest of its state after that entry.
    Digest(Digest),
    /// It was not at that entry, but had applied the log up to this one.
    Applied(LogIndex),
    /// Its release cannot compare digests.
    Unsupported,
    /// It gave no answer, for this reason.
    Failed(String),
}

impl DigestRound {
    /// Returns the digests of the members that gave one.
    pub fn digests(&self) -> BTreeMap<ControllerId, Digest> {
        let mut digests = BTreeMap::new();
        for (id, answer) in &self.answers {
            if let DigestAnswer::Digest(digest) = answer {
                digests.insert(*id, *digest);
            }
        }
        digests
    }

    /// Returns the last entry of the member that is furthest past the entry, if any is past it.
    fn overtaken_by(&self) -> Option<LogIndex> {
        let mut furthest = None;
        for answer in self.answers.values() {
            if let DigestAnswer::Applied(applied) = answer
                && *applied > self.at
            {
                furthest = furthest.max(Some(*applied));
            }
        }
        furthest
    }
}

impl<E: Environment> Replica<E> {
    /// Asks every member, this one too, for the digest of its state after one recent entry.
    pub async fn compare_digests(&self) -> DigestRound {
        let mut round = DigestRound { at: LogIndex::default(), answers: BTreeMap::new() };
        let mut furthest = LogIndex::default();
        for lead in LEADS {
            furthest = furthest.max(self.inner.shared.last_entry());
            round = self.ask_digests(LogIndex(furthest.0.saturating_add(lead))).await;
            match round.overtaken_by() {
                Some(applied) => furthest = applied,
                // The log has not come that far.
                None if round.digests().is_empty() => {}
                None => break,
            }
        }
        round
    }

    async fn ask_digests(&self, at: LogIndex) -> DigestRound {
        let status = self.status();
        let members = status.voters.iter().chain(&status.learners);
        let answers = join_all(members.map(|peer| async move { (peer.id, self.ask_digest(peer, at).await) })).await;
        DigestRound { at, answers: answers.into_iter().collect() }
    }

    async fn ask_digest(&self, peer: &Peer, at: LogIndex) -> DigestAnswer {
        let request = pb::DigestRequest { index: at.0 };
        let reply = if peer.id == self.id() {
            self.answer_digest(peer.id, request).await.map(Some).map_err(Into::into)
        } else {
            self.inner.transport.ask_digest(&self.locate(peer), request, CALL_DEADLINE).await
        };
        match reply {
            Ok(Some(reply)) => answer_of(reply),
            Ok(None) => DigestAnswer::Unsupported,
            Err(error) => DigestAnswer::Failed(error.to_string()),
        }
    }

    /// Answers a question for this replica's digest. `from` is who the peer's certificate says it is.
    pub(crate) async fn answer_digest(
        &self,
        from: ControllerId,
        request: pb::DigestRequest,
    ) -> Result<pb::DigestReply, HandleError> {
        if self.stopped() {
            return Err(HandleError::Stopped);
        }
        if self.read(|state| state.has_left(from)) {
            return Err(HandleError::Left(from));
        }
        let shared = self.inner.shared.clone();
        let at = LogIndex(request.index);
        // Copying and digesting take long in a large cluster, so they stay off the threads that answer heartbeats.
        let copy = blocking::<E, _>(move || shared.copy_at(at)).await?;
        let Ok(Ok(state)) = E::Runtime::timeout(ENTRY_WAIT, copy).await else {
            return Ok(pb::DigestReply { applied: self.inner.shared.last_entry().0, digest: None });
        };
        let Digest(digest) = blocking::<E, _>(move || state.digest()).await?;
        Ok(pb::DigestReply { applied: at.0, digest: Some(digest.to_be_bytes().into()) })
    }
}

async fn blocking<E: Environment, T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, HandleError> {
    E::Runtime::spawn_blocking(work).await.map_err(|error| HandleError::Unknown(error.to_string()))
}

fn answer_of(reply: pb::DigestReply) -> DigestAnswer {
    let Some(bytes) = reply.digest else { return DigestAnswer::Applied(LogIndex(reply.applied)) };
    match bytes.try_into() {
        Ok(bytes) => DigestAnswer::Digest(Digest(u128::from_be_bytes(bytes))),
        Err(_) => DigestAnswer::Failed("its digest does not have 16 bytes".into()),
    }
}
