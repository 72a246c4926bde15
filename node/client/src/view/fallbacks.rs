//! A host's watchdog and its entries in Ceph's blocklist, as the command line shows them.

use quorumfence_machine::{BlocklistStage, Host, LeaseStage};
use serde::Serialize;
use utoipa::ToSchema;

use super::instant;
use crate::duration::written;

/// A host's watchdog.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct WatchdogView {
    pub driver: Option<String>,
    /// unusable, disarmed, arming, armed, disarming or revoked.
    pub state: &'static str,
    /// Why it is unusable.
    pub problem: Option<String>,
    pub lease_ms: Option<u64>,
    /// When it passed its drill.
    pub drilled: Option<String>,
}

/// A host's entries in Ceph's blocklist.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct BlocklistView {
    /// The cluster's fsid.
    pub cluster: String,
    pub addresses: Vec<String>,
    /// ordered, listed, vanished or obsolete.
    pub state: &'static str,
}

impl WatchdogView {
    /// Returns `None` if the host's feeder has not examined a watchdog.
    pub fn of(host: &Host) -> Option<Self> {
        let feeder = host.feeder().filter(|feeder| !feeder.driver.is_empty() || !feeder.problem.is_empty())?;
        let problem = [&feeder.problem, &feeder.directory_problem].into_iter().find(|text| !text.is_empty()).cloned();
        let state = match host.lease().map(|lease| lease.stage) {
            Some(LeaseStage::Armed) => "armed",
            Some(LeaseStage::Revoked | LeaseStage::Closed) => "revoked",
            None if host.has_armed_watchdog() => "disarming",
            Some(LeaseStage::Offered) | None if problem.is_some() => "unusable",
            Some(LeaseStage::Offered) => "arming",
            None => "disarmed",
        };
        let drilled = host.fallbacks().and_then(|all| all.drilled.as_ref()).filter(|_| host.has_drilled_watchdog());
        Some(Self {
            driver: Some(feeder.driver.clone()).filter(|driver| !driver.is_empty()),
            state,
            problem,
            lease_ms: host.lease().map(|lease| lease.grant.length.0),
            drilled: drilled.map(|drilled| instant(drilled.date)),
        })
    }

    /// Returns all of it in one line.
    pub fn description(&self) -> String {
        let parts = [
            self.driver.clone(),
            Some(self.state.into()),
            self.lease_ms.map(|lease| format!("lease {}", written(lease))),
            Some(self.drilled.as_ref().map_or_else(|| "not drilled".into(), |date| format!("drilled {date}"))),
            self.problem.clone(),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(", ")
    }
}

impl BlocklistView {
    /// Returns `None` if Ceph has no entry for the host.
    pub fn of(host: &Host) -> Option<Self> {
        let entries = host.blocklisting()?;
        let state = match entries.stage {
            BlocklistStage::Untouched => return None,
            BlocklistStage::Ordered => "ordered",
            BlocklistStage::Proof => "listed",
            BlocklistStage::Vanished => "vanished",
            BlocklistStage::Obsolete => "obsolete",
        };
        Some(Self {
            cluster: entries.access.fsid.clone(),
            addresses: entries.addresses.iter().cloned().collect(),
            state,
        })
    }

    /// Returns all of it in one line.
    pub fn description(&self) -> String {
        format!("{} in cluster {}: {}", self.addresses.join(" and "), self.cluster, self.state)
    }
}
