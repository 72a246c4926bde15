//! Host dependencies: the resources in an instance's definition that another host may lack.
//!
//! Pure: text in, facts out.

use std::collections::BTreeSet;

use roxmltree::Node;

use super::definition::{Error, document};

#[doc(hidden)]
pub use self::{HostDependency as Tie, dependencies as ties};

/// A host resource that an instance needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostDependency {
    /// A TPM whose state is stored on the host: its keys are missing elsewhere.
    Tpm,
    /// A device that is passed through.
    Device,
    /// A folder of the host that is mounted inside.
    Folder(String),
    /// A disk or an image that is a file or a block device. Whether another host has the same one cannot be seen here.
    File(String),
}

/// Returns all host dependencies of a definition.
pub fn dependencies(xml: &str) -> Result<BTreeSet<HostDependency>, Error> {
    let document = document(xml)?;
    let devices = document.root_element().children().filter(|child| child.has_tag_name("devices"));
    Ok(devices.flat_map(|devices| devices.children()).filter_map(dependency).collect())
}

fn dependency(device: Node<'_, '_>) -> Option<HostDependency> {
    let child = |name| device.children().find(|child| child.has_tag_name(name));
    let source = |names: &[&str]| {
        let source = child("source")?;
        names.iter().find_map(|name| source.attribute(*name)).map(String::from)
    };
    match device.tag_name().name() {
        "tpm" => match child("backend")?.attribute("type") {
            Some("emulator") => Some(HostDependency::Tpm),
            Some("passthrough") => Some(HostDependency::Device),
            Some(_) | None => None,
        },
        "hostdev" => Some(HostDependency::Device),
        "interface" if device.attribute("type") == Some("hostdev") => Some(HostDependency::Device),
        "filesystem" => source(&["dir"]).map(HostDependency::Folder),
        "disk" => source(&["file", "dev", "dir"]).map(HostDependency::File),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(devices: &str, expect: &[HostDependency]) {
        let xml = format!("<domain type='kvm'><name>a</name><devices>{devices}</devices></domain>");
        assert_eq!(dependencies(&xml), Ok(expect.iter().cloned().collect()), "{devices}");
    }

    #[test]
    fn what_only_its_host_has_ties_an_instance_to_it() {
        check("<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>", &[HostDependency::Tpm]);
        check("<tpm><backend type='passthrough'><device path='/dev/tpm0'/></backend></tpm>", &[HostDependency::Device]);
        check("<hostdev mode='subsystem' type='pci'/>", &[HostDependency::Device]);
        check("<interface type='hostdev'/>", &[HostDependency::Device]);
        check(
            "<filesystem type='mount'><source dir='/srv/a'/></filesystem>",
            &[HostDependency::Folder("/srv/a".into())],
        );
        check("<disk type='file'><source file='/srv/a.img'/></disk>", &[HostDependency::File("/srv/a.img".into())]);
        check("<disk type='block'><source dev='/dev/vg/a'/></disk>", &[HostDependency::File("/dev/vg/a".into())]);
    }

    #[test]
    fn what_every_host_has_ties_nothing() {
        check("<interface type='bridge'><source bridge='br0'/></interface>", &[]);
        check("<disk type='network'><source protocol='rbd' name='pool/a'/></disk>", &[]);
        check("<disk type='file' device='cdrom'><target dev='sda'/></disk><console type='pty'/>", &[]);
        assert!(dependencies("<domain").is_err());
    }
}
