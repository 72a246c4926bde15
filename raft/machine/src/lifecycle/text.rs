//! Messages about a host's lifecycle.

use std::fmt;

use super::{Hold, HostEvent, HostStep, StopKind};
use crate::event::describe_failure;
use crate::{HostLabel, ReactionStep, RelocationKind};

impl fmt::Display for HostStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fence { reason, force: false, .. } => write!(f, "fence it: {reason}"),
            Self::Fence { reason, force: true, .. } => write!(f, "fence it, even if it is heard: {reason}"),
            Self::Cancel { reason } => write!(f, "cancel its fence: {reason}"),
            Self::PowerOn => f.write_str("power it on"),
            Self::EndQuarantine => f.write_str("end its quarantine"),
            Self::Vouch { reason, .. } => write!(f, "vouch for a fencing level: {reason}"),
            Self::Declare => f.write_str("expect its agent"),
            Self::Remove => f.write_str("remove it from the cluster"),
            Self::Withdraw => f.write_str("withdraw its fence"),
            Self::PowerPermit { executor, .. } => write!(f, "let {executor} switch its power"),
            Self::PowerResult { .. } => f.write_str("result of switching its power"),
            Self::Drill { level: None, .. } => f.write_str("drill its fencing levels"),
            Self::Drill { level: Some(level), .. } => write!(f, "drill its fencing level {}", u16::from(*level) + 1),
            Self::Fallback(step) => step.fmt(f),
            Self::Monitor => f.write_str("act on its monitors"),
            Self::Reaction(ReactionStep::Hurry) => f.write_str("recover its guests without further wait"),
            Self::Reaction(_) => f.write_str("react to its partial failure"),
            Self::RecoveryDrill { guest } => write!(f, "drill the recovery of {guest}"),
            Self::RecoveryTour { guest } => write!(f, "drill the recovery of {guest} on every target"),
            Self::DrillAdvance { .. } | Self::RecoveryDrillAdvance => f.write_str("go on with its drill"),
            Self::DeviceRead { device, power, .. } => write!(f, "device {device} read {power} while it was running"),
        }
    }
}

/// The rest of a sentence that begins with the host's name.
impl fmt::Display for HostEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StopAnnounced(StopKind::Agent) => f.write_str("announced that its agent is stopping"),
            Self::StopAnnounced(StopKind::Host) => f.write_str("announced a shutdown or reboot"),
            Self::AgentResumed => f.write_str("has its agent running again"),
            Self::FenceOrdered { reason, force } => {
                write!(f, "is to be fenced by an operator's {}order: {reason}", if *force { "forced " } else { "" })
            }
            Self::FenceCancelled { reason } => write!(f, "had its fence cancelled: {reason}"),
            Self::OrderLapsed => f.write_str("was not powered off: the operator's order was held back, and has lapsed"),
            Self::ReadsOff => f.write_str("reads off, so its fence sends no power-off"),
            Self::FenceWithdrawn { token, why } => write!(f, "had its fence withdrawn, token {token}: {why}"),
            Self::FencedBootHeard => f.write_str("was declared fenced but is still running; its guests may run twice"),
            Self::PowerRequested(power) => write!(f, "is to be powered {power}"),
            Self::PowerChanged(power) => write!(f, "is powered {power}"),
            Self::PowerFailed { power, why } => write!(f, "could not be powered {power}: {}", describe_failure(why)),
            Self::Quarantined => f.write_str("was lost three times in an hour, and is quarantined for two hours"),
            Self::QuarantineEnded => f.write_str("is out of quarantine"),
            Self::Monitor(what) => what.fmt(f),
            Self::Fallback(what) => what.fmt(f),
            Self::RecoveryDrill(drill) => drill.fmt(f),
            Self::Reaction { failure, what } => f.write_str(&what.describe(*failure)),
            Self::Vouched { devices, reason } => {
                write!(f, "can be fenced by {devices}, as an operator vouches: {reason}")
            }
            Self::DrillSilenced { other } => {
                write!(f, "may have a device of host {other}, which fell silent in the drill")
            }
            Self::Labelled(labels) if labels.is_empty() => f.write_str("has no labels now"),
            Self::Labelled(labels) => write!(f, "has the labels {}", HostLabel::written(labels).join(", ")),
            Self::RelocationBegan(RelocationKind::Drain { reason, .. }) => write!(f, "is being drained: {reason}"),
            Self::RelocationBegan(RelocationKind::Restore) => f.write_str("gets its guests back"),
            Self::RelocationBegan(RelocationKind::AutomaticRestore) => {
                f.write_str("gets its guests back once it has been stable")
            }
            Self::RelocationEnded { is_drain: true, end } => write!(f, "had a drain that {end}"),
            Self::RelocationEnded { is_drain: false, end } => write!(f, "had a restore that {end}"),
            Self::Removed => f.write_str("was removed from the cluster"),
            Self::DeviceTrusted { device } => write!(f, "reads on at device {device}, which is now trusted"),
            Self::DeviceDistrusted { device } => {
                write!(f, "was running while device {device} read off; no fence uses that device now")
            }
            Self::DrillStarted { level } => write!(f, "begins the drill of level {}", u16::from(*level) + 1),
            Self::DrillPassed { level, off_took, boot_took } => write!(
                f,
                "passed the drill of level {}: off after {off_took}, admitted {boot_took} after the power-on",
                u16::from(*level) + 1
            ),
            Self::DrillFailed { level, why } => write!(f, "failed the drill of level {}: {why}", u16::from(*level) + 1),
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
