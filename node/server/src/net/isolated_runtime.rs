//! Isolated runtime: a thread with its own tokio runtime, for work that must not delay other tasks.
//!
//! Tokio runs ready tasks in FIFO order, so a Raft heartbeat behind ten thousand of them would miss the election
//! timeout, whereas the kernel favours a lightly loaded thread. A single thread uses at most one core, and one task's
//! scheduling delay then represents that of all.

use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Time for the thread to drop its tasks. A hung thread must not block process exit.
const END_WITHIN: Duration = Duration::from_secs(5);

/// Local tasks polled before one woken from another thread. Tokio's 31 would delay orders by several full rounds.
const OWN_TASKS_FIRST: u32 = 2;

/// Handle to the thread. Dropping it waits until its tasks are dropped.
#[derive(Debug)]
pub(crate) struct Apart {
    runtime: Handle,
    /// Dropping this stops the thread.
    lives: Option<oneshot::Sender<()>>,
    /// Disconnects when the thread has finished.
    gone: Receiver<()>,
}

impl Apart {
    pub(crate) async fn start(name: &str) -> io::Result<Self> {
        let ((lives, ended), (tell, told), (there, gone)) = (oneshot::channel(), oneshot::channel(), sync_channel(0));
        // The runtime is made there, because one cannot be dropped inside another.
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            match Builder::new_current_thread().global_queue_interval(OWN_TASKS_FIRST).enable_all().build() {
                Ok(runtime) => {
                    drop(tell.send(Ok(runtime.handle().clone())));
                    runtime.block_on(ended).unwrap_or(());
                }
                Err(error) => drop(tell.send(Err(error))),
            }
            drop(there);
        })?;
        let runtime = told.await.map_err(io::Error::other)??;
        Ok(Self { runtime, lives: Some(lives), gone })
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

impl Drop for Apart {
    fn drop(&mut self) {
        drop(self.lives.take());
        if self.gone.recv_timeout(END_WITHIN) == Err(RecvTimeoutError::Timeout) {
            tracing::error!("a thread hangs, and is left behind until this process ends");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn its_tasks_have_let_go_of_everything_when_it_is_dropped() {
        let (apart, held) = (Apart::start("apart").await.expect("a thread starts"), Arc::new(()));
        let (mut tasks, theirs) = (JoinSet::new(), Arc::clone(&held));
        let task = async move {
            std::future::pending::<()>().await;
            drop(theirs);
        };
        tasks.spawn_on(task, apart.runtime());
        drop(apart);
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
