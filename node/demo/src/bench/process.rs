//! CPU and memory usage of a process.

use std::fs;
use std::time::Duration;

/// The kernel counts time for programs in hundredths of a second, on every architecture that this is built for.
const TICK: Duration = Duration::from_millis(10);

/// A process's resource usage so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Time on any core.
    pub cpu: Duration,
    /// Memory that it holds at this moment.
    pub memory_mib: u64,
    /// The most that it has held.
    pub peak_mib: u64,
}

/// Returns a process's usage; `None` when it is gone.
pub fn usage(process: u32) -> Option<Usage> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    read(&stat, &status)
}

fn read(stat: &str, status: &str) -> Option<Usage> {
    // The program's name stands in parentheses and may hold anything.
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut times = fields.split(' ').skip(11).map(str::parse::<u32>);
    let ticks = times.next()?.ok()?.checked_add(times.next()?.ok()?)?;
    let mib = |name: &str| {
        let kib = status.lines().find_map(|line| line.strip_prefix(name))?;
        kib.trim().strip_suffix(" kB")?.parse().ok().map(|kib: u64| kib / 1024)
    };
    Some(Usage { cpu: TICK * ticks, memory_mib: mib("VmRSS:")?, peak_mib: mib("VmHWM:")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_figures_are_read() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 3155 0 0 0 120 30 0 0 20 0 4 0 5115 1 2 3";
        let status = "Name:\ta) b\nVmPeak:\t 9 kB\nVmHWM:\t30720 kB\nVmRSS:\t   20480 kB\n";
        assert_eq!(read(stat, status), Some(Usage { cpu: Duration::from_millis(1500), memory_mib: 20, peak_mib: 30 }));
        assert!(usage(std::process::id()).is_some_and(|usage| usage.memory_mib > 0));
        assert_eq!(usage(u32::MAX), None);
    }
}
