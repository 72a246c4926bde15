//! A hardware watchdog through Linux's watchdog API.
//!
//! Opening the device arms it, and both opening and closing feed it. So it is examined through sysfs, and a file marks it
//! as armed for any later process of the same boot.

mod driver;
mod setup;
mod sysfs;
mod systemd;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_machine::{Millis, WatchdogNotes};

pub use self::driver::load_watchdog_driver;
use crate::order::WatchdogDevice;
use crate::single_flight::{SingleFlight, lock};

const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the driver of the watchdog that a feeder would arm, or why there is none. It opens no device.
pub fn free_watchdog() -> Result<String, String> {
    sysfs::find(Path::new("/"), "").map(|device| device.driver)
}

/// Returns whether a feeder has armed this host's watchdog, and has not disarmed it.
pub fn is_watchdog_armed() -> bool {
    LinuxWatchdog::new(Path::new("/")).marker().exists()
}

/// A hardware watchdog of this host.
#[derive(Debug)]
pub struct LinuxWatchdog {
    root: PathBuf,
    /// The device that the operator has chosen; empty for the first that is free and can reset the host.
    choice: String,
    /// The open device, with the name of its driver.
    armed: Mutex<Option<(File, String)>>,
    /// A defect that showed only when the device was opened.
    defect: Mutex<Option<String>>,
    notes: Mutex<WatchdogNotes>,
    systemd_checks: SingleFlight<(), Result<(), String>>,
}

impl LinuxWatchdog {
    /// `root` is the root of the file system.
    pub fn new(root: &Path) -> Self {
        Self {
            root: root.into(),
            choice: String::new(),
            armed: Mutex::default(),
            defect: Mutex::default(),
            notes: Mutex::default(),
            systemd_checks: SingleFlight::default(),
        }
    }

    /// Uses the device with this file in `/dev`, or with this identity.
    #[must_use]
    pub fn choosing(self, device: &str) -> Self {
        Self { choice: device.trim().into(), ..self }
    }

    fn marker(&self) -> PathBuf {
        self.root.join(super::DIRECTORY).join("armed")
    }

    /// Returns the device's file and the name of its driver, if it is free to be armed.
    fn find(&self) -> Result<(PathBuf, String), String> {
        if self.marker().exists() {
            return Err("an earlier feeder ended while the watchdog was armed, so the host is about to reset".into());
        }
        if let Some(defect) = lock(&self.defect).clone() {
            return Err(defect);
        }
        let device = sysfs::find(&self.root, &self.choice)?;
        // Arming clears the pretimeout, and an older drill was still made with it.
        lock(&self.notes).has_pretimeout |= device.has_pretimeout;
        Ok((self.root.join("dev").join(device.file), device.driver))
    }

    fn open(&self, path: &Path, driver: String) -> Result<Millis, String> {
        let mut device = File::options().write(true).open(path).map_err(|error| {
            // Nothing was armed.
            drop(fs::remove_file(self.marker()));
            format!("{} cannot be opened: {error}", path.display())
        })?;
        let timeout = setup::configure(&device).map_err(|defect| format!("{} ({driver}) {defect}", path.display()));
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
}

#[async_trait]
impl WatchdogDevice for LinuxWatchdog {
    async fn examine(&self) -> Result<String, String> {
        let armed_driver = lock(&self.armed).as_ref().map(|(_, driver)| driver.clone());
        let driver = match armed_driver {
            Some(driver) => driver,
            None => self.find()?.1,
        };
        let has_crash_kernel = sysfs::attribute(&self.root.join("sys/kernel"), "kexec_crash_loaded")? == "1";
        lock(&self.notes).has_crash_kernel = has_crash_kernel;
        // Even the start of a program can hang, and must not hold up the renewals of the lease.
        let root = self.root.clone();
        let answer = self.systemd_checks.run(&(), SYSTEMCTL_TIMEOUT, move || systemd::check(&root)).await;
        answer.ok_or(systemd::NO_ANSWER)??;
        Ok(driver)
    }

    fn notes(&self) -> WatchdogNotes {
        *lock(&self.notes)
    }

    fn arm(&self) -> Result<Millis, String> {
        let (path, driver) = self.find()?;
        File::create_new(self.marker())
            .map_err(|error| format!("cannot create {}: {error}", self.marker().display()))?;
        self.open(&path, driver)
    }

    fn feed(&self) -> Result<(), String> {
        write(&mut lock(&self.armed), 0)
    }

    fn disarm(&self) -> Result<(), String> {
        // A feeding between the magic byte and the close would leave the device armed.
        let mut armed = lock(&self.armed);
        write(&mut armed, b'V')?;
        // A program that hangs while it is being started still shares this file, and delays the close.
        if let Some((device, _)) = armed.take() {
            setup::stop(&device);
        }
        // If it stays, the watchdog is not armed again in this boot, and the report says so.
        drop(fs::remove_file(self.marker()));
        Ok(())
    }
}

fn write(armed: &mut Option<(File, String)>, byte: u8) -> Result<(), String> {
    let (device, _) = armed.as_mut().ok_or("the watchdog is not armed")?;
    device.write_all(&[byte]).map_err(|error| format!("the watchdog cannot be written: {error}"))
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
            let folder = root.path().join(sysfs::CLASS).join(format!("watchdog{number}"));
            fs::create_dir_all(&folder).unwrap();
            attributes.iter().for_each(|(name, value)| fs::write(folder.join(name), format!("{value}\n")).unwrap());
            fs::write(root.path().join(format!("dev/watchdog{number}")), "").unwrap();
        }
        root
    }

    const ITCO: (&str, &str) = ("identity", "iTCO_wdt");

    #[tokio::test]
    async fn a_device_that_cannot_be_relied_on_is_refused_by_name_and_never_opened() {
        let cases: [(&[Attributes<'_>], &str); 6] = [
            (&[&[ITCO, ("options", "0x8580")]], "only raises an alarm"),
            (&[], "it has no watchdog"),
            (&[&[("identity", sysfs::SOFTWARE)]], "softdog"),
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
        let root = host_with(&[&[("identity", sysfs::SOFTWARE)], &[ITCO]]);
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

    #[tokio::test]
    async fn a_device_is_chosen_by_its_file_or_its_name_and_one_that_only_alarms_is_passed_over() {
        let root =
            host_with(&[&[("identity", "iamt_wdt")], &[ITCO], &[("identity", "HPE iLO2+"), ("pretimeout", "9")]]);
        let first = LinuxWatchdog::new(root.path());
        assert_eq!((first.examine().await, first.notes()), (Ok("iTCO_wdt".into()), WatchdogNotes::default()));
        for choice in ["/dev/watchdog2", "watchdog2", " hpe ilo2+ "] {
            let chosen = LinuxWatchdog::new(root.path()).choosing(choice);
            assert_eq!((chosen.examine().await, chosen.notes().has_pretimeout), (Ok("HPE iLO2+".into()), true));
        }
        for (choice, words) in [("/dev/watchdog0", "only raises an alarm"), ("typo", "/dev/watchdog1 (iTCO_wdt)")] {
            let refusal = LinuxWatchdog::new(root.path()).choosing(choice).examine().await.unwrap_err();
            assert!(refusal.contains(words), "{refusal}");
        }
    }

    #[tokio::test]
    async fn a_device_that_is_in_use_is_passed_over_and_its_twin_has_another_name() {
        for (second, name) in [(("identity", "wdat_wdt"), "wdat_wdt"), (ITCO, "iTCO_wdt at watchdog1")] {
            let root = host_with(&[&[ITCO, ("state", "active")], &[second]]);
            assert_eq!(LinuxWatchdog::new(root.path()).examine().await, Ok(name.into()));
            let refusal = LinuxWatchdog::new(root.path()).choosing("watchdog0").examine().await.unwrap_err();
            assert!(refusal.contains("is in use"), "{refusal}");
        }
    }

    #[tokio::test]
    async fn a_device_whose_attribute_cannot_be_read_is_not_armed() {
        let root = host_with(&[&[ITCO]]);
        fs::create_dir(root.path().join(sysfs::CLASS).join("watchdog0/nowayout")).unwrap();
        let refusal = LinuxWatchdog::new(root.path()).arm().unwrap_err();
        assert!(refusal.contains("cannot read") && refusal.contains("nowayout"), "{refusal}");
    }
}
