//! Name resolution that falls back on the last known addresses. The name server may be a guest of the host that died.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use crate::input;
use crate::single_flight::{SingleFlight, lock};

/// How long a name server is awaited when an address is known already.
const KNOWN_WAIT: Duration = Duration::from_millis(250);

/// Room for some hundred thousand names.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// The resolver of this process.
pub static NAMES: LazyLock<Resolver> =
    LazyLock::new(|| Resolver::new(|name| Ok((name, 0).to_socket_addrs()?.collect())));

type Lookup = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// Asks for a name at each use, and remembers the answers.
#[derive(Debug)]
pub struct Resolver {
    lookup: Lookup,
    flights: SingleFlight<String, Result<Vec<SocketAddr>, String>>,
    known: Arc<Known>,
}

#[derive(Debug, Default)]
struct Known {
    addresses: Mutex<BTreeMap<String, Vec<SocketAddr>>>,
    /// The known names whose last lookup failed.
    failing: Mutex<BTreeSet<String>>,
    /// It has its own lock, so that readers do not wait for the disk.
    file: Mutex<Option<PathBuf>>,
}

impl Resolver {
    fn new(lookup: Lookup) -> Self {
        Self { lookup, flights: SingleFlight::default(), known: Arc::default() }
    }

    /// Loads the addresses of an earlier run from a file, and saves new ones there.
    pub fn keep_in(&self, file: PathBuf) {
        let saved = input::file_bytes(&file, FILE_BYTES_MAX).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        match saved {
            Ok(mut saved) => lock(&self.known.addresses).append(&mut saved),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(?file, %error, "cannot read the last known addresses; they are collected anew")
            }
        }
        // An operator's context may lie where this user cannot write, such as in a mounted secret.
        if rustix::fs::access(file.with_file_name("."), rustix::fs::Access::WRITE_OK).is_ok() {
            *lock(&self.known.file) = Some(file);
        }
    }

    /// Returns the addresses of a host, or the last known ones if the name server fails or is slow.
    pub async fn resolve(&self, host: &str, port: u16, limit: Duration) -> io::Result<Vec<SocketAddr>> {
        let known = self.last_known(host);
        let limit = if known.is_some() { limit.min(KNOWN_WAIT) } else { limit };
        let mut addresses = self.ask(host, limit).await.or_else(|error| known.ok_or(error))?;
        addresses.iter_mut().for_each(|address| address.set_port(port));
        Ok(addresses)
    }

    /// Looks a name up unless it is known, and waits only briefly. A failure shows when the name is used.
    pub async fn learn(&self, host: &str) {
        if self.last_known(host).is_none() {
            drop(self.ask(host, KNOWN_WAIT).await);
        }
    }

    /// Returns the address that another program must use, if it could not resolve the name itself now.
    pub(crate) async fn substitute(&self, host: &str, limit: Duration) -> Option<IpAddr> {
        let known = self.last_known(host);
        // The lookup goes on, and its answer is kept for next time.
        let limit = if known.is_some() { limit } else { Duration::ZERO };
        self.ask(host, limit).await.err()?;
        known?.first().map(SocketAddr::ip)
    }

    /// Returns the addresses that a name had at its last lookup, without a new one.
    pub fn last_known(&self, host: &str) -> Option<Vec<SocketAddr>> {
        lock(&self.known.addresses).get(host).cloned()
    }

    async fn ask(&self, host: &str, limit: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![SocketAddr::new(address, 0)]);
        }
        let lookup = self.lookup;
        let known = Arc::clone(&self.known);
        let name = host.to_owned();
        let call = move || {
            let found = lookup(&name).map_err(|error| error.to_string());
            match &found {
                Ok(found) => known.note(name, found),
                Err(error) => known.warn_once(name, error),
            }
            found
        };
        let answer = self.flights.run(&host.into(), limit, call).await;
        answer.unwrap_or_else(|| Err("the name server did not answer in time".into())).map_err(io::Error::other)
    }
}

impl Known {
    fn warn_once(&self, name: String, error: &str) {
        if lock(&self.addresses).contains_key(&name) && lock(&self.failing).insert(name.clone()) {
            tracing::warn!(name, error, "a name does not resolve, so its last known address is used");
        }
    }

    fn note(&self, name: String, found: &[SocketAddr]) {
        lock(&self.failing).remove(&name);
        let before = lock(&self.addresses).insert(name, found.into()).unwrap_or_default();
        // Name servers rotate the order.
        if before.len() == found.len() && found.iter().all(|address| before.contains(address)) {
            return;
        }
        if let Some(file) = &*lock(&self.file)
            && let Err(error) = self.save(file)
        {
            tracing::warn!(?file, %error, "cannot save the last known addresses, so a restart forgets them");
        }
    }

    fn save(&self, file: &Path) -> io::Result<()> {
        let bytes = serde_json::to_vec(&*lock(&self.addresses))?;
        let mut new = tempfile::NamedTempFile::new_in(file.parent().unwrap_or(Path::new(".")))?;
        new.write_all(&bytes)?;
        // The addresses are needed most after a power cut.
        new.as_file().sync_all()?;
        new.persist(file)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    fn at(last: u8, port: u16) -> Vec<SocketAddr> {
        vec![([192, 0, 2, last], port).into()]
    }

    #[tokio::test]
    async fn the_last_address_outlives_the_name_server_and_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let start = |lookup: Lookup| {
            let resolver = Resolver::new(lookup);
            resolver.keep_in(folder.path().join("addresses.json"));
            resolver
        };
        let fails: Lookup = |_| Err(io::Error::other("no name server"));
        let hangs: Lookup = |_| {
            std::thread::sleep(LIMIT * 2);
            Ok(at(3, 0))
        };
        assert!(start(fails).resolve("bmc", 623, LIMIT).await.is_err());
        assert_eq!(start(|_| Ok(at(1, 0))).resolve("bmc", 623, LIMIT).await.unwrap(), at(1, 623));
        assert_eq!(start(|_| Ok(at(2, 0))).substitute("bmc", LIMIT).await, None);
        for lookup in [fails, hangs] {
            assert_eq!(start(lookup).resolve("bmc", 443, LIMIT).await.unwrap(), at(2, 443));
        }
        assert_eq!(start(fails).substitute("bmc", LIMIT).await, Some([192, 0, 2, 2].into()));
    }
}
