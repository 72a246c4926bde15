//! Network probes: pings and health endpoints.
//!
//! A probe has three results. Any answer shows that the host has power, also a TCP reset or an HTTP error. A probe that was sent and
//! not answered is silence. One that this machine could not send says nothing about the host, and must never count as silence.

mod icmp;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumfence_drivers::names::NAMES;
use quorumfence_machine::address::{split_endpoint, without_brackets};
use quorumfence_machine::{Doubt, Outcome, Refusal};
use quorumfence_node_core::environment::Probes;
use rustix::io::Errno;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

/// All addresses of a name are probed at once, each with a socket.
const ADDRESSES_MAX: usize = 16;

/// The longest DNS name.
const NAME_BYTES_MAX: usize = 253;

/// An HTTP response is read for this long and this far, only so that the server logs no aborted request.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(100);
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// In this time the log gets one warning for a target, and warnings for so many targets: one cause may affect every host.
const WARNING_INTERVAL: Duration = Duration::from_secs(300);
const WARNINGS_MAX: usize = 16;

static WARNINGS: Mutex<WarningLimiter> = Mutex::new(WarningLimiter(BTreeMap::new()));

/// Why a probe got no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ProbeError {
    /// The text is no address or endpoint.
    #[error("{0}")]
    Malformed(String),
    /// This process may not send pings.
    #[error("the controller may not send pings ({0}); include its group in the sysctl net.ipv4.ping_group_range")]
    Forbidden(String),
    /// There is no address, route or socket for it.
    #[error("the probe could not be sent: {0}")]
    NotSent(String),
    /// It was sent.
    #[error("no answer ({0})")]
    Silent(String),
}

impl ProbeError {
    fn not_sent(error: impl Into<io::Error>) -> Self {
        Self::NotSent(error.into().to_string())
    }

    fn timed_out() -> Self {
        Self::Silent("timed out".into())
    }
}

/// A well-formed ping address or health endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Probe {
    host: String,
    port: u16,
    protocol: Protocol,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Protocol {
    Icmp,
    Tcp,
    Http { request: String },
}

impl Probe {
    /// Parses an address to ping.
    pub(crate) fn ping(address: &str) -> Result<Self, ProbeError> {
        let address = without_brackets(address);
        if !is_host(address) {
            return Err(ProbeError::Malformed("expected the IP address or name of one host, without a port".into()));
        }
        Ok(Self { host: address.into(), port: 0, protocol: Protocol::Icmp })
    }

    /// Parses a health endpoint.
    pub(crate) fn health(endpoint: &str) -> Result<Self, ProbeError> {
        Self::parse_endpoint(endpoint)
            .ok_or_else(|| ProbeError::Malformed("expected http://host:port/path or tcp://host:port".into()))
    }

    fn parse_endpoint(endpoint: &str) -> Option<Self> {
        let (authority, default_port, protocol) = match endpoint.split_once("://")? {
            ("tcp", authority) => (authority, None, Protocol::Tcp),
            ("http", rest) if !rest.contains(char::is_control) => {
                let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
                let request = format!("GET /{path} HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\n\r\n");
                (authority, Some(80), Protocol::Http { request })
            }
            _ => return None,
        };
        let (host, port) = match split_endpoint(authority) {
            Some((host, port)) => (host, port.parse().ok()?),
            None => (without_brackets(authority), default_port?),
        };
        (is_host(host) && port != 0).then(|| Self { host: host.into(), port, protocol })
    }

    /// Sends the probe once to each address of its host, and succeeds at the first answer.
    ///
    /// A name often has an address of a family that is not routed. So the probe counts as sent if it was sent to any address.
    pub(crate) async fn send(&self, deadline: Duration) -> Result<(), ProbeError> {
        let until = Instant::now() + deadline;
        // A slow name server must leave the host time to answer.
        let targets = self.resolve(deadline / 2).await?;
        self.first_answer(targets.into_iter().map(|target| self.send_to(target, until)).collect()).await
    }

    /// Succeeds if a process behind the endpoint reacts: with an HTTP response, a greeting such as sshd's, or a close.
    async fn await_process(&self, deadline: Duration) -> Result<(), ProbeError> {
        let until = Instant::now() + deadline;
        let targets = self.resolve(deadline / 2).await?;
        self.first_answer(targets.into_iter().map(|target| self.await_process_at(target, until)).collect()).await
    }

    async fn first_answer(
        &self,
        mut tries: FuturesUnordered<impl Future<Output = Result<(), ProbeError>>>,
    ) -> Result<(), ProbeError> {
        let mut failure = ProbeError::NotSent(format!("{} has no unicast address", self.host));
        while let Some(tried) = tries.next().await {
            match tried {
                Ok(()) => return Ok(()),
                Err(_) if matches!(failure, ProbeError::Silent(_)) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    async fn await_process_at(&self, target: SocketAddr, until: Instant) -> Result<(), ProbeError> {
        check_route(target)?;
        let Some(mut connection) = connect(target, until).await? else {
            return Err(ProbeError::Silent("no process listens".into()));
        };
        let exchange = async {
            if let Protocol::Http { request } = &self.protocol {
                connection.write_all(request.as_bytes()).await?;
            }
            connection.read(&mut [0]).await
        };
        match timeout_at(until, exchange).await {
            Ok(Ok(_)) => Ok(()),
            // A kernel whose backlog is full may send a reset by itself.
            Ok(Err(error)) => Err(ProbeError::Silent(error.to_string())),
            Err(_) => Err(ProbeError::timed_out()),
        }
    }

    async fn resolve(&self, limit: Duration) -> Result<Vec<SocketAddr>, ProbeError> {
        let found = NAMES.resolve(&self.host, self.port, limit).await;
        let found = found.map_err(|error| ProbeError::NotSent(format!("{} was not resolved ({error})", self.host)))?;
        let targets: Vec<_> = found.into_iter().filter(|target| is_unicast(target.ip())).collect();
        if targets.len() > ADDRESSES_MAX {
            return Err(ProbeError::NotSent(format!("{} has more than {ADDRESSES_MAX} addresses", self.host)));
        }
        Ok(targets)
    }

    async fn send_to(&self, target: SocketAddr, until: Instant) -> Result<(), ProbeError> {
        check_route(target)?;
        if Instant::now() >= until {
            return Err(ProbeError::NotSent("the controller was too busy".into()));
        }
        match &self.protocol {
            Protocol::Icmp => icmp::ping(target, until).await,
            Protocol::Tcp => connect(target, until).await.map(drop),
            Protocol::Http { request } => {
                let Some(mut connection) = connect(target, until).await? else { return Ok(()) };
                let exchange = async move {
                    connection.write_all(request.as_bytes()).await?;
                    tokio::io::copy(&mut connection.take(RESPONSE_BYTES_MAX), &mut tokio::io::sink()).await
                };
                let response = timeout_at(until.min(Instant::now() + RESPONSE_TIMEOUT), exchange).await;
                tracing::trace!(%target, ?response, "a health endpoint accepted a connection");
                Ok(())
            }
        }
    }
}

fn is_host(text: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_name = |name: &str| name.len() <= NAME_BYTES_MAX && name.split('.').all(is_label);
    if let Some((address, interface)) = text.split_once('%') {
        return address.parse::<Ipv6Addr>().is_ok_and(|address| is_unicast(address.into())) && is_name(interface);
    }
    if let Ok(address) = text.parse() {
        return is_unicast(address);
    }
    // The resolver would read a mistyped address such as 10.0.1 as 10.0.0.1.
    let is_numeric = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    !is_numeric && is_name(text.strip_suffix('.').unwrap_or(text))
}

/// At any other address, another machine would answer for the host.
fn is_unicast(address: IpAddr) -> bool {
    !address.is_unspecified() && !address.is_multicast() && address != Ipv4Addr::BROADCAST
}

/// Looks the route up, which sends nothing. A TCP connection fails in the same way for a missing route and for a dead neighbour.
fn check_route(target: SocketAddr) -> Result<(), ProbeError> {
    let any: IpAddr = if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let routed = UdpSocket::bind((any, 0)).map_err(ProbeError::not_sent)?.connect(target);
    routed.map_err(|error| ProbeError::NotSent(format!("the controller has no route to {}: {error}", target.ip())))
}

/// Returns the connection, or `None` if the host answered with a reset.
async fn connect(target: SocketAddr, until: Instant) -> Result<Option<TcpStream>, ProbeError> {
    let connected = timeout_at(until, TcpStream::connect(target)).await.map_err(|_| ProbeError::timed_out())?;
    connected.map(Some).or_else(|error| match Errno::from_io_error(&error) {
        Some(Errno::CONNREFUSED | Errno::CONNRESET) => Ok(None),
        Some(Errno::HOSTUNREACH | Errno::HOSTDOWN | Errno::NETUNREACH | Errno::TIMEDOUT) => {
            Err(ProbeError::Silent(error.to_string()))
        }
        Some(_) | None => Err(ProbeError::not_sent(error)),
    })
}

/// Pings and health endpoints of the real network.
#[derive(Debug, Clone, Copy, Default)]
pub struct NetworkProbes;

impl Probes for NetworkProbes {
    fn last_addresses(&self, name: &str) -> Vec<IpAddr> {
        NAMES.last_known(name).into_iter().flatten().map(|address| address.ip()).collect()
    }

    async fn ping(&self, address: &str, deadline: Duration) -> Outcome<bool> {
        outcome(address, async { Probe::ping(address)?.send(deadline).await }.await)
    }

    async fn health(&self, endpoint: &str, deadline: Duration) -> Outcome<bool> {
        outcome(endpoint, async { Probe::health(endpoint)?.send(deadline).await }.await)
    }

    async fn responds(&self, endpoint: &str, deadline: Duration) -> Outcome<bool> {
        outcome(endpoint, async { Probe::health(endpoint)?.await_process(deadline).await }.await)
    }
}

fn outcome(probe: &str, result: Result<(), ProbeError>) -> Outcome<bool> {
    let Err(error) = result else { return Outcome::Observed(true) };
    let refusal = match error {
        ProbeError::Silent(_) => {
            tracing::debug!(probe, %error, "a probe was not answered");
            return Outcome::Unknown(Doubt::Timeout);
        }
        ProbeError::Forbidden(_) => Refusal::Privilege,
        ProbeError::Malformed(_) | ProbeError::NotSent(_) => Refusal::Unsupported,
    };
    if WARNINGS.lock().unwrap_or_else(PoisonError::into_inner).allows(probe, Instant::now()) {
        tracing::warn!(probe, %error, "cannot send a probe, so this controller will not take its host for dead on silence alone");
    }
    Outcome::Refused(refusal)
}

/// When the recent warnings were logged, by target.
#[derive(Debug)]
struct WarningLimiter(BTreeMap<String, Instant>);

impl WarningLimiter {
    fn allows(&mut self, probe: &str, now: Instant) -> bool {
        self.0.retain(|_, logged| now - *logged < WARNING_INTERVAL);
        let allows = self.0.len() < WARNINGS_MAX && !self.0.contains_key(probe);
        if allows {
            self.0.insert(probe.into(), now);
        }
        allows
    }
}
