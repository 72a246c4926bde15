//! Configuration reload on SIGHUP: which keys take effect.

use std::cell::Cell;
use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;

use rustix::process::Signal;

use super::lab::{Lab, free_address, write};
use super::service::{TIMEOUT, until};
use super::watching::{Port, eventually};

/// A process under a service manager.
struct Node {
    kind: &'static str,
    process: u32,
    manager: UnixDatagram,
}

impl Node {
    /// Starts the controller or the agent of a laboratory, and waits until it is ready.
    fn start(lab: &mut Lab, kind: &'static str) -> Self {
        let socket = lab.path(&free_address());
        let manager = UnixDatagram::bind(&socket).expect("a socket");
        manager.set_read_timeout(Some(TIMEOUT)).expect("a time");
        let run = [kind, "run", "--config", &format!("{}.toml", stem(kind))];
        let process = lab.start_with(&run, kind, &[("NOTIFY_SOCKET", socket.to_str().expect("text"))]);
        until(&manager, "READY=1");
        Self { kind, process, manager }
    }

    /// Has it read its configuration with these keys on top, and returns what it logged meanwhile.
    fn reload(&self, lab: &mut Lab, keys: &str) -> String {
        configure(lab, self.kind, keys);
        let log = lab.path(&format!("{}.log", self.kind));
        let before = fs::read_to_string(&log).expect("a log").len();
        lab.signal(self.process, Signal::HUP);
        until(&self.manager, "READY=1");
        fs::read_to_string(&log).expect("a log").split_off(before)
    }
}

fn stem(kind: &str) -> String {
    format!("{}1/{kind}", &kind[..1])
}

fn configure(lab: &Lab, kind: &str, keys: &str) {
    let folder = lab.path(&format!("{}.d", stem(kind)));
    fs::create_dir_all(&folder).expect("a folder");
    write(&folder.join("test.toml"), keys);
}

/// Returns a laboratory whose controller runs, and whose agent has joined.
fn founded() -> (Lab, Node) {
    let mut lab = Lab::empty();
    let known = lab.found();
    let controller = Node::start(&mut lab, "controller");
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let join = ["--controller", &known, "--host", "host1", "--data-dir", "a1", "--hypervisor", "test:///default"];
    lab.must(&[&["agent", "join", "--token", token.trim()][..], &join].concat());
    (lab, controller)
}

fn write_private(lab: &Lab, name: &str, text: &str) {
    write(&lab.path(name), text);
    fs::set_permissions(lab.path(name), Permissions::from_mode(0o600)).expect("its owner may");
}

/// Sends a request to Masakari's API, all but its last line.
fn begin(address: &str, token: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a time");
    let head =
        format!("GET /v1/segments HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nX-Auth-Token: {token}\r\n");
    stream.write_all(head.as_bytes()).expect("it reads");
    stream
}

fn status(mut begun: TcpStream) -> Option<u16> {
    let mut answer = String::new();
    begun.write_all(b"\r\n").and_then(|()| begun.read_to_string(&mut answer)).ok()?;
    answer.split(' ').nth(1)?.parse().ok()
}

#[test]
fn the_port_for_monitoring_opens_moves_and_closes_while_other_keys_wait() {
    let (mut lab, controller) = founded();
    for node in [controller, Node::start(&mut lab, "agent")] {
        let [first, second] = [free_address(), free_address()].map(Port);
        let changed = r#"in_force={"metrics_listen"}"#;
        for (port, in_force) in [(&first, changed), (&first, "in_force={}"), (&second, changed)] {
            let said = node.reload(&mut lab, &format!("metrics_listen = '{}'\nlaboratory = true", port.0));
            assert!(said.contains(in_force) && said.contains(r#"waiting={"laboratory"}"#), "{said}");
            port.scrape();
        }
        eventually("the first port is closed", || TcpStream::connect(&first.0).err());
        let said = node.reload(&mut lab, "metrics_listen = '192.0.2.1:7421'");
        assert!(said.contains("was not reloaded") && said.contains("cannot listen on 192.0.2.1:7421"), "{said}");
        second.scrape();
        let said = node.reload(&mut lab, "");
        assert!(!said.contains("waiting="), "{said}");
        eventually("the second port is closed", || TcpStream::connect(&second.0).err());
    }
}

#[test]
fn a_reload_is_refused_while_the_secret_of_single_sign_on_is_unreadable() {
    let (mut lab, controller) = founded();
    let keys = format!(
        "console_listen = '{}'\n[console_sso]\nissuer = 'https://sso.example'\nclient_id = 'c'\n\
         reader_groups = ['g']\nclient_secret_file = '{}'",
        free_address(),
        lab.path("secret").display()
    );
    let said = controller.reload(&mut lab, &keys);
    assert!(said.contains("was not reloaded") && said.contains("console_sso.client_secret_file"), "{said}");
    write_private(&lab, "secret", "a secret");
    let said = controller.reload(&mut lab, &keys);
    assert!(said.contains(r#"in_force={"console_listen", "console_sso"}"#), "{said}");
}

#[test]
fn masakaris_files_are_read_again_and_a_request_under_way_is_answered() {
    let (mut lab, controller) = founded();
    let (address, [old, new]) = (free_address(), ["a", "b"].map(|letter| letter.repeat(32)));
    let keys = format!("masakari_listen = '{address}'\nmasakari_tokens = 'tokens'\n");
    let answers = || [&old, &new].map(|token| status(begin(&address, token)));
    write_private(&lab, "tokens", &format!("ada {old}"));
    controller.reload(&mut lab, &keys);
    let under_way = begin(&address, &old);
    assert_eq!(answers(), [Some(200), Some(401)]);

    write_private(&lab, "tokens", &format!("ada {new}"));
    controller.reload(&mut lab, &keys);
    assert_eq!((answers(), status(under_way)), ([Some(401), Some(200)], Some(200)));

    let made = rcgen::generate_simple_self_signed(["localhost".into()]).expect("it can be made");
    write_private(&lab, "api.key", &made.signing_key.serialize_pem());
    write(&lab.path("api.pem"), &made.cert.pem());
    let said = controller.reload(&mut lab, &(keys + "masakari_certificate = 'api.pem'\nmasakari_key = 'api.key'"));
    assert!(said.contains("loaded the HTTPS certificate"), "{said}");
    assert_eq!(answers(), [None; 2], "nobody is answered in clear");
}

#[test]
fn the_last_token_opens_nothing_once_it_is_taken_out() {
    let (mut lab, controller) = founded();
    let (address, token) = (free_address(), "a".repeat(32));
    let keys = format!("masakari_listen = '{address}'\nmasakari_tokens = 'tokens'\n");
    write_private(&lab, "tokens", &format!("ada {token}"));
    controller.reload(&mut lab, &keys);
    assert_eq!(status(begin(&address, &token)), Some(200));
    write_private(&lab, "tokens", "");
    controller.reload(&mut lab, &keys);
    eventually("the port is closed", || TcpStream::connect(&address).err());
}

#[test]
fn nothing_is_taken_of_a_configuration_of_which_one_part_cannot_work() {
    let (mut lab, controller) = founded();
    let [monitoring, api, other, busy] = [(); 4].map(|()| free_address());
    let _another_process = TcpListener::bind(&busy).expect("it is free");
    let open = format!("masakari_listen = '{api}'\n");
    let good = format!("metrics_listen = '{monitoring}'\n{open}");
    controller.reload(&mut lab, &good);
    for (bad, why) in [
        (format!("masakari_listen = '{busy}'"), "cannot listen on"),
        (format!("{open}masakari_tokens = 'none'"), "the tokens of Masakari's clients cannot be read"),
        (format!("{open}masakari_certificate = 'c1/ca.pem'\nmasakari_key = 'c1/node.key'"), "does not fit"),
        (format!("{open}masakari_keystone = true\n[openstack]\nclouds = 'c'\ncloud = 'n'"), "which cannot be reloaded"),
    ] {
        let said = controller.reload(&mut lab, &format!("metrics_listen = '{other}'\n{bad}"));
        assert!(said.contains("was not reloaded") && said.contains(why), "{said}");
        assert!(TcpStream::connect(&other).is_err(), "{bad}");
        Port(monitoring.clone()).scrape();
        assert_eq!(status(begin(&api, "notused")), Some(200), "{bad}");
    }
    let said = controller.reload(&mut lab, &good);
    assert!(said.contains("in_force={}"), "{said}");
}

#[test]
fn the_collector_that_was_named_last_hears_of_the_next_fence() {
    let (mut lab, controller) = founded();
    let [former, latter] = [free_address(), free_address()].map(|address| {
        let collector = TcpListener::bind(&address).expect("it is free");
        collector.set_nonblocking(true).expect("a socket can");
        controller.reload(&mut lab, &format!("otlp_endpoint = 'http://{address}'"));
        collector
    });
    configure(&lab, "agent", "boot_id_file = 'boot'");
    write(&lab.path("boot"), "11111111-1111-1111-1111-111111111111");
    let agent = Node::start(&mut lab, "agent");
    lab.must(&["segment", "create", "default", "--check-interval", "1s"]);
    lab.must(&["host", "enrol", "host1", "--segment", "default", "--wait"]);
    lab.kill(agent.process);
    lab.eventually(&["host", "confirm-dead", "host1", "--reason", "seen", "--yes"], |ran| ran.code == 0);

    let (mut stream, _) = eventually("the collector is called", || latter.accept().ok());
    let mut request = [0; 15];
    stream.read_exact(&mut request).expect("it says something");
    assert_eq!(&request, b"POST /v1/traces");
    assert!(former.accept().is_err(), "the other one hears nothing");
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    fn a_connection_is_used_again_and_not_with_a_token_that_was_taken_out() {
        let (mut lab, controller) = founded();
        let (address, [old, new]) = (free_address(), ["a", "b"].map(|letter| letter.repeat(32)));
        let keys = format!("masakari_listen = '{address}'\nmasakari_tokens = 'tokens'\n");
        write_private(&lab, "tokens", &format!("ada {old}"));
        controller.reload(&mut lab, &keys);
        // Returns the head of the answer, which is all of it; nothing when the connection has ended.
        let ask = |mut stream: &TcpStream| -> Vec<String> {
            stream.set_read_timeout(Some(TIMEOUT)).expect("a time");
            let request = format!("HEAD /v1/extensions HTTP/1.1\r\nHost: {address}\r\nX-Auth-Token: {old}\r\n\r\n");
            let lines = stream.write_all(request.as_bytes()).map(|()| BufReader::new(stream).lines());
            lines.into_iter().flatten().map_while(Result::ok).take_while(|line| !line.is_empty()).collect()
        };
        let (stream, answered) = (TcpStream::connect(&address).expect("it listens"), Cell::new(0));
        eventually("an answer says that it is the last", || {
            let head = ask(&stream);
            assert_eq!(head.first().map(String::as_str), Some("HTTP/1.1 200 OK"), "after {answered:?}");
            answered.set(answered.get() + 1);
            head.contains(&"connection: close".into()).then_some(())
        });
        assert!(answered.get() > 1 && ask(&stream).is_empty(), "{answered:?}");

        let stream = TcpStream::connect(&address).expect("it listens");
        assert_eq!(ask(&stream)[0], "HTTP/1.1 200 OK");
        write_private(&lab, "tokens", &format!("ada {new}"));
        controller.reload(&mut lab, &keys);
        assert_eq!(ask(&stream), Vec::<String>::new());
    }
}
