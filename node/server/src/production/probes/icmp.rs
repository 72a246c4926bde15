//! ICMP echo, by the first means that this process may use.
//!
//! | means | needs | as for |
//! | --- | --- | --- |
//! | echo socket | a group in `net.ipv4.ping_group_range` | the shipped unit |
//! | raw socket | `CAP_NET_RAW` | root, containers |
//! | the program `ping` | that it may gain privileges | a user's shell |

use std::net::SocketAddr;
use std::process::Stdio;

use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto};
use tokio::net::UdpSocket;
use tokio::process::Command;
use tokio::time::{Instant, timeout_at};

use super::ProbeError;

/// What an echo request carries, and its reply repeats.
const PAYLOAD: [u8; 16] = *b"quorumfence ping";

/// Type, code, checksum, identifier and sequence number. The kernel computes the checksum, except on a raw IPv4 socket.
const REQUEST_V4: [u8; 8] = [8, 0, 0x88, 0xef, 0, 0, 0, 1];
const REQUEST_V6: [u8; 8] = [128, 0, 0, 0, 0, 0, 0, 1];
const REPLY_V4: u8 = 0;
const REPLY_V6: u8 = 129;

/// Room for a reply behind the longest IPv4 header.
const PACKET_BYTES_MAX: usize = 128;

/// Sends one echo request and waits for its reply.
pub(super) async fn ping(target: SocketAddr, until: Instant) -> Result<(), ProbeError> {
    let (family, protocol) =
        if target.is_ipv4() { (AddressFamily::INET, ipproto::ICMP) } else { (AddressFamily::INET6, ipproto::ICMPV6) };
    for kind in [SocketType::DGRAM, SocketType::RAW] {
        match rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, Some(protocol)) {
            Ok(socket) => return echo(socket.into(), target, until).await,
            Err(Errno::ACCESS | Errno::PERM) => {}
            Err(error) => return Err(ProbeError::not_sent(error)),
        }
    }
    run_program(target, until).await
}

async fn echo(socket: std::net::UdpSocket, target: SocketAddr, until: Instant) -> Result<(), ProbeError> {
    let (request, reply) = if target.is_ipv4() { (REQUEST_V4, REPLY_V4) } else { (REQUEST_V6, REPLY_V6) };
    let request = [&request[..], &PAYLOAD].concat();
    socket.send_to(&request, target).map_err(ProbeError::not_sent)?;
    let socket = UdpSocket::from_std(socket).map_err(ProbeError::not_sent)?;
    let replied = async {
        let mut packet = [0; PACKET_BYTES_MAX];
        loop {
            let (length, from) = socket.recv_from(&mut packet).await.map_err(ProbeError::not_sent)?;
            // A raw IPv4 socket delivers the IP header too.
            let message = &packet[length.saturating_sub(request.len())..length];
            if from.ip() == target.ip() && message.first() == Some(&reply) && message.ends_with(&PAYLOAD) {
                return Ok(());
            }
        }
    };
    timeout_at(until, replied).await.map_err(|_| ProbeError::timed_out())?
}

async fn run_program(target: SocketAddr, until: Instant) -> Result<(), ProbeError> {
    // Only its exit says whether it sent anything, so it must give up before the deadline.
    let wait = format!("{:.3}", ((until - Instant::now()) / 2).as_secs_f64().max(0.001));
    let mut ping = Command::new("ping");
    ping.args(["-n", "-q", "-c", "1", "-W", &wait, &target.ip().to_string()]);
    let ran = timeout_at(until, ping.env("LC_ALL", "C").stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let ran = ran.map_err(|_| ProbeError::Forbidden("the program 'ping' did not end in time".into()))?;
    let ran = ran.map_err(|error| ProbeError::Forbidden(format!("cannot run the program 'ping': {error}")))?;
    match (ran.status.code(), String::from_utf8_lossy(&ran.stderr).lines().last()) {
        (Some(0), _) => Ok(()),
        (Some(1), None) => Err(ProbeError::timed_out()),
        (_, Some(cause)) => Err(ProbeError::Forbidden(cause.into())),
        (_, None) => Err(ProbeError::Forbidden(format!("the program 'ping' ended with {}", ran.status))),
    }
}
