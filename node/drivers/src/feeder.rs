//! Drivers of the feeder: the root service that keeps a host's watchdog fed and its BMC's timer running.

mod bmc_timer;
mod mailboxes;
mod socket;
mod watchdog;

use std::io;

pub use self::bmc_timer::InBandTimer;
pub use self::mailboxes::MailboxFiles;
pub use self::socket::{FeederClient, FeederSocket};
pub use self::watchdog::{LinuxWatchdog, free_watchdog, is_watchdog_armed, load_watchdog_driver};

/// The feeder's directory, below the root of the file system. Its content must last for exactly one boot.
const DIRECTORY: &str = "run/quorumfence-feeder";

/// Keeps every page that this process has used in memory, so that feeding never waits for a disk.
#[expect(unsafe_code, reason = "the standard library has no mlockall")]
pub fn lock_memory() -> io::Result<()> {
    // SAFETY: the call takes no pointer.
    let code = unsafe { libc::mlockall(libc::MCL_CURRENT | libc::MCL_FUTURE | libc::MCL_ONFAULT) };
    if code == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
