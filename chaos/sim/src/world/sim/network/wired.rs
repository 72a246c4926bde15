//! Simulated fencing devices: a BMC, or the outlet that feeds a host.

use std::time::Duration;

use quorumfence_drivers::lab::{Feed, Laboratory, LaboratoryBmc};
use quorumfence_drivers::order::{FenceDevice, FenceSession, TimerReading};
use quorumfence_machine::{Device, HostId, Outcome, Power, SystemUuid};

use crate::world::sim::hosts::STRANGER;

/// What an outlet's address begins with.
const OUTLET: &str = "pdu";

/// What stands between the two ends in the address of a device that is cabled to another host.
const CABLED: &str = "-to-";

/// A device at the end of a line.
#[derive(Debug, Clone)]
pub(super) enum Wired {
    Bmc(LaboratoryBmc),
    /// It knows no machine, and what it switches off is off.
    Outlet(Laboratory, HostId),
    /// The outlet of one power supply. The host runs until both are off.
    Feed(Laboratory, HostId, Feed),
    /// The BMC of a machine that is no host, and is off: who believes it takes a living host for dead.
    Stranger,
}

impl Wired {
    /// Returns what an address leads to, and the name that the network has for the place.
    pub(super) fn behind(laboratory: &Laboratory, host: &HostId, device: &Device) -> (HostId, Self) {
        let name = device.address.split(':').next().unwrap_or_default();
        let cabled = name.split_once(CABLED).and_then(|(_, other)| other.parse::<HostId>().ok());
        let host = cabled.unwrap_or_else(|| host.clone());
        if let (true, Ok(place)) = (name.starts_with(OUTLET), name.parse()) {
            let laboratory = laboratory.clone();
            return match name {
                "pdu-a" => (place, Self::Feed(laboratory, host, Feed::A)),
                "pdu-b" => (place, Self::Feed(laboratory, host, Feed::B)),
                _ => (place, Self::Outlet(laboratory, host)),
            };
        }
        let bmc = laboratory.bmc(&host);
        (host, Self::Bmc(bmc))
    }

    pub(super) async fn open(self, deadline: Duration) -> Outcome<Self> {
        match self {
            Self::Bmc(bmc) => bmc.open(deadline).await.map(Self::Bmc),
            other @ (Self::Outlet(..) | Self::Feed(..) | Self::Stranger) => Outcome::Observed(other),
        }
    }

    pub(super) async fn identity(self, deadline: Duration) -> Outcome<Option<SystemUuid>> {
        match self {
            Self::Bmc(mut bmc) => bmc.identity(deadline).await,
            Self::Outlet(..) | Self::Feed(..) => Outcome::Observed(None),
            Self::Stranger => Outcome::Observed(Some(STRANGER)),
        }
    }

    pub(super) async fn power(self, deadline: Duration) -> Outcome<Power> {
        match self {
            Self::Bmc(mut bmc) => bmc.power(deadline).await,
            Self::Outlet(laboratory, host) => {
                Outcome::Observed(if laboratory.is_on(&host) { Power::On } else { Power::Off })
            }
            Self::Feed(laboratory, host, feed) => Outcome::Observed(laboratory.outlet(&host, feed)),
            Self::Stranger => Outcome::Observed(Power::Off),
        }
    }

    pub(super) async fn timer(self, deadline: Duration) -> Outcome<TimerReading> {
        match self {
            Self::Bmc(bmc) => bmc.timer(deadline).await,
            Self::Outlet(..) | Self::Feed(..) | Self::Stranger => Outcome::Observed(TimerReading::NoAnswer),
        }
    }

    pub(super) async fn power_on(self, deadline: Duration) -> Outcome<()> {
        match self {
            Self::Bmc(mut bmc) => bmc.power_on(&true.into(), deadline).await,
            Self::Outlet(laboratory, host) => {
                laboratory.power_on(&host);
                Outcome::Observed(())
            }
            Self::Feed(laboratory, host, feed) => {
                laboratory.switch_outlet(&host, feed, Power::On);
                Outcome::Observed(())
            }
            Self::Stranger => Outcome::Observed(()),
        }
    }

    pub(super) async fn power_off(self, deadline: Duration) -> Outcome<()> {
        match self {
            Self::Bmc(mut bmc) => bmc.power_off(&true.into(), deadline).await,
            Self::Outlet(laboratory, host) => {
                laboratory.cut_power(&host);
                Outcome::Observed(())
            }
            Self::Feed(laboratory, host, feed) => {
                laboratory.switch_outlet(&host, feed, Power::Off);
                Outcome::Observed(())
            }
            Self::Stranger => Outcome::Observed(()),
        }
    }
}
