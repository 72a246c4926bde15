//! Clouds that no real Keystone and Nova can be made to be: what the driver says of them, and how often it asks.

use std::time::Duration;

use quorumfence_machine::{Doubt, Outcome, Refusal};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::host;
use crate::hypervisor::nova::{Nova, clouds};
use crate::order::Evacuator;

const LOGIN: &str = "/v3/auth/tokens";

const SERVICES: &str = r#"{"services": [
    {"id": "1", "host": "cmp-1.north", "updated_at": "north"}, {"id": "2", "host": "cmp-1.south", "updated_at": "south"},
    {"id": "3", "host": "cmp-2", "updated_at": "small"}, {"id": "4", "host": "CMP-2", "updated_at": "capital"}]}"#;

#[derive(Clone, Copy, PartialEq)]
enum Keystone {
    Works,
    Down,
    Hangs,
    Answers(u16),
    WithoutCompute,
}

/// Asks when each of these hosts was heard, one after the other. Returns the answers, and how many logins arrived.
async fn heard(keystone: Keystone, hosts: &[&str]) -> (Vec<Outcome<String>>, usize) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Nobody listens on port 1.
    let address =
        if keystone == Keystone::Down { "127.0.0.1:1".into() } else { listener.local_addr().unwrap().to_string() };
    let nova = nova_at(&address);
    let deadline = Duration::from_secs(if keystone == Keystone::Hangs { 1 } else { 60 });
    let (mut answers, mut logins) = (Vec::new(), 0);
    let ask = async {
        for name in hosts {
            answers.push(nova.heard(&host(name), deadline).await);
        }
    };
    tokio::select! {
        () = ask => {}
        () = serve(&listener, keystone, &mut logins) => {}
    }
    (answers, logins)
}

async fn serve(listener: &TcpListener, keystone: Keystone, logins: &mut usize) {
    let address = listener.local_addr().unwrap();
    let kind = if keystone == Keystone::WithoutCompute { "image" } else { "compute" };
    let token = login(&address.to_string(), kind);
    // One that is closed with a body unread would be reset.
    let mut open = Vec::new();
    loop {
        let (mut stream, path) = question(listener).await;
        *logins += usize::from(path == LOGIN);
        let said = match (path.as_str(), keystone) {
            (LOGIN, Keystone::Hangs | Keystone::Down) => None,
            (LOGIN, Keystone::Answers(status)) => Some((status, "{}")),
            (LOGIN, Keystone::Works | Keystone::WithoutCompute) => Some((201, token.as_str())),
            ("/v2.1/", _) => Some((200, r#"{"version": {"version": "2.100"}}"#)),
            _ => Some((200, SERVICES)),
        };
        if let Some((status, body)) = said {
            answer(&mut stream, status, body).await;
        }
        open.push(stream);
    }
}

pub(super) fn nova_at(address: &str) -> Nova {
    let described = format!(
        "clouds:\n  it:\n    auth_type: v3applicationcredential\n    auth:\n      auth_url: http://{address}/v3\n      \
         application_credential_id: a\n      application_credential_secret: b\n"
    );
    Nova::new(Box::new(move || Ok(clouds::Cloud::parse(&described, "it")?)))
}

/// Returns what Keystone answers a login with, whose catalog has one service of that kind.
pub(super) fn login(address: &str, kind: &str) -> String {
    let endpoint = format!(r#"{{"interface": "public", "url": "http://{address}/v2.1"}}"#);
    format!(r#"{{"token": {{"catalog": [{{"type": "{kind}", "endpoints": [{endpoint}]}}]}}}}"#)
}

/// Returns the next caller, and the path that it asks for.
pub(super) async fn question(listener: &TcpListener) -> (TcpStream, String) {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    (stream, String::from_utf8(head).unwrap().split(' ').nth(1).unwrap().into())
}

pub(super) async fn answer(stream: &mut TcpStream, status: u16, body: &str) {
    let head = format!("HTTP/1.1 {status} -\r\nX-Subject-Token: t\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all((head + body).as_bytes()).await.unwrap();
}

#[tokio::test]
async fn a_keystone_that_is_down_slow_or_broken_refuses_nothing_and_is_asked_again() {
    let twice = ["cmp-1.north"; 2];
    let unknown = |doubt| vec![Outcome::Unknown(doubt), Outcome::Unknown(doubt)];
    assert_eq!(heard(Keystone::Down, &twice).await, (unknown(Doubt::Unreachable), 0));
    assert_eq!(heard(Keystone::Hangs, &twice).await.0, unknown(Doubt::Timeout));
    assert_eq!(heard(Keystone::Answers(503), &twice).await, (unknown(Doubt::Busy), 2));
}

#[tokio::test]
async fn a_login_that_is_refused_is_not_tried_again_at_once() {
    let refused = vec![Outcome::Refused(Refusal::Credentials); 3];
    assert_eq!(heard(Keystone::Answers(401), &["cmp-1.north"; 3]).await, (refused, 1));
}

#[tokio::test]
async fn a_catalog_without_compute_is_a_refusal() {
    assert_eq!(heard(Keystone::WithoutCompute, &["cmp-1.north"]).await.0, [Outcome::Refused(Refusal::Unsupported)]);
}

#[tokio::test]
async fn a_host_is_known_by_its_whole_name_or_not_at_all_and_one_login_serves_for_all() {
    let (found, refused) = (|when: &str| Outcome::Observed(when.into()), || Outcome::Refused(Refusal::Unsupported));
    assert_eq!(
        heard(Keystone::Works, &["cmp-1.north", "cmp-1.south", "cmp-1", "cmp-2"]).await,
        (vec![found("north"), found("south"), refused(), refused()], 1)
    );
}
