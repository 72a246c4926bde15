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
pub enum Asked {
    /// A change that is committed.
    Commit,
    /// A read that sees every change that was committed before it.
    Read,
}

/// The system under load.
pub trait Subject: Clone + Send + Sync + 'static {
    /// A connection to one member.
    type Line: Send + 'static;

    /// Connects to a member; 0 is the leader, and any number is good.
    fn connect(&self, member: usize) -> impl Future<Output = Result<Self::Line, Status>> + Send;

    /// Sends one request. MUST NOT return `Ok` before it has completed.
    fn ask(&self, line: &mut Self::Line, asked: Asked) -> impl Future<Output = Result<(), Status>> + Send;
}

/// Parameters of one measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    /// The kind of request.
    pub asked: Asked,
    /// Concurrent clients, each with its own connection.
    pub clients: usize,
    /// For how long.
    pub lasts: Duration,
    /// A client that waits for longer asks the next member.
    pub patience: Duration,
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
struct Told {
    answers: Vec<Answer>,
    failed: u64,
    why: Option<Status>,
}

#[derive(Debug, Clone, Copy)]
struct Answer {
    /// Since the beginning.
    at: Duration,
    took: Duration,
}

impl Load {
    /// Runs the load against `target`. Fails if no request succeeds.
    pub async fn run<S: Subject>(self, subject: &S) -> Result<Figures, Status> {
        let lines = stream::iter(0..self.clients).map(|_| subject.connect(0)).buffer_unordered(DIALS_MAX);
        let lines: Vec<S::Line> = lines.try_collect().await?;
        let from = Instant::now() + WARM_UP;
        let mut clients = JoinSet::new();
        for line in lines {
            clients.spawn(ask_on(subject.clone(), line, self, from));
        }
        let mut all = Told::default();
        while let Some(told) = clients.join_next().await {
            let told = told.map_err(|error| Status::internal(format!("a client failed: {error}")))?;
            all.answers.extend(told.answers);
            all.failed += told.failed;
            all.why = all.why.or(told.why);
        }
        let nobody = || Status::unavailable("nobody had an answer in time");
        figures(all.answers, all.failed, self.lasts).ok_or_else(|| all.why.unwrap_or_else(nobody))
    }
}

async fn ask_on<S: Subject>(subject: S, line: S::Line, load: Load, from: Instant) -> Told {
    let (mut line, mut member) = (Some(line), 0);
    let mut told = Told::default();
    loop {
        let began = Instant::now();
        if began >= from + load.lasts {
            return told;
        }
        let asked = timeout(load.patience, async {
            if line.is_none() {
                line = Some(subject.connect(member).await?);
            }
            let line = line.as_mut().expect("it was made in the line above");
            subject.ask(line, load.asked).await
        });
        let why = match asked.await {
            Ok(Ok(())) => {
                if began >= from {
                    told.answers.push(Answer { at: from.elapsed(), took: began.elapsed() });
                }
                continue;
            }
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("no answer in time"),
        };
        told.failed += 1;
        told.why.get_or_insert(why);
        (line, member) = (None, member + 1);
        sleep(PAUSE).await;
    }
}

/// Returns the figures of all answers that came in time; `None` when none did.
fn figures(mut answers: Vec<Answer>, failed: u64, lasts: Duration) -> Option<Figures> {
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
        p50: at_most(&took, 50)?,
        p99: at_most(&took, 99)?,
        longest_pause,
        failed,
    })
}

/// Returns a percentile of `sorted`, which MUST be ascending; `None` if it is empty.
pub(super) fn at_most(sorted: &[Duration], percent: usize) -> Option<Duration> {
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
        let answer = |at: u64, took: u64| Answer { at: millis(at), took: millis(took) };
        let mut answers: Vec<Answer> = (1..=200).map(|number| answer(number * 2, number)).collect();
        answers.reverse();
        answers.push(answer(1001, 999));
        let Figures { per_second, p50, p99, longest_pause, failed } =
            figures(answers, 3, millis(1000)).expect("there are answers");
        assert_eq!((per_second, p50, p99, longest_pause, failed), (200, millis(100), millis(198), millis(600), 3));
        assert!(figures(vec![answer(1001, 1)], 0, millis(1000)).is_none());
    }
}
