//! Keystone token authentication, against a mock Keystone that can fail on demand.

use std::fs::Permissions;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use quorumfence_drivers::calendar::instant;
use quorumfence_machine::WallMillis;
use serde_json::{Value, json};

use super::asking::Api;
use crate::lab::{Lab, free_address, write};

/// The token "brief" ends so long after Keystone was first asked for it.
const BRIEF_MS: u64 = 2000;

const HOUR_MS: u64 = 3_600_000;

#[derive(Clone, Copy, Default, PartialEq)]
enum Health {
    #[default]
    Works,
    Hangs,
    Fails,
    /// It takes neither the controller's token nor its login.
    LocksUsOut,
    /// It works, and Nova does not.
    Alone,
}

/// The mock's state and request counts. A token is valid if it begins with "admin", or is "reader" or "brief".
#[derive(Default)]
struct MockState {
    health: Health,
    logins: usize,
    validated: Vec<String>,
    brief_ends: Option<u64>,
}

/// A Keystone that answers until the test ends.
#[derive(Clone, Default)]
struct Keystone(Arc<Mutex<MockState>>);

impl Keystone {
    fn start(address: &str) -> Self {
        let (keystone, listener) = (Self::default(), TcpListener::bind(address).expect("it is free"));
        let (serving, address) = (keystone.clone(), address.to_string());
        std::thread::spawn(move || {
            let mut unanswered = Vec::new();
            for mut stream in listener.incoming().map_while(Result::ok) {
                let head = request(&stream);
                let Some((status, body)) = serving.mock_state().answer(&head, &address) else {
                    unanswered.push(stream);
                    continue;
                };
                let body = body.to_string();
                let head =
                    format!("HTTP/1.1 {status} -\r\nX-Subject-Token: own\r\nContent-Length: {}\r\n\r\n", body.len());
                stream.write_all((head + &body).as_bytes()).expect("it reads");
            }
        });
        keystone
    }

    fn mock_state(&self) -> MutexGuard<'_, MockState> {
        self.0.lock().expect("nobody panicked")
    }
}

impl MockState {
    fn answer(&mut self, head: &[String], address: &str) -> Option<(u16, Value)> {
        let is_login = head.first()?.starts_with("POST /v3/auth/tokens ");
        self.logins += usize::from(is_login);
        let nova =
            json!({"type": "compute", "endpoints": [{"interface": "public", "url": format!("http://{address}/v2.1")}]});
        Some(match (self.health, header(head, "x-subject-token")) {
            (Health::Hangs, _) => return None,
            (Health::Fails, _) => (500, json!({})),
            (Health::LocksUsOut, _) => (401, json!({})),
            (Health::Works | Health::Alone, Some(token)) => self.validate(token),
            (Health::Works | Health::Alone, None) if is_login => (201, json!({"token": {"catalog": [nova]}})),
            (Health::Alone, None) => (503, json!({})),
            (Health::Works, None) => (200, json!({"version": {"version": "2.100"}})),
        })
    }

    fn validate(&mut self, token: &str) -> (u16, Value) {
        self.validated.push(token.into());
        let now = wall_ms();
        let (role, ends) = match token {
            "brief" => ("admin", *self.brief_ends.get_or_insert(now + BRIEF_MS)),
            "reader" => ("reader", now + HOUR_MS),
            _ if token.starts_with("admin") => ("admin", now + HOUR_MS),
            _ => ("nobody", 0),
        };
        if ends <= now {
            return (404, json!({"error": {"code": 404, "title": "Not Found", "message": "Failed to validate token"}}));
        }
        // Keystone writes microseconds.
        let expires_at = instant(WallMillis(ends)).replace('Z', "000Z");
        let roles = json!([{"name": "member"}, {"name": role}]);
        (200, json!({"token": {"user": {"name": "ada"}, "roles": roles, "expires_at": expires_at}}))
    }
}

/// Reads a whole request, and returns the lines of its head.
fn request(stream: &TcpStream) -> Vec<String> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = header(&head, "content-length").map_or(0, |length| length.parse().expect("a number"));
    reader.read_exact(&mut vec![0; length]).expect("a body");
    head
}

fn header<'a>(head: &'a [String], name: &str) -> Option<&'a str> {
    head.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn wall_ms() -> u64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970");
    since.as_millis().try_into().expect("it fits")
}

/// Starts a controller whose Keystone does not run yet. Returns its API, and where it looks for Keystone.
fn start_api() -> (Lab, Api, String) {
    let (mut lab, keystone) = (Lab::empty(), free_address());
    lab.found();
    let clouds = format!(
        "clouds:\n  it:\n    auth_type: v3applicationcredential\n    auth:\n      auth_url: http://{keystone}/v3\n      \
         application_credential_id: a\n      application_credential_secret: b\n"
    );
    write(&lab.path("clouds.yaml"), &clouds);
    std::fs::set_permissions(lab.path("clouds.yaml"), Permissions::from_mode(0o600)).expect("its owner may");
    let api =
        Api::open(&lab, "c1", "masakari_keystone = true\nopenstack = { clouds = \"clouds.yaml\", cloud = \"it\" }\n");
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    (lab, api, keystone)
}

/// Returns the status that a token is answered with, and the one key of the body.
fn shown(api: &Api, token: &str) -> String {
    let answer = api.with("X-Auth-Token", token).get("/v1/segments");
    let key = answer.body.as_object().and_then(|body| body.keys().next()).expect("a key");
    format!("{} {key}", answer.status)
}

#[test]
fn keystone_is_asked_once_for_each_token_and_only_administrators_are_let_in() {
    let (_lab, api, address) = start_api();
    let keystone = Keystone::start(&address);
    for _ in 0..10 {
        let answers = ["admin", "reader", "guessed"].map(|token| shown(&api, token));
        assert_eq!(answers, ["200 segments", "403 forbidden", "401 error"]);
    }
    let mock_state = keystone.mock_state();
    assert_eq!(mock_state.validated, ["admin", "reader", "guessed"]);
    assert_eq!(mock_state.logins, 1);
}

#[test]
fn a_token_is_not_believed_beyond_its_end() {
    let (_lab, api, address) = start_api();
    let keystone = Keystone::start(&address);
    assert_eq!(["admin", "brief"].map(|token| shown(&api, token)), ["200 segments"; 2]);
    let ends = keystone.mock_state().brief_ends.expect("it was asked");
    while let Some(left) = ends.checked_sub(wall_ms()) {
        std::thread::park_timeout(Duration::from_millis(left + 1));
    }
    assert_eq!(["admin", "brief"].map(|token| shown(&api, token)), ["200 segments", "401 error"]);
    assert_eq!(keystone.mock_state().validated, ["admin", "brief", "brief"]);
}

#[test]
fn a_keystone_that_is_down_slow_or_locks_us_out_lets_nobody_new_in_and_calls_no_token_bad() {
    const UNAVAILABLE: &str = "503 serviceUnavailable";
    let (_lab, api, address) = start_api();
    assert_eq!(shown(&api, "admin"), UNAVAILABLE, "it is down");
    let keystone = Keystone::start(&address);
    assert_eq!(shown(&api, "admin"), "200 segments");
    for (health, token) in [(Health::Hangs, "admin-hangs"), (Health::Fails, "admin-fails")] {
        keystone.mock_state().health = health;
        assert_eq!([shown(&api, "admin"), shown(&api, token)], ["200 segments", UNAVAILABLE], "{token}");
        keystone.mock_state().health = Health::Works;
        assert_eq!(shown(&api, token), "200 segments", "{token}: no answer is nothing to remember");
    }
    keystone.mock_state().health = Health::LocksUsOut;
    assert_eq!(["admin-late"; 3].map(|token| shown(&api, token)), [UNAVAILABLE; 3]);
    assert_eq!(keystone.mock_state().logins, 2, "the refused login is not repeated for each client");
}

#[test]
fn clients_are_let_in_while_nova_is_down() {
    let (_lab, api, address) = start_api();
    let keystone = Keystone::start(&address);
    keystone.mock_state().health = Health::Alone;
    assert_eq!(["admin-1", "admin-2"].map(|token| shown(&api, token)), ["200 segments"; 2]);
    assert_eq!(keystone.mock_state().logins, 1);
}

#[test]
fn guessed_tokens_keep_no_good_one_from_being_remembered() {
    let (_lab, api, address) = start_api();
    let keystone = Keystone::start(&address);
    for guess in 0..1000 {
        assert_eq!(shown(&api, &format!("guess-{guess}")), "401 error");
    }
    assert_eq!(["admin"; 3].map(|token| shown(&api, token)), ["200 segments"; 3]);
    assert_eq!(keystone.mock_state().validated[1000..], ["admin"]);
}
