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
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Local tasks polled before one woken from another thread. Tokio's 31 would delay orders by several full rounds.
const GLOBAL_QUEUE_INTERVAL: u32 = 2;

/// Handle to the thread. Dropping it waits until its tasks are dropped.
#[derive(Debug)]
pub(crate) struct IsolatedRuntime {
    runtime: Handle,
    /// Dropping this stops the thread.
    stop: Option<oneshot::Sender<()>>,
    /// Disconnects when the thread has finished.
    finished: Receiver<()>,
}

impl IsolatedRuntime {
    pub(crate) async fn start(name: &str) -> io::Result<Self> {
        let ((stop, ended), (send_handle, handle), (running, finished)) =
            (oneshot::channel(), oneshot::channel(), sync_channel(0));
        // The runtime is made there, because one cannot be dropped inside another.
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            match Builder::new_current_thread().global_queue_interval(GLOBAL_QUEUE_INTERVAL).enable_all().build() {
                Ok(runtime) => {
                    drop(send_handle.send(Ok(runtime.handle().clone())));
                    runtime.block_on(ended).unwrap_or(());
                }
                Err(error) => drop(send_handle.send(Err(error))),
            }
            drop(running);
        })?;
        let runtime = handle.await.map_err(io::Error::other)??;
        Ok(Self { runtime, stop: Some(stop), finished })
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

impl Drop for IsolatedRuntime {
    fn drop(&mut self) {
        drop(self.stop.take());
        if self.finished.recv_timeout(SHUTDOWN_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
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
        let (isolated, held) = (IsolatedRuntime::start("apart").await.expect("a thread starts"), Arc::new(()));
        let (mut tasks, theirs) = (JoinSet::new(), Arc::clone(&held));
        let task = async move {
            std::future::pending::<()>().await;
            drop(theirs);
        };
        tasks.spawn_on(task, isolated.runtime());
        drop(isolated);
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
