//! The state service: the only part of an agent that runs as root. It has no network and does not call libvirt.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use quorumfence_machine::StateFileId;

use super::SOCKET;
use super::definitions::Definitions;
use super::files::StateFile;
use super::protocol::{self, Reply, Request};
use crate::hypervisor::guard::is_hook_installed;
use crate::secret::Secret;
use crate::single_flight::lock;

/// Requests at a time: one of the agent's monitor, and one for each of its calls to libvirt.
const WORKERS: usize = 1 + crate::hypervisor::libvirt::CALLS_MAX;

/// Pause after a failure, such as a lack of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// The service of one host.
#[derive(Debug)]
pub struct StateService {
    root: PathBuf,
    listener: UnixListener,
    definitions: Mutex<Definitions>,
    /// The socket's directory, which is locked.
    _directory: File,
}

impl StateService {
    /// Opens the socket for this process's user and group. `root` is the root of the file system.
    pub fn listen(root: &Path) -> io::Result<Self> {
        let socket = root.join(&SOCKET[1..]);
        let parent = socket.parent().expect("the socket is in a directory");
        fs::create_dir_all(parent)?;
        let directory = File::open(parent)?;
        directory.try_lock().map_err(|_| io::Error::other("another state service is running"))?;
        fs::set_permissions(parent, Permissions::from_mode(0o750))?;
        if socket.exists() {
            fs::remove_file(&socket)?;
        }
        let listener = UnixListener::bind(&socket)?;
        fs::set_permissions(&socket, Permissions::from_mode(0o660))?;
        Ok(Self { root: root.into(), listener, definitions: Mutex::default(), _directory: directory })
    }

    /// Answers requests until the process ends.
    pub fn serve(&self) -> ! {
        thread::scope(|scope| {
            for _ in 1..WORKERS {
                scope.spawn(|| self.work());
            }
            self.work()
        })
    }

    fn work(&self) -> ! {
        loop {
            match self.listener.accept().and_then(|(stream, _)| self.answer(&stream)) {
                Ok(()) => {}
                // The agent connects without a request to see whether this service runs.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                Err(error) => {
                    tracing::warn!(%error, "a request was not answered");
                    thread::sleep(PAUSE);
                }
            }
        }
    }

    fn answer(&self, stream: &UnixStream) -> io::Result<()> {
        let (request, content) = protocol::receive(stream)?;
        lock(&self.definitions).refresh(&self.root);
        let nothing = || Secret::new([]);
        let answer = match request {
            Request::Stamps(files) => Ok((Reply::Stamps(self.stamps(&files)), nothing())),
            Request::Hook => {
                is_hook_installed(&self.root).map(|is_installed| (Reply::Hook { is_installed }, nothing()))
            }
            Request::Read(file) => self.read(file),
            Request::Restore { file, origin, only_if_missing } => {
                self.restore(file, &content, &origin, only_if_missing).map(|reply| (reply, nothing()))
            }
        };
        let (reply, content) = answer.unwrap_or_else(|error| (Reply::Failed(error.to_string()), nothing()));
        protocol::send(stream, &reply, content.expose())
    }

    fn stamps(&self, files: &[StateFileId]) -> Vec<Option<u64>> {
        let definitions = lock(&self.definitions);
        let stamp = |file: &StateFileId| {
            StateFile { root: &self.root, instance: file.0, place: definitions.place(*file)?.clone() }.stamp()
        };
        files.iter().map(stamp).collect()
    }

    fn read(&self, file: StateFileId) -> io::Result<(Reply, Secret)> {
        Ok(match self.own_file(file)?.map(|file| file.read()).transpose()?.flatten() {
            Some(reading) => (Reply::Read { stamp: reading.stamp }, reading.content),
            None => (Reply::Missing, Secret::new([])),
        })
    }

    fn restore(&self, file: StateFileId, content: &Secret, origin: &str, only_if_missing: bool) -> io::Result<Reply> {
        let (instance, kind) = file;
        if lock(&self.definitions).is_running(instance) {
            return Err(io::Error::other("the guest is running"));
        }
        let Some(file) = self.own_file(file)? else { return Ok(Reply::Missing) };
        let was_replaced = file.restore(content.expose(), origin, only_if_missing)?;
        if was_replaced {
            tracing::info!(%instance, state = kind.noun(), "restored the cluster's copy");
        }
        Ok(Reply::Restored { was_replaced })
    }

    fn own_file(&self, file: StateFileId) -> io::Result<Option<StateFile<'_>>> {
        let definitions = lock(&self.definitions);
        let Some(place) = definitions.place(file) else { return Ok(None) };
        definitions.check_owner(file.0, place).map_err(io::Error::other)?;
        Ok(Some(StateFile { root: &self.root, instance: file.0, place: place.clone() }))
    }
}
