//! The segment values that switch on Ceph fencing, self-fencing and the BMC timer.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::id::InstanceId;
use crate::store::HeartbeatSetting;
use crate::time::Millis;

/// It outlasts the 90 s that the reboot of a switch is given.
const LEASE: Millis = Millis(100_000);

/// A shorter lease would not survive three lost renewals, and nobody waits for a longer one.
const LEASES: RangeInclusive<Millis> = Millis(20_000)..=Millis(1_800_000);

/// The Ceph user of controllers, unless the segment names another.
const CEPH_USER: &str = "quorumfence";
const CEPH_USER_BYTES_MAX: usize = 64;

/// What a segment has opted in to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FencingOptions {
    /// The Ceph cluster in which its hosts are blocklisted.
    pub ceph: CephFencing,
    /// Where its hosts have the mailboxes of their leases.
    pub watchdog: WatchdogFencing,
    /// How long a host lives without a renewal.
    pub lease: Millis,
    /// Whether its hosts keep a timer of their BMC running.
    pub bmc_heartbeat: bool,
}

/// A change of [`FencingOptions`]; `None` leaves a value as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FencingPatch {
    /// See [`FencingOptions::ceph`].
    pub ceph: Option<CephFencing>,
    /// See [`FencingOptions::watchdog`].
    pub watchdog: Option<WatchdogFencing>,
    /// See [`FencingOptions::lease`].
    pub lease: Option<Millis>,
    /// See [`FencingOptions::bmc_heartbeat`].
    pub bmc_heartbeat: Option<bool>,
}

/// A Ceph cluster, and the user as which controllers log in to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CephAccess {
    /// The cluster's fsid, in lower case.
    pub fsid: String,
    /// The user, without `client.`.
    pub user: String,
}

/// Ceph fencing as an operator gives it: `off`, `FSID` or `USER@FSID`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CephFencing(pub Option<CephAccess>);

/// Self-fencing as an operator gives it: `off`, or the shared directory of the mailboxes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WatchdogFencing(pub Option<String>);

impl Default for FencingOptions {
    fn default() -> Self {
        Self { ceph: CephFencing(None), watchdog: WatchdogFencing(None), lease: LEASE, bmc_heartbeat: false }
    }
}

impl FencingOptions {
    /// What an operator accepts with Ceph fencing.
    pub const CEPH_RISK: &str = "A blocklisted host may still run its guests. They cannot write to Ceph, but they keep \
        their addresses and can use the network until the host is off or its agent has stopped them.";

    /// What an operator accepts with self-fencing.
    pub const WATCHDOG_RISK: &str = "A host that reaches neither a quorum nor the mailbox directory for a whole lease \
        resets, although it is healthy. If one failure takes both from all hosts, all of them reset.";

    /// Returns the risks of what is switched on.
    fn risks(&self) -> Vec<&'static str> {
        let mut risks = Vec::new();
        if self.ceph.0.is_some() {
            risks.push(Self::CEPH_RISK);
        }
        if self.watchdog.0.is_some() {
            risks.push(Self::WATCHDOG_RISK);
        }
        risks
    }

    /// Returns the risks that come with a change from other options to these.
    pub fn risks_beyond(&self, before: &Self) -> Vec<&'static str> {
        let accepted = before.risks();
        self.risks().into_iter().filter(|risk| !accepted.contains(risk)).collect()
    }

    /// Returns these options after a change.
    #[must_use]
    pub fn patched(&self, patch: &FencingPatch) -> Self {
        Self {
            ceph: patch.ceph.as_ref().unwrap_or(&self.ceph).clone(),
            watchdog: patch.watchdog.as_ref().unwrap_or(&self.watchdog).clone(),
            lease: patch.lease.unwrap_or(self.lease),
            bmc_heartbeat: patch.bmc_heartbeat.unwrap_or(self.bmc_heartbeat),
        }
    }

    /// Returns the first value that breaks a rule, by its key in JSON, and why it is refused.
    pub(crate) fn invalid_value(&self) -> Option<(&'static str, String)> {
        if let Err(why) = self.ceph.to_string().parse::<CephFencing>() {
            return Some(("cephFencing", why));
        }
        if let Err(why) = self.watchdog.to_string().parse::<WatchdogFencing>() {
            return Some(("watchdogFencing", why));
        }
        if !LEASES.contains(&self.lease) {
            let why =
                "the watchdog's lease must be from 20 s to 30 min; choose one that outlasts a reboot of your switches";
            return Some(("watchdogLeaseMs", why.into()));
        }
        None
    }
}

impl FromStr for CephFencing {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("off") {
            return Ok(Self(None));
        }
        let (user, fsid) = text.split_once('@').unwrap_or((CEPH_USER, text));
        let user = user.trim().trim_start_matches("client.");
        let is_name = user.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter));
        // An fsid is a UUID, like a guest's.
        match fsid.trim().to_ascii_lowercase().parse::<InstanceId>() {
            Ok(fsid) if is_name && (1..=CEPH_USER_BYTES_MAX).contains(&user.len()) => {
                Ok(Self(Some(CephAccess { fsid: fsid.to_string(), user: user.into() })))
            }
            Ok(_) | Err(_) => Err("Ceph fencing must be 'off', FSID or USER@FSID; 'ceph fsid' prints the FSID".into()),
        }
    }
}

impl FromStr for WatchdogFencing {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(HeartbeatSetting::Off) => Ok(Self(None)),
            Ok(HeartbeatSetting::Directory(path)) => Ok(Self(Some(path))),
            Ok(HeartbeatSetting::Rados { .. }) | Err(_) => Err(
                "self-fencing must be 'off', or the absolute path of a directory that all hosts share, other than / \
                     and without '..'"
                    .into(),
            ),
        }
    }
}

impl fmt::Display for CephAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.user != CEPH_USER {
            write!(f, "{}@", self.user)?;
        }
        f.write_str(&self.fsid)
    }
}

impl fmt::Display for CephFencing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(access) => access.fmt(f),
            None => f.write_str("off"),
        }
    }
}

impl fmt::Display for WatchdogFencing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or("off"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FSID: &str = "0a1b2c3d-0000-4000-8000-00000000abcd";

    #[test]
    fn a_cluster_is_read_as_people_type_it() {
        for (typed, stored) in [
            ("OFF".into(), "off".into()),
            (format!(" {} ", FSID.to_uppercase()), FSID.to_string()),
            (format!("client.quorumfence@{FSID}"), FSID.to_string()),
            (format!("client.fence@{FSID}"), format!("fence@{FSID}")),
        ] {
            assert_eq!(typed.parse::<CephFencing>().unwrap().to_string(), stored);
        }
        for wrong in ["".into(), "on".into(), "vms".into(), format!("@{FSID}"), format!("a b@{FSID}")] {
            assert!(wrong.parse::<CephFencing>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn self_fencing_needs_a_directory_and_a_lease_of_several_renewals() {
        assert_eq!("/srv//mail/".parse(), Ok(WatchdogFencing(Some("/srv/mail".into()))));
        for wrong in ["on", "mail", "/", "rados:vms"] {
            assert!(wrong.parse::<WatchdogFencing>().is_err(), "{wrong}");
        }
        let invalid = |lease| FencingOptions { lease: Millis(lease), ..FencingOptions::default() }.invalid_value();
        assert_eq!([19_999, 20_000, 1_800_001].map(|lease| invalid(lease).is_some()), [true, false, true]);
    }
}
