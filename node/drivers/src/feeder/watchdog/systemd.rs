//! The settings of systemd that would keep a watchdog from resetting its host.

use std::path::Path;
use std::process::{Command, Stdio};

use super::sysfs::attribute;

pub(super) const NO_ANSWER: &str = "systemctl does not say whether systemd uses the watchdog";

/// systemd's settings that make it open the device, each with the property that shows it.
const SYSTEMD_USES: [(&str, &str); 3] = [
    ("RuntimeWatchdogSec", "RuntimeWatchdogUSec"),
    ("RebootWatchdogSec", "RebootWatchdogUSec"),
    ("KExecWatchdogSec", "KExecWatchdogUSec"),
];

/// Returns the first such setting. It starts programs, so it blocks for as long as the root disk does.
pub(super) fn check(root: &Path) -> Result<(), String> {
    if !root.join("run/systemd/system").exists() {
        return Ok(());
    }
    let properties = SYSTEMD_USES.map(|(_, property)| property).join(",");
    check_systemd_use(&systemctl(&["show", "--property", &properties])?)?;
    let can_suspend = !attribute(&root.join("sys/power"), "state")?.is_empty();
    if can_suspend && !systemctl(&["show", "--property", "LoadState", "sleep.target"])?.contains("masked") {
        return Err("it may suspend, which stops the watchdog; run 'systemctl mask sleep.target'".into());
    }
    Ok(())
}

fn systemctl(arguments: &[&str]) -> Result<String, String> {
    match Command::new("systemctl").args(arguments).env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into()),
        Ok(_) | Err(_) => Err(NO_ANSWER.into()),
    }
}

/// systemd would feed the device at a shutdown, and so keep a host alive that counts as reset.
fn check_systemd_use(properties: &str) -> Result<(), String> {
    let mut used = properties.lines().filter_map(|line| line.split_once('='));
    // "infinity" is how systemd shows the setting "default", which uses the device with the timeout that it has.
    let Some((property, _)) = used.find(|(_, value)| *value != "0") else { return Ok(()) };
    let setting = SYSTEMD_USES.iter().find(|(_, known)| *known == property).map_or(property, |(setting, _)| setting);
    Err(format!("systemd uses the watchdog too; run 'quorumfence agent watchdog setup' there to set {setting}=off"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemds_default_for_reboots_is_refused() {
        assert_eq!(check_systemd_use("RuntimeWatchdogUSec=0\nRebootWatchdogUSec=0\n"), Ok(()));
        for value in ["10min", "infinity"] {
            let refusal =
                check_systemd_use(&format!("RuntimeWatchdogUSec=0\nRebootWatchdogUSec={value}\n")).unwrap_err();
            assert!(refusal.contains("set RebootWatchdogSec=off"), "{refusal}");
        }
    }
}
