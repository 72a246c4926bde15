//! Timing of one sequence: timeouts of its steps, and which failures are tried again.

use std::sync::Mutex;
use std::time::Duration;

use quorumfence_machine::{Doubt, Outcome, Power, Refusal};
use tokio::time::{Instant, sleep, timeout};

use super::{Latency, OffOrder};
use crate::order::{FenceDevice, FenceSession, SendDeadline};
use crate::single_flight::lock;

/// First pause before the sequence begins again. It doubles each time.
const RETRY_FIRST: Duration = Duration::from_millis(250);

/// Longest such pause.
const RETRY_MAX: Duration = Duration::from_secs(2);

/// Retries after failures that will probably recur. A busy device is retried for as long as there is time.
const RETRIES_MAX: u32 = 3;

/// Why a try ended early.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stop {
    Refused(Refusal),
    Unknown(Doubt),
    /// The device was silent for its whole login timeout, so another controller or level should get its turn.
    Absent,
    /// The device read Off before and after the order, and its Off can mean "unknown".
    InDoubt,
}

/// One sequence and its clock.
pub(super) struct Run {
    pub(super) order: OffOrder,
    started: Instant,
    /// When the first and the last order were sent.
    orders: Option<(Duration, Duration)>,
    is_accepted: bool,
    /// Whether an order followed a reading of On, and did not fail.
    was_on: bool,
    latency: Mutex<Latency>,
    retries: u32,
    retry_pause: Duration,
}

impl Run {
    pub(super) fn start(order: OffOrder) -> Self {
        Self {
            order,
            started: Instant::now(),
            orders: None,
            is_accepted: false,
            was_on: false,
            latency: Mutex::default(),
            retries: 0,
            retry_pause: RETRY_FIRST,
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) fn may_order(&self) -> bool {
        self.elapsed() < self.order.deadline
    }

    /// Records that an order is being sent after this reading, and returns the time.
    pub(super) fn note_order(&mut self, read: Option<Power>) -> Duration {
        self.was_on |= read == Some(Power::On);
        let now = self.elapsed();
        self.orders.get_or_insert((now, now)).1 = now;
        now
    }

    pub(super) fn doubts_off(&self) -> bool {
        self.order.doubts_off && !self.was_on
    }

    pub(super) fn latency(&self) -> Latency {
        *lock(&self.latency)
    }

    pub(super) fn last_order(&self) -> Option<Duration> {
        self.orders.map(|(_, last)| last)
    }

    /// Returns whether the device has accepted an order.
    pub(super) fn is_accepted(&self) -> bool {
        self.is_accepted
    }

    pub(super) async fn open<D: FenceDevice>(&self, device: &D) -> Result<D::Session, Stop> {
        let began = Instant::now();
        match within(self.order.login, device.open(self.order.login)).await {
            Err(Stop::Unknown(Doubt::Timeout)) => Err(Stop::Absent),
            opened => opened.inspect(|_| raise(&mut lock(&self.latency).login, began)),
        }
    }

    pub(super) async fn ask<T>(&self, call: impl Future<Output = Outcome<T>> + Send) -> Result<T, Stop> {
        let began = Instant::now();
        within(self.order.answer, call).await.inspect(|_| raise(&mut lock(&self.latency).answer, began))
    }

    /// Sends one order. Nothing of it outlasts the permit.
    pub(super) async fn send<S: FenceSession>(
        &mut self,
        session: &mut S,
        power: Power,
        permit: &SendDeadline,
    ) -> Result<(), Stop> {
        let left = self.order.deadline.saturating_sub(self.elapsed());
        let limit = if session.has_long_orders() { left } else { left.min(self.order.answer) };
        let sent = match power {
            Power::Off => within(limit, session.power_off(permit, limit)).await,
            Power::On => within(limit, session.power_on(permit, limit)).await,
        };
        // An order that was cut short may have worked. After one that failed, an Off is more likely part of the failure.
        self.was_on &=
            matches!(sent, Ok(()) | Err(Stop::Unknown(Doubt::Timeout) | Stop::Refused(Refusal::PermitEnded)));
        sent?;
        self.is_accepted = true;
        Ok(())
    }

    /// Returns whether only this sequence could prove the effect of its order, because a later one would doubt the Off.
    fn is_only_witness(&self) -> bool {
        self.order.doubts_off && self.was_on
    }

    /// Sleeps, unless the sequence's time would be over by then.
    pub(super) async fn pause(&self, pause: Duration) -> Option<()> {
        let may_take_effect = self.is_accepted || self.is_only_witness();
        let settled = self.orders.map(|(first, _)| first + self.order.settle).filter(|_| may_take_effect);
        (self.elapsed() + pause < settled.unwrap_or(self.order.deadline)).then_some(())?;
        sleep(pause).await;
        Some(())
    }

    /// Returns whether to begin again after a failure, once the pause for that is over.
    pub(super) async fn pause_for_retry(&mut self, stop: Stop) -> bool {
        let may_pass = match stop {
            Stop::Unknown(Doubt::Busy) => true,
            Stop::Unknown(Doubt::Timeout | Doubt::Garbled | Doubt::Ambiguous)
            | Stop::Refused(Refusal::Privilege | Refusal::Unsupported | Refusal::Insecure) => self.count_retry(),
            Stop::Unknown(Doubt::Unreachable) | Stop::Refused(Refusal::PermitEnded) if self.is_only_witness() => {
                self.count_retry()
            }
            Stop::Unknown(_) | Stop::Refused(_) | Stop::Absent | Stop::InDoubt => false,
        };
        let pause = self.retry_pause;
        self.retry_pause = RETRY_MAX.min(pause * 2);
        may_pass && self.pause(pause).await.is_some()
    }

    fn count_retry(&mut self) -> bool {
        self.retries += 1;
        self.retries <= RETRIES_MAX
    }
}

fn raise(longest: &mut Duration, began: Instant) {
    *longest = began.elapsed().max(*longest);
}

/// Holds a driver to the deadline that it was given, should it overrun.
async fn within<T>(limit: Duration, call: impl Future<Output = Outcome<T>> + Send) -> Result<T, Stop> {
    match timeout(limit, call).await.unwrap_or(Outcome::Unknown(Doubt::Timeout)) {
        Outcome::Observed(seen) => Ok(seen),
        Outcome::Refused(refusal) => Err(Stop::Refused(refusal)),
        Outcome::Unknown(doubt) => Err(Stop::Unknown(doubt)),
    }
}

impl<T> From<Stop> for Outcome<T> {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Refused(refusal) => Self::Refused(refusal),
            Stop::Unknown(doubt) => Self::Unknown(doubt),
            Stop::InDoubt => Self::Unknown(Doubt::Ambiguous),
            Stop::Absent => Self::Unknown(Doubt::Timeout),
        }
    }
}
