//! The start guard: a libvirt hook that refuses to start a protected guest which may run on another host.
//!
//! libvirt runs the hook as root, in a process of its own. The hook asks the agent over a socket, and falls back on the table
//! that the agent keeps on disk. What it has to remember within one boot it keeps as small files below `/run`.

mod disks;
mod greeting;
mod hook;
mod server_names;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_machine::{BootId, GuardTable, HostId, InstanceId, Ownership, Token};
use serde::{Deserialize, Serialize};

pub use self::disks::{DISK_QUESTION, DiskAnswer};
pub use self::hook::{ANSWER_TIMEOUT, Hook, OVERRIDE_LIFE, SERVER_ANSWER_TIMEOUT};
use super::state_files::StateClient;

/// What every refusal of the hook begins with.
pub const REFUSAL: &str = "Quorumfence refuses to start";

/// The file in the agent's directory that names the host's last admitted boot.
const ADMITTED_BOOT: &str = "admitted-boot";

/// The hook sends this in place of a guest's UUID, and then the UUID and the name of a guest that is about to arrive by
/// live migration. The agent answers in JSON whether the log has recorded that.
pub const ARRIVAL_NOTICE: InstanceId = InstanceId([0xff; 16]);

/// The agent's answer to the hook, which sends the 16 bytes of a guest's UUID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GuardAnswer {
    /// The agent itself is starting the guest.
    Ordered {
        /// Whether a saved image may be resumed.
        resumes: bool,
    },
    /// What a quorum says about the guest.
    Confirmed(Ownership),
    /// No quorum answered.
    NoQuorum,
}

/// The files that the agent and the hook share.
#[derive(Debug, Clone)]
pub struct GuardFiles {
    /// The agent's directory.
    pub data_dir: PathBuf,
    /// The root of the file system.
    pub root: PathBuf,
}

/// What the hook remembers about a guest.
#[derive(Debug, Clone, Copy)]
enum Marker {
    /// An operator allows one start. By name; the others are by UUID.
    Override,
    /// A migration to this host has begun. The file holds its stamp, if it has one.
    Incoming,
    /// Its QEMU ended here during a migration.
    Migrated,
    /// A start was refused because the host was not admitted yet.
    Deferred,
}

impl GuardFiles {
    /// Returns the files of the agent with this directory.
    pub fn new(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.into(), root: "/".into() }
    }

    /// Returns the client of the state service on the same host.
    pub fn state_client(&self) -> StateClient {
        StateClient::new(&self.root)
    }

    /// Returns whether libvirt is known to run the hook.
    pub fn is_loaded(&self) -> bool {
        self.check() == Ok(true)
    }

    /// Returns whether libvirt runs the hook, or why that is unknown.
    pub(super) fn check(&self) -> Result<bool, String> {
        if !self.is_greeted().map_err(|error| error.to_string())? {
            return Ok(false);
        }
        // On some distributions only root may look into /etc/libvirt.
        is_hook_installed(&self.root).or_else(|_| self.state_client().is_hook_installed())
    }

    /// Returns whether a start of a guest was refused in this boot because the host was not admitted yet.
    pub fn is_deferred(&self, instance: InstanceId) -> bool {
        self.marker(Marker::Deferred, &instance.to_string()).exists()
    }

    /// Lets the next start of a guest through. `guest` is its name or its UUID.
    pub fn allow_once(&self, guest: &str) -> io::Result<()> {
        if guest.is_empty() || guest.contains('/') {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "a guest's name is not empty and has no '/'"));
        }
        self.mark(Marker::Override, guest)
    }

    /// Reads the table. Without one the guard is not in force. One that cannot be read knows no guest, so tagged ones are refused.
    pub fn table(&self) -> GuardTable {
        let path = self.data_dir.join("guard.json");
        match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(table) => table,
            Err(error) if error.kind() == io::ErrorKind::NotFound => GuardTable::default(),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "the start guard's table is unreadable; the agent rewrites it");
                GuardTable { enforced: true, ..GuardTable::default() }
            }
        }
    }

    /// Replaces the table durably.
    pub fn store_table(&self, table: &GuardTable) -> io::Result<()> {
        write_durably(&self.data_dir, "guard.json", &serde_json::to_vec(table)?)
    }

    /// Notes that the log has admitted a boot of this host.
    pub fn store_admission(&self, boot: BootId) -> io::Result<()> {
        let path = self.data_dir.join(ADMITTED_BOOT);
        if fs::read_to_string(&path).is_ok_and(|admitted| admitted == boot.to_string()) {
            return Ok(());
        }
        // The cluster may migrate a guest here right away, so this waits for no sync. Whatever a power cut leaves of the
        // file does not name the next boot.
        fs::write(path, boot.to_string())
    }

    /// Returns whether the agent has yet to hear that a boot is admitted.
    fn awaits_admission(&self, boot: BootId) -> bool {
        match fs::read_to_string(self.data_dir.join(ADMITTED_BOOT)) {
            Ok(admitted) => admitted != boot.to_string(),
            // An agent before release 0.5.0 writes no such note, and its host would never take a guest.
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    /// Keeps a definition that is about to be replaced. Equal ones are kept once.
    pub(super) fn keep_definition(&self, instance: InstanceId, xml: &str) -> io::Result<()> {
        self.keep(instance, "xml", xml.as_bytes())
    }

    /// Keeps something of a guest's for people, in `replaced/`.
    pub(super) fn keep(&self, instance: InstanceId, extension: &str, bytes: &[u8]) -> io::Result<()> {
        let digest = hex::encode(&<sha2::Sha256 as sha2::Digest>::digest(bytes)[..6]);
        self.write("replaced", &format!("{instance}.{digest}.{extension}"), bytes)
    }

    /// Writes a file durably, into a folder of the agent's directory.
    pub(super) fn write(&self, folder: &str, name: &str, bytes: &[u8]) -> io::Result<()> {
        let directory = self.data_dir.join(folder);
        if !fs::exists(&directory)? {
            fs::create_dir_all(&directory)?;
            File::open(&self.data_dir)?.sync_all()?;
        }
        write_durably(&directory, name, bytes)
    }

    /// Returns the guests that have a file with this extension in a folder of the agent's directory.
    pub(super) fn guests_in(&self, folder: &str, extension: &str) -> io::Result<Vec<InstanceId>> {
        let entries = match fs::read_dir(self.data_dir.join(folder)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut guests = Vec::new();
        for entry in entries {
            let name = entry?.file_name();
            let uuid = name.to_str().and_then(|name| name.strip_suffix(extension)?.strip_suffix('.'));
            guests.extend(uuid.and_then(|uuid| uuid.parse::<InstanceId>().ok()));
        }
        Ok(guests)
    }

    /// Notes that an order has given a guest its definition and its state here; `None` takes that back.
    pub(super) fn note_order(&self, instance: InstanceId, order: Option<Token>) {
        self.note("orders", instance, &order.map(|token| token.to_string()).unwrap_or_default());
    }

    pub(super) fn has_noted_order(&self, instance: InstanceId, order: Token) -> bool {
        self.noted("orders", instance) == Some(order.to_string())
    }

    /// Notes when the agent has begun to migrate a guest to a host, as the time since 1970.
    pub(super) fn note_sending(&self, instance: InstanceId, to: &HostId, at: Duration) {
        self.note("sent", instance, &format!("{to} {}", at.as_millis()));
    }

    /// Returns that time, if the agent's last migration of the guest was to this host.
    pub(super) fn noted_sending(&self, instance: InstanceId, to: &HostId) -> Option<Duration> {
        let noted = self.noted("sent", instance)?;
        noted.strip_prefix(&format!("{to} "))?.parse().ok().map(Duration::from_millis)
    }

    /// Notes that the cluster has moved a stopped guest here, so that an earlier migration away from here is over.
    pub(super) fn note_return(&self, instance: InstanceId) {
        if let Some(migration) = self.last_migration(instance) {
            self.note("returned", instance, &migration);
        }
    }

    /// Returns whether a guest has left by live migration in this boot, and has not come back.
    fn has_migrated(&self, instance: InstanceId) -> bool {
        self.last_migration(instance).is_some_and(|last| self.noted("returned", instance) != Some(last))
    }

    /// Returns what tells one migration from another. Only root may remove its marker.
    fn last_migration(&self, instance: InstanceId) -> Option<String> {
        let marker = fs::metadata(self.marker(Marker::Migrated, &instance.to_string())).ok()?;
        Some(format!("{}.{}", marker.mtime(), marker.mtime_nsec()))
    }

    /// Notes count for one boot, so they are not synced.
    fn note(&self, folder: &str, instance: InstanceId, text: &str) {
        let directory = self.data_dir.join(folder);
        let written =
            fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join(instance.to_string()), text));
        if let Err(error) = written {
            tracing::warn!(%instance, folder, %error, "cannot write a note into the agent's directory");
        }
    }

    fn noted(&self, folder: &str, instance: InstanceId) -> Option<String> {
        fs::read_to_string(self.data_dir.join(folder).join(instance.to_string())).ok()
    }

    /// Calls `using` with a short path of the agent's socket: an address has 108 bytes, and the directory's path may be longer.
    pub fn with_socket<T>(&self, using: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let directory = File::open(&self.data_dir)?;
        using(Path::new(&format!("/proc/self/fd/{}/guard.sock", directory.as_raw_fd())))
    }

    fn runtime(&self) -> PathBuf {
        self.root.join("run/quorumfence-guard")
    }

    fn marker(&self, marker: Marker, guest: &str) -> PathBuf {
        let kind = match marker {
            Marker::Override => "override",
            Marker::Incoming => "incoming",
            Marker::Migrated => "migrated",
            Marker::Deferred => "deferred",
        };
        self.runtime().join(format!("{kind}.{guest}"))
    }

    fn mark(&self, marker: Marker, guest: &str) -> io::Result<()> {
        self.mark_with(marker, guest, "")
    }

    fn mark_with(&self, marker: Marker, guest: &str, text: &str) -> io::Result<()> {
        fs::create_dir_all(self.runtime())?;
        fs::write(self.marker(marker, guest), text)
    }

    fn unmark(&self, marker: Marker, guest: &str) -> io::Result<()> {
        match fs::remove_file(self.marker(marker, guest)) {
            Err(error) if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidFilename) => {
                Err(error)
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// Returns whether the hook is in its place and can be run.
pub(super) fn is_hook_installed(root: &Path) -> io::Result<bool> {
    match fs::metadata(root.join("etc/libvirt/hooks/qemu.d/quorumfence")) {
        Ok(hook) => Ok(hook.is_file() && hook.len() > 0 && hook.mode() & 0o100 != 0),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

pub(super) fn write_durably(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(directory.join(name))?;
    File::open(directory)?.sync_all()
}
