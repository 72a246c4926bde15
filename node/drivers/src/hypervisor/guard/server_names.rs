//! Other spellings of a network disk. One definition may name a server by its address, and another by a host name.

use std::process::{Command, Stdio};

use quorumfence_machine::GuestFile;
use quorumfence_machine::address::{split, with_brackets};

/// In the path of a network disk, the server's addresses follow this.
const SERVER: &str = " server ";

/// The seconds that a start waits for one name. QEMU is about to resolve the same.
const LOOKUP_SECONDS: &str = "0.5";

/// Most servers that are looked up for one start.
const LOOKUPS_MAX: usize = 4;

/// Returns the disks under the other names and the address that `look_up` gives for their servers.
pub(super) fn other_spellings(disks: &[GuestFile], look_up: impl Fn(&str) -> Vec<String>) -> Vec<GuestFile> {
    let mut known: Vec<(&str, Vec<String>)> = Vec::new();
    let mut spellings = Vec::new();
    for disk in disks {
        let Some(ServerDisk { image, host, port }) = ServerDisk::parse(&disk.path) else { continue };
        if known.len() < LOOKUPS_MAX && known.iter().all(|(name, _)| *name != host) {
            known.push((host, look_up(host)));
        }
        let Some((_, names)) = known.iter().find(|(name, _)| *name == host) else { continue };
        for name in names.iter().filter(|name| *name != host) {
            let name = with_brackets(name);
            spellings.push(GuestFile { path: format!("{image}{SERVER}{name}{port}"), ..disk.clone() });
        }
    }
    spellings
}

/// Returns the address and all names of a host, as this machine resolves them; none if it cannot in time.
pub(super) fn resolve(host: &str) -> Vec<String> {
    // The C library's resolver has no deadline, and its reverse lookup is not in Rust's.
    let mut getent = Command::new("timeout");
    getent.args([LOOKUP_SECONDS, "getent", "--", "hosts", host]).stdin(Stdio::null()).stderr(Stdio::null());
    let Ok(output) = getent.output() else { return Vec::new() };
    String::from_utf8_lossy(&output.stdout).split_whitespace().map(String::from).collect()
}

/// The parts of the path of a disk on one server.
struct ServerDisk<'a> {
    /// With its protocol.
    image: &'a str,
    host: &'a str,
    /// With its colon, or empty.
    port: String,
}

impl<'a> ServerDisk<'a> {
    fn parse(path: &'a str) -> Option<Self> {
        let (image, address) = path.rsplit_once(SERVER)?;
        // A LUN is known by its target's name, whatever the portal.
        if path.starts_with('/') || image.ends_with(" iscsi") || address.contains(' ') {
            return None;
        }
        let (host, port) = split(address);
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        Some(Self { image, host, port })
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::StateKind;

    use super::*;

    fn spellings(path: &str) -> Vec<String> {
        let disk = GuestFile { kind: StateKind::Disk, path: path.into(), mount: String::new(), is_remote: true };
        let nas = ["fd00::9", "nas.example", "nas"];
        let look_up = |host: &str| if nas.contains(&host) { nas.map(String::from).into() } else { Vec::new() };
        other_spellings(&[disk], look_up).into_iter().map(|disk| disk.path).collect()
    }

    #[test]
    fn a_server_is_known_by_its_address_and_by_each_of_its_names() {
        assert_eq!(
            spellings("db on the nbd server nas:10809"),
            ["db on the nbd server [fd00::9]:10809", "db on the nbd server nas.example:10809"]
        );
        assert_eq!(
            spellings("db on the ssh server [fd00::9]"),
            ["db on the ssh server nas.example", "db on the ssh server nas"]
        );
        for path in ["db on the nbd server other:10809", "iqn.a:b/1 on the iscsi server nas:3260", "/a server nas"] {
            assert_eq!(spellings(path), [""; 0], "{path}");
        }
    }

    #[test]
    fn an_address_is_resolved_to_its_name() {
        assert!(resolve("127.0.0.1").contains(&"localhost".to_string()));
    }
}
