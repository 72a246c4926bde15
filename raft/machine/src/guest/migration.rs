//! A requested migration.
//!
//! Live: the target's agent checks that it would overwrite nothing, then the owner's agent carries it out. Offline: the
//! owner's agent releases the stopped guest, then the target's agent defines it and restores its state.

use serde::{Deserialize, Serialize};

use crate::{Added, ClusterTime, HostId, Millis};

/// Room for a user, a DNS name and a port.
const URI_BYTES_MAX: usize = 400;

/// A migration of one guest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Migration {
    /// The target.
    pub to: HostId,
    /// The URI by which the owner's libvirt daemon reaches the target's.
    pub uri: String,
    /// The paths of the host-local disks, TPM state and UEFI variables, which are copied.
    pub copy_files: Vec<String>,
    /// It is aborted this long after the request. In a [`crate::GuestRecord`] this is the time that is left.
    pub timeout: Millis,
    /// Whether QEMU sends memory and disks over TLS.
    pub tls: bool,
    /// Whether libvirt skips its check that shared disks are on a coherent file system.
    pub allow_unsafe: bool,
    /// When it was requested. The state machine sets it.
    pub requested_at: ClusterTime,
    /// Whether the target has passed its check. The state machine sets it.
    pub target_ready: bool,
    /// Whether the guest is stopped. It then needs no connection between the hosts.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub is_offline: Added<bool>,
    /// Whether the owner of a stopped guest refuses to start it, and the log has its last state. The state machine sets
    /// it.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub is_released: Added<bool>,
}

impl Migration {
    /// The longest timeout: a day.
    pub const TIMEOUT_MAX: Millis = Millis(86_400_000);

    /// Returns the request to move a stopped guest.
    pub fn offline(to: HostId) -> Self {
        Self {
            to,
            uri: String::new(),
            copy_files: Vec::new(),
            timeout: Self::TIMEOUT_MAX,
            tls: false,
            allow_unsafe: false,
            requested_at: ClusterTime::default(),
            target_ready: false,
            is_offline: Added(true),
            is_released: Added(false),
        }
    }

    /// Returns whether the next step is the target's, and not the owner's.
    pub fn waits_for_target(&self) -> bool {
        if *self.is_offline { *self.is_released } else { !self.target_ready }
    }

    /// Returns the time until it is aborted.
    pub fn time_left(&self, clock: ClusterTime) -> Millis {
        Millis(self.timeout.0.saturating_sub(clock.since(self.requested_at).0))
    }

    /// Checks a URI. libvirt opens it as root, and other transports and URI parameters can name a command to run.
    pub fn check_uri(uri: &str) -> Result<(), String> {
        let is_plain = |word: &str| {
            word.starts_with(|letter: char| letter.is_ascii_alphanumeric())
                && word.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter))
        };
        let is_server = |server: &str| {
            let (login, port) = server.split_once(':').unwrap_or((server, "0"));
            login.splitn(2, '@').all(is_plain) && is_plain(port) && port.parse::<u16>().is_ok()
        };
        let rest = ["qemu+ssh://", "qemu+tls://", "qemu+tcp://"].iter().find_map(|scheme| uri.strip_prefix(scheme));
        if uri.len() <= URI_BYTES_MAX && rest.and_then(|rest| rest.strip_suffix("/system")).is_some_and(is_server) {
            return Ok(());
        }
        Err("a migration URI is qemu+ssh, qemu+tls or qemu+tcp, then ://[USER@]HOST[:PORT]/system, without parameters"
            .into())
    }
}
