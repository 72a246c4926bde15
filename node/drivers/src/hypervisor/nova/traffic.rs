//! OpenStack request metrics: counts and durations by request and status.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper::Request;
use tokio::time::Instant;

/// Upper bounds of the cumulative histogram buckets.
pub const BOUNDS_SECONDS: [f64; 8] = [0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 30.0];

/// Path segments that label a request. Ids are left out to bound the cardinality.
const SUBJECTS: [&str; 8] =
    ["action", "images", "os-aggregates", "os-migrations", "os-server-groups", "os-services", "servers", "tokens"];

/// Requests up to this long fit into the usual deadlines.
const QUICK: Duration = Duration::from_secs(1);

/// Deadlines grow with the slowest recent request, up to one of this length. One that timed out counts too.
const SLOWEST: Duration = Duration::from_secs(30);
const SLOW_REMEMBERED: Duration = Duration::from_secs(120);
const REQUESTS_PER_OPERATION: u32 = 6;

/// Requests by what they asked, such as `GET servers`, and by the status of their answer; `None` where none came.
pub type Traffic = BTreeMap<(String, Option<u16>), Requests>;

/// Requests of one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Requests {
    /// How many took no longer than each of [`BOUNDS_SECONDS`].
    pub within: [u64; BOUNDS_SECONDS.len()],
    /// How many there were.
    pub count: u64,
    /// How long they took together.
    pub sum: Duration,
}

/// Counts requests. Clones count together.
#[derive(Clone, Default)]
pub(super) struct Meter {
    traffic: Arc<Mutex<Traffic>>,
    /// When the slowest recent request ended, and how long it took.
    slowest: Arc<Mutex<Option<(Instant, Duration)>>>,
}

/// One request. It is counted when it is dropped, and so also when its deadline ends it.
pub(super) struct RequestTimer<'a> {
    meter: &'a Meter,
    asked: String,
    began: Instant,
    status: Option<u16>,
}

impl Meter {
    pub(super) fn begin<T>(&self, request: &Request<T>) -> RequestTimer<'_> {
        let subject = request.uri().path().rsplit('/').find(|word| SUBJECTS.contains(word));
        let asked = format!("{} {}", request.method(), subject.unwrap_or("other"));
        RequestTimer { meter: self, asked, began: Instant::now(), status: None }
    }

    pub(super) fn read(&self) -> Traffic {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns how much longer an operation of a few requests takes now than with a quick cloud.
    pub(super) fn slack(&self) -> Duration {
        let slowest = *self.slowest.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = slowest.filter(|(at, took)| at.elapsed() < SLOW_REMEMBERED && *took > QUICK);
        recent.map_or(Duration::ZERO, |(_, took)| took.min(SLOWEST) * REQUESTS_PER_OPERATION)
    }
}

impl RequestTimer<'_> {
    pub(super) fn answered(mut self, status: u16) {
        self.status = Some(status);
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        let mut slowest = self.meter.slowest.lock().unwrap_or_else(PoisonError::into_inner);
        if slowest.is_none_or(|(at, known)| took * 2 >= known || at.elapsed() >= SLOW_REMEMBERED) {
            *slowest = Some((Instant::now(), took));
        }
        drop(slowest);
        let mut traffic = self.meter.traffic.lock().unwrap_or_else(PoisonError::into_inner);
        let requests = traffic.entry((std::mem::take(&mut self.asked), self.status)).or_default();
        for (count, bound) in requests.within.iter_mut().zip(BOUNDS_SECONDS) {
            *count += u64::from(took.as_secs_f64() <= bound);
        }
        requests.count += 1;
        requests.sum += took;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_is_counted_without_its_ids_also_when_it_is_given_up() {
        let (meter, sum) = (Meter::default(), Duration::from_secs(1));
        let evacuate = meter.begin(&Request::post("http://nova/v2.1/servers/17/action").body(()).unwrap());
        let poll = meter.begin(&Request::get("http://nova/v2.1/servers/17?a=b").body(()).unwrap());
        tokio::time::advance(sum).await;
        evacuate.answered(409);
        drop(poll);
        let one = Requests { within: [0, 0, 0, 0, 1, 1, 1, 1], count: 1, sum };
        assert_eq!(
            meter.read(),
            [(("GET servers".into(), None), one), (("POST action".into(), Some(409)), one)].into()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn deadlines_grow_after_a_slow_request_and_shrink_again() {
        let meter = Meter::default();
        let mut slacks = Vec::new();
        for seconds in [1, 11, 0, 100] {
            let request = meter.begin(&Request::get("http://nova/v2.1/servers").body(()).unwrap());
            tokio::time::advance(Duration::from_secs(seconds)).await;
            drop(request);
            slacks.push(meter.slack().as_secs());
        }
        tokio::time::advance(SLOW_REMEMBERED).await;
        assert_eq!((slacks, meter.slack()), (vec![0, 66, 66, 180], Duration::ZERO));
    }
}
