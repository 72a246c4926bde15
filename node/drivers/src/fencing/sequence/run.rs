//! Timing of one sequence: timeouts of its steps, and which failures are tried again.

use std::time::Duration;

use quorumfence_machine::{Doubt, Outcome, Power, Refusal};
use tokio::time::{Instant, sleep, timeout};

use super::OffOrder;
use crate::order::{FenceDevice, FenceSession, SendDeadline};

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
}

/// One sequence and its clock.
pub(super) struct Run {
    pub(super) order: OffOrder,
    started: Instant,
    /// When the first and the last order were sent.
    orders: Option<(Duration, Duration)>,
    is_accepted: bool,
    retries: u32,
    retry_pause: Duration,
}

impl Run {
    pub(super) fn start(order: OffOrder) -> Self {
        Self { order, started: Instant::now(), orders: None, is_accepted: false, retries: 0, retry_pause: RETRY_FIRST }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) fn may_order(&self) -> bool {
        self.elapsed() < self.order.deadline
    }

    /// Records that an order is being sent, and returns the time.
    pub(super) fn note_order(&mut self) -> Duration {
        let now = self.elapsed();
        self.orders.get_or_insert((now, now)).1 = now;
        now
    }

    pub(super) fn last_order(&self) -> Option<Duration> {
        self.orders.map(|(_, last)| last)
    }

    /// Returns whether the device has accepted an order.
    pub(super) fn is_accepted(&self) -> bool {
        self.is_accepted
    }

    pub(super) async fn open<D: FenceDevice>(&self, device: &D) -> Result<D::Session, Stop> {
        match within(self.order.login, device.open(self.order.login)).await {
            Err(Stop::Unknown(Doubt::Timeout)) => Err(Stop::Absent),
            opened => opened,
        }
    }

    pub(super) async fn ask<T>(&self, call: impl Future<Output = Outcome<T>> + Send) -> Result<T, Stop> {
        within(self.order.answer, call).await
    }

    /// Sends one order. Nothing of it outlasts the permit.
    pub(super) async fn send<S: FenceSession>(
        &mut self,
        session: &mut S,
        power: Power,
        permit: &SendDeadline,
    ) -> Result<(), Stop> {
        let limit = self.order.answer.min(self.order.deadline.saturating_sub(self.elapsed()));
        match power {
            Power::Off => within(limit, session.power_off(permit, limit)).await?,
            Power::On => within(limit, session.power_on(permit, limit)).await?,
        }
        self.is_accepted = true;
        Ok(())
    }

    /// Sleeps, unless the sequence's time would be over by then.
    pub(super) async fn pause(&self, pause: Duration) -> Option<()> {
        let settled = self.orders.map(|(first, _)| first + self.order.settle).filter(|_| self.is_accepted);
        (self.elapsed() + pause < settled.unwrap_or(self.order.deadline)).then_some(())?;
        sleep(pause).await;
        Some(())
    }

    /// Returns whether to begin again after a failure, once the pause for that is over.
    pub(super) async fn pause_for_retry(&mut self, stop: Stop) -> bool {
        let may_pass = match stop {
            Stop::Unknown(Doubt::Busy) => true,
            Stop::Unknown(Doubt::Timeout | Doubt::Garbled | Doubt::Ambiguous)
            | Stop::Refused(Refusal::Privilege | Refusal::Unsupported | Refusal::Insecure) => {
                self.retries += 1;
                self.retries <= RETRIES_MAX
            }
            Stop::Unknown(_) | Stop::Refused(_) | Stop::Absent => false,
        };
        let pause = self.retry_pause;
        self.retry_pause = RETRY_MAX.min(pause * 2);
        may_pass && self.pause(pause).await.is_some()
    }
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
            Stop::Absent => Self::Unknown(Doubt::Timeout),
        }
    }
}
