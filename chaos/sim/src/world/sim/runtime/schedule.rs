//! The order in which tasks run when several are ready at the same simulated time.
//!
//! tokio wakes the receivers of a watch channel in an order that it draws from one generator for the whole runtime. So
//! one more task that waits anywhere reorders all others. That suits a seed, which looks for races. A scenario's log must
//! change only when behaviour does, so there the tasks that were woken run in rounds, each in the order of their age.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, RngSeed, Runtime};

/// How a run orders simultaneous tasks and delays messages. Either way, a seed repeats its run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Schedule {
    /// Each choice depends on all choices before it.
    Shuffled,
    /// A further task or message leaves the choices for the others as they are.
    Stable,
}

// A simulation runs on one thread, and a thread runs one simulation at a time.
thread_local! {
    static CURRENT: Cell<Schedule> = const { Cell::new(Schedule::Shuffled) };
    static TASKS_SPAWNED: Cell<u64> = const { Cell::new(0) };
    /// tokio's wakers of the tasks that run in the next round, by the task's number.
    static NEXT_ROUND: RefCell<BTreeMap<u64, Waker>> = const { RefCell::new(BTreeMap::new()) };
}

impl Schedule {
    /// Returns the schedule of this thread's simulation.
    pub(crate) fn current() -> Self {
        CURRENT.get()
    }

    /// Runs a future in simulated time. The tasks that it spawns end with it.
    pub(crate) fn run<T>(self, seed: u64, simulation: impl Future<Output = T>) -> io::Result<T> {
        let runtime = self.runtime(seed)?;
        let before = CURRENT.replace(self);
        let result = runtime.block_on(simulation);
        drop(runtime);
        drop(NEXT_ROUND.take());
        CURRENT.set(before);
        Ok(result)
    }

    fn runtime(self, seed: u64) -> io::Result<Runtime> {
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()));
        if self == Self::Stable {
            // tokio calls this when no task is ready, before it lets time pass.
            builder.on_thread_park(begin_round);
            // By default it returns to the main future after a number of tasks, which counts the idle ones too.
            builder.event_interval(u32::MAX);
        }
        builder.build()
    }
}

fn begin_round() {
    for waker in NEXT_ROUND.take().into_values() {
        waker.wake();
    }
}

/// Makes a task follow the schedule. Under the stable one, it waits for the next round whenever it is woken.
pub(super) fn scheduled<T>(mut task: BoxFuture<'static, T>) -> impl Future<Output = T> {
    let number = TASKS_SPAWNED.replace(TASKS_SPAWNED.get() + 1);
    let mut waker = None;
    poll_fn(move |context| {
        if Schedule::current() == Schedule::Shuffled {
            return task.as_mut().poll(context);
        }
        // A tokio task keeps one waker for all its life.
        let waker =
            waker.get_or_insert_with(|| Waker::from(Arc::new(RoundWaker { number, task: context.waker().clone() })));
        task.as_mut().poll(&mut Context::from_waker(waker))
    })
}

struct RoundWaker {
    number: u64,
    task: Waker,
}

impl Wake for RoundWaker {
    fn wake(self: Arc<Self>) {
        NEXT_ROUND.with_borrow_mut(|round| round.insert(self.number, self.task.clone()));
    }
}
