//! The libvirt objects that every host of a rig has, as real hosts do: a secret, a storage pool and a network.

use std::path::Path;

use super::ceph::{SECRET_NAME, SECRET_UUID};
use super::run::write;
use super::{Error, file_error, make_directory};

const POOL: &str = "<pool type='dir'><name>isos</name><target><path>/var/lib/libvirt/isos</path></target></pool>";

/// libvirt creates no interface and no firewall rule for a network on a host's own bridge.
const NETWORK: &str = "<network><name>office</name><forward mode='bridge'/><bridge name='br-office'/></network>";

/// Writes their definitions into the directory of a host, before its first boot.
pub(super) fn define(host: &Path) -> Result<(), Error> {
    make_directory(&host.join("lib/isos"))?;
    make_directory(&host.join("etc/secrets"))?;
    let secret =
        format!("<secret><uuid>{SECRET_UUID}</uuid><usage type='ceph'><name>{SECRET_NAME}</name></usage></secret>");
    write(&host.join(format!("etc/secrets/{SECRET_UUID}.xml")), &secret)?;
    for (folder, file, xml) in [("etc/storage", "isos.xml", POOL), ("etc/qemu/networks", "office.xml", NETWORK)] {
        let autostart = host.join(folder).join("autostart");
        make_directory(&autostart)?;
        write(&host.join(folder).join(file), xml)?;
        let linked = std::os::unix::fs::symlink(format!("../{file}"), autostart.join(file));
        linked
            .or_else(|error| if autostart.join(file).exists() { Ok(()) } else { Err(file_error(&autostart, error)) })?;
    }
    Ok(())
}
