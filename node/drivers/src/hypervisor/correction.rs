//! Checks an operator's new definition for a guest that is down.
//!
//! Only the guest's dead host could say what storage a path leads to. So a correction may take storage away, and adds none.

use std::collections::BTreeSet;

use roxmltree::Node;

use super::definition::{self, Definition, child, devices};
use super::metadata::Protection;
use super::needs::{HostView, Needs, exclusive_disks};
use super::record::Record;
use super::{sizes, xml};

/// Returns the paths that the new definition does without, or why it cannot replace the old one.
pub fn removed_paths(old: &str, new: &str) -> Result<BTreeSet<String>, String> {
    if Record::read(new).persistent.is_some() {
        return Err("it holds a second definition".into());
    }
    let old = definition::document(old).map_err(words)?;
    let new = definition::document(new).map_err(words)?;
    let old = old.root_element();
    let new = new.root_element();
    let was = definition::read(old).map_err(words)?;
    let is = definition::read(new).map_err(words)?;
    if is.instance != was.instance || is.name != was.name {
        return Err(format!("it must keep the name {} and the UUID {}", was.name, was.instance));
    }
    let tag = |domain| Protection::read(domain, &mut BTreeSet::new());
    if tag(new) != tag(old) {
        return Err("it must keep the cluster's tag, which 'quorumfence instance set' changes".into());
    }
    // The planner goes on counting with the old size.
    if is.memory_mib != was.memory_mib || sizes::of_guest(new) != sizes::of_guest(old) {
        return Err("it must keep the guest's memory and vCPUs; change those once it runs".into());
    }
    let before = storage(old, &was);
    let after = storage(new, &is);
    if let Some((path, _)) = after.difference(&before).next() {
        return Err(format!("the guest did not use {path} like this; remove it, and add it once the guest runs"));
    }
    if let Some(word) = side_effects(new).difference(&side_effects(old)).next() {
        return Err(format!("{word} is new, and could write to another guest's disk; add it once the guest runs"));
    }
    let has_disk = |domain| {
        devices(domain)
            .any(|disk| disk.has_tag_name("disk") && matches!(disk.attribute("device"), None | Some("disk" | "lun")))
    };
    if has_disk(old) && !has_disk(new) {
        return Err("it must keep at least one of the guest's disks".into());
    }
    let paths = |storage: BTreeSet<(String, _)>| BTreeSet::from_iter(storage.into_iter().map(|(path, _)| path));
    Ok(&paths(before) - &paths(after))
}

fn words(error: definition::Error) -> String {
    match std::error::Error::source(&error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

/// Returns what can write files without being a disk: QEMU's own options, and the outputs of devices.
fn side_effects<'a>(domain: Node<'a, '_>) -> BTreeSet<&'a str> {
    let words = domain.descendants().filter_map(|node| match node.tag_name().name() {
        "arg" => node.attribute("value"),
        "log" => node.attribute("file"),
        "source" | "audio" => node.attribute("path"),
        _ => None,
    });
    words.collect()
}

/// Returns each piece of storage with the use that is made of it.
fn storage(domain: Node<'_, '_>, guest: &Definition) -> BTreeSet<(String, String)> {
    let host = HostView::default();
    let needs = Needs::of(domain, guest, &host);
    let mut all = BTreeSet::from_iter(needs.files.into_iter().map(|file| (file.path, file.kind.name().into())));
    all.extend(needs.network_disks.iter().map(|disk| (disk.store.to_string(), format!("{disk:?}"))));
    all.extend(exclusive_disks(domain, &host).into_iter().map(|disk| (disk.path, "exclusive".into())));
    // Another format would read the same file as other data.
    for disk in devices(domain).filter(|device| device.has_tag_name("disk")) {
        if let Some(target) = child(disk, "source")
            && let Some(format) = child(disk, "driver").and_then(|driver| driver.attribute("type"))
        {
            let name = ["file", "dev", "volume", "name"].into_iter().find_map(|key| target.attribute(key));
            let sharing = if child(disk, "shareable").is_some() { ", shareable" } else { "" };
            all.insert((name.unwrap_or(xml::text_of(target)).into(), format!("{format}{sharing}")));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const ISO: &str = "<disk device='cdrom'><source file='/srv/a.iso'/></disk>";

    #[test]
    fn a_correction_may_drop_storage_and_changes_neither_storage_nor_identity() {
        let old = format!(
            "<domain><name>db</name><uuid>11111111-2222-4333-8444-555555555555</uuid><memory>1024</memory><devices>\
             <disk><driver type='qcow2'/><source file='/srv/db'/></disk>{ISO}<graphics port='5951'/></devices></domain>"
        );
        let edit = |from, to| removed_paths(&old, &old.replace(from, to));
        assert_eq!(edit("5951", "-1"), Ok([].into()));
        assert_eq!(edit(ISO, ""), Ok(["/srv/a.iso".into()].into()));
        for (from, to, why) in [
            ("/srv/db", "/srv/web", "did not use /srv/web"),
            ("qcow2", "raw", "did not use /srv/db"),
            ("cdrom", "disk", "did not use /srv/a.iso"),
            ("<driver", "<shareable/><driver", "did not use /srv/db"),
            ("<graphics", "<serial><source path='/srv/web'/></serial><graphics", "/srv/web is new"),
            ("</devices>", "</devices><commandline><arg value='-drive'/></commandline>", "-drive is new"),
            ("<disk><driver type='qcow2'/><source file='/srv/db'/></disk>", "", "at least one"),
            (">db<", ">web<", "keep the name db"),
            ("1024", "4096", "memory"),
            ("</devices>", "", "not well-formed XML: "),
        ] {
            assert!(edit(from, to).unwrap_err().contains(why), "{to}");
        }
    }
}
