//! Receives the UDP messages that `fence_kdump_send` sends from a host's crash kernel.

use std::net::IpAddr;
use std::time::Duration;

use tokio::net::UdpSocket;

const MAGIC: u32 = 0x1B30_2A40;
const VERSION: u32 = 1;

/// Anybody can send here, and each message takes the controller's lock. So 200 are read in a second at most.
const PAUSE: Duration = Duration::from_millis(5);

/// Passes on the sender of each valid message. Never returns.
pub(crate) async fn serve(socket: UdpSocket, dumping: impl Fn(IpAddr)) {
    let mut buffer = [0; 16];
    loop {
        match socket.recv_from(&mut buffer).await {
            Ok((length, from)) if is_message(&buffer[..length]) => dumping(from.ip()),
            Ok((_, from)) => tracing::debug!(%from, "a datagram is no kdump message"),
            Err(error) => tracing::debug!(%error, "cannot receive a kdump message"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The sender uses its own byte order.
fn is_message(bytes: &[u8]) -> bool {
    [u32::to_le_bytes, u32::to_be_bytes].into_iter().any(|encode| bytes == [MAGIC, VERSION].map(encode).as_flattened())
}
