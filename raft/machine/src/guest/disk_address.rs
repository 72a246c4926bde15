//! The addresses by which two hosts can tell that they mean the same disk (rule 76 in deploy/docs/safety.md).
//!
//! | disk | its addresses |
//! | --- | --- |
//! | on a file server | The server's export with the path below it, wherever it is mounted. Also its path in the segment. |
//! | below a path that is declared as shared | Its path in the segment. |
//! | an RBD image, also as a volume of a pool | Its pool and name, with each monitor. Also its pool and name in the segment, because definitions may name different monitors, or none. |
//! | an iSCSI LUN | Its target's name and its number, whatever the portal. |
//! | on any other server | Its name with the server's addresses. |
//! | on a host's own storage | None. |
//!
//! Two disks are the same if they share an address. No name is resolved here: the guard asks under each spelling.

use super::{GuestFile, Placement};
use crate::address;
use crate::id::SegmentId;

/// A host's segment, with the paths that are declared as shared there.
pub type SegmentPaths<'a> = (&'a SegmentId, &'a Placement);

/// What follows the image's name in the path of a network disk.
const CEPH: &str = " at ";
const SERVER: &str = " on the ";
const POOL: &str = " in the pool ";

impl GuestFile {
    /// Returns the addresses of this disk on a host of a segment.
    pub fn addresses(&self, segment: Option<SegmentPaths<'_>>) -> Vec<String> {
        if !self.path.starts_with('/') {
            return if self.is_remote { self.network_addresses(segment.map(|(id, _)| id)) } else { Vec::new() };
        }
        let mut addresses = Vec::from_iter(self.path_on_server());
        if let Some((segment, placement)) = segment
            && placement.is_shared(self)
        {
            addresses.push(format!("{} in {segment}", self.path));
        }
        addresses
    }

    /// Returns the last part of the disk's name. Disks that share an address have the same, and it is quick to compare.
    pub(crate) fn image_name(&self) -> &str {
        let mut name = self.path.as_str();
        if !name.starts_with('/') {
            let image = [POOL, SERVER, CEPH].into_iter().find_map(|separator| name.split_once(separator));
            name = image.map_or(name, |(image, _)| image);
        }
        name.rsplit_once('/').map_or(name, |(_, last)| last)
    }

    fn path_on_server(&self) -> Option<String> {
        if !self.is_remote {
            return None;
        }
        // The mount is named "EXPORT on POINT", and either part may have " on " in it.
        self.mount.match_indices(" on /").find_map(|(at, _)| {
            let (export, point) = self.mount.split_at(at);
            let below = self.path.strip_prefix(point.strip_prefix(" on ")?)?;
            Some(format!("{export}{below}"))
        })
    }

    fn network_addresses(&self, segment: Option<&SegmentId>) -> Vec<String> {
        let mut addresses = vec![self.path.clone()];
        if let Some((volume, pool)) = self.path.split_once(POOL) {
            // The pool is named "NAME (rbd WORD...)". One of these words is Ceph's pool, and the others are monitors.
            let Some((_, source)) = pool.rsplit_once("(rbd ") else { return addresses };
            let words = Vec::from_iter(source.trim_end_matches(')').split(' '));
            for ceph_pool in &words {
                let monitors = words.iter().filter(|word| *word != ceph_pool);
                addresses.extend(monitors.map(|monitor| rbd_address(&format!("rbd:{ceph_pool}/{volume}"), monitor)));
            }
        } else if let Some((lun, server)) = self.path.split_once(SERVER) {
            if server.starts_with("iscsi ") {
                addresses.push(format!("iscsi:{lun}"));
            }
        } else if let Some((image, monitors)) = self.path.rsplit_once(CEPH) {
            addresses.extend(segment.map(|segment| format!("{image} in {segment}")));
            // The path of Ceph's configuration file follows the monitors.
            let monitors = monitors.split('/').next().unwrap_or_default().split(',');
            addresses.extend(monitors.filter(|monitor| !monitor.is_empty()).map(|monitor| rbd_address(image, monitor)));
        }
        addresses
    }
}

/// A monitor has two ports, so the port is left out.
fn rbd_address(image: &str, monitor: &str) -> String {
    format!("{image} of monitor {}", address::split(monitor).0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::guest::StateKind;

    fn disk(path: &str, mount: &str, is_remote: bool) -> GuestFile {
        GuestFile { kind: StateKind::Disk, path: path.into(), mount: mount.into(), is_remote }
    }

    /// Compares a disk in one segment with a disk in the same segment or in another. Both declare `/san` as shared.
    fn is_same(one: &GuestFile, other: &GuestFile, others_segment: &str) -> bool {
        let placement = Placement { shared_storage: ["/san".into()].into(), ..Placement::default() };
        let ours = one.addresses(Some((&"a".parse().unwrap(), &placement)));
        let theirs = other.addresses(Some((&others_segment.parse().unwrap(), &placement)));
        let is_same = ours.iter().any(|address| theirs.contains(address));
        assert!(!is_same || one.image_name() == other.image_name(), "{one} and {other}");
        is_same
    }

    #[test]
    fn a_path_names_one_disk_only_on_shared_storage() {
        let (local, declared) = (disk("/var/db", "", false), disk("/san/db", "gfs2 on /san", false));
        assert!(!is_same(&local, &local, "a"));
        assert_eq!(["a", "b"].map(|segment| is_same(&declared, &declared, segment)), [true, false]);

        let mounted = disk("/srv/vms/db", "nas:/export on /srv/vms", true);
        assert!(is_same(&mounted, &disk("/mnt/on on /x/db", "nas:/export on /mnt/on on /x", true), "b"));
        assert!(is_same(&mounted, &disk("/srv/vms/db", "192.0.2.1:/export on /srv/vms", true), "a"));
        assert!(!is_same(&mounted, &disk("/srv/vms/db", "", false), "a"));
    }

    #[test]
    fn a_network_disk_is_known_however_a_tool_names_its_servers() {
        let same = |one: &str, other: &str| is_same(&disk(one, "", true), &disk(other, "", true), "b");
        let image = "rbd:vms/db at [fd00::1]:3300,mon2:6789";
        for other in ["rbd:vms/db at mon2,mon3/etc/ceph/ceph.conf", "db in the pool images (rbd fd00::1 vms)"] {
            assert!(same(image, other), "{other}");
        }
        for other in ["rbd:vms/db at mon3", "rbd:vms/web at mon2:6789", "db in the pool images (rbd mon2 other)"] {
            assert!(!same(image, other), "{other}");
        }
        assert!(is_same(&disk(image, "", true), &disk("rbd:vms/db at /etc/ceph/ceph.conf", "", true), "a"));
        assert!(same("iqn.a:b/1 on the iscsi server one:3260", "iqn.a:b/1 on the iscsi server two:3260"));
        assert!(!same("db on the nbd server one:10809", "db on the nbd server two:10809"));
    }
}
