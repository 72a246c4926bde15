//! A requested live migration. The target's agent checks that it would overwrite nothing, then the owner's agent
//! carries it out.

use serde::{Deserialize, Serialize};

use crate::{ClusterTime, HostId, Millis};

/// Room for a user, a DNS name and a port.
const URI_BYTES_MAX: usize = 400;

/// A live migration of one guest.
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
}

impl Migration {
    /// The longest timeout: a day.
    pub const TIMEOUT_MAX: Millis = Millis(86_400_000);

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
