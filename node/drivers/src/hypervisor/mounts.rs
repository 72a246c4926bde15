//! The host's mount table: which file system holds a path, and whether that is a file server's.

use std::io;
use std::path::{Component, Path, PathBuf};

use quorumfence_machine::{GuestFile, StateKind};

/// File systems whose source names a server and an export, so that equal sources are the same storage.
const REMOTE_TYPES: [&str; 7] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "fuse.glusterfs", "lustre"];

/// File systems that hold no guest's disks. Containers and snaps bring hundreds of them.
const IGNORED_TYPES: [&str; 5] = ["overlay", "nsfs", "autofs", "squashfs", "tmpfs"];

/// Mounts below these directories are the system's.
const IGNORED_POINTS: [&str; 5] = ["/proc", "/sys", "/dev", "/run", "/var/lib/kubelet"];

/// The kernel follows no more symbolic links in one path.
const LINKS_MAX: usize = 40;

/// The mounts of a host, other than its root file system.
#[derive(Debug, Clone, Default)]
pub struct Mounts(Vec<Mount>);

#[derive(Debug, Clone)]
struct Mount {
    point: PathBuf,
    /// Equal on hosts that have the same storage at the same place.
    name: String,
    is_remote: bool,
}

impl Mounts {
    /// Reads the table of process 1, which libvirt shares. The agent's own is changed by its service's sandbox.
    pub fn read() -> io::Result<Self> {
        let table = std::fs::read("/proc/1/mountinfo").or_else(|_| std::fs::read("/proc/self/mountinfo"))?;
        Ok(Self::parse(&String::from_utf8_lossy(&table)))
    }

    /// Parses a table in the format of `/proc/PID/mountinfo`.
    pub fn parse(table: &str) -> Self {
        Self(table.lines().filter_map(Mount::parse).collect())
    }

    /// Returns the names of all mounts.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|mount| mount.name.clone())
    }

    /// Returns where a path leads.
    pub fn locate(&self, kind: StateKind, path: &str) -> GuestFile {
        // The links of udev are the stable names of block devices.
        let resolved = if path.starts_with("/dev/") { path.into() } else { self.resolve(Path::new(path)) };
        let mount = self.holding(&resolved);
        GuestFile {
            kind,
            path: resolved.to_string_lossy().into(),
            mount: mount.map(|mount| mount.name.clone()).unwrap_or_default(),
            is_remote: mount.is_some_and(|mount| mount.is_remote),
        }
    }

    fn holding(&self, path: &Path) -> Option<&Mount> {
        // Of two mounts on one directory the later hides the earlier, and `max_by_key` returns the last.
        self.0.iter().filter(|mount| path.starts_with(&mount.point)).max_by_key(|mount| mount.point.as_os_str().len())
    }

    /// Follows symbolic links on local file systems only: a call into a file server that is down never returns.
    fn resolve(&self, path: &Path) -> PathBuf {
        let (mut resolved, mut rest, mut links) = (PathBuf::new(), path.to_path_buf(), 0);
        loop {
            let mut components = rest.components();
            match components.next() {
                None => return resolved,
                Some(Component::ParentDir) => drop(resolved.pop()),
                Some(Component::CurDir) => {}
                Some(component) => resolved.push(component),
            }
            rest = components.as_path().into();
            let may_look = links < LINKS_MAX && !self.holding(&resolved).is_some_and(|mount| mount.is_remote);
            if may_look && let Ok(target) = resolved.read_link() {
                resolved.pop();
                (rest, links) = (target.join(rest), links + 1);
            }
        }
    }
}

impl Mount {
    fn parse(line: &str) -> Option<Self> {
        let (front, back) = line.split_once(" - ")?;
        let unescape = |field: &str| field.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\");
        let (mut front, mut back) = (front.split(' ').skip(3).map(unescape), back.split(' ').map(unescape));
        let (root, point, kind, source) = (front.next()?, front.next()?, back.next()?, back.next()?);
        // A Gluster client may name any member of its pool, also its own host.
        let is_remote = REMOTE_TYPES.contains(&kind.as_str()) && (kind == "fuse.glusterfs" || !is_loopback(&source));
        let is_systems = IGNORED_POINTS.iter().any(|ignored| Path::new(&point).starts_with(ignored));
        if point == "/" || IGNORED_TYPES.contains(&kind.as_str()) || (is_systems && !is_remote) {
            return None;
        }
        let what = if is_remote { [source.trim_end_matches('/'), root.trim_end_matches('/')].concat() } else { kind };
        Some(Self { name: format!("{what} on {point}"), point: point.into(), is_remote })
    }
}

/// Returns whether a server's address means another machine on each host.
pub(super) fn is_loopback(source: &str) -> bool {
    let server = source.trim_start_matches(['/', '[']);
    ["localhost", "127.", "::1"].iter().any(|own| server.starts_with(own))
}
