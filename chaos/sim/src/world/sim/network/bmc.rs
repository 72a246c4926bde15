//! BMCs over the simulated network.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use quorumfence_drivers::order::{DeviceNotes, FenceDevice, FenceSession, SendDeadline};
use quorumfence_machine::{ControllerId, Device, Doubt, HostId, Outcome, Power, SystemUuid};
use quorumfence_raft::Runtime;

use super::wired::Wired;
use super::{Arrives, Errand, NetworkEvent, Place, SimNetwork};
use crate::world::sim::runtime::SimRuntime;

/// How long a BMC has for one request. The caller's deadline is not known to it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A login that has no answer yet is sent again this often, as the real drivers do. The first answer counts.
const RESEND_AFTER: Duration = Duration::from_secs(2);

/// The BMC of one host as one controller reaches it.
///
/// A request that was sent takes effect when it arrives, even if the controller gave up or died meanwhile.
#[derive(Debug, Clone)]
pub struct SimBmc {
    network: Arc<SimNetwork>,
    controller: ControllerId,
    /// Where the network takes a request.
    place: HostId,
    /// The host that is meant, whatever the line leads to.
    host: HostId,
    device: Wired,
    is_agent: bool,
    /// Shared with its sessions.
    notes: Arc<Mutex<DeviceNotes>>,
}

impl SimBmc {
    #[cfg(test)]
    pub(in crate::world::sim) fn new(network: Arc<SimNetwork>, controller: ControllerId, host: HostId) -> Self {
        let device = Wired::Bmc(network.laboratory.bmc(&host));
        Self { network, controller, place: host.clone(), host, device, is_agent: false, notes: Arc::default() }
    }

    /// Returns the device of a host that is behind an enrolled device's address.
    pub(in crate::world::sim) fn behind(
        network: Arc<SimNetwork>,
        controller: ControllerId,
        host: &HostId,
        device: &Device,
    ) -> Self {
        let is_agent = device.address.starts_with("agent");
        let (place, device) = Wired::behind(&network.laboratory, host, device);
        Self { network, controller, place, host: host.clone(), device, is_agent, notes: Arc::default() }
    }

    async fn ask<T, F>(&self, what: &str, deadline: Duration, serve: impl Fn(Wired) -> F + Send + Sync) -> Outcome<T>
    where
        T: Send + 'static,
        F: Future<Output = Outcome<T>> + Send + 'static,
    {
        let errand = Errand {
            from: Place::Controller(self.controller),
            to: Place::Bmc(self.place.clone()),
            what: what.into(),
            arrives: Arrives::Once,
        };
        let serve = || {
            let serving = serve(self.device.clone());
            async move {
                match serving.await {
                    // A BMC that says nothing says nothing.
                    Outcome::Unknown(Doubt::Timeout) => None,
                    outcome @ (Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_)) => Some(outcome),
                }
            }
        };
        self.network.ask(errand, deadline, serve).await.unwrap_or(Outcome::Unknown(Doubt::Timeout))
    }
}

impl FenceDevice for SimBmc {
    type Session = Self;

    fn off_can_mean_unknown(&self) -> bool {
        self.is_agent
    }

    fn notes(&self) -> DeviceNotes {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn open(&self, deadline: Duration) -> Outcome<Self> {
        let is_swapped = self.network.lock().swapped.contains(&self.place);
        let open = |bmc: Wired| if is_swapped { Wired::Stranger } else { bmc }.open(TIMEOUT);
        let mut logins = FuturesUnordered::new();
        let mut left = deadline;
        loop {
            logins.push(self.ask("open", left, open));
            match SimRuntime::timeout(RESEND_AFTER, logins.next()).await {
                Ok(opened) => {
                    let opened = opened.unwrap_or(Outcome::Unknown(Doubt::Timeout));
                    return opened.map(|device| Self { device, ..self.clone() });
                }
                Err(_) if left <= RESEND_AFTER => return Outcome::Unknown(Doubt::Timeout),
                Err(_) => left -= RESEND_AFTER,
            }
        }
    }
}

impl FenceSession for SimBmc {
    async fn identity(&mut self, deadline: Duration) -> Outcome<Option<SystemUuid>> {
        self.ask("identity", deadline, |bmc| async move { bmc.identity(TIMEOUT).await }).await
    }

    async fn power(&mut self, deadline: Duration) -> Outcome<Power> {
        self.ask("power", deadline, |bmc| async move { bmc.power(TIMEOUT).await }).await
    }

    async fn power_off(&mut self, _: &SendDeadline, deadline: Duration) -> Outcome<()> {
        self.network.note(format_args!("{} sends off to the BMC of {}", self.controller, self.host));
        self.network.tell(NetworkEvent::OffSent { controller: self.controller, host: self.host.clone() });
        if let Wired::Outlet(_, fed) = &self.device
            && *fed != self.host
        {
            self.network.tell(NetworkEvent::WrongOutlet { host: fed.clone(), meant: self.host.clone() });
        }
        self.ask("off", deadline, |bmc| async move { bmc.power_off(TIMEOUT).await }).await
    }

    async fn power_on(&mut self, _: &SendDeadline, deadline: Duration) -> Outcome<()> {
        self.network.tell(NetworkEvent::OnSent { controller: self.controller, host: self.host.clone() });
        self.ask("on", deadline, |bmc| async move { bmc.power_on(TIMEOUT).await }).await
    }

    async fn read_timer(&mut self, deadline: Duration) {
        if let Outcome::Observed(reading) = self.ask("timer", deadline, |bmc| bmc.timer(TIMEOUT)).await {
            self.notes.lock().unwrap_or_else(PoisonError::into_inner).timer = Some(reading);
        }
    }

    async fn close(self) {}
}
