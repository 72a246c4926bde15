//! A trap at one call: what a process meets at each place at which it reads or changes anything on its disk.

use std::io;

use fuser::Request;
use rustix::process::{Pid, Signal, kill_process};

use super::Shared;

/// What happens to the call that springs the trap. It changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    /// It fails, as on a broken disk.
    Broken,
    /// It fails for want of room.
    Full,
    /// Its process is killed.
    Kill,
}

/// Counts the calls of one kind, and waits for one of them.
#[derive(Debug, Default)]
pub(super) struct Trap {
    calls: u64,
    waits_for: Option<(u64, Harm)>,
}

impl Trap {
    /// Returns how many calls there were.
    pub(super) fn calls(&self) -> u64 {
        self.calls
    }

    /// Waits for the nth call from here on; 1 is the next one.
    pub(super) fn set(&mut self, nth: u64, harm: Harm) {
        self.waits_for = Some((self.calls + nth.max(1), harm));
    }

    /// Waits for no call any more.
    pub(super) fn take_away(&mut self) {
        self.waits_for = None;
    }

    /// Counts a call, and returns what happens to it.
    pub(super) fn pass(&mut self) -> Option<Harm> {
        self.calls += 1;
        let (_, harm) = self.waits_for.filter(|(call, _)| *call == self.calls)?;
        self.waits_for = None;
        Some(harm)
    }
}

impl Shared {
    /// Lets a call that changes something by, or harms it.
    pub(super) fn pass(&self, request: &Request<'_>) -> io::Result<()> {
        let Some(harm) = self.lock().trap.pass() else { return Ok(()) };
        let code = match harm {
            Harm::Broken => libc::EIO,
            Harm::Full => libc::ENOSPC,
            Harm::Kill => {
                let process = i32::try_from(request.pid()).ok().and_then(Pid::from_raw);
                kill_process(process.ok_or(io::ErrorKind::NotFound)?, Signal::KILL)?;
                libc::EINTR
            }
        };
        Err(io::Error::from_raw_os_error(code))
    }
}
