//! Evacuation types: Nova's instances on a fenced host, and the results of moving them.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::id::{HostId, InstanceId};
use crate::outcome::Refusal;
use crate::time::Millis;

/// One instance as Nova lists it on a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NovaInstance {
    /// Nova's UUID of it.
    pub id: InstanceId,
    /// Its name.
    pub name: String,
    /// Its state in Nova.
    pub state: NovaState,
    /// Whether it has a disk on the host that its owner has not declared expendable. Without shared storage that disk
    /// is lost with the host.
    pub has_local_disk: bool,
    /// Its server group. Members must be placed one at a time, or Nova refuses both of two.
    pub group: Option<String>,
    /// The id of its last finished evacuation; 0 if there was none. Later ones belong to this fence.
    pub last_migration: u64,
    /// Evacuations up to this number that failed did nothing on the other host.
    pub harmless_to: u64,
    /// Recovery order, higher first.
    pub priority: u16,
    /// Whether its opt-in depends on image or aggregate tags that could not be read.
    #[serde(default)]
    pub tags_unread: bool,
    /// The state that it gets back on its new host. Nova starts it there first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
}

/// A state that Nova does not keep in an evacuation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Restore {
    /// It was paused.
    Paused,
    /// It was suspended.
    Suspended,
    /// It was in ERROR, and its guest ran.
    Error,
    /// It was in ERROR, and its guest did not run.
    ErrorStopped,
}

/// `tags_unread` and `restore` are hashed only when set, so that older releases compute the same digest.
impl Hash for NovaInstance {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self {
            id,
            name,
            state,
            has_local_disk,
            group,
            last_migration,
            harmless_to,
            priority,
            tags_unread,
            restore,
        } = self;
        (id, name, state, has_local_disk, group, last_migration, harmless_to, priority).hash(hasher);
        if *tags_unread {
            tags_unread.hash(hasher);
        }
        restore.iter().for_each(|restore| restore.hash(hasher));
    }
}

/// An instance's state in Nova, as far as it matters to an evacuation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NovaState {
    /// It runs.
    Running,
    /// It is stopped, and stays so.
    Stopped,
    /// Anything else, such as being built or deleted. Nova does not move it as it is.
    Other,
    /// It was on its way to another host, and may run there by now.
    Moving,
    /// Its owner wants it to stay.
    OptedOut,
    /// It is not tagged for evacuation, and its segment moves only tagged instances.
    NotOptedIn,
    /// It is in ERROR, and was not running or its segment ignores such instances.
    Broken,
    /// It is paused, suspended or in rescue.
    Paused,
    /// It was resized, and nobody confirmed that.
    Resized,
    /// It is shelved.
    Shelved,
}

/// How one evacuation ended.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Ending {
    /// The instance is on this host, in its previous power state.
    On(HostId),
    /// Nova found no host for it. This is the number of the evacuation that ended so.
    NoHost(u64),
    /// The host that Nova chose did not take it. This is the number of the evacuation that ended so.
    Failed(u64),
    /// Nova began it on another host and failed, or never finished. The guest may run there.
    Unclear,
    /// Nova has no record of the evacuation: the call never arrived.
    NeverBegan,
    /// Nothing was begun, because the host's compute service is up again.
    HostIsUp,
    /// The instance was deleted.
    Deleted,
    /// Nova began it on a known host, where it failed or which died. The guest may run there.
    Stranded(Box<TargetAttempt>),
    /// Nova's conductor gave the order up before it chose a target. This is the number of that evacuation.
    OrderFailed(u64),
    /// No evacuation has begun: the failure of its host cut a migration or a resize off.
    CutOff(Box<CutOffMove>),
}

/// A migration or a resize that cannot go on, because the host on which Nova has the server is dead.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CutOffMove {
    /// The server, as a survey would have listed it without that task.
    pub instance: NovaInstance,
    /// The host at the other end. The guest may run there.
    pub other_host: HostId,
}

/// An evacuation that its target has begun.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TargetAttempt {
    /// Nova's number of it.
    pub migration: u64,
    /// The target.
    pub target: HostId,
    /// Whether the target has given it up. Otherwise it may yet start the guest, for as long as it lives.
    pub has_failed: bool,
    /// Nova's message about the failure, on one line; empty if there is none.
    pub fault: String,
}

/// Why an instance stays where it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Stay {
    /// Its disk is on the dead host; elsewhere it would be rebuilt from its image.
    LocalDisk,
    /// It neither runs nor is stopped.
    State,
    /// It was deleted meanwhile.
    Deleted,
    /// Its host came back first.
    HostIsBack,
    /// Nova finds no host for it; tried again.
    NoHost,
    /// No host that Nova chose took it; tried again.
    Failed,
    /// Nova refuses to move it, or with [`Refusal::PermitEnded`] its owner wants its disks after all; tried again.
    Refused(Refusal),
    /// It may run on another host already. An operator has to check.
    Unclear,
    /// It was stopped and Nova found no host for it. Nova starts what it moves after that.
    WouldStart,
    /// Its host was taken out of its segment first.
    Released,
    /// The compute service of its host is up again, so it may run there; tried again.
    HostSpeaks,
    /// Nova did not take the call, nor say why; tried again.
    NoAnswer,
    /// Its owner wants it to stay.
    OptedOut,
    /// It is not tagged for evacuation, and its segment moves only tagged instances.
    NotOptedIn,
    /// It is in ERROR, and was not running or its segment ignores such instances.
    Broken,
    /// It is paused, suspended or in rescue.
    Paused,
    /// It was resized, and nobody confirmed that.
    Resized,
    /// It is shelved.
    Shelved,
    /// Its segment has no reserved host, and its method allows no other; tried again.
    NoReservedHost,
    /// Its opt-in depends on image or aggregate tags that cannot be read; tried again.
    TagsUnread,
    /// Too many targets failed to start it.
    FailedTooOften,
    /// Nova's conductor gave the order up before it chose a target; tried again.
    OrderFailed,
}

impl Stay {
    /// Returns whether a retry may succeed.
    pub fn may_change(self) -> bool {
        match self {
            Self::LocalDisk
            | Self::State
            | Self::Deleted
            | Self::HostIsBack
            | Self::Unclear
            | Self::WouldStart
            | Self::Released
            | Self::OptedOut
            | Self::NotOptedIn
            | Self::Broken
            | Self::Paused
            | Self::Resized
            | Self::Shelved
            | Self::FailedTooOften => false,
            Self::NoHost
            | Self::Failed
            | Self::Refused(_)
            | Self::HostSpeaks
            | Self::NoAnswer
            | Self::OrderFailed
            | Self::NoReservedHost
            | Self::TagsUnread => true,
        }
    }
}

impl fmt::Display for Stay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LocalDisk => f.pad("a disk of it is on the dead host, so moving it would lose that data"),
            Self::State => f.pad("it was neither active nor stopped, so Nova cannot move it"),
            Self::Deleted => f.pad("it was deleted"),
            Self::HostIsBack => f.pad("the host came back before it was moved; start it there if it stays off"),
            Self::FailedTooOften => f.pad("its evacuation failed again and again; mend the cause, then evacuate it"),
            Self::NoHost => f.pad("Nova finds no host for it; it is tried again"),
            Self::Failed => f.pad("no host that Nova chose took it; it is tried again"),
            Self::Refused(Refusal::PermitEnded) => {
                f.pad("its owner no longer gives up its disk on the dead host; it is tried again")
            }
            Self::Refused(refusal) => write!(f, "Nova refuses to move it, {}; it is tried again", refusal.of_nova()),
            Self::Unclear => {
                f.pad("Nova may have started it on another host, or may still do so; look before you evacuate it")
            }
            Self::NoAnswer => f.pad("Nova does not take the call, and does not say why; it is tried again"),
            Self::OrderFailed => f.pad("Nova failed before it chose a host, as without a scheduler; it is tried again"),
            Self::OptedOut => f.pad("its metadata says quorumfence:policy=ignore"),
            Self::NotOptedIn => f.pad("no tag asks to move it, and its segment does not evacuate all instances"),
            Self::Broken => f.pad("it is in ERROR, and it did not run or its segment ignores such instances"),
            Self::Paused => f.pad("it was paused, suspended or in rescue; the rule restore_states moves the first two"),
            Self::Resized => f.pad("its resize is not confirmed, and the host that it came from holds a copy"),
            Self::Shelved => f.pad("it is shelved, so it did not run"),
            Self::NoReservedHost => f.pad("no reserved host can take it; 'quorumfence host reserve' names one"),
            Self::TagsUnread => f.pad("the tags of its image or aggregates cannot be read; they are read again"),
            Self::HostSpeaks => f.pad("nova-compute is up on its host, where it may run; it is checked again"),
            Self::Released => f.pad("its host was taken out of its segment before it was moved"),
            Self::WouldStart => f.pad("it was stopped, Nova found no host for it, and would start it at the next try"),
        }
    }
}

/// A segment's limits on evacuations. Zero stands for the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EvacuationLimits {
    /// No further evacuation begins while this many are in flight.
    pub at_once: u32,
    /// An evacuation that takes longer needs a person.
    pub timeout: Millis,
}

/// New values of [`EvacuationLimits`]; `None` leaves a value as it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvacuationLimitsPatch {
    /// The evacuations in flight at once.
    pub at_once: Option<u32>,
    /// The time after which one needs a person.
    pub timeout: Option<Millis>,
}

impl EvacuationLimits {
    /// Each target carries out its evacuations one after the other, so more would mostly wait there.
    const AT_ONCE_DEFAULT: u32 = 8;

    /// Each evacuation in flight polls Nova.
    pub const AT_ONCE_MAX: u32 = 200;

    /// A target may first have to download a large image.
    const TIMEOUT_DEFAULT: Millis = Millis(1_200_000);

    /// Nova's own calls time out after a minute.
    const TIMEOUT: RangeInclusive<Millis> = Millis(60_000)..=Millis(86_400_000);

    /// Returns the number of evacuations at once that is in force.
    pub fn at_once(&self) -> usize {
        let count = if self.at_once == 0 { Self::AT_ONCE_DEFAULT } else { self.at_once };
        count as usize
    }

    /// Returns the timeout that is in force.
    pub fn timeout(&self) -> Millis {
        if self.timeout == Millis::ZERO { Self::TIMEOUT_DEFAULT } else { self.timeout }
    }

    /// Returns the first value that is out of range, by its key in JSON, and why it is refused.
    pub(crate) fn invalid_value(&self) -> Option<(&'static str, String)> {
        if self.at_once > Self::AT_ONCE_MAX {
            let why =
                format!("the evacuations at once are a number from 1 to {}, or 0 for the default", Self::AT_ONCE_MAX);
            return Some(("evacuationsAtOnce", why));
        }
        if !Self::TIMEOUT.contains(&self.timeout()) {
            let why = "the timeout of an evacuation is a time from 1 min to 24 h, or 0 for the default";
            return Some(("evacuationTimeoutMs", why.into()));
        }
        None
    }
}
