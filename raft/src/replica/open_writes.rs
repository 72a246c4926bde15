//! The proposals with a request id that the leader has written, and whose answer nobody has taken yet.
//!
//! A caller repeats a proposal that takes long, since the leader may be dead. On slow disks each repeat would be another
//! entry, which waits for the same syncs and times out too. So a repeat waits for the entry of the first attempt.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorumfence_machine::{Millis, RequestId};

use crate::{HandleError, Response};

/// A caller that has not come back in this time has given up. If it has not, its repeat is a second entry, which the
/// state machine answers like the first.
const KEPT: Millis = Millis(60_000);

pub(super) type Answer = Result<Response, HandleError>;

struct OpenWrite {
    began: Millis,
    answer: Shared<BoxFuture<'static, Answer>>,
}

#[derive(Default)]
pub(super) struct OpenWrites(Mutex<BTreeMap<RequestId, OpenWrite>>);

impl OpenWrites {
    /// Runs `write`, unless an earlier attempt at this request has left one behind. Cancelling this leaves it behind.
    pub(super) async fn answer(&self, request: RequestId, now: Millis, write: BoxFuture<'static, Answer>) -> Answer {
        let answer = {
            let mut open = self.lock();
            open.retain(|_, write| now - write.began <= KEPT);
            open.entry(request).or_insert_with(|| OpenWrite { began: now, answer: write.shared() }).answer.clone()
        };
        let answer = answer.await;
        self.lock().remove(&request);
        answer
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<RequestId, OpenWrite>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
