//! Tests of outcomes and retries against mocks, for faults that a real Keystone and Nova cannot be made to show.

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

/// Reads each host's last heartbeat in turn. Returns the results and the number of logins.
async fn last_heartbeat(keystone: Keystone, hosts: &[&str]) -> (Vec<Outcome<String>>, usize) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Nobody listens on port 1.
    let address =
        if keystone == Keystone::Down { "127.0.0.1:1".into() } else { listener.local_addr().unwrap().to_string() };
    let nova = nova_at(&address);
    let deadline = Duration::from_secs(if keystone == Keystone::Hangs { 1 } else { 60 });
    let (mut answers, mut logins) = (Vec::new(), 0);
    let ask = async {
        for name in hosts {
            answers.push(nova.last_heartbeat(&host(name), deadline).await);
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

/// Calls a Nova that supports versions up to `newest` and rejects the first `stale` tokens, numbered from 1.
///
/// Returns the result, and each login and request with its token and version.
async fn talk<T>(newest: &str, stale: usize, ask: impl AsyncFnOnce(&Nova) -> T) -> (T, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (nova, catalog) = (nova_at(&address), login(&address, "compute"));
    let versions = format!(r#"{{"version": {{"version": "{newest}"}}}}"#);
    let (mut asked, mut open, mut logins) = (Vec::new(), Vec::new(), 0);
    let serve = async {
        loop {
            let (mut stream, head) = head(&listener).await;
            let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            let (status, body) = match head.split(' ').nth(1).unwrap() {
                LOGIN => {
                    logins += 1;
                    asked.push("login".to_string());
                    (201, catalog.as_str())
                }
                "/v2.1/" => (200, versions.as_str()),
                _ => {
                    let token: usize = header("x-auth-token: ").parse().unwrap();
                    asked.push(format!("token {token}, {}", header("openstack-api-version: ")));
                    if token <= stale { (401, "{}") } else { (200, SERVICES) }
                }
            };
            answer_with_token(&mut stream, status, body, &logins.to_string()).await;
            open.push(stream);
        }
    };
    let answer = tokio::select! {
        answer = ask(&nova) => answer,
        () = serve => unreachable!("it serves for ever"),
    };
    (answer, asked)
}

async fn north(nova: &Nova) -> Outcome<String> {
    nova.last_heartbeat(&host("cmp-1.north"), Duration::from_secs(60)).await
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
    let (stream, head) = head(listener).await;
    (stream, head.split(' ').nth(1).unwrap().into())
}

async fn head(listener: &TcpListener) -> (TcpStream, String) {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    (stream, String::from_utf8(head).unwrap())
}

pub(super) async fn answer(stream: &mut TcpStream, status: u16, body: &str) {
    answer_with_token(stream, status, body, "t").await;
}

async fn answer_with_token(stream: &mut TcpStream, status: u16, body: &str, token: &str) {
    let head = format!("HTTP/1.1 {status} -\r\nX-Subject-Token: {token}\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all((head + body).as_bytes()).await.unwrap();
}

#[tokio::test]
async fn a_keystone_that_is_down_slow_or_broken_refuses_nothing_and_is_asked_again() {
    let twice = ["cmp-1.north"; 2];
    let unknown = |doubt| vec![Outcome::Unknown(doubt), Outcome::Unknown(doubt)];
    assert_eq!(last_heartbeat(Keystone::Down, &twice).await, (unknown(Doubt::Unreachable), 0));
    assert_eq!(last_heartbeat(Keystone::Hangs, &twice).await.0, unknown(Doubt::Timeout));
    for busy in [408, 429, 503] {
        assert_eq!(last_heartbeat(Keystone::Answers(busy), &twice).await, (unknown(Doubt::Busy), 2), "{busy}");
    }
}

#[tokio::test]
async fn a_login_that_is_refused_is_not_tried_again_at_once() {
    let refused = vec![Outcome::Refused(Refusal::Credentials); 3];
    assert_eq!(last_heartbeat(Keystone::Answers(401), &["cmp-1.north"; 3]).await, (refused, 1));
}

#[tokio::test]
async fn a_catalog_without_compute_is_a_refusal() {
    assert_eq!(
        last_heartbeat(Keystone::WithoutCompute, &["cmp-1.north"]).await.0,
        [Outcome::Refused(Refusal::Unsupported)]
    );
}

#[tokio::test]
async fn a_host_is_known_by_its_whole_name_or_not_at_all_and_one_login_serves_for_all() {
    let (found, refused) = (|when: &str| Outcome::Observed(when.into()), || Outcome::Refused(Refusal::Unsupported));
    assert_eq!(
        last_heartbeat(Keystone::Works, &["cmp-1.north", "cmp-1.south", "cmp-1", "cmp-2"]).await,
        (vec![found("north"), found("south"), refused(), refused()], 1)
    );
}

#[tokio::test]
async fn a_token_that_nova_takes_no_more_is_replaced_by_one_login_and_the_question_goes_again() {
    let (answers, asked) = talk("2.100", 1, async |nova| [north(nova).await, north(nova).await]).await;
    assert_eq!(answers, ["north"; 2].map(|when| Outcome::Observed(when.to_string())));
    assert_eq!(asked, ["login", "token 1, compute 2.94", "login", "token 2, compute 2.94", "token 2, compute 2.94"]);
}

#[tokio::test]
async fn all_who_find_a_token_worn_at_once_share_one_login() {
    let (answers, asked) = talk("2.100", 1, async |nova| tokio::join!(north(nova), north(nova), north(nova))).await;
    assert_eq!(<[_; 3]>::from(answers), ["north"; 3].map(|when| Outcome::Observed(when.to_string())));
    let count = |words: &str| asked.iter().filter(|line| line.starts_with(words)).count();
    assert_eq!(["login", "token 1", "token 2"].map(count), [2, 3, 3], "{asked:?}");
}

#[tokio::test]
async fn a_nova_that_takes_no_token_at_all_is_asked_twice_and_refuses() {
    let (answer, asked) = talk("2.100", usize::MAX, north).await;
    assert_eq!(answer, Outcome::Refused(Refusal::Credentials));
    assert_eq!(asked, ["login", "token 1, compute 2.94", "login", "token 2, compute 2.94"]);
}

#[tokio::test]
async fn the_newest_version_that_both_speak_is_spoken() {
    for (newest, spoken) in [("2.100", "2.94"), ("2.95", "2.94"), ("2.94", "2.94"), ("2.79", "2.79"), ("2.59", "2.59")]
    {
        let expected = vec!["login".to_string(), format!("token 1, compute {spoken}")];
        assert_eq!(talk(newest, 0, north).await, (Outcome::Observed("north".into()), expected), "{newest}");
    }
}

#[tokio::test]
async fn a_nova_without_a_version_does_not_cost_each_question_a_login() {
    let (_, asked) = talk("", 0, async |nova| [north(nova).await, north(nova).await]).await;
    assert_eq!(asked, ["login"]);
}

#[tokio::test]
async fn a_nova_that_is_too_old_is_asked_nothing() {
    // 2.9 is before 2.59, and one without microversions names none.
    for newest in ["2.58", "2.9", ""] {
        let expected = (Outcome::Refused(Refusal::Unsupported), vec!["login".to_string()]);
        assert_eq!(talk(newest, 0, north).await, expected, "{newest}");
    }
}

#[tokio::test]
async fn an_address_of_nova_that_hangs_is_given_up_for_the_one_that_the_catalog_has_since() {
    let (listener, deaf) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let (nova, mut logins) = (nova_at(&listener.local_addr().unwrap().to_string()), 0);
    let misled = async {
        let (mut stream, _) = question(&listener).await;
        answer(&mut stream, 201, &login(&deaf.local_addr().unwrap().to_string(), "compute")).await;
        question(&deaf).await
    };
    tokio::select! {
        answer = north(&nova) => panic!("nobody has said {answer:?}"),
        (_, path) = misled => assert_eq!(path, "/v2.1/"),
    }
    let_pass(10).await;
    tokio::select! {
        answer = north(&nova) => assert_eq!(answer, Outcome::Observed("north".into())),
        _ = question(&deaf) => panic!("the old address is asked again"),
        () = serve(&listener, Keystone::Works, &mut logins) => unreachable!("it serves for ever"),
    }
    assert_eq!(logins, 1);
}

async fn let_pass(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

/// Returns how many logins it takes until Nova has answered there.
async fn logins_until_answered(nova: &Nova, listener: &TcpListener, keystone: Keystone) -> usize {
    let mut logins = 0;
    tokio::select! {
        answer = north(nova) => assert_eq!(answer, Outcome::Observed("north".into())),
        () = serve(listener, keystone, &mut logins) => unreachable!("it serves for ever"),
    }
    logins
}

#[tokio::test]
async fn a_nova_that_moves_after_it_has_answered_is_followed() {
    let (listener, old) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let nova = nova_at(&listener.local_addr().unwrap().to_string());
    let led = async {
        let (mut stream, _) = question(&listener).await;
        answer(&mut stream, 201, &login(&old.local_addr().unwrap().to_string(), "compute")).await;
        stream
    };
    tokio::join!(led, logins_until_answered(&nova, &old, Keystone::Works));
    drop(old);
    assert_eq!(north(&nova).await, Outcome::Unknown(Doubt::Unreachable));
    let_pass(120).await;
    assert_eq!(logins_until_answered(&nova, &listener, Keystone::Works).await, 1);
}

#[tokio::test]
async fn one_token_serves_through_idle_hours_a_short_outage_and_one_of_keystone_too() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let nova = nova_at(&listener.local_addr().unwrap().to_string());
    assert_eq!(logins_until_answered(&nova, &listener, Keystone::Works).await, 1);
    let_pass(7200).await;
    assert_eq!(logins_until_answered(&nova, &listener, Keystone::Works).await, 0);
    for (seconds, tried) in [(60, 0), (120, 1)] {
        tokio::select! {
            answer = north(&nova) => panic!("nobody has said {answer:?}"),
            _ = question(&listener) => {}
        }
        let_pass(seconds).await;
        assert_eq!(logins_until_answered(&nova, &listener, Keystone::Answers(503)).await, tried, "after {seconds} s");
    }
}

#[tokio::test]
async fn a_nova_that_stays_down_costs_no_more_than_a_login_in_two_minutes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (nova, catalog, mut logins, mut open) = (nova_at(&address), login(&address, "compute"), 0, Vec::new());
    logins_until_answered(&nova, &listener, Keystone::Works).await;
    let proxy = async {
        loop {
            let (mut stream, path) = question(&listener).await;
            logins += usize::from(path == LOGIN);
            answer(&mut stream, if path == LOGIN { 201 } else { 503 }, &catalog).await;
            open.push(stream);
        }
    };
    let five_minutes = async {
        for _ in 0..=10 {
            assert_eq!(north(&nova).await, Outcome::Unknown(Doubt::Busy));
            let_pass(30).await;
        }
    };
    tokio::select! {
        () = five_minutes => {}
        () = proxy => unreachable!("it serves for ever"),
    }
    assert_eq!(logins, 2);
}
