//! Permits: the committed right of one executor to make one attempt at a host's fencing devices.
//!
//! A BMC cannot check a fencing token, so time limits its orders instead (rule 18 in deploy/docs/safety.md):
//!
//! | period | lasts until | a power-off |
//! | --- | --- | --- |
//! | the permit's life | `ends`, which the executor's result brings forward | may be sent |
//! | late delivery | `late_delivery` after that | is not sent, but may still arrive |
//! | quiet | | cannot arrive |
//!
//! Invariant: [`Fence::quiet_from`] covers every permit that allowed an order, also those that the fence has dropped.

use serde::{Deserialize, Serialize};

use super::access::{self, Access};
use super::{Fence, level_devices, unproven_fence_mut};
use crate::added::Added;
use crate::device::Device;
use crate::event::Event;
use crate::id::ControllerId;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::{Settings, State};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};

/// A fence remembers this many permits, and drops the oldest first.
const PERMITS_MAX: usize = 64;

/// Permission to act, for one executor and a bounded time.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Permit {
    /// The entry that granted it, which is also its id.
    pub at: LogIndex,
    /// Who may act.
    pub executor: ControllerId,
    /// The level that it covers.
    pub level: u8,
    /// When it has ended for sure: at the end of its life, or earlier when its executor said that it stopped.
    pub ends: ClusterTime,
    /// How long after that a late order may still arrive, as it was when the permit was given.
    pub late_delivery: Millis,
    /// Whether its executor said that it stopped.
    pub ended: bool,
    /// Whether it allows no order.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub read_only: Added<bool>,
}

/// What an executor asks a permit for.
pub(in crate::state) struct Request {
    pub(in crate::state) executor: ControllerId,
    pub(in crate::state) level: u8,
    pub(in crate::state) life: Millis,
}

impl Request {
    /// Refuses an executor that is no voter, and a longer life than the settings allow.
    pub(in crate::state) fn check(&self, state: &State) -> Result<(), Rejected> {
        let cluster = state.cluster().ok_or(Rejected::NoCluster)?;
        if !cluster.voters.contains(&self.executor) {
            return Err(Rejected::NotAVoter(self.executor));
        }
        if self.life > cluster.settings.permit_life {
            return Err(Rejected::Invalid("the permit asks for a longer life than the settings allow".into()));
        }
        Ok(())
    }

    /// Returns the permit that the entry `at` grants for these devices.
    pub(in crate::state) fn permit(
        &self,
        at: LogIndex,
        clock: ClusterTime,
        settings: &Settings,
        devices: &[Device],
    ) -> Permit {
        // An operator who allows a device a long time says that its orders take effect that late.
        let slowest = devices.iter().filter_map(|device| device.details.budget.off).max();
        Permit {
            at,
            executor: self.executor,
            level: self.level,
            ends: clock.after(self.life),
            late_delivery: settings.late_delivery.max(slowest.unwrap_or_default()),
            ended: false,
            read_only: Added(false),
        }
    }
}

impl Fence {
    /// Returns whether no permit of this fence can still cause anything at `clock`.
    pub fn quiet(&self, clock: ClusterTime, settings: &Settings) -> bool {
        clock >= self.quiet_from(settings)
    }

    /// Returns from when on no order of this fence can arrive.
    pub fn quiet_from(&self, settings: &Settings) -> ClusterTime {
        let mut quiet_from = ClusterTime::default();
        for permit in self.permits.iter().filter(|permit| !*permit.read_only) {
            // A change of the setting may lengthen the wait for an order that has left, but never shortens it.
            let late_delivery = permit.late_delivery.max(settings.late_delivery);
            quiet_from = quiet_from.max(permit.ends.after(late_delivery));
        }
        quiet_from
    }

    /// Adds a permit, and returns the event of its grant.
    pub(in crate::state) fn add_permit(&mut self, permit: Permit) -> Event {
        if self.permits.len() >= PERMITS_MAX {
            // The next permit inherits the wait for the evicted one's late orders.
            let oldest = self.permits.remove(0);
            if let Some(next) = self.permits.first_mut() {
                let quiet = oldest.ends.after(oldest.late_delivery);
                next.late_delivery = next.late_delivery.max(quiet.since(next.ends));
                *next.read_only &= *oldest.read_only;
            }
        }
        let Permit { executor, level, .. } = permit;
        self.permits.push(permit);
        Event::PermitGranted { host: self.host.clone(), token: self.token, executor, level, attempt: self.attempt }
    }

    /// Records that the executor of a permit has stopped.
    pub(in crate::state) fn end_permit(&mut self, permit: LogIndex, clock: ClusterTime) {
        for given in self.permits.iter_mut().filter(|given| given.at == permit) {
            given.ended = true;
            given.ends = given.ends.min(clock);
        }
    }
}

/// Grants a permit for the fence's present level. The evidence of this moment decides whether it allows a power-off,
/// allows only a reading, or is refused.
pub(in crate::state) fn grant(state: &mut State, at: LogIndex, token: Token, request: Request) -> Effect {
    request.check(state)?;
    let clock = state.clock();
    let settings = state.settings();
    let fence = state.fences.get(&token).ok_or(Rejected::NoParent(token.0))?;
    // A new boot is about to prove the fence, and must not be powered off.
    let has_rebooted = state.hosts.get(&fence.host).is_some_and(|host| fence.is_outlived(host, &settings));
    let access = access::of_fence(state, fence);
    let permit = request.permit(at, clock, &settings, level_devices(state, &fence.host, request.level));
    let fence = unproven_fence_mut(state, token)?;
    if fence.level != request.level || has_rebooted {
        return Err(Rejected::NoParent(token.0));
    }
    let read_only = access.map_err(Rejected::Held)? == Access::Read;
    let event = fence.add_permit(Permit { read_only: Added(read_only), ..permit });
    let reply = if read_only { Reply::ReadPermit(at) } else { Reply::Permit(at) };
    Ok((reply, vec![event]))
}
