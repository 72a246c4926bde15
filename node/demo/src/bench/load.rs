//! Closed-loop load generator, with latency percentiles.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

/// Requests in this period are not measured: caches are cold, and all clients start at once.
const WARM_UP: Duration = Duration::from_millis(300);

/// Before a client that got no answer asks the next member.
const PAUSE: Duration = Duration::from_millis(10);

/// Connections that are opened at once.
const DIALS_MAX: usize = 16;

/// The kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// A change that is committed.
    Commit,
    /// A read that sees every change that was committed before it.
    Read,
}

/// The system under load.
pub trait Target: Clone + Send + Sync + 'static {
    /// A connection to one member.
    type Connection: Send + 'static;

    /// Connects to a member; 0 is the leader, and any number is good.
    fn connect(&self, member: usize) -> impl Future<Output = Result<Self::Connection, Status>> + Send;

    /// Sends one request. MUST NOT return `Ok` before it has completed.
    fn send(
        &self,
        connection: &mut Self::Connection,
        asked: Operation,
    ) -> impl Future<Output = Result<(), Status>> + Send;
}

/// Parameters of one measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    /// The kind of request.
    pub asked: Operation,
    /// Concurrent clients, each with its own connection.
    pub clients: usize,
    /// For how long.
    pub lasts: Duration,
    /// A client that waits for longer asks the next member.
    pub request_timeout: Duration,
}

/// Results of one measurement.
#[derive(Debug, Clone)]
pub struct Figures {
    /// Answers a second.
    pub per_second: u64,
    /// Median latency.
    pub p50: Duration,
    /// 99th percentile of latency.
    pub p99: Duration,
    /// The longest time in which no client had an answer.
    pub longest_pause: Duration,
    /// Requests that timed out or failed.
    pub failed: u64,
}

#[derive(Debug, Default)]
struct ClientResults {
    answers: Vec<Sample>,
    failed: u64,
    why: Option<Status>,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    /// Since the beginning.
    at: Duration,
    took: Duration,
}

impl Load {
    /// Runs the load against `target`. Fails if no request succeeds.
    pub async fn run<S: Target>(self, target: &S) -> Result<Figures, Status> {
        let connections = stream::iter(0..self.clients).map(|_| target.connect(0)).buffer_unordered(DIALS_MAX);
        let connections: Vec<S::Connection> = connections.try_collect().await?;
        let from = Instant::now() + WARM_UP;
        let mut clients = JoinSet::new();
        for connection in connections {
            clients.spawn(run_client(target.clone(), connection, self, from));
        }
        let mut all = ClientResults::default();
        while let Some(results) = clients.join_next().await {
            let results = results.map_err(|error| Status::internal(format!("a client failed: {error}")))?;
            all.answers.extend(results.answers);
            all.failed += results.failed;
            all.why = all.why.or(results.why);
        }
        let no_reply = || Status::unavailable("no request was answered in time");
        figures(all.answers, all.failed, self.lasts).ok_or_else(|| all.why.unwrap_or_else(no_reply))
    }
}

async fn run_client<S: Target>(target: S, connection: S::Connection, load: Load, from: Instant) -> ClientResults {
    let (mut connection, mut member) = (Some(connection), 0);
    let mut results = ClientResults::default();
    loop {
        let began = Instant::now();
        if began >= from + load.lasts {
            return results;
        }
        let asked = timeout(load.request_timeout, async {
            if connection.is_none() {
                connection = Some(target.connect(member).await?);
            }
            let connection = connection.as_mut().expect("it was made in the line above");
            target.send(connection, load.asked).await
        });
        let why = match asked.await {
            Ok(Ok(())) => {
                if began >= from {
                    results.answers.push(Sample { at: from.elapsed(), took: began.elapsed() });
                }
                continue;
            }
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("no answer in time"),
        };
        results.failed += 1;
        results.why.get_or_insert(why);
        (connection, member) = (None, member + 1);
        sleep(PAUSE).await;
    }
}

/// Returns the figures of all answers that came in time; `None` when none did.
fn figures(mut answers: Vec<Sample>, failed: u64, lasts: Duration) -> Option<Figures> {
    answers.retain(|answer| answer.at <= lasts);
    answers.sort_by_key(|answer| answer.at);
    let ends = answers.iter().map(|answer| answer.at).chain([lasts]);
    let begins = [Duration::ZERO].into_iter().chain(answers.iter().map(|answer| answer.at));
    let longest_pause = begins.zip(ends).map(|(begin, end)| end - begin).max()?;
    let mut took: Vec<Duration> = answers.iter().map(|answer| answer.took).collect();
    took.sort_unstable();
    let millis = u64::try_from(lasts.as_millis()).ok()?.max(1);
    Some(Figures {
        per_second: u64::try_from(answers.len()).ok()? * 1000 / millis,
        p50: percentile(&took, 50)?,
        p99: percentile(&took, 99)?,
        longest_pause,
        failed,
    })
}

/// Returns a percentile of `sorted`, which MUST be ascending; `None` if it is empty.
pub(super) fn percentile(sorted: &[Duration], percent: usize) -> Option<Duration> {
    sorted.get((sorted.len() * percent).div_ceil(100).checked_sub(1)?).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(number: u64) -> Duration {
        Duration::from_millis(number)
    }

    #[test]
    fn figures_are_ranks_of_the_answers_that_came_in_time() {
        let answer = |at: u64, took: u64| Sample { at: millis(at), took: millis(took) };
        let mut answers: Vec<Sample> = (1..=200).map(|number| answer(number * 2, number)).collect();
        answers.reverse();
        answers.push(answer(1001, 999));
        let Figures { per_second, p50, p99, longest_pause, failed } =
            figures(answers, 3, millis(1000)).expect("there are answers");
        assert_eq!((per_second, p50, p99, longest_pause, failed), (200, millis(100), millis(198), millis(600), 3));
        assert!(figures(vec![answer(1001, 1)], 0, millis(1000)).is_none());
    }
}
