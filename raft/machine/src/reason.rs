//! Reasons for holding a fence, a recovery or an admission back. A rejected entry stores its reason.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::command::Parking;
use crate::id::HostId;
use crate::lifecycle::Hold;
use crate::openstack::evacuation::Stay;
use crate::openstack::service::ServiceState;
use crate::outcome::{Outcome, Refusal};
use crate::state::Proof;
use crate::token::Token;

/// Why a host is not fenced, not recovered or not admitted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// The cluster is disarmed: it records and does not fence.
    Disarmed,
    /// The host is in maintenance.
    Maintenance,
    /// The host is not enrolled.
    NotEnrolled,
    /// The host has no fencing level: only a new boot or a person can prove it dead.
    NoFencingLevel,
    /// As many fences as allowed are in flight.
    FencesInFlight { in_flight: u32, max: u32 },
    /// The storm limit has tripped; `arm` resets it.
    StormBrake,
    /// Too few hosts of the segment would stay healthy.
    MinimumHealthy { healthy: u32, hosts: u32, percent: u8 },
    /// It was fenced and did not report another boot.
    WaitsForNewBoot,
    /// A power order under a permit of its fence may still arrive.
    WaitsForPermits,
    /// Its guests have not all left.
    WaitsForInstances { left: u32 },
    /// Fewer than a majority of controllers receive heartbeats of its present boot.
    WaitsForHeartbeats { heard: u32, needed: u32 },
    /// Every level was tried without a proof; a person is needed.
    NeedsHuman { token: Token },
    /// The host's proof is of a class that the settings do not accept.
    ProofNotEnough { proof: Proof },
    /// Some of its guests may still run on `host`, so they are not started elsewhere yet.
    WaitsForCopies { instances: u32, host: HostId },
    /// Most controllers miss the heartbeats of a host that is up, but too few of them can vote it dead.
    NobodyCanTell { host: HostId },
    /// Controllers may run on it, and without them too few would remain for a quorum.
    BreaksQuorum { remain: u32, needed: u32 },
    /// Some of its guests are down and waiting, because no host can take them at present.
    Parked { instances: u32, why: Parking },
    /// Nova has not listed the host's guests yet.
    WaitsForNova { why: Outcome<()> },
    /// Some of its Nova servers are not evacuated.
    InstancesStay { instances: u32, why: Stay },
    /// Some of its Nova servers are being evacuated, or wait for that.
    InstancesMove { instances: u32 },
    /// The host's compute service has not reached its desired state.
    WaitsForService { why: Outcome<ServiceState> },
    /// The evidence, the segment or an operator speaks against a power-off.
    Host(Hold),
}

impl fmt::Display for Reason {
    #[expect(clippy::too_many_lines, reason = "one arm per reason reads best in one table")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disarmed => f.write_str("the cluster is disarmed; 'quorumfence arm --reason TEXT' lets it fence"),
            Self::Host(hold) => hold.fmt(f),
            Self::Maintenance => f.write_str("the host is in maintenance"),
            Self::NotEnrolled => {
                f.write_str("the host is not enrolled; 'quorumfence host enrol HOST --segment SEGMENT' gives it a segment and a BMC")
            }
            Self::NoFencingLevel => {
                f.write_str("the host has no fencing level; only a new boot or 'host confirm-dead' can prove it dead")
            }
            Self::FencesInFlight { in_flight, max } => write!(f, "{in_flight} of {max} allowed fences are in flight"),
            Self::StormBrake => {
                f.write_str("the storm limit has tripped; look for a common cause, then 'quorumfence arm --reason TEXT' resets it")
            }
            Self::MinimumHealthy { healthy, hosts, percent } => {
                write!(f, "only {healthy} of {hosts} hosts would stay healthy; the segment keeps {percent} %")
            }
            Self::WaitsForNewBoot => f.write_str("fenced; it rejoins by itself after its next boot. If it is off, run 'quorumfence host power on HOST'"),
            Self::WaitsForPermits => f.write_str("a late order of its fence may still arrive; admission waits"),
            Self::WaitsForInstances { left } => {
                write!(f, "{left} of its instances have not left it yet; admission waits")
            }
            Self::WaitsForHeartbeats { heard, needed } => {
                write!(f, "{heard} controllers hear its present boot and {needed} are needed")
            }
            Self::NeedsHuman { token } => {
                write!(
                    f,
                    "no fencing level proved it off (token {token}); power it off by hand, then 'quorumfence host confirm-dead HOST --reason TEXT'"
                )
            }
            Self::ProofNotEnough { proof } => write!(f, "the settings do not accept this proof: {proof}"),
            Self::WaitsForCopies { instances, host } => {
                write!(
                    f,
                    "{instances} of its instances may still run on host {host}; they move once its agent reports that they do not. If {host} is off, 'quorumfence host confirm-dead {host} --reason TEXT' says so"
                )
            }
            Self::NobodyCanTell { host } => {
                write!(
                    f,
                    "most controllers miss its heartbeats, and too few can vote it dead: they have not seen it since they started, or may be cut off themselves. If it hangs, use 'host fence'. If it is off, 'quorumfence host confirm-dead {host} --reason TEXT' says so"
                )
            }
            Self::BreaksQuorum { remain, needed } => {
                write!(
                    f,
                    "a controller that may run on it is needed: without it {remain} would answer, and a quorum is {needed}; bring back any controller that does not answer, or run more of them elsewhere"
                )
            }
            Self::Parked { instances, why } => write!(f, "{instances} instance(s) parked: {why}"),
            Self::WaitsForNova { why: Outcome::Observed(()) } => f.write_str("waiting for Nova to list its instances"),
            Self::WaitsForNova { why: Outcome::Refused(refusal) } => {
                write!(f, "Nova refuses to list the host's instances: {}; see the leader's log", refusal.of_nova())
            }
            Self::WaitsForNova { why: Outcome::Unknown(doubt) } => {
                write!(f, "listing its instances in Nova failed: {}; it is asked again", doubt.of_nova())
            }
            Self::WaitsForService { why: Outcome::Observed(state) } => write!(f, "its compute service {state}"),
            Self::WaitsForService { why: Outcome::Refused(Refusal::PermitEnded) } => {
                f.write_str("its compute service could not be read, so nothing was changed; it is asked again")
            }
            Self::WaitsForService { why: Outcome::Refused(refusal) } => {
                write!(f, "Nova does not change its compute service: {}; see the leader's log", refusal.of_nova())
            }
            Self::WaitsForService { why: Outcome::Unknown(doubt) } => {
                write!(f, "Nova did not confirm the change of its compute service: {}; it is asked again", doubt.of_nova())
            }
            Self::InstancesMove { instances } => {
                write!(f, "{instances} instance(s) are on their way, or wait for Nova")
            }
            Self::InstancesStay { instances, why } => write!(f, "{instances} instance(s) of Nova stay: {why}"),
        }
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SegmentOff => "HA is switched off for its segment",
            Self::Cancelled => {
                "an operator cancelled its fence; only 'host fence' starts another before it is up again"
            }
            Self::Heard => "controllers receive its heartbeats, so it is not powered off",
            Self::Answers => {
                "its agent is silent but the host answers or writes to its storage; check its agent and network, or use 'host fence' if the host hangs"
            }
            Self::Waiting => "it has not been silent for its segment's threshold yet; 'host fence' does not wait",
            Self::PlannedStop => "it announced a stop, and is given time to come back; 'host fence' does not wait",
            Self::Booting => "it was off and is on again, and is given time to boot; 'host fence' does not wait",
            Self::ProbeFailed => "its probes cannot be sent, so it may be running; 'quorumfence doctor' says why",
            Self::Dumping => "it is saving a crash dump, and is given up to ten minutes; 'host fence' does not wait",
            Self::MailboxOpen => "its watchdog's lease is revoked; another host must overwrite its mailbox before the wait begins",
            Self::LeaseRunsOut => "its lease can be renewed nowhere; it counts as fenced once its watchdog must have reset it",
            Self::Blocklisted => "it is in Ceph's blocklist; the entry is removed after its next boot, and admission waits for that",
            Self::NotOff => "most controllers have no reading that it is off, so a fence that may power it off is decided instead",
            Self::PeersReturning => "other hosts of its segment have just come back, and it is given time to follow",
        })
    }
}
