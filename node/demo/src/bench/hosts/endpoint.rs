//! Health endpoints of simulated hosts. Each has a loopback address of its own, and all have the same port.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::{TcpListener, TcpStream};

use super::host::Host;

/// The hosts' addresses follow this one.
const BASE_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 3, 0, 1);

/// The port of all endpoints, which is kept from other programs.
#[derive(Debug)]
pub(super) struct Endpoints {
    port: u16,
    _reservation: std::net::TcpListener,
}

impl Endpoints {
    pub(super) fn reserve() -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((BASE_ADDRESS, 0))?;
        Ok(Self { port: listener.local_addr()?.port(), _reservation: listener })
    }

    /// Returns the address of a host, counted from 0.
    pub(super) fn address(&self, number: u32) -> SocketAddr {
        (Ipv4Addr::from_bits(BASE_ADDRESS.to_bits() + 1 + number), self.port).into()
    }
}

/// Accepts connections until the host is silenced. From then on the kernel drops their packets, as if it had no power.
pub(super) async fn serve(listener: TcpListener, host: Arc<Host>) {
    loop {
        tokio::select! {
            () = host.silenced.notified() => break,
            _ = listener.accept() => {}
        }
    }
    if let Err(error) = fill_backlog(&listener).await {
        tracing::error!(host = %host.id, %error, "the health endpoint of a silent host still answers");
    }
    // A closed port would answer with a reset.
    std::future::pending().await
}

async fn fill_backlog(listener: &TcpListener) -> io::Result<()> {
    // This leaves room for one connection.
    rustix::net::listen(listener, 0)?;
    TcpStream::connect(listener.local_addr()?).await.map(drop)
}
