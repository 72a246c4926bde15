//! Texts about guests and incidents.

use std::fmt;

use crate::desired::OutageCause;
use crate::guest::{CanStart, GuestEvent, START_QUESTIONS_MAX, StateKind};
use crate::incident::IncidentCause;
use crate::state::{Host, Instance, State};

impl fmt::Display for GuestEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Requested(action) => write!(f, "requested {action}"),
            Self::Done(action) => write!(f, "carried out {action}"),
            Self::Failed(reason) => write!(f, "the request failed: {reason}"),
            Self::Forgotten(name) => write!(f, "{name} was removed from the registry"),
            Self::CopyStopped { was_only: false } => f.write_str("a second copy was stopped"),
            Self::CopyStopped { was_only: true } => f.write_str("a copy was stopped, and no other copy is running"),
            Self::KeepsCrashing(restarts) => write!(f, "it failed again after {restarts} restart(s), and is parked"),
            Self::Fault(kind) => write!(f, "it {kind}"),
            Self::ProvenStopped => f.write_str("it is proven stopped, and moves to another host"),
            Self::MigrationAsked => f.write_str("Nova is asked to live-migrate it away"),
            Self::StartedTwice => f.write_str("it was started there while another host was running it"),
            Self::RecordsLeftBehind(records) => {
                write!(f, "it was recovered without libvirt's records of {records}; the data is still in its images")
            }
            Self::Down(cause) => write!(f, "it should run, and is down: {cause}"),
            Self::WaitTimedOut(rule) => {
                write!(f, "its wait under rule {rule} has timed out, so it starts out of order")
            }
            Self::EvacuationFailed(why) => write!(f, "its evacuation to this host failed: {why}"),
            Self::ProtectionLost => {
                f.write_str("it is no longer protected, because its definition was changed on its host")
            }
            Self::StateLeftBehind(kinds) => {
                write!(f, "recovered without the state of its former host ({})", StateKind::list(kinds))
            }
        }
    }
}

impl fmt::Display for OutageCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Crash => "it crashed",
            Self::Hang => "it hung",
            Self::HostBoot | Self::Autostart => "it has not started since its host's boot",
            Self::Restart | Self::Recovery => "it has not started yet",
            Self::IoError => "it gets I/O errors",
            Self::Stall => "its QEMU or its disks do not answer",
            Self::LostStorage => "its host has lost its storage",
            Self::LostUplink => "its host has lost the uplink of its networks",
            Self::NotRestarted => "it failed while the cluster was not allowed to restart it",
            Self::KeepsCrashing => "it has used up its restarts",
            Self::NotRecovered => "it went down with its host while the cluster was not allowed to recover it",
            Self::SavedOnLostHost => "somebody had saved it when its host failed or rebooted",
            Self::Unexplained => "it has ended, and nothing says why",
            Self::MigratedAway => "it left by live migration, and no host reports it",
            Self::LostInMigration => "it was lost in the middle of a migration or a start",
            Self::LostDefinition => "its host has booted without its definition",
            Self::Unconfirmed => "its disks have not been confirmed since the restore",
        })
    }
}

impl State {
    /// Says what a guest that is held back waits for.
    pub fn why_held(&self, guest: &Instance) -> Option<String> {
        let rule = self.holding_rule(guest)?;
        let order = rule.start_order()?;
        let what = match self.first_unready(order) {
            Some(first) if order.needs_agent => format!("the guest agent of {}", first.name),
            Some(first) => first.name.clone(),
            None => "the delay".into(),
        };
        Some(format!("it waits for {what} under rule {}, at most {} s", rule.id, order.timeout.0 / 1000))
    }
}

impl Host {
    /// Says why it has given no answer about a guest, as the rest of a sentence that begins with its name.
    pub fn why_start_is_unknown(&self, guest: &Instance) -> Option<String> {
        // The guests of older agents are compared with hosts by the names of what they need.
        guest.record()?;
        let Some(checks) = self.start_checks() else {
            return Some("has an agent that is too old to check its definition".into());
        };
        match self.can_start(guest) {
            Some(CanStart::Yes | CanStart::No(_)) => None,
            Some(CanStart::Unknown(why)) => Some(format!("cannot tell whether it could start it: {why}")),
            None if checks.answers.len() >= START_QUESTIONS_MAX => {
                Some(format!("checks {START_QUESTIONS_MAX} other guests, which is the limit"))
            }
            None => Some("has not checked its definition yet".into()),
        }
    }
}

impl IncidentCause {
    /// Says what happened to or on these hosts, as a sentence without its full stop.
    pub fn describe(self, hosts: &str) -> String {
        match self {
            Self::PowerLoss => format!("{hosts} lost power"),
            Self::Silence => format!("{hosts} stopped answering"),
            Self::Reboot => format!("{hosts} rebooted unexpectedly"),
            Self::Order => format!("An operator fenced {hosts}"),
            Self::GuestCrash => format!("A guest crashed on {hosts}"),
            Self::GuestHang => format!("A guest hung on {hosts}"),
            Self::IoError => format!("A guest got I/O errors on {hosts}"),
            Self::GuestStall | Self::LostStorage => format!("{hosts} lost the storage of its guests"),
            Self::FailedStart => format!("A guest did not start on {hosts}"),
            Self::LostUplink => format!("{hosts} lost the uplink of its guests"),
            Self::GuestDown => format!("A guest went down on {hosts}"),
        }
    }
}
