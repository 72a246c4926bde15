//! The choice of a host's watchdog, by what sysfs says about each. Nothing here opens a device.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use super::setup::{IS_ALARM_ONLY, ONLY_ALARMS};

pub(super) const CLASS: &str = "sys/class/watchdog";

/// The identity of `softdog`, which is a timer of the kernel and hangs with it.
pub(super) const SOFTWARE: &str = "Software Watchdog";

/// The identity of Intel AMT's watchdog, which only alarms. Older kernels show that only once it is open.
const INTEL_AMT: &str = "iamt_wdt";

#[derive(Debug, Clone)]
pub(super) struct Device {
    folder: PathBuf,
    /// The name of its file in `/dev`.
    pub(super) file: String,
    pub(super) driver: String,
}

impl Device {
    pub(super) fn has_pretimeout(&self) -> bool {
        attribute(&self.folder, "pretimeout").parse().is_ok_and(|seconds: u32| seconds > 0)
    }

    fn only_alarms(&self) -> bool {
        let options = u32::from_str_radix(attribute(&self.folder, "options").trim_start_matches("0x"), 16);
        self.driver == INTEL_AMT || options.is_ok_and(|options| options & IS_ALARM_ONLY != 0)
    }

    fn is_named(&self, choice: &str) -> bool {
        let file = choice.trim_start_matches("/dev/");
        // `/dev/watchdog` is the kernel's older name for the first device.
        self.file == file
            || (file == "watchdog" && self.file == "watchdog0")
            || self.driver.eq_ignore_ascii_case(choice)
    }

    /// Returns why it cannot be armed, or would prove nothing.
    fn check(&self) -> Result<(), String> {
        if self.driver.is_empty() {
            Err(format!("its kernel does not say what /dev/{} is; it lacks CONFIG_WATCHDOG_SYSFS", self.file))
        } else if self.driver == SOFTWARE {
            Err("its watchdog is softdog, which hangs with the kernel; load a hardware driver".into())
        } else if self.only_alarms() {
            Err(format!("{self} {ONLY_ALARMS}; load the driver of its chipset, such as iTCO_wdt"))
        } else if attribute(&self.folder, "nowayout") == "1" {
            Err(format!("{self} could never be disarmed; load its driver with nowayout=0"))
        } else if attribute(&self.folder, "state") == "active" {
            Err(format!("{self} is in use by another program"))
        } else {
            Ok(())
        }
    }
}

impl fmt::Display for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "/dev/{} ({})", self.file, self.driver)
    }
}

/// Returns the chosen device if it is free to be armed. An empty choice stands for the first that can reset the host.
pub(super) fn find(root: &Path, choice: &str) -> Result<Device, String> {
    let mut devices = Vec::new();
    for entry in fs::read_dir(root.join(CLASS)).into_iter().flatten().flatten() {
        let driver = attribute(&entry.path(), "identity");
        devices.push(Device { folder: entry.path(), file: entry.file_name().to_string_lossy().into(), driver });
    }
    if devices.is_empty() {
        return Err("it has no watchdog; load the driver of its chipset, such as iTCO_wdt or sp5100_tco".into());
    }
    devices.sort_by_cached_key(|device| (device.driver == SOFTWARE || device.only_alarms(), device.file.clone()));
    let Some(device) = devices.iter().find(|device| choice.is_empty() || device.is_named(choice)) else {
        let all = Vec::from_iter(devices.iter().map(ToString::to_string)).join(", ");
        return Err(format!("it has no watchdog {choice:?}; set the feeder's QUORUMFENCE_WATCHDOG to one of {all}"));
    };
    device.check()?;
    Ok(device.clone())
}

/// Returns an empty text for an attribute that this kernel or driver does not have.
pub(super) fn attribute(folder: &Path, name: &str) -> String {
    fs::read_to_string(folder.join(name)).unwrap_or_default().trim().into()
}
