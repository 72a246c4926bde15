//! Finds the guests that libvirt-guests would start when this host boots.
//!
//! That service notes the persistent guests that run when the host shuts down. With `ON_BOOT=start` it starts them at
//! the next boot, before the agent can learn that one of them runs elsewhere by then (rule 69 in deploy/docs/safety.md).

use std::fs;
use std::path::Path;

use crate::order::Domain;

/// The script with its default, and then the files that it reads, on Debian and on RHEL.
const SETTINGS: [&str; 4] = [
    "usr/lib/libvirt/libvirt-guests.sh",
    "usr/libexec/libvirt-guests.sh",
    "etc/default/libvirt-guests",
    "etc/sysconfig/libvirt-guests",
];

const ENABLED: &str = "etc/systemd/system/multi-user.target.wants/libvirt-guests.service";
const NOTED: &str = "var/lib/libvirt/libvirt-guests";

/// Marks those guests like ones with autostart.
pub(super) fn mark(root: &Path, domains: &mut [Domain]) {
    let is_disabled = root.join("run/systemd/system").exists() && root.join(ENABLED).symlink_metadata().is_err();
    if is_disabled || on_boot(root).as_deref() != Some("start") {
        return;
    }
    let noted = fs::read_to_string(root.join(NOTED)).unwrap_or_default();
    for domain in domains.iter_mut().filter(|domain| !domain.details.transient) {
        let is_running_or_saved = domain.state.is_here() || domain.details.notes.is_paused;
        *domain.details.notes.has_libvirt_autostart =
            is_running_or_saved || noted.contains(&domain.instance.to_string());
    }
}

/// Returns the value of the last assignment.
fn on_boot(root: &Path) -> Option<String> {
    let texts = Vec::from_iter(SETTINGS.iter().filter_map(|file| fs::read_to_string(root.join(file)).ok()));
    texts.iter().flat_map(|text| text.lines()).rev().find_map(|line| {
        let assignment = line.trim().trim_start_matches("export ").strip_prefix("ON_BOOT=")?;
        Some(shlex::split(assignment)?.into_iter().next().unwrap_or_default())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hypervisor::describe::describe;
    use crate::hypervisor::needs::HostView;

    #[test]
    fn a_running_guest_counts_where_the_service_is_enabled_and_set_to_start() {
        let root = tempfile::tempdir().unwrap();
        let is_marked_after = |file: &str, text: &str| {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            let xml =
                "<domain><name>a</name><uuid>00000001-0000-4000-8000-000000000000</uuid><memory>1</memory></domain>";
            let mut guest = [describe(xml, None, &HostView::default()).unwrap()];
            guest[0].state = quorumfence_machine::InstanceState::Running;
            mark(root.path(), &mut guest);
            *guest[0].details.notes.has_libvirt_autostart
        };
        assert!(!is_marked_after(SETTINGS[0], "ON_BOOT=\"ignore\"\n"));
        assert!(!is_marked_after(SETTINGS[2], "#ON_BOOT=start\n"));
        assert!(is_marked_after(SETTINGS[2], "ON_BOOT='start' # for the lab\n"));
        assert!(!is_marked_after("run/systemd/system/unit", ""));
        assert!(is_marked_after(ENABLED, ""));
    }
}
