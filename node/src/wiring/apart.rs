//! A thread with a runtime of its own, for work that must not hold up any other.
//!
//! Tokio runs tasks in the order in which they became ready. Behind ten thousand of them a heartbeat of consensus would wait until
//! its leader is taken for dead; the kernel lets a thread that needs little go first. It is one thread, so that it takes one core at
//! most, and so that a task which measures its own delay measures that of all.

use std::io;
use std::thread::{self, JoinHandle};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The thread. When this is dropped, all its tasks are dropped before that returns.
#[derive(Debug)]
pub(super) struct Apart {
    runtime: Handle,
    /// It runs for as long as the sender lives.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Apart {
    pub(super) async fn start(name: &str) -> io::Result<Self> {
        let ((lives, ended), (tell, told)) = (oneshot::channel(), oneshot::channel());
        // The runtime is made there, because one cannot be dropped inside another.
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || match Builder::new_current_thread()
            .enable_all()
            .build()
        {
            Ok(runtime) => {
                drop(tell.send(Ok(runtime.handle().clone())));
                runtime.block_on(ended).unwrap_or(());
            }
            Err(error) => drop(tell.send(Err(error))),
        })?;
        let runtime = told.await.map_err(io::Error::other)??;
        Ok(Self { runtime, running: Some((lives, thread)) })
    }

    pub(super) fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

impl Drop for Apart {
    fn drop(&mut self) {
        let Some((lives, thread)) = self.running.take() else { return };
        drop(lives);
        if thread.join().is_err() {
            tracing::error!("a thread failed by a mistake of this program");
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
