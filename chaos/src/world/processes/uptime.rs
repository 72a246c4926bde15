//! The time since a host has booted, by a time namespace (time_namespaces(7)).
//!
//! An agent's clocks begin anew with each boot of its host, as a real one's do: they are far behind every controller's, and go
//! back between one boot and the next.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::fs::{Mode, OFlags, open};
use rustix::time::{ClockId, clock_gettime};

use super::switch::kernel;

/// What this kernel's clocks said when a host got its power, in seconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Booted {
    monotonic: i64,
    boottime: i64,
}

impl Booted {
    pub(super) fn now() -> Self {
        Self { monotonic: clock_gettime(ClockId::Monotonic).tv_sec, boottime: clock_gettime(ClockId::Boottime).tv_sec }
    }

    /// Lets a command's clocks count from this boot.
    #[expect(unsafe_code, reason = "between fork and exec not everything is allowed")]
    pub(super) fn rule(self, command: &mut Command) -> &mut Command {
        let offsets = format!("monotonic -{} 0\nboottime -{} 0\n", self.monotonic, self.boottime);
        // SAFETY: system calls only, and no allocation between fork and exec.
        unsafe { command.pre_exec(move || enter(&offsets)) }
    }
}

fn enter(offsets: &str) -> io::Result<()> {
    kernel::unshare_time()?;
    let file = open(c"/proc/self/timens_offsets", OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
    rustix::io::write(file, offsets.as_bytes())?;
    // Older kernels move only children into it, and not who calls exec.
    let namespace = open(c"/proc/self/ns/time_for_children", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
    kernel::enter_time(namespace.as_fd())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn a_process_is_told_the_time_since_its_own_boot() {
        let booted = Booted::now();
        let booted = Booted { boottime: booted.boottime - 7, ..booted };
        let told = booted.rule(Command::new("cat").arg("/proc/uptime")).output().unwrap().stdout;
        let seconds: i64 = String::from_utf8(told).unwrap().split('.').next().unwrap().parse().unwrap();
        let at_most = Booted::now().boottime - booted.boottime;
        assert!((7..=at_most).contains(&seconds), "{seconds} of {at_most}");
    }
}
