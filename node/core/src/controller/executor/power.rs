//! Power job attempt: obtains a permit, switches the level's devices, and commits the result. Leader only.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_drivers::fencing::sequence::{Expected, OffOrder, ensure_off, ensure_on};
use quorumfence_machine::{Actor, Change, Device, HostStep, Millis, Outcome, Power, PowerWork, Refusal};
use quorumfence_raft::Clock;

use super::log;
use crate::controller::Shared;
use crate::environment::{Devices, Environment};

/// Carries out one attempt. Ends early, and changes nothing, when the permit is not granted.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, work: PowerWork) {
    log::wait_for_cluster_time(&shared, work.not_before).await;
    let (executor, settings) = (shared.replica.id(), shared.replica.read(|state| state.settings()));
    let change = |step| Change::Host { host: work.host.clone(), step };
    // An order at the last moment still has its answer's deadline inside the permit.
    let until = shared.clock.now() + (settings.permit_life - settings.device_deadline);
    let grant = change(HostStep::PowerPermit { job: work.job, executor, life: settings.permit_life });
    let permit = match shared.replica.propose(Actor::Controller(executor), None, grant).await {
        Ok((at, _)) => at,
        Err(error) => {
            return tracing::warn!(host = %work.host, power = %work.power, %error, "no permit was obtained, so this attempt sends nothing");
        }
    };
    let answer = settings.device_deadline.into();
    let outcomes = join_all(work.devices.iter().map(|device| switch(&shared, &work, device, until, answer))).await;
    let worst = outcomes.into_iter().max_by_key(|outcome| match outcome {
        Outcome::Observed(()) => 0,
        Outcome::Unknown(_) => 1,
        Outcome::Refused(_) => 2,
    });
    let outcome = worst.expect("a level has a device");
    log::report_result(&shared, change(HostStep::PowerResult { permit, outcome })).await;
}

async fn switch<E: Environment>(
    shared: &Shared<E>,
    work: &PowerWork,
    device: &Device,
    until: Millis,
    answer: Duration,
) -> Outcome<()> {
    let driver = match shared.devices.device(&work.host, device) {
        Outcome::Observed(driver) => driver,
        Outcome::Refused(refusal) => return Outcome::Refused(refusal),
        Outcome::Unknown(doubt) => return Outcome::Unknown(doubt),
    };
    let deadline = Duration::from(until - shared.clock.now()).min(answer * super::fence::ANSWERS_MAX);
    if deadline.is_zero() {
        return Outcome::Refused(Refusal::PermitEnded);
    }
    let is_permitted = || {
        let wanted = shared.replica.read(|state| state.power_work(state.host(&work.host)?));
        wanted.is_some_and(|wanted| wanted.job == work.job) && shared.clock.now() < until
    };
    let order = OffOrder { expected: Expected::of(device.identity, work.identity), deadline, answer };
    match work.power {
        Power::On => ensure_on(&driver, order, is_permitted).await,
        Power::Off => ensure_off(&driver, order, || async { is_permitted() }, |_, _| {}).await.map(drop),
    }
}
