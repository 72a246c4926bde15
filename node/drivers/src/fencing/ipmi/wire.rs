//! UDP transport: resends a request until its response arrives or the deadline passes.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

use super::error::Error;

/// Longer than any RMCP+ packet of ours. A longer datagram is truncated and fails authentication.
const DATAGRAM_BYTES_MAX: usize = 1024;

/// Longest resend interval.
pub(super) const RESEND_MAX: Duration = Duration::from_secs(4);

/// A UDP socket connected to one BMC.
#[derive(Debug)]
pub(super) struct Transport {
    socket: UdpSocket,
}

impl Transport {
    pub(super) async fn connect(address: SocketAddr) -> Result<Self, Error> {
        let any = match address {
            SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
            SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
        };
        let socket = UdpSocket::bind(any).await.map_err(Error::Network)?;
        socket.connect(address).await.map_err(Error::Network)?;
        Ok(Self { socket })
    }

    /// Resends until `read` accepts a response. Each datagram is encoded anew, since it has its own sequence number.
    /// The interval starts at `resend_after` and doubles.
    pub(super) async fn round_trip<T>(
        &self,
        resend_after: Duration,
        until: Instant,
        mut write: impl FnMut() -> Result<Vec<u8>, Error>,
        mut read: impl FnMut(&[u8]) -> Result<Option<T>, Error>,
    ) -> Result<T, Error> {
        let mut pause = resend_after;
        while Instant::now() < until {
            self.send(&write()?).await?;
            let resend_at = until.min(Instant::now() + pause);
            if let Some(answer) = self.receive(resend_at, &mut read).await? {
                return Ok(answer);
            }
            pause = RESEND_MAX.min(pause * 2);
        }
        Err(Error::Timeout)
    }

    /// Sends once.
    pub(super) async fn send(&self, datagram: &[u8]) -> Result<(), Error> {
        self.socket.send(datagram).await.map(drop).map_err(Error::Network)
    }

    /// Sends once, without waiting, and does not care whether it arrives.
    pub(super) fn send_once(&self, datagram: &[u8]) -> io::Result<usize> {
        self.socket.try_send(datagram)
    }

    /// The clock is read before each datagram, so a flood of them does not outlast the deadline.
    pub(super) async fn receive<T>(
        &self,
        until: Instant,
        read: &mut impl FnMut(&[u8]) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let mut buffer = [0; DATAGRAM_BYTES_MAX];
        while Instant::now() < until {
            let Ok(received) = timeout_at(until, self.socket.recv(&mut buffer)).await else { break };
            let length = received.map_err(Error::Network)?;
            if let Some(answer) = read(&buffer[..length])? {
                return Ok(Some(answer));
            }
        }
        Ok(None)
    }
}
