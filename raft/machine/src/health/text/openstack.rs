//! Texts about Nova's servers and services, and about Masakari's notifications.

use std::fmt;

use crate::openstack::notification::{Finding, NoticeKind};
use crate::openstack::restart::{Remedy, RestartEnding};
use crate::openstack::service::{Reserve, ServiceChange};

impl fmt::Display for NoticeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HostStopped => "it stopped",
            Self::HostStarted => "it started",
            Self::Process => "something happened to a process of it",
            Self::Instance => "something happened to an instance on it",
        })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Recovered { started } => write!(f, "the host was proven dead; {started} instance(s) run elsewhere"),
            Self::Parked { parked: 0 } => {
                f.write_str("the host was proven dead; Nova has not listed its instances, so they may be off")
            }
            Self::Parked { parked } => {
                write!(f, "the host was proven dead; {parked} instance(s) have not been recovered")
            }
            Self::HostLives => f.write_str("a quorum sees the host alive, so nothing is recovered"),
            Self::Maintenance => f.write_str("the host is in maintenance, so nothing is recovered"),
            Self::NotWatched => f.write_str("the host is in no segment or was never admitted, so nothing is recovered"),
            Self::EvacuationDisabled => f.write_str("evacuation is switched off for the segment"),
            Self::HostStarted => f.write_str("a host that started needs no recovery"),
            Self::NotActedOn => f.write_str("notifications of this type are only recorded"),
            Self::NovaKnows => f.write_str("its compute service is up to date in Nova; the host is still monitored"),
            Self::Instance { instance, ending } => write!(f, "instance {instance} {ending}"),
            Self::Resolved => f.write_str("the failure is over"),
            Self::Degraded => f.write_str("the failure lasts, so the host is degraded and takes no guests"),
            Self::Expired => f.write_str("the host was neither seen alive nor recovered within a day"),
        }
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reboot => "reboot",
            Self::Migrate => "migrate",
        })
    }
}

impl fmt::Display for RestartEnding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Restarted => "runs again",
            Self::Moved => "runs again, on another host as it crashed too often on this one",
            Self::NotMoved => "was restarted, and was not seen to leave the host on which it crashes",
            Self::NotOptedIn => "is not restarted: its tags do not ask for it",
            Self::Gone => "is not restarted: Nova does not have it on this host",
            Self::LeftAlone => "is left alone: somebody stopped or started it, or it is neither active nor stopped",
            Self::Held => "is left alone: recovery is disarmed or switched off, or its host is in maintenance",
            Self::Failed => "does not run after its reboot; 'openstack server event list' says why",
            Self::Refused => "is not restarted: Nova accepted no request; the leader's log says why",
            Self::KeepsCrashing => "has had all restarts of this hour; find out why it crashes, and start it by hand",
            Self::TooOld => "is not restarted: the report is over half an hour old, or the monitor's clock is behind",
            Self::HostFailed => "is left to the recovery of its host; if it is off after that, start it by hand",
            Self::TooMany => "is not restarted: too many others wait for that; start it by hand",
            Self::Expired => "was not seen running within half an hour; look at it, and at the leader's log",
        })
    }
}

impl fmt::Display for Reserve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::No => f.write_str("is not reserved"),
            Self::Reserved => f.write_str("is reserved"),
            Self::StandsIn(host) => write!(f, "leaves the reserve and stands in for {host}"),
        }
    }
}

impl fmt::Display for ServiceChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reserve(reserve) => reserve.fmt(f),
            Self::Told(state) => write!(f, "has a compute service that {state}"),
            Self::Returns => f.write_str("is on probation before it is marked up in Nova"),
            Self::StaysDown => f.write_str(
                "stays down in Nova, as an instance of it may run elsewhere; settle that, and bring it back by hand",
            ),
        }
    }
}
