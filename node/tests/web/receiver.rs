//! Receivers of notifications: an HTTP server of the test, and aiosmtpd.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde_json::Value;

use crate::http::eventually;
use crate::lab::{free_address, write};
use crate::site::{Site, own_ip, words};

/// The signing key of webhooks.
pub(crate) const KEY: &str = "a signing key of the test";

#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: String,
    pub(crate) status: u16,
}

/// Returns the status for a body, and further lines of the answer's head.
type Habit = Box<dyn FnMut(&str) -> (u16, &'static str) + Send>;

pub(crate) struct Receiver {
    pub(crate) address: String,
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<Request>>>,
    habit: Arc<Mutex<Habit>>,
}

impl Request {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).expect("JSON")
    }
}

impl Receiver {
    /// It accepts everything at first.
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let (requests, habit): (Arc<Mutex<Vec<Request>>>, Arc<Mutex<Habit>>) =
            (Arc::default(), Arc::new(Mutex::new(Box::new(|_| (200, "")))));
        let (all, answer) = (Arc::clone(&requests), Arc::clone(&habit));
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take(1000) {
                let Some((headers, body)) = read(&stream) else { continue };
                let (status, more) = answer.lock().expect("a lock")(&body);
                all.lock().expect("a lock").push(Request { headers, body, status });
                drop(write!(stream, "HTTP/1.1 {status} -\r\n{more}connection: close\r\ncontent-length: 0\r\n\r\n"));
            }
        });
        Self { url: format!("http://{address}/hidden-path"), address, requests, habit }
    }

    /// Starts one that is the webhook of this name.
    pub(crate) fn webhook(site: &Site, name: &str) -> Self {
        let receiver = Self::start();
        write(&site.lab.path("key"), KEY);
        site.must(&format!("notify set {name} --protocol webhook --url {} --secret-file key", receiver.url));
        receiver
    }

    pub(crate) fn answers(&self, habit: impl FnMut(&str) -> (u16, &'static str) + Send + 'static) {
        *self.habit.lock().expect("a lock") = Box::new(habit);
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.requests.lock().expect("a lock").clone()
    }

    /// Waits until it has accepted a request with this text, and returns all that it has accepted.
    pub(crate) fn until(&self, text: &str) -> Vec<Request> {
        eventually(&format!("{text} is received"), || {
            let accepted = Vec::from_iter(self.requests().into_iter().filter(|request| request.status == 200));
            accepted.iter().any(|request| request.body.contains(text)).then_some(accepted)
        })
    }
}

fn read(stream: &TcpStream) -> Option<(BTreeMap<String, String>, String)> {
    let mut reader = BufReader::new(stream);
    let head = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let headers = BTreeMap::from_iter(
        head.filter_map(|line| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_string()))),
    );
    let mut body = vec![0; headers.get("content-length")?.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    Some((headers, String::from_utf8(body).ok()?))
}

/// Starts an SMTP server that requires STARTTLS and keeps its mail in `mail/new`, and returns its address.
///
/// It refuses `left@example.org` while the file `left` exists, and takes 12 s for a mail while the file `slow` does.
/// Its content filter refuses the word `lottery`.
pub(crate) fn start_smtp(site: &mut Site) -> String {
    let own = rcgen::generate_simple_self_signed([own_ip()]).expect("a certificate");
    write(&site.lab.path("smtp.pem"), &own.cert.pem());
    write(&site.lab.path("smtp.key"), &own.signing_key.serialize_pem());
    restart_smtp(site)
}

/// The same with the certificate that is there.
pub(crate) fn restart_smtp(site: &mut Site) -> String {
    write(&site.lab.path("relay.py"), include_str!("relay.py"));
    let address = free_address();
    let line = format!("-m aiosmtpd -n -l {address} --tlscert smtp.pem --tlskey smtp.key -c relay.Relay mail");
    site.lab.start_program(Path::new("/usr/bin/python3"), &words(&line), "smtp", &[]);
    eventually("aiosmtpd listens", || TcpStream::connect(&address).ok());
    address
}

pub(crate) fn mails(site: &Site) -> Vec<String> {
    let files = std::fs::read_dir(site.lab.path("mail/new")).into_iter().flatten().flatten();
    files.map(|file| std::fs::read_to_string(file.path()).expect("a mail")).collect()
}

/// Returns a program that `deploy/test.sh` has put into the cache.
pub(crate) fn cached(path: &str) -> PathBuf {
    let home = || Path::new(&std::env::var_os("HOME").expect("a home")).join(".cache");
    let program = std::env::var_os("XDG_CACHE_HOME").map_or_else(home, PathBuf::from).join("quorumfence").join(path);
    assert!(program.exists(), "{} is missing; 'deploy/test.sh cluster' installs it", program.display());
    program
}
