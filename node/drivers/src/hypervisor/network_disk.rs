//! Network disks of a definition: their servers, pools and logins.

use quorumfence_machine::address::{with_brackets, without_brackets};
use quorumfence_machine::{CephPool, NetworkDisk, Store};
use roxmltree::Node;

use super::definition::child;
use super::mounts::is_loopback;
use crate::route;

/// The ports that QEMU uses if a definition names none. Ceph has two, and tries both by itself.
const DEFAULT_PORTS: [(&str, &str); 3] = [("iscsi", "3260"), ("nbd", "10809"), ("gluster", "24007")];

/// Reads a `<source>` that has this protocol.
pub(super) fn read(source: Node<'_, '_>, protocol: &str, is_written: bool) -> NetworkDisk {
    let mut addresses = Vec::from_iter(servers(source).filter_map(|server| address(server, protocol)));
    addresses.sort();
    if protocol != "rbd" {
        let store = Store::Server { protocol: protocol.into(), addresses };
        return NetworkDisk { store, image: String::new(), is_written };
    }
    let name = source.attribute("name").unwrap_or_default();
    let (pool, rest) = name.split_once('/').unwrap_or(("rbd", name));
    let (namespace, image) = rest.split_once('/').unwrap_or(("", rest));
    // libvirt takes the login in the source, or beside it.
    let auth = child(source, "auth").or_else(|| child(source.parent()?, "auth"));
    let secret = auth.and_then(|auth| child(auth, "secret"));
    let pool = CephPool {
        pool: pool.into(),
        namespace: namespace.into(),
        monitors: addresses,
        config: child(source, "config").and_then(|config| config.attribute("file")).unwrap_or_default().into(),
        user: auth.and_then(|auth| auth.attribute("username")).unwrap_or_default().into(),
        secret: secret
            .and_then(|secret| secret.attribute("uuid").or(secret.attribute("usage")))
            .unwrap_or_default()
            .into(),
    };
    NetworkDisk { store: Store::Ceph(pool), image: image.into(), is_written }
}

/// Returns whether the source of a disk or a pool ends with this host, or is another one on each host.
pub(super) fn is_served_locally(source: Node<'_, '_>) -> bool {
    let names = Vec::from_iter(servers(source).filter_map(|server| server.attribute("name")));
    servers(source).any(|server| server.has_attribute("socket"))
        || names.iter().any(|name| is_loopback(name))
        || (!names.is_empty() && names.iter().all(|name| route::is_own(name)))
}

fn servers<'a, 'input>(source: Node<'a, 'input>) -> impl Iterator<Item = Node<'a, 'input>> {
    source.children().filter(|node| node.has_tag_name("host"))
}

fn address(server: Node<'_, '_>, protocol: &str) -> Option<String> {
    let host = with_brackets(without_brackets(server.attribute("name")?));
    let usual = DEFAULT_PORTS.iter().find(|(known, _)| *known == protocol).map(|(_, port)| *port);
    Some(match server.attribute("port").or(usual) {
        Some(port) => format!("{host}:{port}"),
        None => host,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_rbd_disk_names_its_pool_its_image_and_its_login() {
        let auth = "<auth username='libvirt'><secret type='ceph' usage='key'/></auth>";
        let source = "<source name='vms/team/--db 1'><host name='mon'/><host name='2001:db8::1' port='3300'/>";
        let pool = CephPool {
            pool: "vms".into(),
            namespace: "team".into(),
            monitors: vec!["[2001:db8::1]:3300".into(), "mon".into()],
            config: String::new(),
            user: "libvirt".into(),
            secret: "key".into(),
        };
        let expected = NetworkDisk { store: Store::Ceph(pool), image: "--db 1".into(), is_written: true };
        for xml in [format!("<disk>{auth}{source}</source></disk>"), format!("<disk>{source}{auth}</source></disk>")] {
            let disk = roxmltree::Document::parse(&xml).unwrap();
            assert_eq!(read(child(disk.root_element(), "source").unwrap(), "rbd", true), expected);
        }
    }
}
