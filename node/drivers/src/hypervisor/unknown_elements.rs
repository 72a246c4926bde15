//! Elements of a definition that name storage or state, and that `needs` does not read.
//!
//! libvirt gains such elements with most releases. The lists here have those that are read or harmless, so that a new
//! one makes the guest's forecast unknown (rule 57 in `deploy/docs/safety.md`).

use roxmltree::Node;

use super::definition::{child, devices};

const KNOWN_IN_OS: &str = "loader nvram varstore kernel initrd dtb cmdline";
const KNOWN_DEVICES: &str = "emulator disk filesystem memory tpm hostdev interface lease serial parallel console channel \
                             graphics video audio input rng redirdev smartcard shmem";
const KNOWN_IN_DISK: &str = "source backingStore mirror serial";
const KNOWN_IN_SOURCE: &str = "dataStore host config reservations identity knownHosts cookies";

/// A source with one of these attributes is understood.
const KNOWN_SOURCES: &str = "file dev dir path socket volume protocol";

/// Options of QEMU that give a guest storage behind libvirt's back.
const STORAGE_OPTIONS: &str = "drive blockdev hda hdb hdc hdd fda fdb cdrom pflash virtfs fsdev";

/// Returns the name of the first unknown element.
pub(super) fn first(domain: Node<'_, '_>) -> Option<String> {
    let mut parents = Vec::new();
    parents.extend(child(domain, "os").map(|os| (os, KNOWN_IN_OS)));
    parents.extend(child(domain, "devices").map(|all| (all, KNOWN_DEVICES)));
    for disk in devices(domain).filter(|device| device.has_tag_name("disk")) {
        parents.push((disk, KNOWN_IN_DISK));
        let Some(source) = child(disk, "source") else { continue };
        parents.push((source, KNOWN_IN_SOURCE));
        let is_read = source.attributes().any(|attribute| is_among(attribute.name(), KNOWN_SOURCES));
        // A drive may be empty, and an NVMe device has an address.
        let may_lack_it =
            matches!(disk.attribute("device"), Some("cdrom" | "floppy")) || child(source, "address").is_some();
        if !is_read && !may_lack_it {
            return Some("source".into());
        }
    }
    for (parent, known) in parents {
        let mut unknown =
            parent.children().filter(|node| node.is_element() && !is_among(node.tag_name().name(), known));
        if let Some(element) = unknown.find(|element| element.descendants().any(names_a_place)) {
            return Some(element.tag_name().name().into());
        }
    }
    let arguments =
        domain.children().filter(|node| node.tag_name().name() == "commandline").flat_map(|node| node.children());
    let mut options = arguments.filter_map(|argument| argument.attribute("value")?.strip_prefix('-'));
    options.any(|option| is_among(option.trim_start_matches('-'), STORAGE_OPTIONS)).then(|| "qemu:commandline".into())
}

fn is_among(name: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

fn names_a_place(node: Node<'_, '_>) -> bool {
    let mut texts = node.attributes().map(|attribute| attribute.value()).chain(node.text());
    node.has_attribute("protocol") || node.has_attribute("volume") || texts.any(|text| text.trim().starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_element_that_names_a_place_is_found() {
        for (inside, expected) in [
            ("<os><loader>/usr/OVMF.fd</loader><boot dev='hd'/></os>", None),
            ("<devices><emulator>/usr/bin/qemu</emulator><gadget model='new'/></devices>", None),
            ("<devices><disk device='cdrom'><source index='2'/></disk></devices>", None),
            ("<q:commandline><q:arg value='-global'/><q:arg value='drive'/></q:commandline>", None),
            ("<os><keystore path='/var/keys'/></os>", Some("keystore")),
            ("<devices><pstore><path>/var/erst</path></pstore></devices>", Some("pstore")),
            (
                "<devices><disk><source file='/a'><log><source protocol='nbd'/></log></source></disk></devices>",
                Some("log"),
            ),
            ("<devices><disk type='new'><source handle='7'/></disk></devices>", Some("source")),
            (
                "<q:commandline><q:arg value='-drive'/><q:arg value='file=/a'/></q:commandline>",
                Some("qemu:commandline"),
            ),
        ] {
            let xml = format!("<domain xmlns:q='urn:qemu'>{inside}</domain>");
            assert_eq!(
                first(roxmltree::Document::parse(&xml).unwrap().root_element()).as_deref(),
                expected,
                "{inside}"
            );
        }
    }
}
