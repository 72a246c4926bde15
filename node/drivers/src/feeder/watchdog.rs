//! A hardware watchdog through Linux's watchdog API.
//!
//! Opening the device arms it, and both opening and closing feed it. So it is examined through sysfs, and a file marks it
//! as armed for any later process of the same boot.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Mutex;
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_machine::{Millis, WATCHDOG_TIMEOUTS};
use rustix::ioctl::{Getter, Opcode, Updater, ioctl, opcode};
use tokio::process::Command;

use crate::order::WatchdogDevice;
use crate::single_flight::lock;

const CLASS: &str = "sys/class/watchdog";

/// The identity of `softdog`, which is a timer of the kernel and hangs with it.
const SOFTWARE: &str = "Software Watchdog";

/// The timeout that the device is asked for. It may choose another.
const TIMEOUT_SECONDS: i32 = 10;

const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(5);

/// systemd's settings that make it open the device, each with the property that shows it.
const SYSTEMD_USES: [(&str, &str); 3] = [
    ("RuntimeWatchdogSec", "RuntimeWatchdogUSec"),
    ("RebootWatchdogSec", "RebootWatchdogUSec"),
    ("KExecWatchdogSec", "KExecWatchdogUSec"),
];

/// `struct watchdog_info` of `linux/watchdog.h`.
#[repr(C)]
struct Info {
    options: u32,
    _firmware_version: u32,
    _identity: [u8; 32],
}

const GET_SUPPORT: Opcode = opcode::read::<Info>(b'W', 0);
const SET_TIMEOUT: Opcode = opcode::read_write::<i32>(b'W', 6);
const GET_TIMEOUT: Opcode = opcode::read::<i32>(b'W', 7);
const HAS_SET_TIMEOUT: u32 = 0x0080;
const HAS_MAGIC_CLOSE: u32 = 0x0100;

/// The first hardware watchdog of this host.
#[derive(Debug)]
pub struct LinuxWatchdog {
    root: PathBuf,
    /// The open device, with the name of its driver.
    armed: Mutex<Option<(File, String)>>,
    /// A defect that showed only when the device was opened.
    defect: Mutex<Option<String>>,
}

impl LinuxWatchdog {
    /// `root` is the root of the file system.
    pub fn new(root: &Path) -> Self {
        Self { root: root.into(), armed: Mutex::default(), defect: Mutex::default() }
    }

    fn marker(&self) -> PathBuf {
        self.root.join(super::DIRECTORY).join("armed")
    }

    /// Returns the device's file and the name of its driver, if it is free to be armed.
    fn find(&self) -> Result<(PathBuf, String), String> {
        if self.marker().exists() {
            return Err("an earlier feeder ended while the watchdog was armed, so the host is about to reset".into());
        }
        lock(&self.defect).clone().map_or(Ok(()), Err)?;
        let entries = fs::read_dir(self.root.join(CLASS)).into_iter().flatten().flatten();
        let mut folders = Vec::from_iter(entries.map(|entry| entry.path()));
        folders.sort();
        let Some(folder) = folders.iter().find(|folder| attribute(folder, "identity") != SOFTWARE) else {
            return Err(if folders.is_empty() {
                "it has no watchdog; load the driver of its chipset, such as iTCO_wdt or sp5100_tco".into()
            } else {
                "its only watchdog is softdog, which hangs with the kernel; load a hardware driver".into()
            });
        };
        let driver = attribute(folder, "identity");
        let device = folder.file_name().unwrap_or_default();
        let name = format!("/dev/{} ({driver})", device.display());
        if driver.is_empty() {
            Err(format!("its kernel does not say what /dev/{} is; it lacks CONFIG_WATCHDOG_SYSFS", device.display()))
        } else if attribute(folder, "nowayout") == "1" {
            Err(format!("{name} could never be disarmed; load its driver with nowayout=0"))
        } else if attribute(folder, "state") == "active" {
            Err(format!("{name} is in use by another program"))
        } else {
            Ok((self.root.join("dev").join(device), driver))
        }
    }

    fn open(&self, path: &Path, driver: String) -> Result<Millis, String> {
        let mut device = File::options().write(true).open(path).map_err(|error| {
            // Nothing was armed.
            drop(fs::remove_file(self.marker()));
            format!("{} cannot be opened: {error}", path.display())
        })?;
        let timeout = configure(&device).map_err(|defect| format!("{} ({driver}) {defect}", path.display()));
        match &timeout {
            Ok(_) => *lock(&self.armed) = Some((device, driver)),
            Err(defect) => {
                *lock(&self.defect) = Some(defect.clone());
                if device.write_all(b"V").is_ok() {
                    drop(device);
                    drop(fs::remove_file(self.marker()));
                }
            }
        }
        timeout
    }

    fn write(&self, byte: u8) -> Result<(), String> {
        let mut armed = lock(&self.armed);
        let (device, _) = armed.as_mut().ok_or("the watchdog is not armed")?;
        device.write_all(&[byte]).map_err(|error| format!("the watchdog cannot be written: {error}"))
    }
}

#[async_trait]
impl WatchdogDevice for LinuxWatchdog {
    async fn examine(&self) -> Result<String, String> {
        let armed = lock(&self.armed).as_ref().map(|(_, driver)| driver.clone());
        let driver = armed.map_or_else(|| self.find().map(|(_, driver)| driver), Ok)?;
        if self.root.join("run/systemd/system").exists() {
            let properties = SYSTEMD_USES.map(|(_, property)| property).join(",");
            check_systemd_use(&systemctl(&["show", "--property", &properties]).await?)?;
            let can_suspend = !attribute(&self.root.join("sys/power"), "state").is_empty();
            if can_suspend && !systemctl(&["show", "--property", "LoadState", "sleep.target"]).await?.contains("masked")
            {
                return Err("it may suspend, which stops the watchdog; run 'systemctl mask sleep.target'".into());
            }
        }
        Ok(driver)
    }

    fn arm(&self) -> Result<Millis, String> {
        let (path, driver) = self.find()?;
        File::create_new(self.marker())
            .map_err(|error| format!("cannot create {}: {error}", self.marker().display()))?;
        self.open(&path, driver)
    }

    fn feed(&self) -> Result<(), String> {
        self.write(0)
    }

    fn disarm(&self) -> Result<(), String> {
        self.write(b'V')?;
        *lock(&self.armed) = None;
        // If it stays, the watchdog is not armed again in this boot, and the report says so.
        drop(fs::remove_file(self.marker()));
        Ok(())
    }
}

fn attribute(folder: &Path, name: &str) -> String {
    fs::read_to_string(folder.join(name)).unwrap_or_default().trim().into()
}

/// Sets the timeout of an open device, and returns the one that it uses.
fn configure(device: &File) -> Result<Millis, String> {
    let (options, seconds) = negotiate(device).map_err(|error| format!("does not work as a watchdog: {error}"))?;
    if options & HAS_MAGIC_CLOSE == 0 {
        return Err("would be disarmed by the death of the feeder, since its driver has no magic close".into());
    }
    let timeout = Millis(1000).times(seconds.try_into().unwrap_or(0));
    if !WATCHDOG_TIMEOUTS.contains(&timeout) {
        return Err(format!("has a timeout of {seconds} s, and needs one from 3 to 120 s"));
    }
    Ok(timeout)
}

#[expect(unsafe_code, reason = "the watchdog API consists of ioctls")]
fn negotiate(device: &File) -> io::Result<(u32, i32)> {
    // SAFETY: each opcode has the argument type that linux/watchdog.h gives it.
    unsafe {
        let info = ioctl(device, Getter::<GET_SUPPORT, Info>::new())?;
        if info.options & HAS_SET_TIMEOUT != 0 {
            let mut seconds = TIMEOUT_SECONDS;
            // A device with a longer minimum refuses, and keeps its own timeout.
            ioctl(device, Updater::<SET_TIMEOUT, i32>::new(&mut seconds)).unwrap_or_default();
        }
        Ok((info.options, ioctl(device, Getter::<GET_TIMEOUT, i32>::new())?))
    }
}

async fn systemctl(arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new("systemctl");
    command.args(arguments).env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    match tokio::time::timeout(SYSTEMCTL_TIMEOUT, command.output()).await {
        Ok(Ok(output)) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into()),
        Ok(_) | Err(_) => Err("systemctl does not say whether systemd uses the watchdog".into()),
    }
}

/// systemd would feed the device at a shutdown, and so keep a host alive that counts as reset.
fn check_systemd_use(properties: &str) -> Result<(), String> {
    let mut used = properties.lines().filter_map(|line| line.split_once('='));
    let Some((property, _)) = used.find(|(_, value)| !["0", "infinity"].contains(value)) else { return Ok(()) };
    let setting = SYSTEMD_USES.iter().find(|(_, known)| *known == property).map_or(property, |(setting, _)| setting);
    Err(format!("systemd uses the watchdog too; set {setting}=off in system.conf, and run 'systemctl daemon-reexec'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    type Attributes<'a> = &'a [(&'a str, &'a str)];

    fn host_with(devices: &[Attributes<'_>]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for folder in ["dev", crate::feeder::DIRECTORY] {
            fs::create_dir_all(root.path().join(folder)).unwrap();
        }
        for (number, attributes) in devices.iter().enumerate() {
            let folder = root.path().join(CLASS).join(format!("watchdog{number}"));
            fs::create_dir_all(&folder).unwrap();
            attributes.iter().for_each(|(name, value)| fs::write(folder.join(name), format!("{value}\n")).unwrap());
            fs::write(root.path().join(format!("dev/watchdog{number}")), "").unwrap();
        }
        root
    }

    const ITCO: (&str, &str) = ("identity", "iTCO_wdt");

    #[tokio::test]
    async fn a_device_that_cannot_be_relied_on_is_refused_by_name_and_never_opened() {
        let cases: [(&[Attributes<'_>], &str); 5] = [
            (&[], "it has no watchdog"),
            (&[&[("identity", SOFTWARE)]], "softdog"),
            (&[&[]], "CONFIG_WATCHDOG_SYSFS"),
            (&[&[ITCO, ("nowayout", "1")]], "nowayout=0"),
            (&[&[ITCO, ("state", "active")]], "/dev/watchdog0 (iTCO_wdt) is in use"),
        ];
        for (devices, words) in cases {
            let root = host_with(devices);
            let watchdog = LinuxWatchdog::new(root.path());
            assert!(watchdog.examine().await.unwrap_err().contains(words), "{words}");
            assert!(watchdog.arm().unwrap_err().contains(words) && !watchdog.marker().exists(), "{words}");
        }
        let root = host_with(&[&[("identity", SOFTWARE)], &[ITCO]]);
        assert_eq!(LinuxWatchdog::new(root.path()).examine().await, Ok("iTCO_wdt".into()));
    }

    #[tokio::test]
    async fn a_device_that_an_earlier_feeder_left_armed_is_not_opened() {
        let root = host_with(&[&[ITCO]]);
        let watchdog = LinuxWatchdog::new(root.path());
        fs::write(watchdog.marker(), "").unwrap();
        assert!(watchdog.arm().unwrap_err().contains("about to reset"));
        assert_eq!(fs::read(root.path().join("dev/watchdog0")).unwrap(), b"");
    }

    #[tokio::test]
    async fn a_device_with_a_defect_is_disarmed_at_once_and_stays_refused() {
        let root = host_with(&[&[ITCO]]);
        let watchdog = LinuxWatchdog::new(root.path());
        let defect = watchdog.arm().unwrap_err();
        assert!(defect.contains("does not work as a watchdog"), "{defect}");
        assert_eq!(fs::read(root.path().join("dev/watchdog0")).unwrap(), b"V");
        assert_eq!(watchdog.examine().await, Err(defect));
    }

    #[test]
    fn systemds_default_for_reboots_is_refused() {
        assert_eq!(check_systemd_use("RuntimeWatchdogUSec=0\nRebootWatchdogUSec=0\n"), Ok(()));
        let refusal = check_systemd_use("RuntimeWatchdogUSec=0\nRebootWatchdogUSec=10min\n").unwrap_err();
        assert!(refusal.contains("set RebootWatchdogSec=off"), "{refusal}");
    }
}
