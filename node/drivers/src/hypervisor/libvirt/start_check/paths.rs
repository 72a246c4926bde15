//! Checks every path in a record, wherever it stands. It looks at files, and opens none.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorumfence_machine::{GuestDetails, StateKind};
use roxmltree::Node;

use super::{Check, no, unknown};
use crate::hypervisor::definition::{self, child};
use crate::hypervisor::mounts::Mounts;

/// Elements whose text only looks like a path on the host. UEFI variables are made or restored at the start.
const NOT_OF_THE_HOST: [&str; 10] =
    ["metadata", "title", "description", "entry", "cmdline", "resource", "target", "secret", "nvram", "varstore"];

/// libvirt makes what a guest needs below these, and most of them are closed to the agent.
const MADE_BY_LIBVIRT: [&str; 5] =
    ["/var/lib/libvirt/qemu/", "/var/lib/libvirt/swtpm/", "/var/log/libvirt/qemu/", "/run/libvirt/", "/dev/pts/"];

const READ: u32 = 4;
const WRITE: u32 = 2;
const SEARCH: u32 = 1;

/// Where each of the three sets of these bits stands in a mode.
const OWNER: u32 = 6;
const GROUP: u32 = 3;
const OTHERS: u32 = 0;

/// A path that must exist.
#[derive(Debug)]
pub(super) struct NamedPath {
    path: PathBuf,
    /// Present if QEMU itself opens it as a disk.
    access: Option<Access>,
}

#[derive(Debug, Clone, Copy)]
struct Access {
    user: u32,
    group: u32,
    bits: u32,
    /// libvirt may give the file to QEMU's user.
    is_relabelled: bool,
}

/// Returns a record's paths, by the name of the mount that holds them. `label` names QEMU's usual user.
pub(super) fn by_mount(
    record: &str,
    details: &GuestDetails,
    label: &str,
    mounts: &Mounts,
) -> Check<BTreeMap<String, Vec<NamedPath>>> {
    let document = definition::document(record).or_else(|error| unknown(error.to_string()))?;
    let mut all = named_in(document.root_element(), label);
    // The backing chains, and the files behind volumes.
    let images = details.files.iter().filter(|file| matches!(file.kind, StateKind::Disk | StateKind::Media));
    all.extend(
        images
            .filter(|file| file.path.starts_with('/'))
            .map(|file| NamedPath { path: file.path.clone().into(), access: None }),
    );

    let mut by_mount: BTreeMap<String, Vec<NamedPath>> = BTreeMap::new();
    for named in all {
        let mount = mounts.locate(StateKind::Disk, &named.path.to_string_lossy()).mount;
        let name = if mount.is_empty() { "its root file system".into() } else { format!("the mount '{mount}'") };
        by_mount.entry(name).or_default().push(named);
    }
    Ok(by_mount)
}

fn named_in(domain: Node<'_, '_>, label: &str) -> Vec<NamedPath> {
    let mut all = Vec::new();
    let mut to_visit = vec![domain];
    while let Some(node) = to_visit.pop() {
        let name = node.tag_name().name();
        let is_optional = node.attribute("startupPolicy") == Some("optional");
        if is_optional
            || node.has_attribute("protocol")
            || (NOT_OF_THE_HOST.contains(&name) && !node.has_attribute("file"))
        {
            continue;
        }
        to_visit.extend(node.children().filter(Node::is_element).rev());
        if name == "vsock" {
            all.push(NamedPath { path: "/dev/vhost-vsock".into(), access: None });
        }
        for value in node.attributes().map(|attribute| attribute.value()).chain(node.text().map(str::trim)) {
            let words = if name == "arg" { Vec::from_iter(value.split(['=', ',', ':', '"'])) } else { vec![value] };
            for path in words.into_iter().filter(|word| word.starts_with('/') && !word.starts_with("//")) {
                if !is_output(node) {
                    all.push(NamedPath { path: path.into(), access: Access::of(node, label) });
                } else if !MADE_BY_LIBVIRT.iter().any(|folder| path.starts_with(folder)) {
                    all.extend(Path::new(path).parent().map(|folder| NamedPath { path: folder.into(), access: None }));
                }
            }
        }
    }
    all
}

/// Returns whether the start makes the file that an element names, so that only its folder must exist.
fn is_output(node: Node<'_, '_>) -> bool {
    let parent_type = node.parent().and_then(|parent| parent.attribute("type"));
    match node.tag_name().name() {
        "log" | "listen" | "graphics" | "audio" | "console" => true,
        // Of QEMU's own options, only these are known to read.
        "arg" => {
            let option = node.prev_sibling_element().and_then(|before| before.attribute("value")).unwrap_or_default();
            !["-fw_cfg", "-acpitable", "-smbios", "-drive", "-blockdev", "-device", "-bios", "-kernel"]
                .contains(&option)
        }
        _ if matches!(node.attribute("mode"), Some("bind" | "server")) => true,
        _ => node.has_attribute("path") && matches!(parent_type, Some("file" | "pty" | "emulator")),
    }
}

impl Access {
    /// Returns what QEMU needs of the source of a disk.
    fn of(source: Node<'_, '_>, usual_label: &str) -> Option<Self> {
        let disk = source.parent().filter(|parent| parent.has_tag_name("disk"))?;
        let is_dac = |node: &Node<'_, '_>| node.has_tag_name("seclabel") && node.attribute("model") == Some("dac");
        let of_domain = source.document().root_element().children().find(is_dac);
        let label = of_domain.and_then(|own| child(own, "label")?.text()).unwrap_or(usual_label);
        let (user, group) = label.split_once(':')?;
        let mut labels = source.children().filter(is_dac).chain(of_domain);
        Some(Self {
            user: user.parse().ok()?,
            group: group.parse().ok()?,
            bits: if child(disk, "readonly").is_some() { READ } else { READ | WRITE },
            is_relabelled: labels.all(|label| label.attribute("relabel") != Some("no")),
        })
    }

    /// Returns whether the mode of a file is sure to keep QEMU out.
    fn is_denied(self, path: &Path, file: &Metadata, bits: u32) -> Check<bool> {
        let allows = |shift: u32| (file.mode() >> shift) & bits == bits;
        if self.user == 0 || allows(if file.uid() == self.user { OWNER } else { OTHERS }) {
            return Ok(false);
        }
        if !allows(GROUP) {
            return Ok(true);
        }
        // With an access control list, the group's bits are the most that its entries allow.
        let has_list = rustix::fs::getxattr(path, "system.posix_acl_access", &mut [0_u8; 0][..]).is_ok();
        if has_list || file.gid() == self.group {
            return Ok(false);
        }
        Ok(!self.groups()?.contains(&file.gid()))
    }

    /// `id` also knows the groups in a directory service. It fails while that is down.
    fn groups(self) -> Check<Vec<u32>> {
        match std::process::Command::new("id").args(["-G", &self.user.to_string()]).output() {
            Ok(listed) if listed.status.success() => Ok(String::from_utf8_lossy(&listed.stdout)
                .split_whitespace()
                .filter_map(|id| id.parse().ok())
                .collect()),
            Ok(_) | Err(_) => unknown(format!("'id' cannot tell the groups of QEMU's user {}", self.user)),
        }
    }
}

impl NamedPath {
    pub(super) fn check(&self, mounts: &Mounts) -> Check {
        let path = self.path.display();
        let file = match fs::metadata(&self.path) {
            Ok(file) => file,
            Err(_) if mounts.is_hidden(&self.path) => return unknown(format!("the agent's sandbox hides {path}")),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return no(format!("{path} is missing"));
            }
            Err(error) => return unknown(format!("the agent cannot look at {path}: {}", error.kind())),
        };
        let Some(access) = self.access else { return Ok(()) };
        let user = access.user;
        for folder in self.path.ancestors().skip(1) {
            if let Ok(found) = fs::metadata(folder)
                && access.is_denied(folder, &found, SEARCH)?
            {
                return no(format!("QEMU's user {user} may not enter {}", folder.display()));
            }
        }
        // Whatever QEMU's groups are, libvirt can give it a file of root's.
        if access.is_relabelled && (!file.is_file() || file.uid() == 0) {
            return Ok(());
        }
        if !access.is_denied(&self.path, &file, access.bits)? {
            Ok(())
        } else if !access.is_relabelled {
            no(format!("QEMU's user {user} may not open {path}"))
        } else {
            // Neither root_squash nor libvirt's dynamic_ownership can be seen from here.
            unknown(format!(
                "{path} belongs to user {}, and libvirt may be unable to give it to QEMU's user {user}",
                file.uid()
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_whose_groups_cannot_be_read_is_unknown_and_not_refused() {
        use std::os::unix::fs::PermissionsExt;

        let file = tempfile::NamedTempFile::new().unwrap();
        fs::set_permissions(file.path(), fs::Permissions::from_mode(0o660)).unwrap();
        let access = Access { user: 3_999_999_999, group: 3_999_999_999, bits: READ | WRITE, is_relabelled: false };
        let answer = NamedPath { path: file.path().into(), access: Some(access) }.check(&Mounts::default());
        assert_eq!(answer, unknown("'id' cannot tell the groups of QEMU's user 3999999999"));
    }

    #[test]
    fn every_path_of_the_host_counts_and_an_output_needs_only_its_folder() {
        let text = "<domain><title>/no</title><os><loader>/loader</loader><nvram>/no</nvram><cmdline>/no</cmdline></os>\
            <sysinfo><entry>/no</entry><entry file='/entry'/></sysinfo><devices><future where='/future'/>\
            <disk type='file'><source file='/disk'/></disk><disk><source file='/no' startupPolicy='optional'/></disk>\
            <disk><source protocol='http' name='/no'/></disk><serial type='file'><source path='/log/a'/></serial>\
            <channel><source mode='bind' path='/var/lib/libvirt/qemu/channel/a'/></channel></devices>\
            <arg value='-fw_cfg'/><arg value='name=opt/a,file=/ignition'/><arg value='-qmp'/><arg value='unix:/qmp/a'/></domain>";
        let named = named_in(roxmltree::Document::parse(text).unwrap().root_element(), "+1:+1");
        let paths = Vec::from_iter(named.iter().map(|named| named.path.to_str().unwrap()));
        assert_eq!(paths, ["/loader", "/entry", "/future", "/disk", "/log", "/ignition", "/qmp"]);
    }
}
