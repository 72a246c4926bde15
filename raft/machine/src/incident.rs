//! Incidents: the record of one failure, with every guest that it touched. No decision depends on them.
//!
//! | step | when | field |
//! | --- | --- | --- |
//! | It begins. | The host sends its last heartbeat. | `began` |
//! | It is opened. | The host is lost, or a protected guest is down on it. | `opened` |
//! | The host is fenced. | The fence is decided, and later proven. | `decided`, `proven` |
//! | A guest's downtime ends. | It runs again, or is to stay stopped. | [`AffectedGuest::end`] |
//! | It ends. | The host is proven off or back, and no guest is down. | `ended` |
//!
//! `state/incidents.rs` keeps the records. Their times are wall times from the log, so all controllers agree on them.
//! The cluster's clock would leave out the time without a leader, in which guests stay down too.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::{HostId, InstanceId};
use crate::time::{Millis, WallMillis};

/// The state keeps this many incidents, and more while they have not ended.
pub const INCIDENTS_MAX: usize = 2000;
/// A guest that fails again within this time of its restart is in a crash loop, which is one incident.
pub const CRASH_LOOP_GAP: Millis = Millis(300_000);
/// The item of [`Incident::announced_steps`] that marks a crash loop begins with this. The milliseconds for which the
/// guest has run between its failures follow.
const CRASH_LOOP: &str = "crash_loop=";

/// One failure of a host, or of guests on it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Incident {
    /// The number of the event that opened it.
    pub number: u64,
    /// The host.
    pub host: HostId,
    /// What failed.
    pub cause: IncidentCause,
    /// When the guests' downtime began.
    pub began: WallMillis,
    /// When the cluster found the failure.
    pub opened: WallMillis,
    /// When the host's fence was decided.
    pub decided: Option<WallMillis>,
    /// When that fence was proven.
    pub proven: Option<WallMillis>,
    /// When the host was in service again, or left the cluster.
    pub host_back: Option<WallMillis>,
    /// When it ended.
    pub ended: Option<WallMillis>,
    /// If the proof was wrong: until when the host ran. While that is unknown, it is the end of time.
    pub survived_until: Option<WallMillis>,
    /// The guests that it touched.
    pub guests: BTreeMap<InstanceId, AffectedGuest>,
    /// The phase of its last announcement.
    pub announced: Option<IncidentPhase>,
    /// The next steps that were announced, so that each is sent once.
    pub announced_steps: BTreeSet<String>,
}

/// What failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IncidentCause {
    /// The host was found off.
    PowerLoss,
    /// The host stopped answering.
    Silence,
    /// The host rebooted without announcing it.
    Reboot,
    /// An operator had the host fenced.
    Order,
    /// Guests crashed on a healthy host.
    GuestCrash,
    /// Guests hung there.
    GuestHang,
    /// Guests were paused by I/O errors.
    IoError,
    /// Guests were stopped, because they were stalled on storage that their host had lost.
    GuestStall,
    /// The host was fenced, because it had lost the storage of its guests.
    LostStorage,
    /// Guests that should run were not started there, or their starts failed.
    FailedStart,
    /// The host lost the uplink of its guests' networks.
    LostUplink,
    /// Guests went down there in a way that the cluster leaves to a person.
    GuestDown,
}

/// One guest's part in an incident.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct AffectedGuest {
    /// Its name at that time. A server of Nova goes by its UUID until Nova has listed it.
    pub name: String,
    /// Whether it was protected.
    pub is_protected: bool,
    /// When and how its downtime ended.
    pub end: Option<(WallMillis, GuestOutcome)>,
}

/// How a guest's downtime ended.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum GuestOutcome {
    /// It ran again, on this host.
    Runs(HostId),
    /// Its host answered again in the same boot, so it had only been out of the controllers' sight.
    KeptRunning,
    /// It was stopped, deleted or forgotten, and is no longer meant to run.
    LeftStopped,
}

/// What an announcement says about its incidents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum IncidentPhase {
    /// The cluster is dealing with them.
    Working,
    /// The next step is a person's.
    Waiting,
    /// They have ended.
    Ended,
}

/// One message about incidents.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IncidentNews {
    /// Their numbers.
    pub incidents: BTreeSet<u64>,
    /// Their phase.
    pub phase: IncidentPhase,
    /// Whether it is the first message about one of them.
    pub is_first: bool,
    /// Whether one of them has waited for a person before.
    pub has_waited: bool,
    /// The patterns of the advice that it gives.
    pub steps: BTreeSet<String>,
    /// Its lines.
    pub text: String,
    /// The page in the console; empty if the leader serves none.
    pub link: String,
}

impl IncidentCause {
    /// Returns its name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::PowerLoss => "power_loss",
            Self::Silence => "silence",
            Self::Reboot => "reboot",
            Self::Order => "order",
            Self::GuestCrash => "guest_crash",
            Self::GuestHang => "guest_hang",
            Self::IoError => "io_error",
            Self::GuestStall => "guest_stall",
            Self::LostStorage => "lost_storage",
            Self::FailedStart => "failed_start",
            Self::LostUplink => "lost_uplink",
            Self::GuestDown => "guest_down",
        }
    }

    /// Returns whether the host itself failed.
    pub fn is_host_failure(self) -> bool {
        matches!(self, Self::PowerLoss | Self::Silence | Self::Reboot | Self::Order | Self::LostStorage)
    }
}

impl Incident {
    /// Returns an incident without guests that begins when it is opened.
    pub fn new(number: u64, host: HostId, cause: IncidentCause, opened: WallMillis) -> Self {
        Self {
            number,
            host,
            cause,
            began: opened,
            opened,
            decided: None,
            proven: None,
            host_back: None,
            ended: None,
            survived_until: None,
            guests: BTreeMap::new(),
            announced: None,
            announced_steps: BTreeSet::new(),
        }
    }

    /// Returns whether it was opened again because its guests keep failing.
    pub fn is_crash_loop(&self) -> bool {
        self.time_between_failures().is_some()
    }

    /// Returns how long the guest of a crash loop has run between its failures.
    fn time_between_failures(&self) -> Option<Millis> {
        self.announced_steps.iter().find_map(|step| step.strip_prefix(CRASH_LOOP)?.parse().ok()).map(Millis)
    }

    /// Records that its guest has failed again, after a run of this length.
    pub(crate) fn note_run_before_failure(&mut self, run: Millis) {
        let total = self.time_between_failures().unwrap_or_default() + run;
        self.announced_steps.retain(|step| !step.starts_with(CRASH_LOOP));
        self.announced_steps.insert(format!("{CRASH_LOOP}{}", total.0));
    }

    /// Returns the time from its beginning until a moment.
    pub fn elapsed(&self, at: WallMillis) -> Millis {
        Millis(at.0.saturating_sub(self.began.0))
    }

    /// Returns the same without the runs of a crash loop.
    pub(crate) fn downtime_until(&self, at: WallMillis) -> Millis {
        Millis(self.elapsed(at).0.saturating_sub(self.time_between_failures().unwrap_or_default().0))
    }

    /// Returns how long a guest was down, or has been by now.
    pub fn downtime(&self, guest: &AffectedGuest, now: WallMillis) -> Millis {
        match &guest.end {
            None => self.downtime_until(now),
            Some((_, GuestOutcome::KeptRunning)) => Millis::ZERO,
            Some((at, GuestOutcome::Runs(_) | GuestOutcome::LeftStopped)) => self.downtime_until(*at),
        }
    }

    /// Returns the guests that are still down.
    pub fn down_guests(&self) -> impl Iterator<Item = (&InstanceId, &AffectedGuest)> {
        self.guests.iter().filter(|(_, guest)| guest.end.is_none())
    }

    /// Returns how long it took until the last protected guest ran again; `None` while one is down, or if none was started.
    pub fn recovery_time(&self) -> Option<Millis> {
        let mut last_start = None;
        for guest in self.guests.values().filter(|guest| guest.is_protected) {
            if let (at, GuestOutcome::Runs(_)) = guest.end.as_ref()? {
                last_start = last_start.max(Some(*at));
            }
        }
        Some(self.elapsed(last_start?))
    }

    /// Returns whether a guest was started elsewhere while the host, against its proof, still ran.
    pub fn ran_twice(&self, guest: &AffectedGuest) -> bool {
        let Some((started, GuestOutcome::Runs(host))) = &guest.end else { return false };
        *host != self.host && Some(*started) <= self.survived_until
    }
}
