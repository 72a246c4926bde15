//! A simulated BMC as a fencing driver.

use std::time::Duration;

use quorumfence_machine::{Doubt, HostId, Millis, Outcome, Power, Refusal, SystemUuid};
use tokio::time::{sleep, timeout};

use super::{BmcMode, Laboratory, millis};
use crate::order::{FenceDevice, FenceSession, SendDeadline, TimerReading};

/// The BMC of one simulated host.
#[derive(Debug, Clone)]
pub struct LaboratoryBmc {
    laboratory: Laboratory,
    host: HostId,
}

impl LaboratoryBmc {
    pub(super) fn new(laboratory: Laboratory, host: HostId) -> Self {
        Self { laboratory, host }
    }

    /// Reads its watchdog timer.
    pub async fn timer(&self, deadline: Duration) -> Outcome<TimerReading> {
        self.answer(deadline, |bmc, _| Some(Outcome::Observed(bmc.laboratory.timer(&bmc.host)))).await
    }

    /// Answers after the simulated latency, or waits out the deadline if there is no answer.
    async fn answer<T>(
        &self,
        deadline: Duration,
        answer: impl FnOnce(&Self, BmcMode) -> Option<Outcome<T>>,
    ) -> Outcome<T> {
        let answered = async {
            let mode = self.laboratory.world().bmc_mode(&self.host);
            match mode {
                BmcMode::Silent => return std::future::pending().await,
                BmcMode::Falters if self.laboratory.world().falters(&self.host) => {
                    return Outcome::Unknown(Doubt::Busy);
                }
                BmcMode::Slow(time) => sleep(time).await,
                BmcMode::Works
                | BmcMode::SaysOff
                | BmcMode::Ignores
                | BmcMode::RefusesLogin
                | BmcMode::Late(_)
                | BmcMode::Stale
                | BmcMode::Busy
                | BmcMode::PowersBackOn(_)
                | BmcMode::LosesAnswer
                | BmcMode::Restarts(_)
                | BmcMode::Falters => sleep(self.laboratory.latency.bmc).await,
            }
            match answer(self, mode) {
                Some(outcome) => outcome,
                None => std::future::pending().await,
            }
        };
        timeout(deadline, answered).await.unwrap_or(Outcome::Unknown(Doubt::Timeout))
    }

    /// Returns how long after an accepted off order the power goes; `None` for never.
    fn obeys_after(&self, mode: BmcMode) -> Option<Millis> {
        match mode {
            BmcMode::Ignores | BmcMode::SaysOff | BmcMode::Silent | BmcMode::Restarts(_) => None,
            BmcMode::Late(after) => Some(millis(after)),
            BmcMode::Works
            | BmcMode::RefusesLogin
            | BmcMode::Stale
            | BmcMode::Busy
            | BmcMode::PowersBackOn(_)
            | BmcMode::LosesAnswer
            | BmcMode::Slow(_)
            | BmcMode::Falters => Some(millis(self.laboratory.latency.power_off)),
        }
    }
}

impl FenceDevice for LaboratoryBmc {
    type Session = Self;

    async fn open(&self, deadline: Duration) -> Outcome<Self> {
        self.answer(deadline, |bmc, mode| match mode {
            BmcMode::RefusesLogin => Some(Outcome::Refused(Refusal::Credentials)),
            BmcMode::Busy => Some(Outcome::Unknown(Doubt::Busy)),
            BmcMode::Silent => None,
            BmcMode::Works
            | BmcMode::Ignores
            | BmcMode::Late(_)
            | BmcMode::Stale
            | BmcMode::PowersBackOn(_)
            | BmcMode::LosesAnswer
            | BmcMode::Restarts(_)
            | BmcMode::Slow(_)
            | BmcMode::SaysOff
            | BmcMode::Falters => Some(Outcome::Observed(bmc.clone())),
        })
        .await
    }
}

impl FenceSession for LaboratoryBmc {
    async fn identity(&mut self, deadline: Duration) -> Outcome<Option<SystemUuid>> {
        self.answer(deadline, |bmc, _| Some(Outcome::Observed(bmc.laboratory.world().machine_id(&bmc.host)))).await
    }

    async fn power(&mut self, deadline: Duration) -> Outcome<Power> {
        self.answer(deadline, |bmc, _| Some(Outcome::Observed(bmc.laboratory.world().reading(&bmc.host)))).await
    }

    async fn power_off(&mut self, _: &SendDeadline, deadline: Duration) -> Outcome<()> {
        self.answer(deadline, |bmc, mode| {
            bmc.laboratory.world().order_off(&bmc.host, bmc.obeys_after(mode));
            match mode {
                BmcMode::LosesAnswer | BmcMode::Silent | BmcMode::Restarts(_) => None,
                BmcMode::Works
                | BmcMode::Ignores
                | BmcMode::RefusesLogin
                | BmcMode::Late(_)
                | BmcMode::Stale
                | BmcMode::Busy
                | BmcMode::PowersBackOn(_)
                | BmcMode::Slow(_)
                | BmcMode::SaysOff
                | BmcMode::Falters => Some(Outcome::Observed(())),
            }
        })
        .await
    }

    async fn power_on(&mut self, _: &SendDeadline, deadline: Duration) -> Outcome<()> {
        self.answer(deadline, |bmc, mode| {
            if !matches!(mode, BmcMode::Ignores | BmcMode::SaysOff) {
                bmc.laboratory.power_on(&bmc.host);
            }
            (mode != BmcMode::LosesAnswer).then_some(Outcome::Observed(()))
        })
        .await
    }

    async fn close(self) {}
}
