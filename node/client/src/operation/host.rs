//! Operations on a host's place in the cluster.

use std::num::NonZeroU8;

use quorumfence_machine::{Change, FallbackStep, HostId, HostStep, InstanceId, ReactionStep, ServiceStep};

use super::{Context, Outcome, read};
use crate::Failure;
use crate::client::Client;

/// An operation on one host.
#[derive(Debug, Clone, Copy)]
pub enum HostOperation {
    StartMaintenance,
    EndMaintenance,
    /// Reserves it for recoveries, or ends that.
    Reserve(bool),
    EndQuarantine,
    /// Cancels its fence or its drill.
    Cancel,
    /// Switches it off and on by one fencing level, or by each.
    Drill {
        level: Option<NonZeroU8>,
        assume_empty: bool,
    },
    /// Fences it, waits until this guest writes on another host, and powers it on.
    RecoveryDrill(InstanceId),
    /// Lets its lease run out, and waits for its next boot.
    WatchdogDrill,
    /// Takes it out of its segment.
    Release,
    Remove,
    /// A recovery drill, after which the guest is started on every other target.
    RecoveryTour(InstanceId),
    /// Ends the wait before the reaction to its partial failure.
    RecoverNow,
}

async fn is_drilled(client: &mut Client, name: &HostId) -> Result<bool, Failure> {
    let host = read::host_record(&read::host(client, name).await?)?;
    Ok(host.life.drill.is_some() || host.watchdog_drill().is_some() || host.open_recovery_drill().is_some())
}

impl HostOperation {
    pub fn recovery_drill(guest: InstanceId, on_every_target: bool) -> Self {
        if on_every_target { Self::RecoveryTour(guest) } else { Self::RecoveryDrill(guest) }
    }

    pub async fn run(self, context: &mut Context, host: &HostId) -> Result<Outcome, Failure> {
        if let Some(consequences) = self.consequences(host) {
            if context.asks() && matches!(self, Self::Remove) {
                // A mistyped name is refused before the operator has to type it again.
                read::host(&mut context.client, host).await?;
            }
            context.confirm(host, &consequences)?;
        }
        let message = self.message(&mut context.client, host).await?;
        context.commit(self.change(host.clone(), context.reason.clone())).await?;
        context.done(message)
    }

    pub(super) fn change(self, host: HostId, reason: String) -> Change {
        match self {
            Self::StartMaintenance => Change::HostMaintenance { host, reason: Some(reason) },
            Self::EndMaintenance => Change::HostMaintenance { host, reason: None },
            Self::Reserve(true) => Change::HostService { host, step: ServiceStep::Reserve },
            Self::Reserve(false) => Change::HostService { host, step: ServiceStep::Unreserve },
            Self::EndQuarantine => Change::Host { host, step: HostStep::EndQuarantine },
            Self::RecoverNow => Change::Host { host, step: HostStep::Reaction(ReactionStep::Hurry) },
            Self::Cancel => Change::Host { host, step: HostStep::Cancel { reason } },
            Self::Drill { level, assume_empty } => {
                Change::Host { host, step: HostStep::Drill { level: level.map(|level| level.get() - 1), assume_empty } }
            }
            Self::RecoveryDrill(guest) => Change::Host { host, step: HostStep::RecoveryDrill { guest } },
            Self::RecoveryTour(guest) => Change::Host { host, step: HostStep::RecoveryTour { guest } },
            Self::WatchdogDrill => Change::Host { host, step: HostStep::Fallback(FallbackStep::Drill) },
            Self::Release => Change::HostRelease { host },
            Self::Remove => Change::Host { host, step: HostStep::Remove },
        }
    }

    fn consequences(self, host: &HostId) -> Option<String> {
        match self {
            Self::Drill { .. } => Some(format!(
                "The power of host {host} will be cut without a shutdown. A device that belongs to another machine \
                 cuts that one's instead."
            )),
            Self::RecoveryDrill(_) | Self::RecoveryTour(_) => Some(format!(
                "The power of host {host} will be cut without a shutdown. Its test guest crashes, and starts on another host."
            )),
            Self::WatchdogDrill => Some(format!("The watchdog of host {host} will reset it without a shutdown.")),
            Self::Release => Some(format!(
                "When host {host} dies, it will not be fenced and its instances will not be recovered. Its fencing \
                 devices and their passwords are forgotten."
            )),
            Self::Remove => Some(format!(
                "The cluster forgets host {host}, its fencing devices and the guests left on it, and revokes its \
                 agent's certificates."
            )),
            Self::RecoverNow => Some(format!(
                "Guests of host {host} that are stalled or frozen lose their memory now, although they might have \
                 resumed. The host may be powered off."
            )),
            Self::StartMaintenance | Self::EndMaintenance | Self::Reserve(_) | Self::EndQuarantine | Self::Cancel => {
                None
            }
        }
    }

    async fn message(self, client: &mut Client, host: &HostId) -> Result<String, Failure> {
        Ok(match self {
            Self::StartMaintenance => format!("host {host} is in maintenance: it is not fenced and gets no instance"),
            Self::EndMaintenance => format!("host {host} is out of maintenance"),
            Self::Reserve(true) => format!("host {host} is reserved"),
            Self::Reserve(false) => format!("host {host} is not reserved"),
            Self::EndQuarantine => format!("host {host} is not quarantined"),
            Self::RecoverNow => {
                format!("the wait for host {host} has ended; 'quorumfence status' says what happens to its guests")
            }
            Self::Cancel if is_drilled(client, host).await? => format!(
                "drill of host {host} cancelled; if a power-off was sent, the power returns once none can arrive any more"
            ),
            Self::Cancel => format!(
                "fence of host {host} cancelled: no new attempt starts, but one that has begun may still power it off"
            ),
            Self::Drill { .. } => format!("drill of host {host} begun"),
            Self::RecoveryDrill(_) | Self::RecoveryTour(_) => format!("recovery drill of host {host} begun"),
            Self::WatchdogDrill => format!("drill of the watchdog of host {host} begun"),
            Self::Release => format!("host {host} is in no segment, and is no longer monitored"),
            Self::Remove => format!("host {host} removed; stop and disable its agent"),
        })
    }
}
