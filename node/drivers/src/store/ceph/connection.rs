//! The daemon's side of a Ceph client process.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::process::Stdio;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use quorumfence_machine::{CephPool, HostId, Stamp, StoreReading, StoreStatus};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use zeroize::Zeroizing;

use super::Keys;
use super::addresses::{self, AddressKind};
use super::client::{Answer, LOGIN_TIMEOUT, Login, Request, monitors_silent};
use crate::monitor::stamps;
use crate::order::ImageClient;
use crate::secret::Secret;
use crate::store::{ANSWER_TIMEOUT, failed, unchecked};

/// A session with one pool. Dropping it kills its process, and it must be dropped after an error.
#[derive(Debug)]
pub(crate) struct Connection {
    process: Process,
    key: Option<Secret>,
    reading: StoreReading,
}

#[derive(Debug)]
pub(super) struct Process {
    _child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Connection {
    /// Logs in as QEMU would.
    pub(crate) async fn open(pool: &CephPool, keys: &dyn Keys) -> Answer<Self> {
        let secret = if pool.secret.is_empty() { Ok(None) } else { keys.key(&pool.secret).await.map(Some) };
        let key = secret.clone().unwrap_or_default();
        let login = Login {
            pool: pool.clone(),
            key: key.as_ref().map(|key| BASE64_STANDARD.encode(key.expose())),
            is_for_monitors: false,
        };
        let mut process =
            Process::spawn().map_err(|error| unchecked(format!("the agent cannot start its Ceph client: {error}")))?;
        match process.ask(&login, LOGIN_TIMEOUT).await.unwrap_or_else(|| Err(monitors_silent())) {
            Ok(reading) => Ok(Self { process, key, reading }),
            // Without the secret the host's keyring was tried. The secret is what an operator should hear about.
            Err(reading) if reading.status == StoreStatus::Unchecked => Err(secret.err().unwrap_or(reading)),
            Err(reading) => Err(reading),
        }
    }

    /// Returns what the login has shown.
    pub(crate) fn reading(&self) -> StoreReading {
        self.reading.clone()
    }

    pub(super) async fn has_other_key(&self, pool: &CephPool, keys: &dyn Keys) -> bool {
        !pool.secret.is_empty() && keys.key(&pool.secret).await.ok() != self.key
    }

    /// Checks that the key may read, write and blocklist.
    pub(super) async fn examine(&mut self) -> Answer<StoreReading> {
        self.ping().await?;
        let reading: StoreReading = self.ask_to_write(&Request::Examine).await?;
        if reading.status == StoreStatus::Reached {
            self.try_write().await?;
        }
        Ok(reading)
    }

    pub(super) async fn try_write(&mut self) -> Answer<()> {
        self.ask_to_write(&Request::TryWrite).await
    }

    async fn ask_to_write<T: DeserializeOwned>(&mut self, request: &Request) -> Answer<T> {
        let answer = self.process.ask(request, ANSWER_TIMEOUT).await;
        answer.unwrap_or_else(|| {
            Err(failed("it takes no writes, so it may be full or out of reach; check 'ceph health detail'"))
        })
    }

    pub(super) async fn ping(&mut self) -> Answer<()> {
        self.ask(&Request::Ping).await
    }

    pub(crate) async fn clients(&mut self, image: &str) -> Result<Vec<ImageClient>, String> {
        let request = Request::Clients { image: image.into() };
        let mut clients: Vec<ImageClient> = self.ask(&request).await.map_err(|reading| reading.problem)?;
        for client in &mut clients {
            let kind = addresses::kind_of(&client.address)
                .map_err(|error| format!("the host's addresses cannot be read: {error}"))?;
            // Behind NAT, Ceph knows this host by an address that it does not have.
            client.is_local = kind != AddressKind::Foreign || client.address == self.reading.client_address;
        }
        Ok(clients)
    }

    pub(super) async fn data_pool(&mut self, image: &str) -> Result<Option<String>, String> {
        self.ask(&Request::DataPool { image: image.into() }).await.map_err(|reading| reading.problem)
    }

    /// Removes the locks that clients at these addresses hold on an image, and returns their number.
    pub(crate) async fn unlock(&mut self, image: &str, addresses: &BTreeSet<String>) -> Result<usize, String> {
        let request = Request::Unlock { image: image.into(), addresses: addresses.clone() };
        self.ask(&request).await.map_err(|reading| reading.problem)
    }

    pub(super) async fn exchange(
        &mut self,
        host: &HostId,
        own: Stamp,
        peers: Vec<HostId>,
    ) -> Answer<BTreeMap<HostId, Stamp>> {
        let request = Request::Heartbeat { host: host.clone(), stamp: stamps::format(own), peers };
        let texts: Vec<(HostId, String)> = self.ask(&request).await?;
        Ok(texts.into_iter().filter_map(|(peer, text)| Some((peer, stamps::parse(text.as_bytes())?))).collect())
    }

    async fn ask<T: DeserializeOwned>(&mut self, request: &Request) -> Answer<T> {
        let answer = self.process.ask(request, ANSWER_TIMEOUT).await;
        answer.unwrap_or_else(|| Err(failed("its OSDs do not answer; check the network and 'ceph status'")))
    }
}

impl Process {
    pub(super) fn spawn() -> io::Result<Self> {
        // This is the running program even after a package upgrade has replaced its file.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("quorumfence").args(["agent", "ceph-client"]).kill_on_drop(true);
        // Ceph quotes a malformed key on its standard error.
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let input = child.stdin.take().expect("it is piped");
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        Ok(Self { _child: child, input, output })
    }

    /// Returns `None` if there is no answer in time.
    pub(super) async fn ask<T: DeserializeOwned>(
        &mut self,
        request: &(impl Serialize + Sync),
        limit: Duration,
    ) -> Option<Answer<T>> {
        let exchange = async {
            self.input.write_all(&Zeroizing::new(serde_json::to_vec(request)?)).await?;
            self.input.write_all(b"\n").await?;
            let mut line = String::new();
            self.output.read_line(&mut line).await?;
            io::Result::Ok(serde_json::from_str(&line)?)
        };
        let answer = tokio::time::timeout(limit, exchange).await.ok()?;
        Some(answer.unwrap_or_else(|_| Err(unchecked("the Ceph client ended unexpectedly"))))
    }
}
