//! The part of the verdict's input that is not in the log. All of it is volatile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::health::protection::Observations;
use crate::id::{ControllerId, HostId, InstanceId, SegmentId, SystemUuid};
use crate::outcome::{Outcome, Refusal};
use crate::policy::Tolerance;
use crate::state::silence::silence_min;
use crate::state::{Host, Settings};
use crate::time::Millis;

/// What the judging controller knows at one moment.
#[derive(Debug, Clone, Default)]
pub struct Inputs {
    /// Its monotonic clock, on which the ages of findings are measured.
    pub now: Millis,
    /// The facts that the forecast needs.
    pub observations: Observations,
    /// The results of each controller's other checks. A controller of release 0.3.0 or earlier has no entry.
    pub checks: BTreeMap<ControllerId, ControllerChecks>,
    /// The address of each voter and learner.
    pub members: BTreeMap<ControllerId, String>,
    /// Whether a change of the voters is under way.
    pub are_voters_changing: bool,
    /// How long a heartbeat's answer lets an agent start guests.
    pub agent_lease: Millis,
    /// The number of power outlets in each level of the hosts that have any. Only the drivers can tell.
    pub outlets: BTreeMap<HostId, Vec<usize>>,
    /// The UUIDs of enrolled devices that the drivers know as vendors' placeholders.
    pub placeholders: BTreeSet<SystemUuid>,
    /// The last result of [`crate::tolerances`].
    pub tolerances: Arc<BTreeMap<SegmentId, Tolerance>>,
}

impl Inputs {
    /// Returns what each controller has found out about a host.
    pub(super) fn checks_of<'a>(&'a self, host: &'a Host) -> impl Iterator<Item = (ControllerId, &'a HostChecks)> {
        self.checks.iter().filter_map(|(id, checks)| Some((*id, checks.hosts.get(&host.id)?)))
    }

    pub(super) fn address(&self, member: ControllerId) -> &str {
        self.members.get(&member).map_or("its address", String::as_str)
    }
}

/// The results of one controller's checks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ControllerChecks {
    /// Hosts about which it has nothing to say are left out.
    pub hosts: BTreeMap<HostId, HostChecks>,
    /// Whether it could not read the boot id of its machine.
    pub lacks_boot_id: bool,
    /// The guest that it runs in.
    pub own_guest: Option<InstanceId>,
    /// Whether it runs in laboratory mode.
    pub is_laboratory: bool,
    /// The troubles of its key rotation and its sign-on.
    pub warnings: Vec<Warning>,
    /// Its last test of OpenStack.
    pub cloud: CloudCheck,
}

/// What one controller has found out about one host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostChecks {
    /// Whether several heartbeats in a row are missing.
    pub is_unheard: bool,
    /// For how long the agent has said that its hypervisor does not answer.
    pub hypervisor_down_for: Option<Millis>,
    /// Whether the agent keeps crashing.
    pub is_crash_looping: bool,
    /// The protected guests that libvirt starts when the host boots.
    pub autostarts: u32,
    /// The probes whose last try failed, by address.
    pub failed_probes: BTreeMap<String, ProbeFailure>,
    /// The power supplies that the BMC lists, if the host has switched outlets.
    pub power_supplies: Option<u32>,
}

impl HostChecks {
    /// Returns whether a host counts as heard. A busy machine gets a second more than a vote would give it.
    pub fn is_heard(settings: &Settings, heartbeat_age: Option<Millis>) -> bool {
        heartbeat_age.is_some_and(|age| age <= silence_min(settings) + Millis(1000))
    }
}

/// The way in which a probe failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeFailure {
    /// No answer came.
    Unanswered,
    /// It could not be sent, for this reason.
    NotSent(String),
}

impl ProbeFailure {
    /// Returns how a probe failed; `None` if it was answered.
    pub fn of(outcome: &Outcome<bool>) -> Option<Self> {
        match outcome {
            Outcome::Observed(true) => None,
            Outcome::Observed(false) | Outcome::Unknown(_) => Some(Self::Unanswered),
            Outcome::Refused(Refusal::Privilege) => Some(Self::NotSent("the system does not permit it".into())),
            Outcome::Refused(_) => Some(Self::NotSent("bad address, no route or an overloaded controller".into())),
        }
    }
}

/// A trouble that a controller describes in its own words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The fact.
    pub what: String,
    /// Why it matters.
    pub meaning: String,
    /// What to do.
    pub advice: String,
}

/// One controller's last test of OpenStack.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CloudCheck {
    /// Whether it accepts any certificate.
    pub is_unverified: bool,
    /// Why Nova did not list its compute services.
    pub failure: Option<String>,
    /// Why it could not test that Cinder and Neutron accept its credential.
    pub untested: Option<String>,
    /// The hosts that do not match exactly one compute service; `None` until Nova has listed those.
    pub mismatches: Option<BTreeMap<HostId, ServiceMismatch>>,
}

/// The reason why a host has no compute service of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceMismatch {
    /// No service has its name. `similar` is the only one with a like name.
    Missing { similar: Option<String> },
    /// Several have its name, in different case.
    Ambiguous,
}
