//! The host's mount table: which file system holds a path, and whether that is a file server's.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Component, Path, PathBuf};

use quorumfence_machine::{GuestFile, StateKind};

use crate::route;

/// File systems whose source names a server and an export, so that equal sources are the same storage.
const REMOTE_TYPES: [&str; 7] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "fuse.glusterfs", "lustre"];

/// File systems that one machine mounts at a time.
const LOCAL_TYPES: [&str; 11] =
    ["ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs", "overlay", "tmpfs", "devtmpfs"];

/// File systems that hold no guest's disks. Containers and snaps bring hundreds of them.
const IGNORED_TYPES: [&str; 5] = ["overlay", "nsfs", "autofs", "squashfs", "tmpfs"];

/// Mounts below these directories are the system's.
const IGNORED_POINTS: [&str; 5] = ["/proc", "/sys", "/dev", "/run", "/var/lib/kubelet"];

/// The kernel follows no more symbolic links in one path.
const LINKS_MAX: usize = 40;

/// The mounts of a host.
#[derive(Debug, Clone, Default)]
pub struct Mounts(Vec<Mount>);

/// One line of the table.
#[derive(Debug, Clone)]
pub(crate) struct Mount {
    point: PathBuf,
    /// Equal on hosts that have the same storage at the same place.
    name: String,
    is_remote: bool,
    /// Whether it is CephFS, or on a mapped RBD image.
    is_in_ceph: bool,
    /// Whether hosts compare it. The root file system and the system's own mounts are not.
    is_offered: bool,
    /// The number of its file system, and the directory of it that is mounted.
    origin: (String, PathBuf),
    /// The type of its file system.
    pub(crate) kind: String,
    /// The server and the path of a file server's mount.
    pub(crate) export: Option<String>,
    /// The address of that server.
    pub(crate) server: Option<IpAddr>,
    pub(crate) is_read_only: bool,
    /// Its options and those of its file system, with commas between them.
    options: String,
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
        self.0.iter().filter(|mount| mount.is_offered).map(|mount| mount.name.clone())
    }

    pub(crate) fn points_in_ceph(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter(|mount| mount.is_in_ceph).map(|mount| mount.point.to_string_lossy().into())
    }

    /// Returns the mounts of NFS and CephFS whose server is another machine.
    pub(crate) fn of_file_servers(&self) -> impl Iterator<Item = &Mount> {
        self.0.iter().filter(|mount| match mount.kind.as_str() {
            "nfs" | "nfs4" => mount.is_remote,
            "ceph" | "fuse.ceph-fuse" => mount.is_offered,
            _ => false,
        })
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

    /// Returns the name of the mount that holds a path, as in [`GuestFile::mount`].
    pub(crate) fn name_at(&self, path: &Path) -> &str {
        self.holding(path).map_or("", |mount| &mount.name)
    }

    fn holding(&self, path: &Path) -> Option<&Mount> {
        innermost(self.0.iter().filter(|mount| mount.is_offered), path)
    }

    /// Returns the mount that holds a path, whether or not hosts compare it.
    pub(crate) fn file_system(&self, path: &Path) -> Option<&Mount> {
        innermost(self.0.iter(), path)
    }

    /// Returns whether a path is below a mount point of autofs that is not mounted yet. A look at it would mount it.
    pub(crate) fn is_mounted_on_demand(&self, path: &Path) -> bool {
        self.file_system(path).is_some_and(|mount| mount.kind == "autofs")
    }

    /// Returns whether a path leads elsewhere for this process than in this table, because of its service's sandbox.
    pub(crate) fn is_hidden(&self, path: &Path) -> bool {
        let Ok(own) = std::fs::read("/proc/self/mountinfo") else { return false };
        Self::parse(&String::from_utf8_lossy(&own)).origin(path) != self.origin(path)
    }

    fn origin(&self, path: &Path) -> Option<(&str, PathBuf)> {
        let mount = self.file_system(path)?;
        let (number, root) = &mount.origin;
        Some((number, root.join(path.strip_prefix(&mount.point).ok()?)))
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
            let is_local = self.holding(&resolved).is_none_or(Mount::is_local) && !self.is_mounted_on_demand(&resolved);
            let may_look = links < LINKS_MAX && is_local;
            if may_look && let Ok(target) = resolved.read_link() {
                resolved.pop();
                (rest, links) = (target.join(rest), links + 1);
            }
        }
    }
}

fn innermost<'a>(mounts: impl Iterator<Item = &'a Mount>, path: &Path) -> Option<&'a Mount> {
    // Of two mounts on one directory the later hides the earlier, and `max_by_key` returns the last.
    mounts.filter(|mount| path.starts_with(&mount.point)).max_by_key(|mount| mount.point.as_os_str().len())
}

impl Mount {
    fn parse(line: &str) -> Option<Self> {
        let (front, back) = line.split_once(" - ")?;
        let mut front = front.split(' ').skip(2).map(unescape);
        let number = front.next()?;
        let root = front.next()?;
        let point = front.next()?;
        let mut back = back.split(' ').map(unescape);
        let kind = back.next()?;
        let source = back.next()?;
        let options = [front.next(), back.next()].map(Option::unwrap_or_default).join(",");
        let server = options.split(',').find_map(|option| option.strip_prefix("addr="));

        // A Gluster client may name any member of its pool, also its own host.
        let is_export = REMOTE_TYPES.contains(&kind.as_str()) && (kind == "fuse.glusterfs" || !is_loopback(&source));
        let export = is_export.then(|| [source.trim_end_matches('/'), root.trim_end_matches('/')].concat());
        let is_systems = IGNORED_POINTS.iter().any(|ignored| Path::new(&point).starts_with(ignored));
        Some(Self {
            name: format!("{} on {point}", export.as_ref().unwrap_or(&kind)),
            // What this host exports itself dies with it.
            is_remote: is_export && !server.is_some_and(route::is_own),
            is_offered: point != "/" && !IGNORED_TYPES.contains(&kind.as_str()) && (is_export || !is_systems),
            is_in_ceph: !is_systems
                && (["ceph", "fuse.ceph-fuse"].contains(&kind.as_str()) || source.starts_with("/dev/rbd")),
            is_read_only: options.split(',').any(|option| option == "ro"),
            server: server.and_then(|address| address.parse().ok()).or_else(|| ceph_monitor(&source, &options)),
            origin: (number, root.into()),
            point: point.into(),
            export,
            kind,
            options,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn point(&self) -> &Path {
        &self.point
    }

    /// Returns the number of its file system, which a new mount of the same export need not have.
    pub(crate) fn device(&self) -> &str {
        &self.origin.0
    }

    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.options.split(',').find_map(|option| option.strip_prefix(name)?.strip_prefix('='))
    }

    pub(crate) fn is_local(&self) -> bool {
        LOCAL_TYPES.contains(&self.kind.as_str())
    }
}

/// Returns the first monitor of a CephFS mount, which newer kernels list in an option and older ones in the source.
fn ceph_monitor(source: &str, options: &str) -> Option<IpAddr> {
    let monitors = options.split(',').find_map(|option| option.strip_prefix("mon_addr=")).unwrap_or(source);
    let first = monitors.split([',', '/']).next()?.trim_end_matches(':');
    first.parse().ok().or_else(|| Some(first.parse::<SocketAddr>().ok()?.ip()))
}

fn unescape(field: &str) -> String {
    field.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\")
}

/// Returns whether a server's address means another machine on each host.
pub(super) fn is_loopback(source: &str) -> bool {
    let server = source.trim_start_matches(['/', '[']);
    ["localhost", "127.", "::1"].iter().any(|own| server.starts_with(own))
}
