//! The Ceph client process: reads a login and then requests, one on each line, and answers each on a line.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::Duration;

use quorumfence_machine::{CephPool, HostId, StoreReading, StoreStatus, ceph_identity};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::library::{Cluster, Library, Pool};
use crate::hypervisor::mounts::Mounts;
use crate::monitor::stamps::{self, PeerReads};
use crate::order::ImageClient;
use crate::store::{failed, unchecked};

/// Time for a login. It outlasts the election that follows the death of a monitor's host.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The agent gives up sooner. This ends the calls of a process whose agent has died.
const LIBRARY_TIMEOUT_SECONDS: &str = "30";

/// Nothing ever creates this object, so reading and removing it only shows whether that is allowed.
const ABSENT_OBJECT: &str = "quorumfence.absent";

/// The monitor checks the capability first, and then finds that this is no address. So nobody is blocklisted.
const BLOCKLIST_TRIAL: &str = r#"{"prefix":"osd blocklist","blocklistop":"add","addr":"quorumfence-check/0"}"#;

/// The problem of a pool whose cluster refuses this host.
pub const BLOCKLISTED: &str = "Ceph has blocklisted this host; see 'ceph osd blocklist ls'";

/// A result, or what its failure says about the pool.
pub(super) type Answer<T> = Result<T, StoreReading>;

/// The first line. It has no `Debug`, because of the key.
#[derive(Serialize, Deserialize)]
pub(super) struct Login {
    pub(super) pool: CephPool,
    /// In base64. Without it Ceph looks for a keyring.
    pub(super) key: Option<String>,
    /// It is a controller's login to the monitors. Each request is then one of their commands.
    #[serde(default)]
    pub(super) is_for_monitors: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Examine,
    Ping,
    TryWrite,
    Clients { image: String },
    DataPool { image: String },
    Unlock { image: String, addresses: BTreeSet<String> },
    Heartbeat { host: HostId, stamp: String, peers: Vec<HostId> },
}

struct Session {
    login: Login,
    cluster: Cluster,
    pool: Pool,
    reading: StoreReading,
    reads: PeerReads,
}

/// Serves an agent on standard input and output until the input ends.
pub fn serve() -> io::Result<()> {
    let mut lines = io::stdin().lines();
    let Some(login) = lines.next() else { return Ok(()) };
    let login: Login = serde_json::from_str(&login?)?;
    if login.is_for_monitors {
        return serve_commands(&login, lines);
    }
    let session = Session::open(login);
    answer(&session.as_ref().map(|session| &session.reading))?;
    let Ok(mut session) = session else { return Ok(()) };
    for line in lines {
        match serde_json::from_str(&line?)? {
            Request::Examine => answer(&session.examine()),
            Request::Ping => answer(&session.ping()),
            Request::TryWrite => answer(&session.try_write()),
            Request::Clients { image } => {
                answer(&session.clients(&image).map_err(|error| session.login.explain(error)))
            }
            Request::DataPool { image } => {
                answer(&session.data_pool(&image).map_err(|error| session.login.explain(error)))
            }
            Request::Unlock { image, addresses } => {
                answer(&session.unlock(&image, &addresses).map_err(|error| session.login.explain(error)))
            }
            Request::Heartbeat { host, stamp, peers } => answer(&session.heartbeat(&host, &stamp, peers)),
        }?;
    }
    Ok(())
}

/// Answers the login with the cluster's fsid, and each command with its output or its error number.
fn serve_commands(login: &Login, lines: impl Iterator<Item = io::Result<String>>) -> io::Result<()> {
    let cluster = login.connect();
    answer(&cluster.clone().and_then(|cluster| cluster.fsid().map_err(|error| login.explain(error))))?;
    let Ok(cluster) = cluster else { return Ok(()) };
    for line in lines {
        answer(&Answer::Ok(cluster.query(&line?).map_err(Errno::raw_os_error)))?;
    }
    Ok(())
}

fn answer(result: &impl Serialize) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(result)?)
}

pub(super) fn monitors_silent() -> StoreReading {
    failed("its monitors do not answer; check the network and 'ceph status'")
}

impl Login {
    fn user(&self) -> &str {
        if self.pool.user.is_empty() { "admin" } else { &self.pool.user }
    }

    /// Returns the daemon that logs in.
    fn actor(&self) -> &'static str {
        if self.is_for_monitors { "the controller" } else { "the agent" }
    }

    fn connect(&self) -> Answer<Cluster> {
        let library = Library::load().map_err(|error| {
            unchecked(format!("Ceph's library cannot be loaded ({error}); install the package librbd1"))
        })?;
        let cluster =
            library.cluster(self.user()).map_err(|error| unchecked(format!("Ceph's library fails: {error}")))?;
        let config = &self.pool.config;
        // Like QEMU, it does without the default file.
        if let Err(error) = cluster.read_config(config)
            && (!config.is_empty() || self.pool.monitors.is_empty())
        {
            let path = if config.is_empty() { "/etc/ceph/ceph.conf" } else { config };
            let is_visible = Mounts::read().is_ok_and(|mounts| !mounts.is_hidden(path.as_ref()));
            if !config.is_empty() && is_visible && std::fs::exists(path).is_ok_and(|exists| !exists) {
                return Err(StoreReading::with_problem(StoreStatus::Missing, format!("{path} does not exist")));
            }
            return Err(unchecked(format!("{} cannot read {path}: {error}", self.actor())));
        }
        self.configure(cluster).map_err(|error| unchecked(format!("Ceph's library refuses a setting: {error}")))?;
        let user = self.user();
        match cluster.connect() {
            Ok(()) => Ok(cluster),
            Err(Errno::TIMEDOUT) => Err(monitors_silent()),
            Err(error) if self.is_for_monitors => Err(failed(format!(
                "the login as client.{user} fails ({error}); let the controller read /etc/ceph/ceph.client.{user}.keyring"
            ))),
            // QEMU may be able to read a keyring that the agent cannot.
            Err(error) if self.key.is_none() => Err(unchecked(format!(
                "the agent cannot log in as client.{user} with this host's keyring ({error}); let it read the keyring, or \
                 give the disk a libvirt secret"
            ))),
            Err(error @ (Errno::ACCESS | Errno::PERM | Errno::INVAL | Errno::IO)) => Err(failed(format!(
                "Ceph does not accept the key of client.{user} ({error}); correct the libvirt secret '{}'",
                self.pool.secret
            ))),
            Err(error) => Err(failed(format!("the login as client.{user} fails ({error}); check the monitors' names"))),
        }
    }

    fn configure(&self, cluster: Cluster) -> Result<(), Errno> {
        for timeout in ["client_mount_timeout", "rados_mon_op_timeout", "rados_osd_op_timeout"] {
            cluster.set(timeout, LIBRARY_TIMEOUT_SECONDS)?;
        }
        // The host's configuration may name files that are meant for QEMU.
        cluster.set("log_file", "")?;
        cluster.set("admin_socket", "")?;
        if !self.pool.monitors.is_empty() {
            cluster.set("mon_host", &self.pool.monitors.join(","))?;
        }
        if let Some(key) = &self.key {
            cluster.set("keyring", "/dev/null")?;
            cluster.set("key", key)?;
        }
        Ok(())
    }

    fn lacks(&self, what: &str) -> String {
        format!(
            "client.{} may not {what}; give it the capabilities mon 'profile rbd' and osd 'profile rbd pool={}'",
            self.user(),
            self.pool.pool
        )
    }

    fn explain(&self, error: Errno) -> StoreReading {
        failed(match error {
            Errno::ACCESS | Errno::PERM => self.lacks("use it"),
            Errno::SHUTDOWN => BLOCKLISTED.into(),
            other => other.to_string(),
        })
    }
}

impl Session {
    fn open(login: Login) -> Answer<Self> {
        let cluster = login.connect()?;
        let fsid = cluster.fsid().map_err(|error| login.explain(error))?;
        let pool = cluster.pool(&login.pool.pool, &login.pool.namespace).map_err(|error| match error {
            Errno::NOENT => {
                StoreReading::with_problem(StoreStatus::Missing, format!("Ceph cluster {fsid} has no such pool"))
            }
            other => login.explain(other),
        })?;
        let client_address = cluster.address().ok().and_then(|address| ip_of(&address)).unwrap_or_default();
        let reading = StoreReading { client_address, ..StoreReading::identified(ceph_identity(&fsid)) };
        Ok(Self { login, cluster, pool, reading, reads: PeerReads::default() })
    }

    fn ping(&self) -> Answer<()> {
        match self.pool.read(ABSENT_OBJECT) {
            Ok(_) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(self.login.explain(error)),
        }
    }

    /// Sends a write that changes nothing. Ceph holds it back wherever it would hold back a guest's. The removal of an
    /// object may pass even then.
    fn try_write(&self) -> Answer<()> {
        match self.pool.remove_attribute(ABSENT_OBJECT, "absent") {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(self.login.explain(error)),
        }
    }

    fn examine(&self) -> Answer<StoreReading> {
        let mut reading = self.reading.clone();
        if is_denied(self.pool.remove(ABSENT_OBJECT)) {
            reading.status = StoreStatus::ReadOnly;
            reading.problem = self.login.lacks("write to it");
        } else if is_denied(self.cluster.command(BLOCKLIST_TRIAL)) {
            reading.problem = self.login.lacks("blocklist the holder of a stale lock");
        }
        Ok(reading)
    }

    /// The caller finds out which of them are local.
    fn clients(&self, image: &str) -> Result<Vec<ImageClient>, Errno> {
        let image = self.pool.read_only_image(image)?;
        let watchers = BTreeSet::from_iter(image.watchers()?);
        let lockers = BTreeSet::from_iter(image.locks()?.into_iter().map(|lock| lock.address));
        let needs_no_lock = !image.has_exclusive_lock()?;
        let clients = watchers.union(&lockers).map(|name| ImageClient {
            name: name.clone(),
            // An address that we cannot read matches no entry of the blocklist.
            address: ip_of(name).unwrap_or_else(|| name.clone()),
            is_local: false,
            watches: watchers.contains(name),
            holds_lock: lockers.contains(name),
            needs_no_lock,
        });
        Ok(clients.collect())
    }

    /// Returns the pool to which an image writes its data, unless that is this session's pool.
    fn data_pool(&self, image: &str) -> Result<Option<String>, Errno> {
        let id = self.pool.read_only_image(image)?.data_pool_id();
        if id == self.pool.id() { Ok(None) } else { self.cluster.pool_name(id).map(Some) }
    }

    fn unlock(&self, image: &str, addresses: &BTreeSet<String>) -> Result<usize, Errno> {
        // The library blocklists a holder first, so that none of its writes can arrive late. A key that may not do that
        // must still get the lock: the holder is proven off.
        if is_denied(self.cluster.command(BLOCKLIST_TRIAL)) {
            self.cluster.set("rbd_blocklist_on_break_lock", "false")?;
        }
        let image = self.pool.image(image)?;
        let mut stale = image.locks()?;
        stale.retain(|lock| {
            addresses.contains(&lock.address) || ip_of(&lock.address).is_some_and(|ip| addresses.contains(&ip))
        });
        stale.iter().try_for_each(|lock| image.break_lock(lock))?;
        Ok(stale.len())
    }

    fn heartbeat(&mut self, host: &HostId, stamp: &str, peers: Vec<HostId>) -> Answer<Vec<(HostId, String)>> {
        let pool = self.pool;
        pool.write(&heartbeat_object(host), stamp.as_bytes()).map_err(|error| self.login.explain(error))?;
        let read = self.reads.round(peers, move |peer| stamps::parse(&pool.read(&heartbeat_object(peer)).ok()?));
        Ok(read.into_iter().map(|(peer, stamp)| (peer, stamps::format(stamp))).collect())
    }
}

fn is_denied(result: Result<(), Errno>) -> bool {
    matches!(result, Err(Errno::ACCESS | Errno::PERM))
}

fn heartbeat_object(host: &HostId) -> String {
    format!("quorumfence.heartbeat.{host}")
}

/// Returns the IP address of a client, which Ceph writes as `[v1:]ADDRESS:PORT/NONCE`.
pub(super) fn ip_of(client: &str) -> Option<String> {
    let (socket, _) = client.split_once('/')?;
    let socket = ["v1:", "v2:", "[v1:", "[v2:"].iter().find_map(|kind| socket.strip_prefix(kind)).unwrap_or(socket);
    let address = socket.parse::<SocketAddr>().ok()?.ip();
    (!address.is_unspecified() && !address.is_loopback()).then(|| address.to_string())
}

#[cfg(test)]
mod tests {
    use super::ip_of;

    #[test]
    fn only_an_address_that_names_one_host_is_taken() {
        for (client, address) in [
            ("192.0.2.1:0/77", Some("192.0.2.1")),
            ("v1:192.0.2.11:0/77", Some("192.0.2.11")),
            ("[2001:db8::1]:0/77", Some("2001:db8::1")),
            ("0.0.0.0:0/77", None),
            ("127.0.0.1:0/77", None),
            ("-", None),
        ] {
            assert_eq!(ip_of(client).as_deref(), address, "{client}");
        }
    }
}
