//! A requested migration, and the check of its URI.
//!
//! In a live migration, the target's agent checks that it would overwrite nothing, and then the owner's agent migrates
//! the guest. In an offline one, the owner's agent releases the stopped guest, and then the target's agent defines it
//! and restores its state. `state/guest/migration.rs` has the steps.

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::id::HostId;
use crate::time::{ClusterTime, Millis};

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
        self.timeout - clock.since(self.requested_at)
    }

    /// Checks a URI. libvirt opens it as root, and other transports and URI parameters can name a command to run.
    pub fn check_uri(uri: &str) -> Result<(), String> {
        if uri.len() <= URI_BYTES_MAX && is_plain_uri(uri) {
            return Ok(());
        }
        Err("a migration URI is qemu+ssh, qemu+tls or qemu+tcp, then ://[USER@]HOST[:PORT]/system, without parameters"
            .into())
    }
}

/// Returns whether a URI is `SCHEME://[USER@]HOST[:PORT]/system`, with one of the allowed schemes.
fn is_plain_uri(uri: &str) -> bool {
    let Some(("qemu+ssh" | "qemu+tls" | "qemu+tcp", rest)) = uri.split_once("://") else { return false };
    let Some(server) = rest.strip_suffix("/system") else { return false };
    let user_and_host = match server.split_once(':') {
        // `parse` alone would accept a leading plus sign.
        Some((user_and_host, port)) if is_plain_word(port) && port.parse::<u16>().is_ok() => user_and_host,
        Some(_) => return false,
        None => server,
    };
    match user_and_host.split_once('@') {
        Some((user, host)) => is_plain_word(user) && is_plain_word(host),
        None => is_plain_word(user_and_host),
    }
}

/// A plain word has no character with a meaning in a URI, and cannot be taken for an option of `ssh`.
fn is_plain_word(word: &str) -> bool {
    word.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && word.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter))
}
