//! Drains and restores: series of live migrations that the leader drives through the log.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::guest::Migration;
use crate::id::{BootId, HostId, InstanceId};
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;

/// Stands for the target's name in the migration URI.
const PLACEHOLDER: &str = "{host}";

/// How a source's libvirt daemon reaches a target's, unless the operator says otherwise.
pub const DEFAULT_URI: &str = "qemu+ssh://{host}/system";

/// How a running guest is migrated.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LiveOptions {
    /// A migration URI with `{host}` in it.
    pub uri: String,
    /// The migration is aborted after this time.
    pub timeout: Millis,
    /// Encrypts the migration stream.
    pub tls: bool,
    /// Migrates although libvirt considers it unsafe.
    pub allow_unsafe: bool,
}

/// A host's last drain or restore.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Relocation {
    /// Which guests move where.
    pub kind: RelocationKind,
    /// How they move.
    pub options: LiveOptions,
    /// The entry that began it.
    pub began: LogIndex,
    /// The boot of the host that it is about.
    pub boot: BootId,
    /// No migration begins before this time.
    pub not_before: ClusterTime,
    /// The guests that were tried, each once. Only the last can be under way.
    pub guests: Vec<RelocatedGuest>,
    /// Whether an operator wants no further migration.
    pub is_cancelled: bool,
    /// How it ended; `None` while it is open.
    pub end: Option<RelocationEnd>,
}

/// Which guests a relocation moves.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RelocationKind {
    /// The host's guests leave it, and it goes into maintenance for this reason. An empty `to` allows every target.
    Drain { to: BTreeSet<HostId>, reason: String },
    /// The guests that a drain or a recovery took from the host go back.
    Restore,
    /// A restore that the cluster begins by itself, under the segment's policy.
    AutomaticRestore,
}

/// One migration of a relocation.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RelocatedGuest {
    /// The guest.
    pub instance: InstanceId,
    /// Its name.
    pub name: String,
    /// The source.
    pub from: HostId,
    /// The target.
    pub to: HostId,
    /// The paths of the files that are copied.
    pub copy_files: Vec<String>,
    /// When the migration is aborted.
    pub deadline: ClusterTime,
    /// How far it is.
    pub state: MoveState,
}

/// How far a migration is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MoveState {
    /// It was requested.
    UnderWay,
    /// The guest runs on the target.
    Moved,
    /// It failed for this reason.
    Failed(String),
}

/// The next step of a relocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RelocationStep {
    /// Requests a migration.
    Migrate { instance: InstanceId, to: HostId },
    /// Records how the last migration ended.
    Settle,
    /// Ends the relocation.
    End(RelocationEnd),
}

/// How a relocation ended.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RelocationEnd {
    /// Every guest that had to move has moved.
    Done,
    /// The guests with these names could not be moved.
    Incomplete(String),
    /// An operator cancelled it.
    Cancelled,
    /// The host went out of service.
    Interrupted,
}

impl Default for LiveOptions {
    fn default() -> Self {
        Self { uri: DEFAULT_URI.into(), timeout: Millis(3_600_000), tls: false, allow_unsafe: false }
    }
}

impl LiveOptions {
    /// Checks a migration URI with `{host}` in it.
    pub fn check_template(text: &str) -> Result<(), String> {
        Migration::check_uri(&text.replace(PLACEHOLDER, "host"))?;
        // A placeholder before an `@` is part of the user's name, and does not name the target.
        let names_target = text.rsplit('@').next().is_some_and(|server| server.contains(PLACEHOLDER));
        if names_target { Ok(()) } else { Err(format!("write {PLACEHOLDER} where the target's name belongs")) }
    }

    /// Returns the first value that is not valid, by its key in JSON, and why.
    pub fn invalid_value(&self) -> Option<(&'static str, String)> {
        if !(Millis(1)..=Migration::TIMEOUT_MAX).contains(&self.timeout) {
            return Some(("migrationTimeoutMs", "give a migration timeout of 1ms to 24h".into()));
        }
        Self::check_template(&self.uri).err().map(|why| ("uri", why))
    }

    /// Returns the request for one migration.
    pub fn migration(&self, to: &HostId, copy_files: &[String]) -> Migration {
        Migration {
            to: to.clone(),
            uri: self.uri.replace(PLACEHOLDER, to.as_str()),
            copy_files: copy_files.to_vec(),
            timeout: self.timeout,
            tls: self.tls,
            allow_unsafe: self.allow_unsafe,
            requested_at: ClusterTime::default(),
            target_ready: false,
            is_offline: Added(false),
            is_released: Added(false),
        }
    }
}

impl Relocation {
    /// Returns the migration that is under way.
    pub fn under_way(&self) -> Option<&RelocatedGuest> {
        self.guests.last().filter(|guest| guest.state == MoveState::UnderWay)
    }

    /// Returns whether a guest's migration was requested.
    pub fn has_tried(&self, instance: InstanceId) -> bool {
        self.guests.iter().any(|guest| guest.instance == instance)
    }
}

impl RelocationKind {
    /// Returns whether guests leave the host.
    pub fn is_drain(&self) -> bool {
        matches!(self, Self::Drain { .. })
    }

    /// Returns its name in a sentence.
    pub fn noun(&self) -> &'static str {
        if self.is_drain() { "drain" } else { "restore" }
    }
}

/// The rest of a sentence that begins with "the drain" or "the restore".
impl fmt::Display for RelocationEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("is complete"),
            Self::Incomplete(names) => write!(f, "could not move {names}"),
            Self::Cancelled => f.write_str("was cancelled"),
            Self::Interrupted => f.write_str("ended because the host went out of service"),
        }
    }
}
