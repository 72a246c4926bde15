//! The choice of a host's watchdog, by what sysfs says about each. Nothing here opens a device.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fmt, fs, io};

use super::setup::{IS_ALARM_ONLY, ONLY_ALARMS};

pub(super) const CLASS: &str = "sys/class/watchdog";

/// The identity of `softdog`, which is a timer of the kernel and hangs with it.
pub(super) const SOFTWARE: &str = "Software Watchdog";

/// The identity of Intel AMT's watchdog, which only alarms. Older kernels show that only once it is open.
const INTEL_AMT: &str = "iamt_wdt";

#[derive(Debug, Clone)]
pub(super) struct Device {
    /// The name of its file in `/dev`.
    pub(super) file: String,
    pub(super) driver: String,
    pub(super) has_pretimeout: bool,
    only_alarms: bool,
    has_no_way_out: bool,
    is_active: bool,
}

impl Device {
    fn read(entry: &fs::DirEntry) -> Result<Self, String> {
        let folder = entry.path();
        let driver = attribute(&folder, "identity")?;
        let options = u32::from_str_radix(attribute(&folder, "options")?.trim_start_matches("0x"), 16);
        Ok(Self {
            file: entry.file_name().to_string_lossy().into(),
            has_pretimeout: !matches!(attribute(&folder, "pretimeout")?.as_str(), "" | "0"),
            only_alarms: driver == INTEL_AMT || options.is_ok_and(|options| options & IS_ALARM_ONLY != 0),
            has_no_way_out: attribute(&folder, "nowayout")? == "1",
            is_active: attribute(&folder, "state")? == "active",
            driver,
        })
    }

    fn is_named(&self, choice: &str) -> bool {
        let file = choice.trim_start_matches("/dev/");
        // `/dev/watchdog` is the kernel's older name for the first device.
        self.file == file
            || (file == "watchdog" && self.file == "watchdog0")
            || self.driver.eq_ignore_ascii_case(choice)
    }

    /// Returns whether it could be armed once nobody else uses it.
    pub(super) fn can_reset(&self) -> bool {
        Self { is_active: false, ..self.clone() }.check().is_ok()
    }

    fn is_software(&self) -> bool {
        self.driver.starts_with(SOFTWARE)
    }

    /// Returns why it cannot be armed, or would prove nothing.
    fn check(&self) -> Result<(), String> {
        if self.driver.is_empty() {
            Err(format!("its kernel does not say what /dev/{} is; it lacks CONFIG_WATCHDOG_SYSFS", self.file))
        } else if self.is_software() {
            Err("its watchdog is softdog, which hangs with the kernel; load a hardware driver".into())
        } else if self.only_alarms {
            Err(format!("{self} {ONLY_ALARMS}; load the driver of its chipset, such as iTCO_wdt"))
        } else if self.has_no_way_out {
            Err(format!("{self} could never be disarmed; load its driver with nowayout=0"))
        } else if self.is_active {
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

/// Returns the chosen device if it is free to be armed. An empty choice stands for the first such device.
pub(super) fn find(root: &Path, choice: &str) -> Result<Device, String> {
    let mut devices = list(root)?;
    if devices.is_empty() {
        return Err("it has no watchdog; run 'quorumfence agent watchdog setup' there".into());
    }
    // If none is free, the refusal is about the most promising one.
    devices.sort_by_key(|device| (device.check().is_err(), device.is_software() || device.only_alarms));
    let Some(device) = devices.iter().find(|device| choice.is_empty() || device.is_named(choice)) else {
        let all = Vec::from_iter(devices.iter().map(ToString::to_string)).join(", ");
        return Err(format!("it has no watchdog {choice:?}; set the feeder's QUORUMFENCE_WATCHDOG to one of {all}"));
    };
    device.check()?;
    Ok(device.clone())
}

/// Returns the devices in the order of their files.
pub(super) fn list(root: &Path) -> Result<Vec<Device>, String> {
    let mut devices = Vec::new();
    for entry in fs::read_dir(root.join(CLASS)).into_iter().flatten().flatten() {
        devices.push(Device::read(&entry)?);
    }
    devices.sort_by(|one, other| one.file.cmp(&other.file));
    // A drill is recorded under this name, and must not count for a second device of the same kind.
    let mut names = BTreeSet::new();
    for device in devices.iter_mut().filter(|device| !device.driver.is_empty()) {
        if !names.insert(device.driver.clone()) {
            device.driver = format!("{} at {}", device.driver, device.file);
        }
    }
    Ok(devices)
}

/// Returns an empty text for an attribute that this kernel or driver does not have.
pub(super) fn attribute(folder: &Path, name: &str) -> Result<String, String> {
    let path = folder.join(name);
    match fs::read_to_string(&path) {
        Ok(text) => Ok(text.trim().into()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(format!("its feeder cannot read {}: {error}", path.display())),
    }
}
