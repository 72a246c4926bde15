//! One instance of a fenced host, and how far its evacuation is.

use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::{LATE_CALL, Route, TargetFailures, doubled};
use crate::added::Added;
use crate::id::HostId;
use crate::openstack::evacuation::{NovaInstance, NovaState, Stay};
use crate::segment::Platform;
use crate::state::Settings;
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;

/// An evacuation that takes longer is stuck and not counted as in flight: eight of them would block all others.
const SLOW_AFTER: Millis = Millis(120_000);

/// One instance of a fenced host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evacuee {
    /// Nova's record of it before the evacuation.
    pub instance: NovaInstance,
    /// How far it is.
    pub stage: EvacuationStage,
    /// Failed evacuations.
    pub failures: u32,
    /// The next intent waits for this.
    pub not_before: ClusterTime,
    /// A permitted call may still reach Nova until then.
    pub quiet_from: ClusterTime,
    /// The last reason for staying that was recorded as an event, so that repeated failures are recorded once.
    pub told: Option<Stay>,
    /// Its current target, and the targets that failed.
    #[serde(default)]
    pub route: Route,
    /// Whether its tags were read after the plan, and ask to move it.
    #[serde(default)]
    pub is_wanted: bool,
    /// Its evacuations that failed on a target.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub target_failures: Added<TargetFailures>,
}

/// `is_wanted` is hashed only when set, so that older releases compute the same digest.
impl Hash for Evacuee {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self { instance, stage, failures, not_before, quiet_from, told, route, is_wanted, target_failures } = self;
        (instance, stage, failures, not_before, quiet_from, told, route).hash(state);
        if *is_wanted {
            is_wanted.hash(state);
        }
        target_failures.hash(state);
    }
}

/// How far an instance's evacuation is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EvacuationStage {
    /// It waits for its first attempt, or for a retry.
    Waiting,
    /// This intent is committed, and its outcome is not.
    Begun(LogIndex),
    /// It stays where it is.
    Stays(Stay),
    /// It is on this host.
    Evacuated(HostId),
}

impl Evacuee {
    /// Returns what would become of an instance if its host were fenced now, in a segment whose instances are of that
    /// platform.
    pub fn of(instance: &NovaInstance, platform: Platform) -> Self {
        let is_lost = instance.has_local_disk && platform != Platform::NovaSharedDisks;
        let stage = match instance.state {
            NovaState::Other => EvacuationStage::Stays(Stay::State),
            NovaState::Moving => EvacuationStage::Stays(Stay::Unclear),
            NovaState::OptedOut => EvacuationStage::Stays(Stay::OptedOut),
            NovaState::NotOptedIn => EvacuationStage::Stays(Stay::NotOptedIn),
            NovaState::Broken => EvacuationStage::Stays(Stay::Broken),
            NovaState::Paused => EvacuationStage::Stays(Stay::Paused),
            NovaState::Resized => EvacuationStage::Stays(Stay::Resized),
            NovaState::Shelved => EvacuationStage::Stays(Stay::Shelved),
            NovaState::Running | NovaState::Stopped if is_lost => EvacuationStage::Stays(Stay::LocalDisk),
            NovaState::Running | NovaState::Stopped => EvacuationStage::Waiting,
        };
        let told = match stage {
            EvacuationStage::Stays(why) => Some(why),
            EvacuationStage::Waiting | EvacuationStage::Begun(_) | EvacuationStage::Evacuated(_) => None,
        };
        Self {
            instance: instance.clone(),
            stage,
            failures: 0,
            not_before: ClusterTime::default(),
            quiet_from: ClusterTime::default(),
            told,
            route: Route::default(),
            is_wanted: false,
            target_failures: Added::default(),
        }
    }

    /// Returns the intent whose outcome is not known.
    pub fn intent(&self) -> Option<LogIndex> {
        match self.stage {
            EvacuationStage::Begun(intent) => Some(intent),
            EvacuationStage::Waiting | EvacuationStage::Stays(_) | EvacuationStage::Evacuated(_) => None,
        }
    }

    /// Returns why it stays, while it does.
    pub fn stays(&self) -> Option<Stay> {
        match self.stage {
            EvacuationStage::Stays(why) => Some(why),
            EvacuationStage::Waiting | EvacuationStage::Begun(_) | EvacuationStage::Evacuated(_) => None,
        }
    }

    /// Returns whether its evacuation has begun and is overdue.
    pub(super) fn hangs(&self, clock: ClusterTime) -> bool {
        self.intent().is_some() && clock.after(LATE_CALL) >= self.quiet_from.after(SLOW_AFTER)
    }

    /// Returns whether Nova may be asked to move it.
    pub(super) fn is_due(&self) -> bool {
        self.stage == EvacuationStage::Waiting || self.stays().is_some_and(Stay::may_change)
    }

    /// Lets it wait for another attempt. One that was parked is shown as parked meanwhile.
    pub(super) fn queue_again(&mut self, not_before: ClusterTime) {
        self.stage = match self.told {
            // Only the watch brings such a server here, once it is no longer unclear.
            None | Some(Stay::Unclear) => EvacuationStage::Waiting,
            Some(why) => EvacuationStage::Stays(why),
        };
        self.not_before = not_before;
    }

    /// Records a failed attempt. The instance is parked if it needs an operator, finds no host or failed too often;
    /// retries are slow from then on. Returns whether to emit an event.
    pub(super) fn failed(&mut self, why: Stay, settings: &Settings, clock: ClusterTime) -> bool {
        self.failures += 1;
        let may_pass =
            matches!(why, Stay::Failed | Stay::Refused(_) | Stay::NoAnswer | Stay::OrderFailed | Stay::TagsUnread);
        let is_parked = !may_pass || self.failures >= settings.max_restart_attempts;
        let pause = if is_parked { settings.human_retry_pause } else { settings.retry_pause };
        self.not_before = clock.after(doubled(pause, self.failures - 1));
        self.stage = if is_parked { EvacuationStage::Stays(why) } else { EvacuationStage::Waiting };
        is_parked && self.told.replace(why) != Some(why)
    }
}
