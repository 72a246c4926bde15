//! Watches a service that has no systemd unit, such as a `nova-compute` that a kubelet starts, by its process.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

use async_trait::async_trait;
use quorumfence_machine::UnitFault;

use super::systemd::Systemd;
use crate::order::{UnitControl, UnitStatus};

/// The only process that can be watched. It stands where a unit's name does, and differs from each by having no dot.
pub(super) const NOVA_COMPUTE: &str = "nova-compute";

/// A pod that is replaced is back within this time.
const ABSENCE_MAX: Duration = Duration::from_secs(30);

/// Asks systemd about units, and the process table about [`NOVA_COMPUTE`].
#[derive(Debug, Default)]
pub struct UnitsAndProcesses {
    systemd: Systemd,
    /// Since when the process is gone, and the number of that failure.
    absence: Mutex<Option<(Instant, u64)>>,
}

impl UnitsAndProcesses {
    fn judge(&self, is_running: bool, now: Instant) -> UnitStatus {
        let mut absence = self.absence.lock().expect("nothing panics while it holds the absence");
        if is_running {
            *absence = None;
            return UnitStatus::Active;
        }
        let seconds = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let (since, failure) = *absence.get_or_insert((now, seconds));
        if now - since < ABSENCE_MAX {
            return UnitStatus::Inactive;
        }
        UnitStatus::Failed(UnitFault { failure, reason: format!("no process for {} s", ABSENCE_MAX.as_secs()) })
    }
}

#[async_trait]
impl UnitControl for UnitsAndProcesses {
    async fn status(&self, unit: &str) -> Result<UnitStatus, String> {
        if unit != NOVA_COMPUTE {
            return self.systemd.status(unit).await;
        }
        let found = tokio::task::spawn_blocking(|| runs(Path::new("/proc"), NOVA_COMPUTE)).await;
        let found = found.unwrap_or_else(|error| Err(error.into()));
        Ok(self.judge(found.map_err(|error| format!("/proc cannot be read: {error}"))?, Instant::now()))
    }

    async fn restart(&self, unit: &str) -> Result<(), String> {
        if unit == NOVA_COMPUTE {
            return Err("it has no unit".into());
        }
        self.systemd.restart(unit).await
    }
}

/// Reads each process's `comm`. A read of its command line, or of its `stat`, can wait for a process that hangs.
fn runs(processes: &Path, name: &str) -> io::Result<bool> {
    let has_name =
        |process: PathBuf| fs::read_to_string(process.join("comm")).is_ok_and(|comm| comm.trim_end() == name);
    Ok(fs::read_dir(processes)?.flatten().map(|entry| entry.path()).any(has_name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_found_by_its_whole_name() {
        let processes = tempfile::tempdir().unwrap();
        for (pid, name, expected) in [("7", "nova-compute-x", false), ("8", NOVA_COMPUTE, true)] {
            fs::create_dir(processes.path().join(pid)).unwrap();
            fs::write(processes.path().join(pid).join("comm"), format!("{name}\n")).unwrap();
            assert_eq!(runs(processes.path(), NOVA_COMPUTE).unwrap(), expected);
        }
    }

    #[test]
    fn only_a_lasting_absence_is_a_failure() {
        let (watch, began) = (UnitsAndProcesses::default(), Instant::now());
        let has_failed = |is_running, seconds| {
            matches!(watch.judge(is_running, began + Duration::from_secs(seconds)), UnitStatus::Failed(_))
        };
        let readings = [(false, 0), (false, 29), (true, 30), (false, 31), (false, 61), (true, 62)];
        assert_eq!(readings.map(|(runs, at)| has_failed(runs, at)), [false, false, false, false, true, false]);
    }
}
