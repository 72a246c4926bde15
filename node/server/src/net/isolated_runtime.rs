//! A thread with a runtime of its own, for work that must not hold up any other.
//!
//! Tokio runs tasks in the order in which they became ready. Behind ten thousand of them a heartbeat of consensus would wait until
//! its leader is taken for dead; the kernel lets a thread that needs little go first. It is one thread, so that it takes one core at
//! most, and so that a task which measures its own delay measures that of all.

use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The thread has so long to drop its tasks. One that hangs must not keep a process from ending.
const END_WITHIN: Duration = Duration::from_secs(5);

/// A task that another thread woke runs after so many others. Tokio's 31 would let orders wait for several turns of all lines.
const OWN_TASKS_FIRST: u32 = 2;

/// The thread. When this is dropped, all its tasks are dropped before that returns.
#[derive(Debug)]
pub(crate) struct Apart {
    runtime: Handle,
    /// It runs for as long as this lives.
    lives: Option<oneshot::Sender<()>>,
    /// Its sender is the last that the thread drops.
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
